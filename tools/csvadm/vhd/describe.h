/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The result of `vhd info`, which the other vhd commands print too. */
#ifndef CSV_TOOLS_VHD_DESCRIBE_H
#define CSV_TOOLS_VHD_DESCRIBE_H

#include "lib/vhd/vhd.h"
#include "tools/csvadm/csvadm.h"

/*
 * Sets c->result for a file that may be in use. It judges by the content, but follows parents only if the name is that
 * of a container. A broken chain gives a warning. A damaged container gives its error, and a result with the lease.
 */
enum csv_err csv_describe_file(struct csv_call *c, const char *path);
/* The same for a disk that the command has just written in this format. */
enum csv_err csv_describe_disk(struct csv_call *c, const char *path, enum csv_vhd_format format);

#endif
