/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/rights.h"

#include <endian.h>
#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdint.h>
#include <string.h>
#include <sys/xattr.h>

#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <linux/posix_acl_xattr.h>

#define NOGROUP 65534u

struct csv_acl_entry {
	bool is_group;
	uint32_t id;
	unsigned access;
};

/* ---- users ---- */

static struct csv_arena user_memory;
static const struct csv_user *known_users;

static const struct csv_user *find_user(uid_t uid, bool is_member)
{
	const struct csv_user *who = known_users;

	while (who && (who->uid != uid || who->is_member != is_member))
		who = who->next;
	return who;
}

static struct csv_user *new_user(uid_t uid, gid_t gid, bool is_member, const char *name)
{
	struct csv_user *who = csv_arena_alloc(&user_memory, sizeof(*who));

	*who = (struct csv_user){ uid, gid, &who->gid, 1, is_member, name, known_users };
	known_users = who;
	return who;
}

static const struct csv_user *any_member(gid_t gid)
{
	const struct csv_user *who;
	const struct group *group;

	if (gid >= CSV_MEMBER_UID - 1)
		gid = NOGROUP;
	who = find_user(CSV_MEMBER_UID + gid, true);
	if (who)
		return who;
	if (gid == NOGROUP)
		return new_user(CSV_MEMBER_UID + gid, gid, true, "any user");
	group = getgrgid(gid);
	return new_user(CSV_MEMBER_UID + gid, gid, true,
			group ? csv_arena_printf(&user_memory, "group %s", group->gr_name)
			      : csv_arena_printf(&user_memory, "group %u", gid));
}

const struct csv_user *csv_user(uid_t uid)
{
	const struct csv_user *known = find_user(uid, false);
	const struct passwd *account;
	struct csv_user *who;
	const char *login;

	if (known)
		return known;
	if (!uid)
		return new_user(0, 0, false, "root");
	account = getpwuid(uid);
	if (!account && uid >= CSV_MEMBER_UID)
		return any_member(uid - CSV_MEMBER_UID);
	if (!account)
		return new_user(uid, NOGROUP, false, csv_arena_printf(&user_memory, "user %u", uid));
	login = csv_arena_printf(&user_memory, "%s", account->pw_name);
	who = new_user(uid, account->pw_gid, false, csv_arena_printf(&user_memory, "user %s", login));
	do
		who->groups = csv_arena_alloc(&user_memory, (size_t)who->ngroups * sizeof(gid_t));
	while (getgrouplist(login, who->gid, who->groups, &who->ngroups) < 0);
	return who;
}

/* A user's private group, such as root's, stands for that user. */
static const struct csv_user *look_up_group(gid_t gid)
{
	const struct group *group = getgrgid(gid);
	const struct passwd *account = group ? getpwnam(group->gr_name) : NULL;
	bool is_private = account && account->pw_gid == gid;
	const char *login;
	uid_t owner;

	if (!is_private)
		return any_member(gid);
	owner = account->pw_uid;
	login = csv_arena_printf(&user_memory, "%s", account->pw_name);
	for (char **member = group->gr_mem; *member; member++)
		is_private &= !strcmp(*member, login);
	setpwent();
	while (is_private && (account = getpwent()))
		is_private = account->pw_gid != gid || !strcmp(account->pw_name, login);
	endpwent();
	return is_private ? csv_user(owner) : any_member(gid);
}

/* Who acts through a group.  Listing all accounts can be slow, so the answer is kept. */
static const struct csv_user *group_user(gid_t gid)
{
	static struct answer {
		gid_t gid;
		const struct csv_user *who;
		struct answer *next;
	} *answers;
	struct answer *a = answers;

	while (a && a->gid != gid)
		a = a->next;
	if (!a) {
		a = csv_arena_alloc(&user_memory, sizeof(*a));
		*a = (struct answer){ gid, look_up_group(gid), answers };
		answers = a;
	}
	return a->who;
}

static bool is_in_group(const struct csv_user *who, gid_t gid)
{
	for (int i = 0; i < who->ngroups; i++)
		if (who->groups[i] == gid)
			return true;
	return false;
}

bool csv_user_is_everyone(const struct csv_user *who)
{
	return who->is_member && who->gid == NOGROUP;
}

bool csv_user_covers(const struct csv_user *who, const struct csv_user *other)
{
	return !who->uid || who == other || csv_user_is_everyone(other) ||
	       (other->is_member && is_in_group(who, other->gid));
}

/* ---- sets of users ---- */

const struct csv_users *csv_users_add(struct csv_arena *arena, const struct csv_users *set, const struct csv_user *who)
{
	struct csv_users *larger;

	if (!who->uid)
		return set;
	for (const struct csv_users *at = set; at; at = at->rest)
		if (at->user == who)
			return set;
	larger = csv_arena_alloc(arena, sizeof(*larger));
	*larger = (struct csv_users){ who, set };
	return larger;
}

bool csv_users_cover(const struct csv_users *set, const struct csv_user *other)
{
	while (set && csv_user_covers(set->user, other))
		set = set->rest;
	return !set;
}

const struct csv_user *csv_users_weakest(const struct csv_users *set)
{
	const struct csv_user *weakest = set ? NULL : csv_user(0);

	for (const struct csv_users *at = set; at; at = at->rest)
		if ((!weakest || at->user->uid < weakest->uid) && csv_users_cover(set, at->user))
			weakest = at->user;
	return weakest;
}

/* ---- permissions ---- */

bool csv_permissions_read(struct csv_arena *arena, const char *handle, struct csv_permissions *p)
{
	struct {
		struct posix_acl_xattr_header header;
		struct posix_acl_xattr_entry entry[XATTR_SIZE_MAX / sizeof(struct posix_acl_xattr_entry) - 1];
	} raw;
	ssize_t size = S_ISLNK(p->st.st_mode) ? 0 : getxattr(handle, "system.posix_acl_access", &raw, sizeof(raw));
	size_t count = size > 0 ? (size_t)size / sizeof(raw.entry[0]) : 0;
	unsigned mask = p->st.st_mode >> 3 & 7;
	struct csv_acl_entry *acl;

	if (size < 0 && errno != ENODATA && errno != ENOTSUP)
		return false;
	p->acl = acl = csv_arena_alloc(arena, (count + 1) * sizeof(*acl));
	p->nacl = 0;
	if (!count)
		acl[p->nacl++] = (struct csv_acl_entry){ true, p->st.st_gid, mask };
	for (const struct posix_acl_xattr_entry *e = raw.entry; e < raw.entry + count; e++) {
		unsigned tag = le16toh(e->e_tag), access = le16toh(e->e_perm) & mask;

		if (tag == ACL_USER || tag == ACL_GROUP)
			acl[p->nacl++] = (struct csv_acl_entry){ tag == ACL_GROUP, le32toh(e->e_id), access };
		else if (tag == ACL_GROUP_OBJ)
			acl[p->nacl++] = (struct csv_acl_entry){ true, p->st.st_gid, access };
	}
	return true;
}

bool csv_permissions_allow(const struct csv_permissions *p, const struct csv_user *who, unsigned access)
{
	bool in_group = false;

	if (who->uid == p->st.st_uid)
		return (p->st.st_mode >> 6 & access) == access;
	for (const struct csv_acl_entry *e = p->acl; e < p->acl + p->nacl; e++)
		if (!e->is_group && e->id == who->uid)
			return (e->access & access) == access;
	for (const struct csv_acl_entry *e = p->acl; e < p->acl + p->nacl; e++) {
		if (!e->is_group || !is_in_group(who, e->id))
			continue;
		if ((e->access & access) == access)
			return true;
		in_group = true;
	}
	return !in_group && (p->st.st_mode & access) == access;
}

const struct csv_users *csv_add_writers(struct csv_arena *arena, const struct csv_users *set,
					const struct csv_permissions *p)
{
	set = csv_users_add(arena, set, csv_user(p->st.st_uid));
	for (size_t i = 0; i < p->nacl; i++) {
		const struct csv_acl_entry *e = &p->acl[i];

		if (e->access & W_OK)
			set = csv_users_add(arena, set, e->is_group ? group_user(e->id) : csv_user(e->id));
	}
	return p->st.st_mode & S_IWOTH ? csv_users_add(arena, set, any_member(NOGROUP)) : set;
}

const struct csv_users *csv_add_replacers(struct csv_arena *arena, const struct csv_users *set,
					  const struct csv_permissions *directory, const struct stat *entry)
{
	bool has_links = entry->st_nlink > 1 && !S_ISDIR(entry->st_mode);

	if (!(directory->st.st_mode & S_ISVTX) || has_links)
		return csv_add_writers(arena, set, directory);
	set = csv_users_add(arena, set, csv_user(directory->st.st_uid));
	return csv_users_add(arena, set, csv_user(entry->st_uid));
}
