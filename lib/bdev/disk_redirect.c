/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Redirected I/O for a disk of the kernel (F7).
 *
 * The kernel's initiator cannot be sent through a relay.  So csvfs logs in there itself, with libiscsi and under
 * open-iscsi's initiator name and CHAP account.  That session replaces the kernel's device and its paths until the
 * kernel has logged in again.  It never reconnects or resends: disk_guard.c does both, as for the kernel.
 *
 * The route changes only when the kernel has given back every request.  One that it still held could be sent again
 * later, from memory that has been reused.  The kernel would take over two minutes for that, so the watch hurries it.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/bdev/disk_impl.h"
#include "lib/bdev/disk_session.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/pr.h"

#define SILENCE_MS 2000			   /* of the kernel's device, after which the watch tests the portals */
#define FRAME_TEST_MS 10000		   /* between two tests of large frames while requests wait */
#define IDLE_PING_MS 5000		   /* between pings if there is no relay */
#define KEY_CHECK_MS (IDLE_PING_MS - 1000) /* so each of those pings starts one */

static unsigned count_sessions(const struct disk_session *list, unsigned n, enum disk_session_state state)
{
	unsigned count = 0;

	for (unsigned i = 0; i < n; i++)
		count += csv_disk_session_state(&list[i]) == state;
	return count;
}

static unsigned list_portals(dev_t rdev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned all = csv_disk_sessions(rdev, sessions), n = 0;

	for (unsigned i = 0; i < all; i++)
		if (csv_disk_session_state(&sessions[i]) == DISK_SESSION_UP)
			n += csv_disk_session_portal(&sessions[i], list[n]);
	return n;
}

unsigned csv_disk_portals(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	return list_portals(((struct disk_dev *)dev)->paths.rdev, list);
}

/* A login as the initiator of session `s`, on the route in use.  The caller erases it. */
static bool copy_login(struct disk_dev *d, const struct disk_session *s, struct iscsi_login *login)
{
	char portals[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE];

	if (!csv_disk_session_login(s, login))
		return false;
	login->isid = csv_iscsi_isid_of_relay(s->lun);
	login->offers_chap = d->route.offers_chap;
	if (d->route.relay) {
		login->relay = &d->route.through;
		login->choice = d->route.choice;
		return true;
	}
	if (!csv_disk_portals(&d->dev, portals))
		return false;
	snprintf(login->name.portal[0], sizeof(login->name.portal[0]), "%s", portals[0]);
	return true;
}

/* The same as the first session's initiator.  False: the disk is not on iSCSI, or no portal is known. */
static bool first_login(struct disk_dev *d, struct iscsi_login *login)
{
	struct disk_session sessions[DISK_SESSIONS];

	return csv_disk_sessions(d->paths.rdev, sessions) && copy_login(d, &sessions[0], login);
}

/* The test's logins also end a relayed session that an earlier mount has left.  With pr_lock. */
static void test_replacement(struct disk_dev *d, struct iscsi_login *login)
{
	enum csv_err err = csv_iscsi_find_replacement(login);

	d->route.tested = err == CSV_OK || err == CSV_NOTSUP;
	d->route.forbidden = err == CSV_NOTSUP;
	d->route.offers_chap = login->offers_chap;
}

/* ---- other sessions of this initiator; any thread ---- */

enum csv_err csv_disk_claim_session(struct csv_bdev *dev, const char *node)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	struct iscsi_login login;

	pthread_mutex_lock(&d->pr_lock);
	if (!d->route.relay && first_login(d, &login))
		test_replacement(d, &login);
	pthread_mutex_unlock(&d->pr_lock);
	explicit_bzero(&login, sizeof(login));
	return d->route.forbidden ? CSV_NOTSUP : CSV_OK;
}

void csv_disk_end_session(struct csv_bdev *dev, uint64_t isid)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	struct disk_session sessions[DISK_SESSIONS];
	unsigned n = csv_disk_sessions(d->paths.rdev, sessions);
	struct iscsi_login login;

	/* After a reboot, a session of another LUN can have the number of an old one, and must not be ended. */
	if (!n || csv_disk_has_session(isid))
		return;
	pthread_mutex_lock(&d->pr_lock);
	if (copy_login(d, &sessions[0], &login) && !(d->route.relay && login.isid == isid)) {
		login.isid = isid;
		csv_iscsi_end_session(&login, true);
	}
	pthread_mutex_unlock(&d->pr_lock);
	explicit_bzero(&login, sizeof(login));
}

enum csv_err csv_disk_open_session(struct csv_bdev *dev, enum csv_session_of whose, struct csv_bdev **session)
{
	struct disk_dev *d = (struct disk_dev *)dev;
	struct iscsi_login login;
	enum csv_err err = CSV_NOTSUP;

	pthread_mutex_lock(&d->pr_lock);
	if (whose != CSV_SESSION_SAME && first_login(d, &login))
		err = csv_iscsi_open_session(&login, whose, session);
	pthread_mutex_unlock(&d->pr_lock);
	explicit_bzero(&login, sizeof(login));
	return err;
}

/* ---- the session through a relay; the device's thread, with pr_lock and no request under way ---- */

bool csv_disk_direct_is_down(struct disk_dev *d)
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned n = csv_disk_sessions(d->paths.rdev, sessions);

	return n && !count_sessions(sessions, n, DISK_SESSION_UP);
}

static void set_relay(struct disk_dev *d, struct csv_bdev *relay)
{
	pthread_mutex_lock(&d->lock);
	d->route.relay = relay;
	d->route.direct_works = d->route.ping_counts = false;
	pthread_mutex_unlock(&d->lock);
	/* Nobody sees what the target forgets between two sessions (J4). */
	csv_bdev_generation_bump(&d->dev);
	d->route.moved = true;
	if (d->trail)
		d->trail->relayed = true;
}

bool csv_disk_open_relay(struct disk_dev *d, const struct csv_relay *relay, unsigned choice)
{
	struct disk_session sessions[DISK_SESSIONS];
	struct csv_bdev *dev = NULL;
	struct iscsi_login login;

	if (csv_disk_sessions(d->paths.rdev, sessions) && csv_disk_session_login(&sessions[0], &login)) {
		login.relay = relay;
		login.choice = choice;
		login.isid = csv_iscsi_isid_of_relay(sessions[0].lun);
		login.offers_chap = d->route.offers_chap;
		if (!d->route.tested)
			test_replacement(d, &login);
		login.above = &d->dev;
		if (d->route.tested && !d->route.forbidden)
			csv_iscsi_open_single(&login, &dev);
	}
	explicit_bzero(&login, sizeof(login));
	if (!dev || dev->geo.block != d->dev.geo.block || dev->geo.size < csv_bdev_size(&d->dev)) {
		csv_bdev_close(dev);
		return false;
	}
	csv_iscsi_lend_port(dev, &d->route.port);
	d->route.through = *relay;
	d->route.choice = choice;
	set_relay(d, dev);
	return true;
}

void csv_disk_close_relay(struct disk_dev *d)
{
	struct csv_bdev *relay = d->route.relay;

	if (!relay)
		return;
	set_relay(d, NULL);
	d->npaths = 0;
	csv_bdev_close(relay);
}

/*
 * These are the kernel's sessions that have lost their connection, and the last one through a relay.  A new relayed
 * session has ended that one by its own login.
 */
void csv_disk_close_old_sessions(struct disk_dev *d)
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned n = csv_disk_sessions(d->paths.rdev, sessions);
	struct iscsi_login login;

	for (unsigned i = 0; i < n; i++) {
		if (csv_disk_session_state(&sessions[i]) == DISK_SESSION_UP || !copy_login(d, &sessions[i], &login))
			continue;
		login.isid = csv_iscsi_isid_of_kernel(sessions[i].id);
		csv_iscsi_end_session(&login, false);
	}
	if (n && !d->route.relay && copy_login(d, &sessions[0], &login))
		csv_iscsi_end_session(&login, false);
	explicit_bzero(&login, sizeof(login));
}

void csv_disk_look(struct disk_dev *d)
{
	if (!d->route.relay) {
		d->paths.look(d);
		return;
	}
	d->path[0] = &d->route.port.port;
	d->npaths = 1;
	csv_disk_port_init(d, d->path[0]);
}

/* ---- the watch's part ---- */

static void ping_done(struct csv_io *io, enum csv_err err)
{
	struct disk_dev *d = io->arg;

	free(io->iov->iov_base);
	pthread_mutex_lock(&d->lock);
	/* While the gate is shut, a check may be running, and one more would keep it from ending. */
	if (d->route.ping_counts && d->guard.has_owner && !d->shut)
		csv_disk_suspect_path(d, err, d->route.ping_ms);
	d->key_due = d->route.ping_counts && err == CSV_OK && csv_mono_ms() - d->key_seen_ms >= KEY_CHECK_MS;
	if (d->key_due)
		pthread_cond_broadcast(&d->changed);
	d->route.ping_counts = false;
	d->route.ping_failed = err != CSV_OK;
	d->route.ping_ms = 0;
	pthread_mutex_unlock(&d->lock);
}

/*
 * The kernel's timeout cannot be shortened once it has begun, so csvfs must notice a lost path first, also while it is
 * idle.  A ping that hangs or fails starts the path timeout as a request does, so an idle node gives up its locks too
 * (H10).  But a change of route does not wait for the ping.  Returns how long it has been under way.
 */
static uint64_t ping(struct disk_dev *d, unsigned every_ms)
{
	struct disk_route *r = &d->route;
	uint64_t since = r->ping_ms;

	if (since)
		return csv_mono_ms() - since;
	if (csv_mono_ms() < r->next_ping_ms || csv_notice_left(&d->guard))
		return 0;
	r->next_ping_ms = csv_mono_ms() + every_ms;
	r->ping_vec = (struct iovec){ aligned_alloc(CSV_BLOCK_SIZE, CSV_BLOCK_SIZE), CSV_BLOCK_SIZE };
	if (!r->ping_vec.iov_base)
		return 0;
	r->ping = (struct csv_io){
		.op = CSV_IO_READ, .len = CSV_BLOCK_SIZE, .iov = &r->ping_vec, .niov = 1, .done = ping_done, .arg = d
	};
	pthread_mutex_lock(&d->lock);
	r->ping_ms = csv_mono_ms();
	r->ping_counts = !r->relay && d->guard.has_owner;
	pthread_mutex_unlock(&d->lock);
	csv_bdev_submit(d->inner, &r->ping);
	return 0;
}

/* A slow target still accepts connections. */
static bool a_portal_answers(dev_t rdev)
{
	char portals[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE];
	unsigned n = list_portals(rdev, portals);

	for (unsigned i = 0; i < n; i++)
		if (csv_tcp_answers(portals[i], CSV_RELAY_STEP_MS))
			return true;
	return false;
}

static bool a_relay_works(struct disk_dev *d)
{
	struct csv_relay relay;

	for (unsigned i = 0; i < CSV_GUARD_RELAYS && csv_guard_relay(&d->guard, i, &relay) > i; i++)
		if (csv_relay_works(&relay))
			return true;
	return false;
}

/*
 * Makes the kernel fail what it holds.  A session whose disks others use keeps its timeout, because they would get
 * errors that they could have waited out.
 */
static void hurry(const struct disk_session *sessions, unsigned n)
{
	for (unsigned i = 0; i < n; i++) {
		if (!csv_disk_session_is_shared(&sessions[i]))
			csv_disk_session_shorten_timeout(&sessions[i]);
		csv_disk_session_disconnect(&sessions[i]);
	}
}

bool csv_disk_successor_needs_relay(dev_t rdev, const struct csv_bdev_trail *trail, struct csv_relay *relay)
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned n = trail->nrelays ? csv_disk_sessions(rdev, sessions) : 0;

	if (!n || a_portal_answers(rdev))
		return false;
	for (unsigned i = 0; csv_bdev_trail_relay(trail, i, relay) > i; i++) {
		if (csv_relay_works(relay)) {
			hurry(sessions, n);
			return true;
		}
	}
	return false;
}

/* Requests that hang start the test, which is repeated until the frames pass. */
static bool drops_frames(struct disk_dev *d, uint64_t silence)
{
	uint64_t now = csv_mono_ms(), age = d->frames.dropped ? 0 : FRAME_TEST_MS;
	bool hangs = silence >= SILENCE_MS;

	if (hangs || d->frames.dropped)
		csv_disk_frames_tested(d, now > age ? now - age : 0);
	return hangs && d->frames.dropped;
}

static bool is_shared(const struct disk_session *sessions, unsigned n)
{
	for (unsigned i = 0; i < n; i++)
		if (csv_disk_session_is_shared(&sessions[i]))
			return true;
	return false;
}

/*
 * Whether the direct path is lost, although the kernel still has a session.  If only large frames are dropped, the
 * kernel logs in again at once, and each hurry() uses up one of its retries.  Other users of the session must keep
 * theirs.
 */
static bool is_lost(struct disk_dev *d, const struct disk_session *sessions, unsigned n, uint64_t silence, bool dropped)
{
	if (!count_sessions(sessions, n, DISK_SESSION_UP))
		return false;
	return dropped ? !is_shared(sessions, n) : silence >= SILENCE_MS && !a_portal_answers(d->paths.rdev);
}

static bool is_relayed(struct disk_dev *d)
{
	bool relayed;

	pthread_mutex_lock(&d->lock);
	relayed = d->route.relay != NULL;
	pthread_mutex_unlock(&d->lock);
	return relayed;
}

/* A successor has relays before it has an owner. */
static void watch_direct(struct disk_dev *d, const struct disk_session *sessions, unsigned n, bool has_relays)
{
	uint64_t silence = has_relays ? ping(d, 0) : csv_guard_has_owner(&d->guard) ? ping(d, IDLE_PING_MS) : 0;
	uint64_t waited = csv_disk_silence(d);
	bool dropped = n && !is_relayed(d) && drops_frames(d, waited > silence ? waited : silence);
	const char *reason = dropped ? CSV_GUARD_DROPS_FRAMES : "the target does not answer";

	csv_guard_answers(&d->guard, silence < DISK_STALL_MS && !d->route.ping_failed);
	for (unsigned i = 0; !silence && !dropped && i < n; i++)
		csv_disk_session_restore_timeout(&sessions[i]);
	if (dropped)
		csv_guard_explain(&d->guard, reason, true);
	if (!has_relays || !is_lost(d, sessions, n, silence, dropped) || !a_relay_works(d))
		return;
	d->route.hurrying = true;
	csv_guard_set_state(&d->guard, CSV_PATH_PAUSED, reason);
	hurry(sessions, n);
	pthread_mutex_lock(&d->lock);
	if (d->guard.has_owner && !d->route.relay)
		csv_disk_want_check(d, reason);
	d->route.hurrying = false;
	pthread_mutex_unlock(&d->lock);
}

static void watch_relay(struct disk_dev *d, bool direct_up, unsigned hold_ms)
{
	struct disk_route *r = &d->route;
	uint64_t now = csv_mono_ms();
	bool tested;

	/* multipathd takes a path back some seconds after its session. */
	direct_up = direct_up && ping(d, 0) < SILENCE_MS && !r->ping_failed;
	if (!direct_up || !r->up_ms)
		r->up_ms = direct_up ? now : 0;
	tested = direct_up && csv_disk_frames_tested(d, r->up_ms);
	if (tested && d->frames.dropped)
		r->up_ms = 0;
	pthread_mutex_lock(&d->lock);
	if (r->relay && d->guard.has_owner) {
		r->direct_works = tested && r->up_ms && now - r->up_ms >= hold_ms;
		if (r->direct_works)
			csv_disk_want_check(d, "the direct path is back");
		else if (csv_iscsi_has_ended(r->relay))
			csv_disk_want_check(d, "connection to the relay lost");
	}
	pthread_mutex_unlock(&d->lock);
}

void csv_disk_watch_route(struct disk_dev *d)
{
	struct disk_session sessions[DISK_SESSIONS];
	unsigned hold_ms = csv_guard_return_hold(&d->guard), n;
	bool has_relays = !d->route.forbidden && csv_guard_note_relays(&d->guard);

	if (!hold_ms)
		d->route.up_ms = 0;
	n = csv_disk_sessions(d->paths.rdev, sessions);
	if (hold_ms)
		watch_relay(d, count_sessions(sessions, n, DISK_SESSION_UP), hold_ms);
	else if (d->paths.rdev)
		watch_direct(d, sessions, n, has_relays);
}
