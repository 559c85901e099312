/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Does to a LUN what the mounts of a cluster do, with more sessions of this host in the part of a second one.
 *
 *	1. The second host writes without a key, and must be refused.
 *	2. It registers, reserves and writes, and this host still writes too.
 *	3. It logs in again while its first session stands, as after a change of route, and writes.
 *	4. This host fences it.  Its writes must be refused, also after one more login.
 *
 * Every write has the content that is there already.  If the target admits only known initiator names, the sessions
 * have this host's.  LIO then takes them for this host or for a stranger, depending on their ISIDs, so steps 2 and 3
 * use one kind of session, and steps 1 and 4 the other.
 */
#include <poll.h>

#include "lib/base/env.h"
#include "tools/csvadm/lun/probing.h"

static enum csv_err port_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	struct way *w = port->owner;

	return w->dev->ops->scsi(w->dev, cmd);
}

static void port_rest(struct csv_scsi_port *port, unsigned ms)
{
	poll(NULL, 0, (int)ms);
}

void csv_probe_way(struct way *w, struct csv_bdev *dev)
{
	*w = (struct way){
		.dev = dev,
		.port = { .command = port_command, .rest = port_rest, .owner = w, .retries = true, .no_aptpl = true },
	};
	csv_env_system()->random(NULL, &w->key, sizeof(w->key));
	w->key = KEY_PREFIX << 48 | w->key >> 16;
}

static enum csv_proof proof(bool yes)
{
	return yes ? CSV_PROVED : CSV_DISPROVED;
}

enum csv_scsi_answer csv_probe_write(struct probe *p, struct way *w)
{
	struct csv_scsi_cmd cmd = csv_probe_last_block(p, CSV_OP_WRITE16, p->block, p->own.dev->geo.block, true);

	return csv_scsi_run(&w->port, &cmd);
}

static enum csv_err open_way(struct way *w, struct csv_bdev *like, enum csv_session_of whose)
{
	struct csv_bdev *dev = NULL;
	enum csv_err err = like->ops->open_session ? like->ops->open_session(like, whose, &dev) : CSV_NOTSUP;

	csv_probe_way(w, dev);
	return err;
}

/* Replaces the session by a new one with its name and ISID.  *ended: the target has ended the old one for that. */
static bool log_in_again(struct way *w, bool *ended)
{
	struct csv_scsi_cmd test_unit_ready = { .cdb_len = 6 };
	struct csv_bdev *next;

	if (w->dev->ops->open_session(w->dev, CSV_SESSION_SAME, &next) != CSV_OK)
		return false;
	*ended = csv_scsi_run(&w->port, &test_unit_ready) == CSV_SCSI_LOST;
	csv_bdev_close(w->dev);
	w->dev = next;
	return true;
}

/* Step 4 of a reconnect (guard.c). */
static bool end_old_session(struct way *w)
{
	struct csv_lent_port lent;
	struct csv_scsi_port *port = &lent.port;

	csv_iscsi_lend_port(w->dev, &lent);
	port->no_aptpl = true;
	return csv_pr_remove_lost_sessions(port, w->key, TYPE) == CSV_OK && csv_pr_end_commands(port) == CSV_OK &&
	       csv_pr_register(port, w->key) == CSV_OK && csv_pr_reserve_again(port, w->key, TYPE) == CSV_OK;
}

/* Steps 2 and 3. */
static void try_second_host(struct probe *p, struct way *w)
{
	bool ended = false;

	p->r->second_host =
	    proof(csv_pr_register(&w->port, w->key) == CSV_OK && csv_pr_reserve(&w->port, w->key, TYPE) == CSV_OK &&
		  csv_probe_write(p, w) == CSV_SCSI_GOOD && csv_probe_write(p, &p->own) == CSV_SCSI_GOOD);
	if (p->r->second_host != CSV_PROVED)
		return;
	p->r->reconnect =
	    proof(log_in_again(w, &ended) && end_old_session(w) && csv_probe_write(p, w) == CSV_SCSI_GOOD);
	p->r->redirect = proof(ended && p->r->reconnect == CSV_PROVED);
}

static enum csv_err fence(struct probe *p, const struct way *victim)
{
	return p->own.dev->ops->pr_preempt(p->own.dev, p->own.key, victim->key, TYPE, NULL);
}

/* Step 4. */
static void try_fence(struct probe *p, struct way *w)
{
	bool ended;

	p->r->fence = proof(csv_pr_register(&w->port, w->key) == CSV_OK && fence(p, w) == CSV_OK &&
			    csv_probe_write(p, w) == CSV_SCSI_CONFLICT && log_in_again(w, &ended) &&
			    csv_probe_write(p, w) == CSV_SCSI_CONFLICT && csv_probe_write(p, &p->own) == CSV_SCSI_GOOD);
}

/* A step that has failed may have left the key with a session that is gone. */
static void close_way(struct probe *p, struct way *w)
{
	uint32_t generation;
	unsigned n = 0;

	if (!p->r->standing) {
		csv_pr_register(&w->port, 0);
		if (csv_pr_count_key(&p->own.port, w->key, &n, &generation) == CSV_OK && n > 0)
			fence(p, w);
	}
	csv_bdev_close(w->dev);
}

enum csv_err csv_probe_hosts(struct probe *p)
{
	struct way stranger, path;
	enum csv_scsi_answer a;

	p->r->second_name = open_way(&stranger, p->own.dev, CSV_SESSION_OTHER_HOST) == CSV_OK;
	if (!p->r->second_name && open_way(&stranger, p->own.dev, CSV_SESSION_OTHER_PORT) != CSV_OK)
		return CSV_OK;
	a = csv_probe_write(p, &stranger);
	p->r->enforced = proof(a == CSV_SCSI_CONFLICT);
	if (a != CSV_SCSI_LOST && !p->r->standing) {
		if (p->r->second_name) {
			try_second_host(p, &stranger);
		} else if (open_way(&path, p->own.dev, CSV_SESSION_OTHER_PATH) == CSV_OK) {
			try_second_host(p, &path);
			close_way(p, &path);
		}
		try_fence(p, &stranger);
	}
	close_way(p, &stranger);
	return a == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK;
}
