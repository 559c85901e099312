/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Every field of every structure on the LUN, by name: for what is said of them in FORMAT.md, and for breaking them. */
#ifndef CSV_TESTS_FIELDS_H
#define CSV_TESTS_FIELDS_H

#include <stdbool.h>
#include <stddef.h>

struct field {
	const char *name;
	unsigned off, size; /* bytes; of one element */
	unsigned n;	    /* elements in a row */
	/*
	 * What the check may call a wrong value, codes with blanks between them, @: what it calls a block that is not there;
	 * NULL: nobody can tell that it is wrong.
	 * `some`: of some wrong values nobody can tell.
	 */
	const char *codes;
	bool some;
};

struct shape {
	const char *name;
	const char *section; /* of docs/internals/FORMAT.md; NULL: it is described in words */
	unsigned table;	     /* of that section, from 0 */
	unsigned size;	     /* all bytes: those of no field are reserved */
	unsigned nfields;
	const struct field *field;
};

extern const struct shape shape_hdr, shape_super, shape_slot, shape_orphans, shape_jhead, shape_jdesc, shape_jcommit,
    shape_ag, shape_mchunk, shape_tree, shape_inode, shape_lease, shape_extent, shape_dirent;

#endif
