/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies a disk into a new file of any kind. */
#ifndef CSV_TOOLS_VHD_CONVERT_H
#define CSV_TOOLS_VHD_CONVERT_H

#include "tools/csvadm/vhd/chain.h"
#include "tools/csvadm/vhd/draft.h"

/* Writes the disk of `spec` into the empty draft, with the content of `source`. It shows progress. */
enum csv_err csv_convert(struct csv_chain *source, const struct csv_vhd_spec *spec, struct csv_draft *draft,
			 struct csv_why *why);

#endif
