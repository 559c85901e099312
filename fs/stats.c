/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/stats.h"

#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/lease/vm.h"
#include "lib/base/clock.h"
#include "lib/host/program.h"
#include "lib/vm/openpath.h"

/* One VM's use of one inode. It outlives the handles, because QEMU reopens its disks. */
struct csv_disk_stats {
	struct csv_list link;
	struct csv_list users;
	uint64_t closed_ns;
	struct csv_stats_disk record;
};

static struct csv_disk_stats *disk_at(struct csv_list *pos)
{
	return csv_list_entry(pos, struct csv_disk_stats, link);
}

void csv_stats_init(struct csv_stats *s)
{
	*s = (struct csv_stats){ .started_ns = csv_mono_ns() };
	pthread_mutex_init(&s->lock, NULL);
	csv_list_init(&s->open);
	csv_list_init(&s->closed);
}

static void free_disks(struct csv_list *disks)
{
	csv_list_each_safe(struct csv_disk_stats, d, disks, link)
		free(d);
}

void csv_stats_destroy(struct csv_stats *s)
{
	free_disks(&s->open);
	free_disks(&s->closed);
	pthread_mutex_destroy(&s->lock);
}

/* ---- the I/O path ---- */

void csv_io_begin(struct csv_io_timer *t, struct csv_stats *s, struct csv_stats_user *u, enum csv_stats_op op)
{
	struct csv_io_counters *disk = atomic_load_explicit(&u->io, memory_order_acquire);

	t->io = &(disk ? disk : s->other)[op];
	t->waiting = NULL;
	t->started_ns = csv_mono_ns();
	csv_counter_add(&t->io->started, 1);
}

void csv_io_begin_wait(struct csv_io_timer *t, struct csv_stats *s, struct csv_stats_user *u, enum csv_stats_op op)
{
	csv_io_begin(t, s, u, op);
	if (t->io == &s->other[op])
		return;
	t->waiting = &u->disk->record.waiting;
	csv_counter_add(t->waiting, 1);
}

void csv_io_end(struct csv_io_timer *t, bool failed)
{
	if (!t->io)
		return;
	csv_counter_add(failed ? &t->io->errors : &t->io->bytes, failed ? 1 : t->bytes);
	csv_histogram_add(&t->io->latency, csv_mono_ns() - t->started_ns);
	if (t->waiting)
		csv_counter_add(t->waiting, UINT64_MAX);
	t->io = NULL;
}

/* ---- disks ---- */

static struct csv_disk_stats *find_in(struct csv_list *disks, const char *vm, uint64_t ino)
{
	csv_list_each(struct csv_disk_stats, d, disks, link)
		if (d->record.ino == ino && !strcmp(d->record.vm, vm))
			return d;
	return NULL;
}

/* Returns the disk on the list of open ones; NULL: no memory. */
static struct csv_disk_stats *open_disk(struct csv_stats *s, const char *vm, uint64_t ino)
{
	struct csv_disk_stats *d = find_in(&s->open, vm, ino);

	if (d)
		return d;
	d = find_in(&s->closed, vm, ino);
	if (d) {
		csv_list_del(&d->link);
		s->nclosed--;
	} else {
		d = calloc(1, sizeof(*d));
		if (!d)
			return NULL;
		csv_list_init(&d->users);
		d->record.ino = ino;
		d->record.started_ns = csv_mono_ns();
		snprintf(d->record.vm, sizeof(d->record.vm), "%s", vm);
	}
	csv_list_push_back(&s->open, &d->link);
	return d;
}

void csv_stats_open(struct csv_stats *s, struct csv_stats_user *u, const char *vm, uint32_t pid, uint64_t ino)
{
	char guest[CSV_VMNAME_MAX + 1] = "";
	bool registered = csv_vm_is_name(vm);

	/* Other processes share the empty name: a name for each would give a collector new series without end. */
	if (!registered && csv_program_is_qemu((pid_t)pid))
		csv_program_guest_name((pid_t)pid, guest);
	csv_stats_join(s, u, registered ? vm : guest, pid, ino);
}

void csv_stats_join(struct csv_stats *s, struct csv_stats_user *u, const char *name, uint32_t pid, uint64_t ino)
{
	pthread_mutex_lock(&s->lock);
	if (!u->disk && (u->disk = open_disk(s, name, ino))) {
		u->pid = pid;
		u->disk->record.open++;
		csv_list_push_back(&u->disk->users, &u->link);
		atomic_store_explicit(&u->io, u->disk->record.io, memory_order_release);
	}
	pthread_mutex_unlock(&s->lock);
}

void csv_stats_move(struct csv_stats *s, struct csv_stats_user *u, uint64_t ino)
{
	pthread_mutex_lock(&s->lock);
	if (u->disk)
		u->disk->record.ino = ino;
	pthread_mutex_unlock(&s->lock);
}

/* Its requests stay in the volume's figures. */
static void forget_oldest(struct csv_stats *s)
{
	struct csv_disk_stats *d = disk_at(s->closed.next);

	csv_io_merge(s->forgotten, d->record.io);
	csv_list_del(&d->link);
	s->nclosed--;
	free(d);
}

void csv_stats_close(struct csv_stats *s, struct csv_stats_user *u)
{
	struct csv_disk_stats *d = u->disk;

	if (!d)
		return;
	pthread_mutex_lock(&s->lock);
	csv_list_del(&u->link);
	if (!--d->record.open) {
		d->closed_ns = csv_mono_ns();
		csv_list_del(&d->link);
		csv_list_push_back(&s->closed, &d->link);
		if (++s->nclosed > CSV_STATS_CLOSED_MAX)
			forget_oldest(s);
	}
	pthread_mutex_unlock(&s->lock);
}

/* ---- for a reload ---- */

const struct csv_stats_disk *csv_stats_disk_of(const struct csv_stats_user *u)
{
	return u->disk ? &u->disk->record : NULL;
}

void csv_stats_each_disk(struct csv_stats *s,
			 void (*fn)(void *arg, const struct csv_stats_disk *record, uint64_t closed_ns), void *arg)
{
	pthread_mutex_lock(&s->lock);
	csv_list_each(struct csv_disk_stats, d, &s->open, link)
		fn(arg, &d->record, 0);
	csv_list_each(struct csv_disk_stats, d, &s->closed, link)
		fn(arg, &d->record, d->closed_ns);
	pthread_mutex_unlock(&s->lock);
}

enum csv_err csv_stats_add_disk(struct csv_stats *s, const struct csv_stats_disk *record, uint64_t closed_ns)
{
	struct csv_disk_stats *d = malloc(sizeof(*d));

	if (!d)
		return CSV_NOMEM;
	*d = (struct csv_disk_stats){ .record = *record, .closed_ns = closed_ns };
	d->record.open = 0;
	csv_list_init(&d->users);
	csv_list_push_back(&s->closed, &d->link);
	s->nclosed++;
	return CSV_OK;
}

/* ---- reading ---- */

struct reading {
	struct csv_stats_volume *volume;
	struct csv_stats_disk *disks;
	uint32_t *pids; /* for each of them, a process that has it open, or 0 */
	uint32_t n;
};

/* A closed disk without a path was open only between two readings, so nobody has seen it. */
static bool is_reported(const struct csv_disk_stats *d, uint64_t now_ns)
{
	return d->record.open || (*d->record.path && now_ns - d->closed_ns < CSV_STATS_LINGER_NS);
}

static void read_list(struct reading *r, struct csv_list *disks)
{
	csv_list_each(const struct csv_disk_stats, d, disks, link) {
		struct csv_stats_disk copy = { .ino = d->record.ino,
					       .started_ns = d->record.started_ns,
					       .open = d->record.open,
					       .waiting = csv_counter_get(&d->record.waiting) };

		csv_io_merge(copy.io, d->record.io);
		csv_io_merge(r->volume->io, copy.io);
		if (!is_reported(d, r->volume->now_ns))
			continue;
		memcpy(copy.vm, d->record.vm, sizeof(copy.vm));
		memcpy(copy.path, d->record.path, sizeof(copy.path));
		r->pids[r->n] = copy.open ? csv_list_entry(d->users.prev, struct csv_stats_user, link)->pid : 0;
		r->disks[r->n++] = copy;
	}
}

/* FUSE gives csvfs no paths, and a rename changes them. If the lookup fails, the last known path stays. */
static void update_path(struct csv_stats *s, struct csv_stats_disk *disk, uint32_t pid, const char *mount)
{
	char path[sizeof(disk->path)] = "";
	struct csv_disk_stats *d;

	csv_open_path(pid, disk->ino, 0, mount, path, sizeof(path));
	if (!*path || !strcmp(path, disk->path))
		return;
	memcpy(disk->path, path, sizeof(path));
	pthread_mutex_lock(&s->lock);
	d = find_in(&s->open, disk->vm, disk->ino);
	if (!d)
		d = find_in(&s->closed, disk->vm, disk->ino);
	if (d)
		memcpy(d->record.path, path, sizeof(path));
	pthread_mutex_unlock(&s->lock);
}

struct csv_stats_disk *csv_stats_read(struct csv_stats *s, const char *mount, struct csv_stats_volume *volume,
				      uint32_t *ndisks)
{
	struct reading r = { .volume = volume };
	struct csv_list *pos;
	size_t room = 1;

	pthread_mutex_lock(&s->lock);
	csv_list_for_each(pos, &s->open)
		room++;
	r.disks = malloc((room + s->nclosed) * sizeof(*r.disks));
	r.pids = malloc((room + s->nclosed) * sizeof(*r.pids));
	if (!r.disks || !r.pids) {
		pthread_mutex_unlock(&s->lock);
		free(r.disks);
		free(r.pids);
		return NULL;
	}
	volume->now_ns = csv_mono_ns();
	read_list(&r, &s->open);
	read_list(&r, &s->closed);
	csv_io_merge(volume->io, s->forgotten);
	pthread_mutex_unlock(&s->lock);
	csv_io_merge(volume->io, s->other);
	csv_histogram_merge(&volume->fence, &s->fence);
	csv_histogram_merge(&volume->replay, &s->replay);
	volume->recovery_errors = csv_counter_get(&s->recovery_errors);
	volume->started_ns = s->started_ns;
	for (uint32_t i = 0; i < r.n; i++)
		if (r.pids[i])
			update_path(s, &r.disks[i], r.pids[i], mount);
	free(r.pids);
	*ndisks = r.n;
	return r.disks;
}
