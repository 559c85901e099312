/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Finds out whether the portals of a kernel disk drop large frames.
 *
 * On such a path the kernel logs in again and again, and its session looks healthy.  A request that hangs could also be
 * waiting for a slow LUN.  So csvfs runs the test of iscsi_frames.c in a session of its own.  That can take long, and
 * the watch must not wait, so each test has a thread.
 */
#include <string.h>

#include "lib/base/thread.h"
#include "lib/bdev/disk_impl.h"
#include "lib/bdev/disk_session.h"
#include "lib/bdev/iscsi_impl.h"

static enum iscsi_frames test_portal(struct disk_dev *d, const struct disk_session *s)
{
	enum iscsi_frames found = ISCSI_FRAMES_UNKNOWN;
	struct iscsi_login login;
	struct csv_bdev *session;

	if (csv_disk_session_login(s, &login) && csv_disk_session_portal(s, login.name.portal[0])) {
		login.isid = csv_iscsi_isid_beside(csv_iscsi_isid_of_relay(s->lun));
		login.frames = &found;
		if (csv_iscsi_open_single(&login, &session) == CSV_OK)
			csv_bdev_close(session);
	}
	explicit_bzero(&login, sizeof(login));
	return found;
}

/* One good portal is enough, because dm-multipath finds it. */
static void *test_portals(void *arg)
{
	struct disk_dev *d = arg;
	struct disk_session sessions[DISK_SESSIONS];
	unsigned n = csv_disk_sessions(d->paths.rdev, sessions);
	enum iscsi_frames found = ISCSI_FRAMES_UNKNOWN;
	bool dropped = false;

	for (unsigned i = 0; i < n && found != ISCSI_FRAMES_PASS; i++) {
		found = test_portal(d, &sessions[i]);
		dropped |= found == ISCSI_FRAMES_DROPPED;
	}
	d->frames.dropped = dropped && found != ISCSI_FRAMES_PASS;
	d->frames.running = false;
	return NULL;
}

void csv_disk_end_frame_test(struct disk_dev *d)
{
	if (d->frames.joinable)
		pthread_join(d->frames.thread, NULL);
	d->frames.joinable = false;
}

bool csv_disk_frames_tested(struct disk_dev *d, uint64_t since)
{
	struct disk_frames *f = &d->frames;

	if (f->running)
		return false;
	csv_disk_end_frame_test(d);
	if (f->began_ms && f->began_ms >= since)
		return true;
	f->began_ms = csv_mono_ms();
	f->running = true;
	f->joinable = csv_thread_start(&f->thread, test_portals, d) == 0;
	if (!f->joinable)
		f->running = f->dropped = false;
	return false;
}
