/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Redirected I/O with libiscsi (F7): the route of a session, and the return to the direct path.
 *
 * A relay is a portal of last resort (iscsi_guard.c).  The login through it has the mount's ISID, so the target ends
 * the earlier session (F8), and the guard removes any registration that is left of it.  Whatever a relay or an old
 * connection still holds is then refused.
 *
 * While I/O is redirected, a second thread tests the direct path with a session that has no key and only reads.
 */
#include <stdlib.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/base/thread.h"
#include "lib/bdev/iscsi_impl.h"

#define ASK_MS 500    /* how long the owner's answer about relays is trusted */
#define PROBE_MS 1000 /* between two tests of the direct path */

struct iscsi_prober {
	struct iscsi_dev *d;
	struct iscsi_login login;
	enum iscsi_frames frames;
	struct csv_flag stop;
	pthread_t thread;
};

unsigned csv_iscsi_relay(struct iscsi_dev *d, unsigned index, struct csv_relay *relay)
{
	return d->route.forbidden ? 0 : csv_guard_relay(&d->guard, index, relay);
}

bool csv_iscsi_may_redirect(struct iscsi_dev *d)
{
	struct iscsi_route *r = &d->route;

	if (d->turn_ms - r->asked_ms >= ASK_MS) {
		r->asked_ms = d->turn_ms;
		r->has_relays = !r->forbidden && csv_guard_note_relays(&d->guard) > 0;
	}
	return r->has_relays || r->relayed;
}

/* A crash can tear a relay in the trail, so its texts are ended here. */
void csv_iscsi_set_route(struct iscsi_dev *d, const struct csv_relay *relay, unsigned choice)
{
	struct iscsi_route *r = &d->route;

	r->relayed = relay != NULL;
	if (!relay)
		return;
	r->relay = *relay;
	r->relay.node[sizeof(r->relay.node) - 1] = r->relay.address[sizeof(r->relay.address) - 1] = 0;
	r->choice = choice;
}

/* The portal in use comes first: it is known to work, and the target may have redirected the login to it. */
unsigned csv_iscsi_portals(struct csv_bdev *dev, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	struct iscsi_dev *d = (struct iscsi_dev *)dev;
	unsigned n = 0;

	pthread_mutex_lock(&d->lock);
	if (*d->direct_portal)
		memcpy(list[n++], d->direct_portal, sizeof(list[0]));
	pthread_mutex_unlock(&d->lock);
	for (int i = 0; i < d->name.nportals; i++)
		memcpy(list[n++], d->name.portal[i], sizeof(list[0]));
	return n;
}

/* The portal in use comes first. */
void csv_iscsi_copy_login(const struct iscsi_dev *d, struct iscsi_login *login)
{
	*login = (struct iscsi_login){
		.name = d->name,
		.chap = d->chap,
		.relay = d->route.relayed ? &d->route.relay : NULL,
		.choice = d->route.choice,
		.isid = d->isid,
		.offers_chap = d->offers_chap,
	};
	memcpy(login->initiator, d->initiator, sizeof(login->initiator));
	for (int i = 0; i < d->name.nportals; i++)
		memcpy(login->name.portal[i], d->name.portal[(d->portal + i) % d->name.nportals],
		       sizeof(login->name.portal[i]));
}

/* ---- the test of the direct path ---- */

/* False: the device is closing. */
static bool pause_for(struct iscsi_prober *p, unsigned ms)
{
	return !csv_flag_wait(&p->stop, (csv_mono_ms() + ms) * 1000000);
}

/* A session must carry large frames, last for `ms`, and read at its end. */
static bool direct_path_holds(struct iscsi_prober *p, unsigned ms)
{
	uint8_t block[CSV_BLOCK_SIZE];
	struct csv_bdev *probe;
	bool holds;

	if (csv_iscsi_open_single(&p->login, &probe) != CSV_OK)
		return false;
	holds = pause_for(p, ms) && csv_bdev_read(probe, 0, block, sizeof(block)) == CSV_OK;
	csv_bdev_close(probe);
	return holds;
}

static void *probe_thread(void *arg)
{
	struct iscsi_prober *p = arg;

	while (pause_for(p, PROBE_MS)) {
		unsigned ms = csv_guard_return_hold(&p->d->guard);

		if (ms && direct_path_holds(p, ms))
			p->d->direct_works = true;
	}
	return NULL;
}

static void free_prober(struct iscsi_prober *p)
{
	csv_flag_destroy(&p->stop);
	explicit_bzero(p, sizeof(*p));
	free(p);
}

/* Without the thread, I/O returns to the direct path only when the relay fails. */
void csv_iscsi_start_prober(struct iscsi_dev *d)
{
	struct iscsi_prober *p = d->route.prober ? NULL : calloc(1, sizeof(*p));

	if (!p)
		return;
	p->d = d;
	csv_iscsi_copy_login(d, &p->login);
	p->login.relay = NULL;
	p->login.frames = &p->frames;
	p->login.isid = csv_iscsi_isid_beside(d->isid);
	csv_flag_init(&p->stop);
	if (csv_thread_start(&p->thread, probe_thread, p))
		free_prober(p);
	else
		d->route.prober = p;
}

void csv_iscsi_stop_prober(struct iscsi_dev *d)
{
	struct iscsi_prober *p = d->route.prober;

	if (!p)
		return;
	csv_flag_raise(&p->stop);
	pthread_join(p->thread, NULL);
	free_prober(p);
	d->route.prober = NULL;
}
