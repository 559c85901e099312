/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The differencing disks that depend on a container.  A volume has them on record.  They are searched for on another
 * filesystem, and on a volume that an older release has mounted, because that release records none.
 */
#ifndef CSV_TOOLS_VHD_CHILDREN_H
#define CSV_TOOLS_VHD_CHILDREN_H

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/chain.h"

/*
 * Sets *paths to the children of this layer of the chain, without the chain's top. A search covers the whole volume, or
 * else the folders of the layer and of the chain's top and those below them. It warns if it cannot read something. The
 * caller drops *paths, a JSON array of byte strings, also after an error.
 */
enum csv_err csv_children_find(struct csv_call *c, struct csv_chain *chain, unsigned layer, json_t **paths);
/* Appends the children of the container `path`. Any other file has none. */
enum csv_err csv_children_add(struct csv_call *c, const char *path, json_t *paths);
/* The same from the volume's records alone. False: there are none, as on another filesystem. */
bool csv_children_recorded(const char *path, json_t *paths);
/* BUSY if there is such a disk, because the command is about to change the layer. */
enum csv_err csv_children_refuse(struct csv_call *c, struct csv_chain *chain, unsigned layer);
/* Appends the descendants of the container `path` that have no children, those of the longest chains first. */
enum csv_err csv_children_leaves(struct csv_call *c, const char *path, json_t *leaves);
/* BUSY if there is one, because a VM is about to write the container. `path` is absolute. */
enum csv_err csv_children_refuse_vm(struct csv_call *c, const char *path);
/* Makes csvfs record the parent that the paths in an open child on a volume lead to. */
void csv_children_relink(int child);

#endif
