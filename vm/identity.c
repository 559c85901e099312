/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/identity.h"

#include <dirent.h>
#include <errno.h>
#include <string.h>

#include "lib/base/log.h"

static bool is_opened_by_qemu(const struct csv_vm_file *file)
{
	return file->role != CSV_VM_DEFINITION && file->role != CSV_VM_TPM;
}

static bool allows_all(const struct csv_vm *vm, const struct csv_user *who)
{
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next)
		if (is_opened_by_qemu(file) && !csv_vm_allows(file, who))
			return false;
	return true;
}

/* The weakest of those who can write the definition or replace a disk, if that user can open all files. */
static const struct csv_user *qemu_user(struct csv_vm *vm)
{
	const struct csv_users *authors = vm->origin.authors, *all = authors;
	const struct csv_user *who;

	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next)
		if (file->role == CSV_VM_IMAGE)
			all = csv_vm_add_redirectors(&vm->r, all, file);
	who = csv_users_weakest(all);
	if (who && allows_all(vm, who))
		return who;
	who = csv_users_weakest(authors);
	if (who)
		return who;
	for (who = authors->user; authors; authors = authors->rest)
		who = authors->user->uid < who->uid ? authors->user : who;
	return who;
}

struct csv_vm_identity csv_vm_qemu_identity(struct csv_vm *vm)
{
	struct csv_vm_identity id = { 0 };

	CSV_ASSERT(!vm->r.err);
	id.user = qemu_user(vm);
	CSV_ASSERT(id.user->uid || !vm->origin.authors); /* Only root's own VM runs as root. */
	for (const struct csv_vm_file *file = vm->r.files; file && !id.user->uid; file = file->next) {
		if (is_opened_by_qemu(file))
			id.override |= !csv_permissions_allow(&file->entry->is, id.user, file->access);
		if (file->role == CSV_VM_IMAGE)
			id.override |= !csv_vm_reaches(file->entry, "/", id.user);
	}
	return id;
}

bool csv_vm_may_use_name(struct csv_vm *vm, const struct csv_vm_identity *process, const struct csv_vm_file *file)
{
	return (process->override || csv_vm_reaches(file->entry, "/", process->user)) &&
	       csv_users_cover(csv_vm_add_redirectors(&vm->r, NULL, file), process->user);
}

static struct csv_vm_identity refuse(struct csv_vm *vm, const char *problem)
{
	return (struct csv_vm_identity){ .problem = csv_arena_printf(&vm->r.arena, "%s: [tpm] state: %s",
								     vm->definition->path, problem) };
}

static const char *list_names(struct csv_arena *arena, const struct csv_users *users)
{
	const char *names = "";

	for (; users; users = users->rest)
		if (!csv_user_is_everyone(users->user))
			names = csv_arena_printf(arena, "%s%s%s", users->user->name, *names ? " and " : "", names);
	return names;
}

/* Returns a problem or NULL.  Clears *usable if the user may not write one of the files. */
static const char *check_state(struct csv_vm *vm, const struct csv_user *who, bool *usable)
{
	DIR *directory = opendir(vm->tpm->entry->handle);
	const char *problem = NULL;

	if (!directory)
		return strerror(errno);
	for (const struct dirent *d; !problem && (d = readdir(directory));) {
		const struct csv_vm_entry *e;

		if (!strcmp(d->d_name, ".") || !strcmp(d->d_name, ".."))
			continue;
		e = csv_vm_look_up(&vm->r, vm->tpm->entry, d->d_name);
		if (!e) /* The swtpm of a migration's source may have renamed it. */
			problem = errno == ENOENT ? NULL : strerror(errno);
		else if (!S_ISREG(e->is.st.st_mode))
			problem = csv_arena_printf(&vm->r.arena, "'%.200s' in it is not a regular file", e->name);
		else
			*usable &= csv_permissions_allow(&e->is, who, R_OK | W_OK);
	}
	closedir(directory);
	return problem;
}

/* swtpm follows links in its directory, so it gets no right that a writer of that directory lacks. */
struct csv_vm_identity csv_vm_swtpm_identity(struct csv_vm *vm)
{
	const struct csv_users *authors = csv_vm_origin_of(&vm->r, vm->tpm).authors;
	const struct csv_user *who = csv_users_weakest(authors);
	struct csv_arena *arena = &vm->r.arena;
	const char *problem;
	bool usable;

	if (!who)
		return refuse(vm, csv_arena_printf(arena,
						   "%s control the TPM's state, but swtpm can run as only one of them; "
						   "give the definition and this directory to one user or one group",
						   list_names(arena, authors)));
	usable = csv_permissions_allow(&vm->tpm->entry->is, who, vm->tpm->access);
	problem = check_state(vm, who, &usable);
	if (problem)
		return refuse(vm, problem);
	if (!usable && who->uid)
		return refuse(vm,
			      csv_arena_printf(arena,
					       "permission denied: swtpm runs as %s, who may not write all files of "
					       "this directory; run chown -R %u on it",
					       who->name, who->uid));
	return (struct csv_vm_identity){ .user = who, .override = !usable };
}
