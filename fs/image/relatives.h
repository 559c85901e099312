/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Which records of fs/relation a file has.  None of them is read or checked. */
#ifndef CSV_IMAGE_RELATIVES_H
#define CSV_IMAGE_RELATIVES_H

#include "fs/request/request.h"

struct relation_summary {
	bool placed, is_child, is_parent, has_history;
};

/* The file's inode is held. */
enum csv_err relation_summarize(struct csv_freq *r, struct csv_iref file, struct relation_summary *s);

#endif
