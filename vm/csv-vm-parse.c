/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv-vm-parse gives the answers of the resolver, and of running.h, to programs that are not written in C.  It prints
 * one line of JSON.  A problem is in the key "error", and sets the exit status.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "csv/ioctl.h"
#include "lib/base/version.h"
#include "lib/text/number.h"
#include "lib/vm/scope.h"
#include "vm/json.h"
#include "vm/owner.h"
#include "vm/qcow2.h"
#include "vm/running.h"

static struct csv_vm vm; /* Most commands use only its resolver. */
static struct csv_vm_resolver *const r = &vm.r;
static json_t *out, *warnings;

static void put(const char *key, json_t *value)
{
	json_object_set_new(out, key, value);
}

static uint32_t id_of(const char *text)
{
	uint64_t id = UINT32_MAX;

	if (!csv_number(text, 0, UINT32_MAX, &id))
		csv_vm_problem(r, CSV_USAGE, "'%.60s' is not the number of a user or group", text);
	return (uint32_t)id;
}

static void warn(void *arg, const char *text)
{
	json_array_append_new(warnings, csv_vm_json_text(text));
}

static void resolve(char **args)
{
	const char *boot_dir = args[1] ? args[1] : getenv("CSV_VM_BOOT_DIR");
	struct csv_vm_start start = { boot_dir ? boot_dir : "/var/lib/csvfs/boot", args[1] ? args[2] : NULL, warn,
				      r->original, r->snapshot };

	put("warnings", warnings = json_array());
	csv_vm_resolve_start(args[0], &start, &vm);
	csv_vm_json_describe(&vm, out);
}

/* Records the VM as the owner of its files, and lists those that it owns.  No problem with them is an error here. */
static void own(char **args)
{
	bool resolved = !csv_vm_resolve(args[0], 0, &vm, NULL);
	json_t *list = json_array();

	if (resolved)
		csv_vm_record_owner(&vm);
	for (const struct csv_vm_file *file = r->files; resolved && file; file = file->next) {
		json_auto_t *record = NULL;

		if (file->denial || !csv_vm_may_own(&vm, file))
			continue;
		record = csv_vm_owner_read(file->entry->handle);
		if (csv_vm_owns(&vm, file->path, record))
			json_array_append_new(list, csv_vm_json_text(file->path));
	}
	put("owned", list);
	r->err = CSV_OK;
}

static json_t *held_file(const struct csv_vm_file *file)
{
	return r->err ? json_null()
		      : json_pack("{so si si}", "path", csv_vm_json_text(file->path), "fd", file->entry->fd,
				  "directory_fd", file->entry->parent->fd);
}

/* The file of a definition, if a start would read it. */
static void find(char **args)
{
	put("file", held_file(csv_vm_find(r, args[0], CSV_VM_DEFINITION)));
}

/* Finds a file that the caller has chosen, so that no rights matter.  NULL: there is no such regular file. */
static struct csv_vm_file *find_image(struct csv_vm_resolver *resolver, const char *path)
{
	struct csv_vm_origin from = { "/", "/", NULL };
	struct csv_vm_file *file;

	resolver->flags = CSV_VM_NAMES_ONLY;
	file = csv_vm_follow(resolver, from, (struct csv_vm_reference){ path, CSV_VM_IMAGE, R_OK, "disk" });
	file->may_open = !resolver->err;
	return file->may_open ? file : NULL;
}

/* Describes the container that a file is, or is the view of.  A view's container must be sound. */
static void container(char **args)
{
	const struct csv_vm_file *file = find_image(r, args[0]);
	const struct csv_vm_entry *behind = file ? csv_vm_behind_view(r, file->entry) : NULL;
	bool candidate = file && csv_vm_has_container_name(file->entry) && !csv_vm_is_marked_raw(file->entry);

	put("behind", csv_vm_json_text(behind ? behind->path : NULL));
	put("may_be_container", json_boolean(candidate));
	if (behind)
		put("container", csv_vm_json_container(behind, csv_vm_require_container(r, behind, "disk")));
	else
		put("container",
		    candidate ? csv_vm_json_container(file->entry, csv_vm_examine(r, file->entry)) : json_null());
}

/* For each path: null unless it is a usable qcow2 overlay. */
static void overlays(char **args)
{
	json_t *list = json_array();

	for (; *args; args++) {
		struct csv_vm_resolver one = { .original = r->original, .snapshot = r->snapshot };
		const struct csv_vm_file *file = find_image(&one, *args), *base;
		struct csv_qcow2 header = file ? csv_qcow2_read(&one, file, "") : (struct csv_qcow2){ 0 };
		json_t *row = json_null();

		if (!one.err && header.backing) {
			base = csv_vm_follow(&one, csv_vm_origin_of(&one, file),
					     (struct csv_vm_reference){ header.backing, CSV_VM_IMAGE, R_OK, "" });
			row = json_pack("{so sb}", "backing", csv_vm_json_text(base->path), "holds_data",
					csv_qcow2_holds_data(file, &header));
		}
		json_array_append_new(list, row);
		csv_arena_free(&one.arena);
	}
	put("overlays", list);
}

/* The file behind one of QEMU's names.  It is null unless a definition with this origin could have it as a disk. */
static void follow(char **args)
{
	struct csv_vm_origin from = { args[1], args[2], NULL };
	struct csv_vm_reference to = { NULL, CSV_VM_IMAGE, R_OK | W_OK, "" };
	const struct csv_vm_file *file;
	uint64_t limit;

	for (char **uid = args + 3; *uid; uid++)
		from.authors = csv_users_add(&r->arena, from.authors, csv_user(id_of(*uid)));
	if (r->err)
		return;
	to.name = csv_qemu_file_name(&r->arena, args[0], &limit);
	file = csv_vm_follow(r, from, to);
	put("name", csv_vm_json_text(to.name));
	put("file", held_file(file));
	r->err = CSV_OK;
}

/* Whether a user, who may have one more group, can open a file from the directory ROOT. */
static void allows(char **args)
{
	struct csv_user who = *csv_user(id_of(args[3]));
	gid_t *groups = csv_arena_alloc(&r->arena, ((size_t)who.ngroups + 1) * sizeof(*groups));
	struct csv_vm_file *file;

	who.groups = memcpy(groups, who.groups, (size_t)who.ngroups * sizeof(*groups));
	if (args[4])
		groups[who.ngroups++] = id_of(args[4]);
	if (r->err)
		return;
	file = csv_vm_find(r, args[1], CSV_VM_IMAGE);
	if (!file->entry)
		return;
	r->err = CSV_OK; /* The rights of other users do not matter here. */
	file->access = strcmp(args[0], "read") != 0 ? W_OK : R_OK;
	file->root = args[2];
	put("user", csv_vm_json_text(who.name));
	put("allowed", json_boolean(!who.uid || csv_vm_allows(file, &who)));
}

static void running(char **args)
{
	bool launched = !strcmp(args[0], CSV_MANAGER_LAUNCH) && csv_vm_is_launched(NULL, args[1]);
	pid_t pid = launched ? csv_vm_qemu_pid(NULL, args[1]) : 0;

	if (!strcmp(args[0], CSV_MANAGER_LIBVIRT))
		pid = csv_domain_qemu_pid(args[1]);
	put("running", json_boolean(launched || pid));
	put("pid", pid ? json_integer(pid) : json_null());
}

static void declare(char **args)
{
	if (!csv_scope_is_vm(args[1]) || !csv_declared_role(args[2]))
		csv_vm_problem(r, CSV_USAGE, "a file is declared for a VM such as pve-100, as disk, tpm or cloudinit");
	else if (!csv_vm_owner_declare(args[0], args[1], args[2]))
		csv_vm_problem(r, csv_err_from_errno(errno), "cannot record the VM of %s: %s", args[0],
			       strerror(errno));
}

/* Whether the volume of a directory has clones.  The mount answers, so this node needs no path to the LUN. */
static void clones(char **args)
{
	static struct csv_ioctl_clone nothing;
	int folder = open(args[0], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	enum csv_err err = CSV_NOTSUP;

	if (folder >= 0 && !ioctl(folder, CSV_IOC_CLONE, &nothing))
		err = (enum csv_err)nothing.err;
	else if (errno != ENOTTY) /* a mount of release 0.2.0 */
		err = errno == EROFS ? CSV_OK : csv_err_from_errno(errno);
	if (err && err != CSV_NOTSUP)
		csv_vm_problem(r, err, "cannot ask the volume of %s: %s", args[0], csv_err_text(err));
	put("clones", json_boolean(!err));
	if (folder >= 0)
		close(folder);
}

static const struct command {
	const char *name, *operands;
	int min, max;
	void (*run)(char **args);
} commands[] = {
	{ "resolve", "DEFINITION [BOOT_DIR [SHA256]]", 1, 3, resolve },
	{ "own", "DEFINITION", 1, 1, own },
	{ "declare", "FILE VM disk|tpm|cloudinit", 3, 3, declare },
	{ "clones", "DIRECTORY", 1, 1, clones },
	{ "find", "DEFINITION", 1, 1, find },
	{ "container", "FILE", 1, 1, container },
	{ "overlays", "FILE...", 1, INT32_MAX, overlays },
	{ "follow", "NAME DIRECTORY ROOT [UID...]", 3, INT32_MAX, follow },
	{ "allows", "read|write FILE ROOT UID [GID]", 4, 5, allows },
	{ "running", "vm-launch|libvirt NAME", 2, 2, running },
	{ 0 },
};

int main(int argc, char **argv)
{
	bool hold = argc > 1 && !strcmp(argv[1], "--hold");
	bool in_snapshot = argc > 3 + hold && !strcmp(argv[1 + hold], "--snapshot");
	int options = hold + (in_snapshot ? 3 : 0), operands = argc - 2 - options, status;
	char **words = argv + 1 + options;
	const struct command *c = commands;

	csv_version_option("csv-vm-parse", argc, argv);
	while (c->name && (operands < c->min || operands > c->max || strcmp(*words, c->name) != 0))
		c++;
	if (!c->name) {
		for (c = commands; c->name; c++)
			fprintf(stderr, "%s csv-vm-parse [--hold] [--snapshot DIR ORIGINAL] %s %s\n",
				c == commands ? "usage:" : "      ", c->name, c->operands);
		return csv_err_exit(CSV_USAGE);
	}
	if (in_snapshot) {
		r->snapshot = words[-2];
		r->original = words[-1];
	}
	out = json_pack("{si}", "schema", 1);
	c->run(words + 1);
	status = csv_err_exit(r->err);
	put("error",
	    status ? json_pack("{si so}", "exit", status, "message", csv_vm_json_text(r->problem)) : json_null());
	csv_vm_json_print(out);
	if (putchar('\n') < 0 || fflush(stdout))
		status = csv_err_exit(CSV_IO);
	/* Meanwhile the caller opens /proc/PID/fd/N, and so gets the very files that were checked. */
	while (hold && getchar() != EOF)
		continue;
	json_decref(out);
	csv_vm_free(&vm);
	return status;
}
