/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * This node's open handles, as its csvfs tell them, and which process belongs to
 * which VM.  Both can be rebuilt: handles from csvfs, VM names from vm-launch and
 * the hooks.  So they die with a csvlockd that crashes.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/host/process.h"
#include "lib/vm/openpath.h"
#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"

struct handle {
	struct csv_list link;
	uint64_t peer;
	uint64_t number; /* in the list's order */
	struct csv_msg_handle h;
};

struct vm {
	struct csv_list link;
	struct csv_msg_vm vm;
};

void csv_registry_init(struct csv_daemon *d)
{
	csv_list_init(&d->handles);
	csv_list_init(&d->vms);
}

static struct handle *find(struct csv_peer *fs, uint64_t id)
{
	csv_list_each(struct handle, h, &fs->daemon->handles, link) {
		if (h->peer == fs->id && h->h.id == id)
			return h;
	}
	return NULL;
}

static void forget(struct handle *h)
{
	csv_list_del(&h->link);
	free(h);
}

/* A handle opened or changed. Strings are cut at their field's end. */
static void remember(struct csv_peer *fs, const struct csv_msg_handle *rec)
{
	struct handle *h = find(fs, rec->id);

	if (!h) {
		h = calloc(1, sizeof(*h));
		CSV_ASSERT(h);
		h->peer = fs->id;
		h->number = ++fs->daemon->next_handle;
		csv_list_push_back(&fs->daemon->handles, &h->link);
	}
	h->h = *rec;
	h->h.vm[sizeof(h->h.vm) - 1] = 0;
	h->h.path[sizeof(h->h.path) - 1] = 0;
	memcpy(h->h.volume, fs->hello.volume, sizeof(h->h.volume));
	for (unsigned i = 0; i < fs->daemon->conf.machine.nnodes; i++) {
		const struct csv_machine_node *n = &fs->daemon->conf.machine.node[i];

		if (n->nodeid == fs->daemon->conf.machine.nodeid)
			memcpy(h->h.node, n->name, sizeof(h->h.node));
	}
}

bool csv_registry_record(struct csv_peer *fs, const struct csv_msg *msg)
{
	struct handle *h;

	if (msg->type == CSV_MSG_HANDLE) {
		remember(fs, &msg->handle);
		csv_commit_poll(fs->daemon, CSV_COMMIT_HANDLE);
		return true;
	}
	if (msg->type != CSV_MSG_HANDLE_GONE)
		return false;
	h = find(fs, msg->handle.id);
	if (h)
		forget(h);
	csv_commit_poll(fs->daemon, CSV_COMMIT_HANDLE);
	return true;
}

void csv_registry_peer_gone(struct csv_peer *fs)
{
	csv_list_each_safe(struct handle, h, &fs->daemon->handles, link) {
		if (h->peer == fs->id)
			forget(h);
	}
}

/* Names of processes that have ended are of no use, and their pids may come back. */
static void drop_dead_vms(struct csv_daemon *d)
{
	csv_list_each_safe(struct vm, v, &d->vms, link) {
		if (kill((pid_t)v->vm.pid, 0) && errno == ESRCH) {
			csv_list_del(&v->link);
			free(v);
		}
	}
}

void csv_registry_vm_set(struct csv_daemon *d, const struct csv_msg_vm *vm)
{
	struct csv_msg msg = { .type = CSV_MSG_VM_SET, .vm = *vm };
	struct vm *v = NULL;

	drop_dead_vms(d);
	csv_list_each(struct vm, each, &d->vms, link) {
		if (each->vm.pid == vm->pid)
			v = each;
	}
	if (!v) {
		v = calloc(1, sizeof(*v));
		CSV_ASSERT(v);
		csv_list_push_back(&d->vms, &v->link);
	}
	v->vm = *vm;
	csv_list_each(struct csv_peer, p, &d->peers, link) {
		if (p->role == CSV_ROLE_FS)
			csv_peer_send(p, &msg);
	}
}

/* A record of RUN_DIR/vm-names. */
struct stored_name {
	uint64_t start; /* tells a process from a later one with its pid */
	struct csv_msg_vm vm;
};

static void names_path(const struct csv_daemon *d, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/vm-names", d->conf.run_dir);
}

void csv_registry_store_names(struct csv_daemon *d)
{
	char path[PATH_MAX];
	bool stored;
	int fd;

	if (csv_list_empty(&d->vms))
		return;
	names_path(d, path);
	fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	stored = fd >= 0;
	csv_list_each(struct vm, vm, &d->vms, link) {
		struct stored_name name = { .vm = vm->vm };

		name.start = csv_process_start((pid_t)name.vm.pid);
		stored = stored && write(fd, &name, sizeof(name)) == sizeof(name);
	}
	if (!stored)
		csv_warn("cannot store the names of the VMs in %s: %s", path, strerror(errno));
	if (fd >= 0)
		close(fd);
}

void csv_registry_load_names(struct csv_daemon *d)
{
	struct stored_name name;
	char path[PATH_MAX];
	int fd;

	names_path(d, path);
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return;
	while (read(fd, &name, sizeof(name)) == sizeof(name))
		if (name.start && name.start == csv_process_start((pid_t)name.vm.pid))
			csv_registry_vm_set(d, &name.vm);
	close(fd);
	unlink(path);
}

void csv_registry_greet(struct csv_peer *fs)
{
	drop_dead_vms(fs->daemon);
	csv_list_each(struct vm, vm, &fs->daemon->vms, link) {
		struct csv_msg msg = { .type = CSV_MSG_VM_SET, .vm = vm->vm };

		csv_peer_send(fs, &msg);
	}
}

/* A path is looked up when somebody wants to see it: a rename changes it. */
static void find_path(struct csv_daemon *d, struct handle *h)
{
	const struct csv_peer *fs = csv_peer_find(d, h->peer);
	char path[sizeof(h->h.path)];

	if (!fs)
		return;
	csv_open_path(h->h.pid, h->h.ino, h->h.view_node, fs->hello.mount, path, sizeof(path));
	if (*path)
		memcpy(h->h.path, path, sizeof(path));
}

void csv_registry_each(struct csv_daemon *d, bool paths,
		       void (*fn)(void *arg, uint64_t peer, const struct csv_msg_handle *h), void *arg)
{
	csv_list_each(struct handle, h, &d->handles, link) {
		if (paths)
			find_path(d, h);
		fn(arg, h->peer, &h->h);
	}
}

bool csv_registry_list(struct csv_peer *admin, uint64_t seq, const char *vm, uint64_t *after, unsigned max)
{
	csv_list_each(struct handle, h, &admin->daemon->handles, link) {
		struct csv_msg msg = { .type = CSV_MSG_HANDLE, .seq = seq };

		if (h->number <= *after || (*vm && strcmp(vm, h->h.vm)))
			continue;
		if (!max--)
			return true;
		find_path(admin->daemon, h);
		msg.handle = h->h;
		csv_peer_send(admin, &msg);
		*after = h->number;
	}
	return false;
}

void csv_registry_free(struct csv_daemon *d)
{
	while (!csv_list_empty(&d->handles))
		forget(csv_list_entry(d->handles.next, struct handle, link));
	csv_list_drain(struct vm, v, &d->vms, link) {
		csv_list_del(&v->link);
		free(v);
	}
}
