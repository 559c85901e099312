/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A mount that is out never works again, so the node mends itself with a new mount.  A thread repeats these steps:
 *
 *	1. It ends the QEMUs that have lost a disk, if csvfs.conf says so (A4).
 *	2. It reads the slot block until that says who fenced the mount, and why.
 *	3. It finds the first obstacle to a new mount, which status shows.
 *	4. If there is none, and still none after a pause, csvfs exits.  It leaves its dead mount and its mount file, so
 *	   csvlockd mounts the volume again as after a crash (lockd/daemon/remount.c).
 *
 * Safety does not depend on any of this: the new mount has a new incarnation and key, and no old handle reaches it.
 * The pause lets an administrator stop the VMs and unmount, and it grows while new mounts keep failing.
 */
#include "fs/ctl/mend.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "fs/ctl/kinds.h"
#include "fs/ctl/probe.h"
#include "fs/ctl/remember.h"
#include "fs/ctl/state.h"
#include "lib/base/clock.h"
#include "lib/base/files.h"
#include "lib/base/log.h"
#include "lib/client/client.h"
#include "lib/host/holders.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"
#include "lib/host/scope.h"
#include "lib/vm/ha_marks.h"

#define HOLDERS_NAMED 4u

struct csv_mend {
	struct csv_mount *m;
	int fuse_fd;
	dev_t device; /* of the mount; 0: it had been detached before this process took it over */
	uint64_t mounted_ms;
	bool started;
	pthread_t thread;
	struct csv_flag stop;
	/* The rest is the thread's. */
	uint64_t out_ms;
	struct csv_mountfile file;
	bool has_file;
	const char *barred;    /* why this mount is never replaced automatically; NULL: it may be */
	bool fence_read;       /* step 2 is done */
	uint64_t next_read_ms; /* of step 2 */
	struct csv_probe probe;
	unsigned nodes, members; /* of the cluster, at the last check */
	uint32_t member[CSV_NODES_MAX];
};

bool csv_mend_helps(enum csv_err err, const char *reason, bool path_was_lost)
{
	if (strstr(reason, CSV_ROLLED_BACK))
		return false;
	/* The journal reports every write that has failed as IO, also if the path's timeout was the cause. */
	return err == CSV_FENCED || err == CSV_UNREACH || err == CSV_NOTCONN || err == CSV_TIMEOUT ||
	       err == CSV_NOQUORUM || (err == CSV_IO && path_was_lost);
}

unsigned csv_mend_pause_ms(unsigned mends)
{
	return MIN(CSV_MEND_PAUSE_MS << MIN(mends, 16u), CSV_MEND_PAUSE_MAX_MS);
}

/* ---- 2. the record of the fence ---- */

/* The victim hears of its fence before the mark is written, so the block may still be live. */
static bool read_slot(struct csv_mend *e)
{
	const struct csv_slot *s = &e->probe.slot[e->m->slot];
	struct csv_mount *m = e->m;
	uint64_t now;

	csv_probe_run(&e->probe, &e->stop);
	now = csv_mono_ms();
	e->next_read_ms = now + MIN((now - e->out_ms) / 4, CSV_MEND_READ_MAX_MS);
	if (e->probe.err)
		return false;
	if (m->slot >= e->probe.slots || s->incarnation < m->incarnation)
		e->barred = "the LUN is older than this mount; run csvadm check before you mount it again";
	if (e->fence_read || (s->state == CSV_SLOT_LIVE && s->incarnation == m->incarnation))
		return true;
	e->fence_read = true;
	if (s->fence.incarnation != m->incarnation)
		return true;
	csv_health_fenced(m, &s->fence);
	csv_mount_refresh(m);
	if (s->fence.flags & CSV_FENCE_TAKEOVER)
		e->barred =
		    "a host outside this cluster has taken the volume over; unmount it, or run csvadm node rejoin";
	return true;
}

/* ---- 3. obstacles: each of these returns true if it has found one, and describes it in *w ---- */

#define OBSTACLE(w, ...) (snprintf((w)->text, sizeof((w)->text), __VA_ARGS__), true)

/* A later mount on the directory has another device, and replaces the file. */
static bool is_given_up(struct csv_mend *e, struct csv_remount_wait *w)
{
	struct csv_mount *m = e->m;
	struct pollfd connection = { .fd = e->fuse_fd };

	if (!e->has_file)
		return OBSTACLE(w,
				"not automatic: csvlockd has no record of this mount; unmount it and mount it again");
	if (m->stopping || csv_device_of(AT_FDCWD, m->opts.dir) != e->device || !e->device || poll(&connection, 1, 0))
		return OBSTACLE(w, "not automatic: the volume has been unmounted");
	return false;
}

static bool is_barred(struct csv_mend *e, struct csv_remount_wait *w)
{
	return e->barred && OBSTACLE(w, "not automatic: %s", e->barred);
}

static bool is_held(struct csv_mend *e, struct csv_remount_wait *w)
{
	char names[HOLDERS_NAMED * 32 + 1] = "", name[16];
	unsigned count = 0;

	csv_dir_each(p, "/proc") {
		if (!p.pid || p.pid == getpid() || !csv_process_holds(p.pid, e->device))
			continue;
		if (count < HOLDERS_NAMED) {
			csv_read_line(name, sizeof(name), "/proc/%d/comm", (int)p.pid);
			sprintf(names + strlen(names), "%s%s (%d)", count ? ", " : "", name, (int)p.pid);
		}
		if (count < CSV_REMOUNT_PIDS_MAX)
			w->pids[count] = (uint32_t)p.pid;
		count++;
	}
	if (count > HOLDERS_NAMED)
		return OBSTACLE(w, "waits for the processes that use the mount: %s and %u more", names,
				count - HOLDERS_NAMED);
	if (count)
		return OBSTACLE(w, "waits for the processes that use the mount: %s", names);
	return csv_mount_is_busy(e->m->opts.dir) &&
	       OBSTACLE(w,
			"waits until the mount is not busy; look for a loop device, a mapped file or a mount below it");
}

static void note_node(void *arg, const struct csv_msg *msg)
{
	struct csv_mend *e = arg;

	if (msg->type != CSV_MSG_STATUS_NODE)
		return;
	e->nodes++;
	if (msg->node.member && e->members < CSV_NODES_MAX)
		e->member[e->members++] = msg->node.nodeid;
}

/* A new mount cancels a request to fence this node, which then fails although it was about to succeed (A1). */
static bool lacks_cluster(struct csv_mend *e, struct csv_remount_wait *w)
{
	struct csv_msg_hello hello = { .role = CSV_ROLE_ADMIN };
	struct csv_msg_welcome welcome;
	struct csv_client *client;
	enum csv_err err;

	if (csv_client_open(e->m->opts.run_dir, &hello, CSV_FS_HELLO_MS, &client, &welcome, NULL))
		return OBSTACLE(w, "waits for csvlockd");
	e->nodes = e->members = 0;
	err = csv_client_call(client, &(struct csv_msg){ .type = CSV_MSG_NODE_LIST }, CSV_FS_HELLO_MS, note_node, e,
			      NULL);
	csv_client_close(client);
	if (err || !welcome.quorate)
		return OBSTACLE(w, "waits for quorum");
	return welcome.being_fenced && csv_mono_ms() < e->out_ms + CSV_MEND_FENCE_MS &&
	       OBSTACLE(w, "waits until the fence of this node is complete on all volumes");
}

static bool lacks_lun(struct csv_mend *e, struct csv_remount_wait *w)
{
	return !read_slot(e) && OBSTACLE(w, "waits for the LUN: %.200s", e->probe.why.text);
}

static bool is_member(const struct csv_mend *e, uint32_t nodeid)
{
	for (unsigned i = 0; i < e->members; i++)
		if (e->member[i] == nodeid)
			return true;
	return false;
}

/*
 * A new mount fences every slot whose node is not in the cluster.  With two_node or lowered votes, both sides of a
 * split have quorum, so the loser would fence the winner, and so on for ever.  That cannot happen if this side is a
 * majority and nobody has fenced this mount, as after an outage of the LUN.
 */
static bool would_fence(struct csv_mend *e, struct csv_remount_wait *w)
{
	if (!e->fence_read && 2 * e->members > e->nodes)
		return false;
	for (const struct csv_slot *s = e->probe.slot; s < e->probe.slot + e->probe.slots; s++)
		if (s->state != CSV_SLOT_CLEAN && !is_member(e, s->nodeid))
			return OBSTACLE(w,
					"waits for node %s, which has the volume mounted but is not in the cluster; if "
					"that node is off, run csvadm node rejoin",
					s->node);
	return false;
}

static bool shuts_down(struct csv_mend *e, struct csv_remount_wait *w)
{
	return csv_scope_system_stops() && OBSTACLE(w, "not automatic: the node is shutting down");
}

/* Reading the LUN takes time and can bar the mount, so the cheap checks come again after it. */
static bool find_obstacle(struct csv_mend *e, struct csv_remount_wait *w)
{
	return is_given_up(e, w) || is_barred(e, w) || is_held(e, w) || lacks_cluster(e, w) || lacks_lun(e, w) ||
	       is_barred(e, w) || would_fence(e, w) || shuts_down(e, w) || is_held(e, w) || is_given_up(e, w);
}

/* ---- 4. ---- */

static unsigned earlier_mends(const struct csv_mend *e)
{
	return e->out_ms - e->mounted_ms < CSV_MEND_LIVED_MS ? e->file.mends : 0;
}

static void make_way(struct csv_mend *e)
{
	struct csv_mount *m = e->m;

	if (!csv_mount_note_mend(m, earlier_mends(e) + 1)) {
		e->has_file = false;
		return;
	}
	csv_info("volume %s: this csvfs exits, and csvlockd mounts the volume on %s again", m->sb.name, m->opts.dir);
	_exit(0);
}

/* ---- the thread ---- */

static void prepare(struct csv_mend *e)
{
	struct csv_mount *m = e->m;

	e->has_file = csv_mount_read_file(m, &e->file);
	snprintf(e->probe.lun, sizeof(e->probe.lun), "%s", e->has_file ? e->file.lun : m->opts.lun);
	pthread_mutex_lock(&m->lock);
	memcpy(e->probe.uuid, m->sb.volume_uuid, sizeof(e->probe.uuid));
	if (strstr(m->health.out_reason, CSV_ROLLED_BACK))
		e->barred = "the LUN has lost writes";
	else if (!csv_mend_helps(m->health.out, m->health.out_reason, m->health.out_without_path))
		e->barred = "a new mount may fail in the same way; fix the cause, and run csvadm node rejoin";
	pthread_mutex_unlock(&m->lock);
}

/* Steps 2 to 4.  `paused`: the last round found no obstacle.  Returns whether this one has found none. */
static bool try_to_mend(struct csv_mend *e, bool paused)
{
	struct csv_remount_wait w = { 0 };
	bool clear = !find_obstacle(e, &w);

	if (clear && paused)
		make_way(e);
	if (clear)
		snprintf(w.text, sizeof(w.text), "mounts again after a pause of %u s",
			 csv_mend_pause_ms(earlier_mends(e)) / 1000);
	if (!csv_flag_wait(&e->stop, 0))
		csv_health_remount(e->m, &w);
	if (!clear && !e->fence_read && csv_mono_ms() >= e->next_read_ms)
		read_slot(e);
	return clear;
}

static void *work(void *arg)
{
	struct csv_mend *e = arg;
	struct csv_mount *m = e->m;
	bool clear = false;
	unsigned wait_ms;

	if (m->kind == &csv_mount_cluster)
		prepare(e);
	do {
		if (e->device)
			csv_end_lost_vms(e->device, e->fuse_fd, m->sb.name);
		if (m->kind == &csv_mount_cluster)
			clear = try_to_mend(e, clear);
		wait_ms = clear ? csv_mend_pause_ms(earlier_mends(e)) : CSV_MEND_CHECK_MS;
	} while (!csv_flag_wait(&e->stop, csv_mono_ns() + wait_ms * CSV_NS_PER_MS));
	return NULL;
}

/* ---- life ---- */

/* A host has one working mount of a LUN.  After a lazy unmount, the directory may have one of another LUN. */
static dev_t find_device(const struct csv_mount *m)
{
	struct csv_mount_table *table = csv_mount_table_read(0);
	const struct csv_mount_entry *entry;
	dev_t device = 0;

	while ((entry = csv_mount_table_next(table)))
		if (entry->csvfs && !strcmp(entry->dir, m->opts.dir) && !strcmp(entry->source, m->opts.lun))
			device = entry->device;
	csv_mount_table_free(table);
	return device;
}

struct csv_mend *csv_mend_new(struct csv_mount *m, int fuse_fd)
{
	struct csv_mend *e = calloc(1, sizeof(*e));

	if (!e)
		return NULL;
	e->m = m;
	e->fuse_fd = fuse_fd;
	e->device = find_device(m);
	e->mounted_ms = csv_mono_ms();
	csv_flag_init(&e->stop);
	if (m->resumed && csv_mount_read_file(m, &e->file))
		csv_health_earlier_fence(m, &e->file.fence);
	return e;
}

void csv_mend_tick(struct csv_mend *e)
{
	bool out;

	pthread_mutex_lock(&e->m->lock);
	out = e->m->health.out != CSV_OK;
	pthread_mutex_unlock(&e->m->lock);
	if (!out || e->started)
		return;
	e->out_ms = csv_mono_ms();
	e->started = csv_thread_start(&e->thread, work, e) == 0;
}

void csv_mend_free(struct csv_mend *e)
{
	if (!e)
		return;
	csv_flag_raise(&e->stop);
	if (e->started)
		pthread_join(e->thread, NULL);
	csv_flag_destroy(&e->stop);
	free(e);
}
