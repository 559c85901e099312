/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who may read, write or replace a file, by its owner, mode and POSIX ACL (acl(5), "Access check algorithm"). */
#ifndef CSV_VM_RIGHTS_H
#define CSV_VM_RIGHTS_H

#include <sys/stat.h>
#include <unistd.h>

#include "vm/arena.h"

/*
 * The members of a group cannot be listed reliably, so one user without an account stands for all of them.  That user
 * is in this group only, and its uid is CSV_MEMBER_UID plus the gid.
 */
#define CSV_MEMBER_UID (1u << 31)

/* There is one object for each user, so pointers can be compared. */
struct csv_user {
	uid_t uid;
	gid_t gid;
	gid_t *groups; /* all of them, with the primary one */
	int ngroups;
	bool is_member;	  /* it stands for any member of the group `gid` */
	const char *name; /* "root", "user alice", "group staff" or "any user" */
	const struct csv_user *next;
};

/* An immutable set of users.  Root may do anything and is never listed, so NULL means "only root". */
struct csv_users {
	const struct csv_user *user;
	const struct csv_users *rest;
};

struct csv_permissions {
	struct stat st;
	const struct csv_acl_entry *acl; /* the entries for users and groups, with the mask applied */
	size_t nacl;
};

/* A user with the groups that this node gives it.  The result lasts as long as the process.  Not thread-safe. */
const struct csv_user *csv_user(uid_t uid);
bool csv_user_is_everyone(const struct csv_user *who);
/* Whether `who` has all the rights of `other`. */
bool csv_user_covers(const struct csv_user *who, const struct csv_user *other);

const struct csv_users *csv_users_add(struct csv_arena *arena, const struct csv_users *set, const struct csv_user *who);
/* The user whose rights all the others have too.  It is root for the empty set, and NULL if there is no such user. */
const struct csv_user *csv_users_weakest(const struct csv_users *set);
bool csv_users_cover(const struct csv_users *set, const struct csv_user *other);

/* Reads the ACL of the file `handle`, whose status is in p->st.  False: errno says why not. */
bool csv_permissions_read(struct csv_arena *arena, const char *handle, struct csv_permissions *p);
/* Whether a process of that user gets the access (R_OK, W_OK, X_OK) without any capability. */
bool csv_permissions_allow(const struct csv_permissions *p, const struct csv_user *who, unsigned access);
/* Adds those who can change the content.  The owner always can, after a chmod. */
const struct csv_users *csv_add_writers(struct csv_arena *arena, const struct csv_users *set,
					const struct csv_permissions *p);
/* Adds those who can have put `entry` into the directory, or can put another file in its place. */
const struct csv_users *csv_add_replacers(struct csv_arena *arena, const struct csv_users *set,
					  const struct csv_permissions *directory, const struct stat *entry);

#endif
