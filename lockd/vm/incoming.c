/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Incoming VMs: started by vm-launch for a handoff, and waiting for a guest.  Whose handoff is kept will get none,
 * would wait for ever and keep the VM from ever coming to this node: it is ended.  One whose guest has come is its
 * owner's.  If the guest may have come although the handoff was kept, the process may hold its only copy, and is ended
 * only when the VM is known to be elsewhere.
 *
 * They outlive csvlockd, so each is noted in a file RUN_DIR/incoming/ID, "PID START", by the hook as soon as the
 * process is there and by us when the hook has answered.  A process is only ever touched by a pidfd, taken while its
 * start time was the noted one: a number that was used again is somebody else's.
 */
#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/base/files.h"
#include "lib/base/hex.h"
#include "lib/host/process.h"
#include "lockd/daemon/daemon.h"
#include "lib/host/program.h"
#include "lockd/vm/handoff.h"

#define TERM_MS 5000u /* from SIGTERM to SIGKILL */

struct incoming {
	struct csv_list link;
	struct csv_daemon *d;
	uint8_t id[CSV_HO_ID];
	pid_t pid;
	int fd; /* readable: it has ended */
	bool ending;
	bool foreign; /* a QEMU that a hypervisor has started */
	bool spared;  /* the log has said that it is left alone */
	qb_loop_timer_handle timer;
	struct csv_ho_msg *armed; /* to be launched anew when this one has ended; or NULL */
};

static struct csv_list incomings = CSV_LIST_INIT(incomings);

/* ---- files ---- */

void csv_incoming_path(const struct csv_daemon *d, const uint8_t id[CSV_HO_ID], char *path, size_t size)
{
	char hex[2 * CSV_HO_ID + 1];

	snprintf(path, size, "%s/incoming/%s", d->conf.run_dir, csv_hex(hex, id, CSV_HO_ID));
}

static bool read_file(const char *path, pid_t *pid, unsigned long long *start)
{
	FILE *f = fopen(path, "re");
	bool ok;

	if (!f)
		return false;
	ok = fscanf(f, "%d %llu", pid, start) == 2 && *pid > 0;
	fclose(f);
	return ok;
}

static void write_file(const char *path, pid_t pid, unsigned long long start)
{
	FILE *f = fopen(path, "we");

	if (!f || fprintf(f, "%d %llu\n", pid, start) < 0)
		csv_warn("%s cannot be written: %s", path, strerror(errno));
	if (f)
		fclose(f);
}

/* ---- one of them ---- */

static struct incoming *find(const uint8_t *id)
{
	csv_list_each(struct incoming, in, &incomings, link) {
		if (!memcmp(in->id, id, CSV_HO_ID))
			return in;
	}
	return NULL;
}

static void forget(struct incoming *in)
{
	qb_loop_poll_del(in->d->loop, in->fd);
	if (in->ending)
		qb_loop_timer_del(in->d->loop, in->timer);
	close(in->fd);
	csv_list_del(&in->link);
	free(in->armed);
	free(in);
}

static void forget_and_unlink(struct incoming *in)
{
	char path[256];

	csv_incoming_path(in->d, in->id, path, sizeof(path));
	unlink(path);
	forget(in);
}

static bool watch(struct csv_daemon *d, const uint8_t *id, pid_t pid, const unsigned long long *want);

/* With -daemonize, the process that was named ends when its successor has opened the disks. */
static bool watch_successor(struct incoming *in)
{
	const struct csv_handoff *h = in->d->machine ? csv_ho_find(csv_machine_handoffs(in->d->machine), in->id) : NULL;
	pid_t next = h && !h->plan.launch && !in->ending && !in->armed ? csv_files_named_process(in->d, &h->plan) : 0;

	return next && next != in->pid && csv_program_is_incoming(next) && watch(in->d, in->id, next, NULL);
}

static int32_t on_end(int32_t fd, int32_t revents, void *arg)
{
	struct incoming *in = arg;
	struct csv_daemon *d = in->d;
	struct csv_ho_msg *armed = in->armed;

	if (watch_successor(in)) {
		forget(in);
		return 0;
	}
	in->armed = NULL;
	if (!armed)
		csv_commit_incoming_ended(d, in->id);
	forget_and_unlink(in);
	if (armed && d->machine)
		csv_launch_start(d, armed);
	else
		free(armed);
	return 0;
}

static void on_late(void *arg)
{
	struct incoming *in = arg;

	in->ending = false;
	syscall(SYS_pidfd_send_signal, in->fd, SIGKILL, NULL, 0);
}

static void end(struct incoming *in)
{
	if (in->ending)
		return;
	csv_info("the incoming VM, process %d, will get no guest: it is ended", in->pid);
	syscall(SYS_pidfd_send_signal, in->fd, SIGTERM, NULL, 0);
	in->ending = !qb_loop_timer_add(in->d->loop, QB_LOOP_MED, TERM_MS * CSV_NS_PER_MS, in, on_late, &in->timer);
}

/* want NULL: whoever has this number now. False: there is no such process. */
static bool watch(struct csv_daemon *d, const uint8_t *id, pid_t pid, const unsigned long long *want)
{
	int fd = (int)syscall(SYS_pidfd_open, pid, 0);
	struct csv_process p;
	struct incoming *in;
	char path[256];

	if (fd < 0)
		return false;
	/* In this order: that the start is right shows that the descriptor is. */
	if (!csv_process_read(pid, &p) || (want && p.start != *want)) {
		close(fd);
		return false;
	}
	in = calloc(1, sizeof(*in));
	CSV_ASSERT(in);
	in->d = d;
	in->pid = pid;
	in->fd = fd;
	memcpy(in->id, id, CSV_HO_ID);
	csv_list_push_back(&incomings, &in->link);
	qb_loop_poll_add(d->loop, QB_LOOP_MED, fd, POLLIN, in, on_end);
	csv_incoming_path(d, id, path, sizeof(path));
	write_file(path, pid, p.start);
	return true;
}

static void load(struct csv_daemon *d, const uint8_t *id)
{
	unsigned long long start;
	char path[256];
	pid_t pid;

	csv_incoming_path(d, id, path, sizeof(path));
	if (find(id))
		return;
	if (!read_file(path, &pid, &start) || !watch(d, id, pid, &start))
		unlink(path);
}

/* ---- for launch.c ---- */

void csv_incoming_note(struct csv_daemon *d, const uint8_t id[CSV_HO_ID], pid_t pid)
{
	if (pid > 0 && !find(id))
		watch(d, id, pid, NULL);
	load(d, id);
}

/* One of the same VM, of a handoff that was kept: it has the VM's name until it has ended. */
static struct incoming *find_leftover(const struct csv_daemon *d, const uint8_t *id)
{
	const struct csv_ho_table *t = csv_machine_handoffs(d->machine);
	const struct csv_handoff *h = csv_ho_find(t, id);

	csv_list_each(struct incoming, in, &incomings, link) {
		const struct csv_handoff *old = csv_ho_find(t, in->id);

		if (h && old && *h->plan.vm && !strcmp(old->plan.vm, h->plan.vm) && old->state == CSV_HO_DONE &&
		    old->outcome == CSV_HO_KEPT)
			return in;
	}
	return NULL;
}

bool csv_incoming_renew(struct csv_daemon *d, struct csv_ho_msg *armed)
{
	struct incoming *in;

	load(d, armed->id);
	in = find(armed->id);
	if (!in)
		in = find_leftover(d, armed->id);
	if (!in)
		return false;
	free(in->armed);
	in->armed = armed;
	end(in);
	return true;
}

/*
 * A QEMU locks its images when it has loaded the guest.  One that a hypervisor has started may hold a suspended guest
 * without doing so.  While a csvfs re-attaches, its locks are not known.
 */
static bool may_hold_guest(struct csv_daemon *d, const struct csv_handoff *h, struct incoming *in)
{
	if (!h->dst_out && !csv_machine_is_attached(d->machine, &h->plan))
		return true;
	in->foreign = in->foreign || (!h->plan.launch && csv_program_is_incoming(in->pid));
	return in->foreign || csv_machine_writes_on(d->machine, &h->plan, h->plan.dst.nodeid);
}

static bool runs_elsewhere(struct csv_daemon *d, const struct csv_handoff *h)
{
	for (unsigned i = 0; i < d->conf.machine.nnodes; i++) {
		uint32_t nodeid = d->conf.machine.node[i].nodeid;

		if (nodeid != h->plan.dst.nodeid &&
		    !(nodeid == h->plan.src.nodeid && h->src_out && !h->src_recovered) &&
		    csv_machine_writes_on(d->machine, &h->plan, nodeid))
			return true;
	}
	return false;
}

static void end_if_spare(struct incoming *in, const struct csv_handoff *h)
{
	if (in->ending)
		return;
	if (runs_elsewhere(in->d, h) || !may_hold_guest(in->d, h, in)) {
		end(in);
	} else if (!in->spared) {
		in->spared = true;
		csv_info("VM %s: its disks have not come; process %d is left running because it may hold the guest",
			 h->plan.vm, in->pid);
	}
}

void csv_incoming_end(struct csv_daemon *d, const struct csv_handoff *h)
{
	/* A QEMU without a VM name has not been noted. */
	pid_t pid = h->plan.launch ? 0 : csv_files_incoming_qemu(d, &h->plan);
	struct incoming *in;

	if (pid)
		csv_incoming_note(d, h->plan.id, pid);
	in = find(h->plan.id);
	if (in)
		end(in);
}

void csv_incoming_poll(struct csv_daemon *d)
{
	csv_list_each_safe(struct incoming, in, &incomings, link) {
		const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(d->machine), in->id);

		/* Not known: not yet, or all csvlockds have forgotten it. Then nobody can say that it has no guest. */
		if (!h || h->state != CSV_HO_DONE)
			continue;
		if (h->outcome == CSV_HO_KEPT)
			end_if_spare(in, h);
		else
			forget_and_unlink(in);
	}
}

/* ---- life ---- */

void csv_incoming_open(struct csv_daemon *d)
{
	uint8_t id[CSV_HO_ID];
	char path[256];

	snprintf(path, sizeof(path), "%s/incoming", d->conf.run_dir);
	if (mkdir(path, 0700) && errno != EEXIST)
		csv_warn("%s: %s", path, strerror(errno));
	csv_dir_each(e, "%s", path)
		if (csv_unhex(id, e.name, CSV_HO_ID))
			load(d, id);
}

void csv_incoming_close(struct csv_daemon *d)
{
	while (!csv_list_empty(&incomings))
		forget(csv_list_entry(incomings.next, struct incoming, link));
}
