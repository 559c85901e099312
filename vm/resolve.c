/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/resolve.h"

#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>

#include "lib/base/hex.h"
#include "lib/base/log.h"
#include "lib/base/sha256.h"
#include "lib/text/path.h"

#define DEFINITION_MAX 65536u /* bytes, for a start */
#define PACKAGED "/usr/share"

/* ---- the files ---- */

static const char *where_of(struct csv_vm *vm, const struct csv_vmdef_section *s)
{
	return csv_arena_printf(&vm->r.arena, "%s: [%s]", vm->definition->path, s->name);
}

static struct csv_vm_file *follow(struct csv_vm *vm, const struct csv_vmdef_section *s, const char *key,
				  unsigned access, const char *boot_dir)
{
	struct csv_vm_reference to = { NULL, access & X_OK ? CSV_VM_TPM : CSV_VM_PLATFORM, access, where_of(vm, s),
				       boot_dir };

	return csv_vm_follow_key(&vm->r, vm->origin, s, key, to);
}

static struct csv_vm_file *follow_if_set(struct csv_vm *vm, const struct csv_vmdef_section *s, const char *key,
					 const char *boot_dir)
{
	const char *name = csv_vmdef_value(s, key);

	return name && *name ? follow(vm, s, key, R_OK, boot_dir) : NULL;
}

/* The distribution's firmware may be used where its package has put it. */
static const char *firmware_dir(const struct csv_vmdef_section *s, const char *boot_dir)
{
	return boot_dir && csv_path_is_below(csv_vmdef_value(s, "code") ?: "", PACKAGED) ? PACKAGED : boot_dir;
}

static void resolve_files(struct csv_vm *vm, const char *boot_dir)
{
	vm->origin = csv_vm_origin_of(&vm->r, vm->definition);
	vm->cdroms = csv_arena_alloc(&vm->r.arena, vm->def.n * sizeof(struct csv_vm_file *));
	vm->disks = csv_arena_alloc(&vm->r.arena, vm->def.n * sizeof(*vm->disks));
	for (size_t i = 0; i < vm->def.n; i++) {
		const struct csv_vmdef_section *s = &vm->def.section[i];

		if (!strcmp(s->kind, "vm")) {
			vm->kernel = follow_if_set(vm, s, "kernel", boot_dir);
			vm->initrd = follow_if_set(vm, s, "initrd", boot_dir);
		} else if (!strcmp(s->kind, "cdrom")) {
			vm->cdroms[vm->ncdroms++] = follow(vm, s, "path", R_OK, NULL);
		} else if (!strcmp(s->kind, "uefi")) {
			vm->nvram = follow(vm, s, "nvram", R_OK | W_OK, NULL);
			vm->firmware = follow(vm, s, "code", R_OK, firmware_dir(s, boot_dir));
		} else if (!strcmp(s->kind, "tpm")) {
			vm->tpm = follow(vm, s, "state", R_OK | W_OK | X_OK, NULL);
		} else if (!strcmp(s->kind, "disk")) {
			csv_vm_resolve_disk(&vm->r, vm->origin, s, where_of(vm, s), &vm->disks[vm->ndisks++]);
		}
	}
	/* Without a problem, every file is there and permitted. */
	for (const struct csv_vm_file *file = vm->r.files; file && !vm->r.err; file = file->next)
		CSV_ASSERT(file->entry && !file->denial);
}

enum csv_err csv_vm_resolve(const char *path, unsigned flags, struct csv_vm *vm, struct csv_why *why)
{
	enum csv_err err;

	*vm = (struct csv_vm){ .r.flags = flags };
	vm->definition = csv_vm_find(&vm->r, path, CSV_VM_DEFINITION);
	/* The text is read by name.  Whoever can replace it meanwhile counts among its authors already. */
	err = csv_vmdef_read(vm->definition->path, &vm->def, why);
	if (!err && !vm->definition->entry)
		return csv_fail(why, CSV_NOENT, "", "%s", vm->r.problem);
	if (!err)
		resolve_files(vm, NULL);
	return err;
}

/* ---- a start ---- */

/* Copies the definition into memory, so that the bytes that are parsed are those that have the hash.  Returns an fd. */
static int copy_text(struct csv_vm *vm)
{
	int from = open(vm->definition->entry->handle, O_RDONLY | O_CLOEXEC), to = -1;
	char *text = csv_arena_alloc(&vm->r.arena, DEFINITION_MAX + 1);
	size_t length = 0;
	ssize_t n = -1;

	csv_arena_keep(&vm->r.arena, from);
	while (from >= 0 && (n = read(from, text + length, DEFINITION_MAX + 1 - length)) > 0)
		length += (size_t)n;
	if (!n)
		csv_arena_keep(&vm->r.arena, to = memfd_create("definition", MFD_CLOEXEC));
	if (to < 0 || pwrite(to, text, length, 0) != (ssize_t)length)
		csv_vm_problem(&vm->r, CSV_IO, "%s: %m", vm->definition->path);
	if (length > DEFINITION_MAX)
		csv_vm_problem(&vm->r, CSV_INVAL, "%s: larger than %u bytes", vm->definition->path, DEFINITION_MAX);
	return to;
}

static void check_hash(struct csv_vm *vm, int fd, const char *expected)
{
	uint8_t sum[32];
	char text[2 * sizeof(sum) + 1] = "";
	uint64_t size;

	if (!csv_sha256_file(csv_arena_printf(&vm->r.arena, "/proc/self/fd/%d", fd), DEFINITION_MAX, &size, sum))
		csv_hex(text, sum, sizeof(sum));
	if (strcasecmp(text, expected) != 0)
		csv_vm_problem(&vm->r, CSV_INVAL, "%s: differs from the definition the source announced; migrate again",
			       vm->definition->path);
}

static void check_utf8(struct csv_vm *vm)
{
	for (size_t i = 0; i < vm->def.n; i++) {
		for (unsigned k = 0; k < vm->def.section[i].n; k++) {
			json_t *text = json_string(vm->def.section[i].setting[k].value);

			if (!text)
				csv_vm_problem(&vm->r, CSV_INVAL, "%s: not UTF-8 text", vm->definition->path);
			json_decref(text);
		}
	}
}

static void parse_strictly(struct csv_vm *vm, const struct csv_vm_start *start)
{
	const char *path = vm->definition->path;
	int fd = copy_text(vm);
	struct csv_why why;
	struct csv_ini ini;
	enum csv_err err;

	if (!vm->r.err && start->sha256)
		check_hash(vm, fd, start->sha256);
	if (vm->r.err)
		return;
	csv_why_init(&why);
	err = csv_ini_read(fd, path, &ini, &why);
	if (!err)
		err = csv_vmdef_parse(&ini, path, start->boot_dir, start->warn, &vm->def, &why);
	csv_ini_free(&ini);
	if (err)
		csv_vm_problem(&vm->r, err, "%s%s%s", why.text, *why.hint ? "; " : "", why.hint);
	check_utf8(vm);
	if (vm->r.err)
		csv_vmdef_free(&vm->def);
}

/* QEMU would refuse the second one, but only with a word about its locks. */
static void check_distinct(struct csv_vm *vm)
{
	for (const struct csv_vm_disk *disk = vm->disks; disk < vm->disks + vm->ndisks; disk++) {
		for (const struct csv_vm_disk *other = vm->disks; other < disk; other++) {
			const struct stat *a = &disk->top.stored->is.st, *b = &other->top.stored->is.st;

			if (!disk->shared && a->st_dev == b->st_dev && a->st_ino == b->st_ino)
				csv_vm_problem(&vm->r, CSV_INVAL,
					       "%s: [%s] and [%s] name the same file; remove one of them",
					       vm->definition->path, other->section, disk->section);
		}
	}
}

void csv_vm_resolve_start(const char *path, const struct csv_vm_start *start, struct csv_vm *vm)
{
	*vm = (struct csv_vm){ .r = { .original = start->original, .snapshot = start->snapshot } };
	vm->definition = csv_vm_find(&vm->r, path, CSV_VM_DEFINITION);
	if (!vm->r.err)
		parse_strictly(vm, start);
	if (!vm->r.err)
		resolve_files(vm, start->boot_dir);
	if (!vm->r.err)
		check_distinct(vm);
}

/* ---- the result ---- */

enum csv_err csv_vm_check_rights(const struct csv_vm *vm, struct csv_why *why)
{
	const struct csv_vm_file *first = NULL;

	CSV_ASSERT(!(vm->r.flags & CSV_VM_NAMES_ONLY));
	for (const struct csv_vm_file *file = vm->r.files; file; file = file->next)
		if (file->denial && file->role != CSV_VM_PLATFORM && file->role != CSV_VM_TPM)
			first = file;
	return first ? csv_fail(why, CSV_INVAL, first->advice, "%.120s: %s", first->path, first->denial) : CSV_OK;
}

void csv_vm_free(struct csv_vm *vm)
{
	csv_vmdef_free(&vm->def);
	csv_arena_free(&vm->r.arena);
	*vm = (struct csv_vm){ 0 };
}
