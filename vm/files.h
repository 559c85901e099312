/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds the files that a definition names: once, confined to the volume, and with the rights of those who chose them.
 *
 * A user chooses a file if they can write the text that names it, or can replace a directory entry on the way to it.
 * Every such user must have the access that the VM gets.  All checks use descriptors, so a rename between two of them
 * changes nothing.
 */
#ifndef CSV_VM_FILES_H
#define CSV_VM_FILES_H

#include "csv/err.h"
#include "vm/rights.h"

enum csv_vm_flag {
	/* Only finds the files that the definition itself names.  It reads none of them, and checks no rights. */
	CSV_VM_NAMES_ONLY = 1 << 0,
	/* Accepts files outside the volume, which a site's own hook may use.  Their rights are checked from "/". */
	CSV_VM_ANYWHERE = 1 << 1,
};

/* A file, directory or symbolic link.  An O_PATH descriptor holds it, which takes no lease and no lock. */
struct csv_vm_entry {
	struct csv_vm_entry *parent, *children, *sibling;
	const char *path; /* when it was opened; absolute, and without symbolic links */
	const char *name; /* the last part of `path` */
	int fd;
	char handle[32]; /* a name for this very inode: /proc/self/fd/N */
	struct csv_permissions is;
};

enum csv_vm_role {
	CSV_VM_DEFINITION,
	CSV_VM_IMAGE,	 /* a disk, a backing file or a parent */
	CSV_VM_CLAIM,	 /* of a pass-through disk */
	CSV_VM_PLATFORM, /* a CD, firmware, NVRAM, a kernel or an initrd */
	CSV_VM_TPM,	 /* the directory of its state */
};

struct csv_vm_file {
	enum csv_vm_role role;
	const char *name;	    /* as it was written */
	const char *path;	    /* that of `entry`.  Without one, `name` joined to its directory */
	struct csv_vm_entry *entry; /* NULL: it is missing */
	const char *root;	    /* the directory from which rights count: normally the volume */
	unsigned access;	    /* R_OK, W_OK and X_OK, as the VM needs them */
	const struct csv_users *choosers;
	const char *denial, *advice; /* why the VM may not use it, and what to do; NULL if it may */
	bool may_open;		     /* it has the right type, and reading it cannot harm the node */
	struct csv_vm_file *next;
};

/*
 * The state of one resolution, which owns all its results.  All zeros is a valid start.  A problem does not stop the
 * resolution, because commands such as vm show and vm checkpoint revert must work with a VM that cannot start.
 */
struct csv_vm_resolver {
	unsigned flags;
	struct csv_arena arena;
	/* If set, a name that reaches the volume mounted on `original` continues in its snapshot on `snapshot`. */
	const char *original, *snapshot;
	struct csv_vm_entry *top;  /* "/" */
	struct csv_vm_file *files; /* all that were named, the last one first */
	enum csv_err err;	   /* of the first problem: NOENT, INVAL or IO */
	const char *problem;	   /* one line that says where, why and what to do */
};

/* Records a problem, unless there is an earlier one. */
void csv_vm_problem(struct csv_vm_resolver *r, enum csv_err err, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* A file that the caller names, such as the definition.  Its root is its volume, or else its directory. */
struct csv_vm_file *csv_vm_find(struct csv_vm_resolver *r, const char *path, enum csv_vm_role role);

/* A file name in a definition or in an image's header. */
struct csv_vm_reference {
	const char *name;
	enum csv_vm_role role;
	unsigned access;
	const char *where;    /* begins each message */
	const char *boot_dir; /* where else the file may lie; may be NULL */
	bool is_parent;	      /* csvfs opens it for a child, even if it has been removed and is kept */
};

/* What decides the meaning of such a name. */
struct csv_vm_origin {
	const char *directory, *root;
	const struct csv_users *authors; /* who can write or replace the file that holds the name */
};

/* `file` has an entry. */
struct csv_vm_origin csv_vm_origin_of(struct csv_vm_resolver *r, const struct csv_vm_file *file);
/* Never returns NULL. */
struct csv_vm_file *csv_vm_follow(struct csv_vm_resolver *r, struct csv_vm_origin from, struct csv_vm_reference to);

/* NULL: errno says why not. */
struct csv_vm_entry *csv_vm_look_up(struct csv_vm_resolver *r, struct csv_vm_entry *directory, const char *name);
bool csv_vm_same_inode(const struct csv_vm_entry *a, const struct csv_vm_entry *b);
/* The mount point of the csvfs volume on which a path without symbolic links lies, or NULL. */
const char *csv_vm_volume(struct csv_vm_resolver *r, const char *path);
/* Whether the user may enter all directories from `root` down to the entry. */
bool csv_vm_reaches(const struct csv_vm_entry *entry, const char *root, const struct csv_user *who);
/* Whether the user could open the file from its root, with the access that the VM needs. */
bool csv_vm_allows(const struct csv_vm_file *file, const struct csv_user *who);
/* Adds those who can make the file's path lead to another file. */
const struct csv_users *csv_vm_add_redirectors(struct csv_vm_resolver *r, const struct csv_users *set,
					       const struct csv_vm_file *file);

#endif
