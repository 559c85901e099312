/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The text of CSV_XATTR_OWNER, whose keys vm/owner.h lists. */
#ifndef CSV_LIB_VM_OWNER_RECORD_H
#define CSV_LIB_VM_OWNER_RECORD_H

#include <stdint.h>

#include "lib/text/json.h"

/* NULL if it is no record of this inode, as on a copy.  The caller drops the result. */
static inline json_t *csv_owner_record_parse(const char *text, size_t length, uint64_t inode)
{
	json_t *record = json_loadb(text, length, 0, NULL);

	if ((uint64_t)csv_json_int(record, "inode") == inode)
		return record;
	json_decref(record);
	return NULL;
}

#endif
