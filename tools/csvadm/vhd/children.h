/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A parent does not know its children, so they are searched for. */
#ifndef CSV_TOOLS_VHD_CHILDREN_H
#define CSV_TOOLS_VHD_CHILDREN_H

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/vhd/chain.h"

/*
 * Sets *paths to the differencing disks whose parent is this layer of the chain, without the chain's own layers. The
 * search covers the whole volume. On another filesystem it covers the folders of the layer and of the chain's top, and
 * those below them. It warns if it cannot read something. The caller drops *paths, a JSON array of byte strings, also
 * after an error.
 */
enum csv_err csv_children_find(struct csv_call *c, struct csv_chain *chain, unsigned layer, json_t **paths);
/* Appends the children of the container `path`. `nearby` is as below. */
enum csv_err csv_children_add(struct csv_call *c, const char *path, bool nearby, json_t *paths);
/* BUSY if there is such a disk, because the command is about to change the layer. */
enum csv_err csv_children_refuse(struct csv_call *c, struct csv_chain *chain, unsigned layer);
/*
 * The descendant of the container `path` that was written last; empty if there is none, or the file is no container.
 * A `quick` search covers only the container's folder, unless it is a template of csvadm vm create.
 */
enum csv_err csv_children_newest(struct csv_call *c, const char *path, bool quick, char newest[PATH_MAX]);
/* BUSY if there is one, because a VM is about to write the container. `path` is absolute. */
enum csv_err csv_children_refuse_vm(struct csv_call *c, const char *path, bool quick);

#endif
