/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Probing of a LUN, in this order:
 *
 *	1. no key may be registered, of whomever.  If a reservation stands without keys (tgtd keeps it when its last
 *	   session dies) it keeps out the late writes of those who had them, and would go with our key: 2 to 5 are left
 *	   out, but for the write without a key
 *	2. our key, with APTPL and without: what is registered last counts (SPC-4 5.12.5), so nothing lasts
 *	3. each type of reservation: taken, read back, released
 *	4. the type that csvfs uses is taken, and a key that nobody has is preempted: who knows the service action
 *	   answers with a conflict.  Then a second session does what another node does (hosts.c), and on request
 *	   another node does (pair.c)
 *	5. the reservation is released, unless somebody has come meanwhile; our key goes
 *	6. the last block is compared and written with itself; a false comparison must be told
 *	7. UNMAP, of nothing, or of the last MiB if that may be destroyed
 *	8. a flush, made as format and mount make it
 *
 * Whatever fails on the way, step 5 is done.
 */
#include <stdlib.h>
#include <string.h>

#include "lib/scsi/lu.h"
#include "tools/csvadm/lun/probing.h"

#define OP_COMPARE_AND_WRITE 0x89
#define OP_UNMAP 0x42

/* ---- reservations ----------------------------------------------------------------------------------- */

static enum csv_err out(struct way *w, int sa, int type, uint64_t sa_key)
{
	return csv_scsi_err(csv_pr_out(&w->port, sa, (enum csv_pr_type)type, w->key, sa_key, false));
}

static enum csv_err enroll(struct probe *p)
{
	enum csv_scsi_answer a = csv_pr_out(&p->own.port, CSV_PR_REGISTER_AND_IGNORE, CSV_PR_NONE, 0, p->own.key, true);

	p->r->aptpl = a == CSV_SCSI_GOOD;
	if (a != CSV_SCSI_GOOD && a != CSV_SCSI_REFUSED)
		return csv_scsi_err(a);
	return csv_pr_register(&p->own.port, p->own.key);
}

/* What answers is not yet honoured: it must be seen. */
static enum csv_err try_type(struct probe *p, int type)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	enum csv_err err = st ? out(&p->own, CSV_PR_RESERVE, type, 0) : CSV_NOMEM;
	bool taken = err == CSV_OK;

	if (taken)
		err = csv_pr_status(&p->own.port, st);
	if (err == CSV_OK)
		p->r->type[type] = (int)st->type == type;
	if (taken && out(&p->own, CSV_PR_RELEASE, type, 0) != CSV_OK)
		p->r->type[type] = false;
	free(st);
	/* Refused types are an answer. */
	return err == CSV_NOTSUP || err == CSV_CONFLICT || err == CSV_IO ? CSV_OK : err;
}

static enum csv_err try_types(struct probe *p)
{
	enum csv_err err = CSV_OK;

	for (int type = 1; type < CSV_LUN_TYPES && err == CSV_OK; type++) {
		if (type != 2 && type != 4) /* obsolete */
			err = try_type(p, type);
	}
	return err;
}

struct csv_scsi_cmd csv_probe_last_block(struct probe *p, uint8_t opcode, void *data, size_t len, bool to_target)
{
	const struct csv_bdev_geometry *geo = &p->own.dev->geo;
	struct csv_scsi_cmd cmd = { .cdb = { opcode }, .cdb_len = 16, .data = data, .len = len, .out = to_target };

	csv_be_put(cmd.cdb + 2, 8, geo->size / geo->block - 1);
	if (opcode == OP_COMPARE_AND_WRITE)
		cmd.cdb[13] = 1;
	else
		csv_be_put(cmd.cdb + 10, 4, 1);
	return cmd;
}

enum csv_err csv_probe_read(struct probe *p)
{
	struct csv_scsi_cmd cmd = csv_probe_last_block(p, CSV_OP_READ16, p->block, p->own.dev->geo.block, false);
	enum csv_err err = csv_scsi_err(csv_scsi_run(&p->own.port, &cmd));

	return err == CSV_OK && cmd.moved != cmd.len ? CSV_IO : err;
}

static enum csv_err try_preempt_of_nobody(struct probe *p)
{
	enum csv_scsi_answer a =
	    csv_pr_out(&p->own.port, CSV_PR_PREEMPT_AND_ABORT, TYPE, p->own.key, p->own.key ^ 1, false);

	p->r->preempt_abort = a == CSV_SCSI_CONFLICT;
	return a == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK;
}

static enum csv_err try_fence(struct probe *p)
{
	enum csv_err err;

	if (!p->r->type[TYPE])
		return CSV_OK;
	err = out(&p->own, CSV_PR_RESERVE, TYPE, 0);
	if (err == CSV_OK)
		err = try_preempt_of_nobody(p);
	if (err == CSV_OK)
		err = csv_probe_hosts(p);
	return err == CSV_OK && p->how->role == CSV_LEADS ? csv_probe_lead(p) : err;
}

static bool alone(struct probe *p)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	bool yes = st && csv_pr_status(&p->own.port, st) == CSV_OK;

	for (unsigned i = 0; yes && i < st->nkeys; i++)
		yes = st->keys[i] == p->own.key;
	free(st);
	return yes;
}

/* Who mounts meanwhile has reserved: it is made sure of for him, before and after. */
static enum csv_err leave(struct probe *p)
{
	enum csv_err err = CSV_OK;
	bool nobody;

	nobody = alone(p);
	if (nobody && p->r->type[TYPE]) {
		out(&p->own, CSV_PR_RELEASE, TYPE, 0);
		nobody = alone(p);
		if (!nobody)
			out(&p->own, CSV_PR_RESERVE, TYPE, 0);
	}
	if (csv_pr_register(&p->own.port, 0) != CSV_OK)
		err = CSV_IO;
	return err == CSV_OK && !nobody ? CSV_CONFLICT : err;
}

/* ---- commands on blocks ------------------------------------------------------------------------------- */

static enum csv_err try_compare_write(struct probe *p)
{
	size_t block = p->own.dev->geo.block;
	uint8_t *both = malloc(2 * block);
	struct csv_scsi_cmd cmd;
	enum csv_scsi_answer a;

	if (!both)
		return CSV_NOMEM;
	memcpy(both, p->block, block);
	memcpy(both + block, p->block, block);
	cmd = csv_probe_last_block(p, OP_COMPARE_AND_WRITE, both, 2 * block, true);
	a = csv_scsi_run(&p->own.port, &cmd);
	p->r->compare_write = a == CSV_SCSI_GOOD;
	/* It would write what is there. */
	both[0] ^= 1;
	if (a == CSV_SCSI_GOOD) {
		a = csv_scsi_run(&p->own.port, &cmd);
		p->r->compare_write =
		    a == CSV_SCSI_ERROR && cmd.status == CSV_SAM_CHECK_CONDITION && cmd.key == CSV_SENSE_MISCOMPARE;
	}
	free(both);
	return a == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK;
}

/* SBC-3 5.28: a list without descriptors is no error, and does nothing. */
static enum csv_err try_unmap(struct probe *p)
{
	const struct csv_bdev_geometry *geo = &p->own.dev->geo;
	uint64_t blocks = (1u << 20) / geo->block;
	uint8_t list[24] = { 0 };
	struct csv_scsi_cmd cmd = { .cdb = { OP_UNMAP }, .cdb_len = 10, .data = list, .len = 8, .out = true };
	enum csv_scsi_answer a;

	if (p->how->destructive && geo->size / geo->block > blocks) {
		cmd.len = sizeof(list);
		csv_be_put(list + 2, 2, 16);
		csv_be_put(list + 8, 8, geo->size / geo->block - blocks);
		csv_be_put(list + 16, 4, blocks);
	}
	csv_be_put(list, 2, cmd.len - 2);
	csv_be_put(cmd.cdb + 7, 2, cmd.len);
	a = csv_scsi_run(&p->own.port, &cmd);
	p->r->unmap = a == CSV_SCSI_GOOD;
	return a == CSV_SCSI_LOST ? CSV_UNREACH : CSV_OK;
}

/* A reservation that was left behind refuses the flush of a host without a key; that says nothing against the LUN. */
static enum csv_err try_flush(struct probe *p)
{
	enum csv_err err = csv_bdev_flush(p->own.dev);

	p->r->flush_fails = err != CSV_OK && err != CSV_CONFLICT;
	return err == CSV_UNREACH ? err : CSV_OK;
}

/* ---- all of it ------------------------------------------------------------------------------------------ */

/* A mount has a spare key only while its own is registered too. */
static bool only_probes(const struct csv_pr_status *st)
{
	for (unsigned i = 0; i < st->nkeys; i++)
		if (st->keys[i] >> 48 != KEY_PREFIX && !csv_pr_is_spare_of(st->keys[i], st->keys[i]))
			return false;
	return st->nkeys > 0;
}

void csv_lun_clear_probes(struct csv_bdev *dev)
{
	struct csv_pr_status *st = dev->ops->scsi ? calloc(1, sizeof(*st)) : NULL;
	struct way w;

	csv_probe_way(&w, dev);
	if (st && csv_pr_status(&w.port, st) == CSV_OK && only_probes(st) &&
	    csv_pr_register(&w.port, w.key) == CSV_OK && out(&w, CSV_PR_CLEAR, CSV_PR_NONE, 0) != CSV_OK)
		csv_pr_register(&w.port, 0);
	free(st);
}

static enum csv_err nobody_there(struct probe *p, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	enum csv_err err = st ? csv_pr_status(&p->own.port, st) : CSV_NOMEM;

	if (err != CSV_OK)
		csv_fail(why, err, "", "the LUN's reservations cannot be read: %s", csv_err_text(err));
	else if (only_probes(st))
		err = csv_fail(why, CSV_BUSY, "wait for it, or add --takeover if it was killed",
			       "another csvadm lun check has registered reservation key 0x%016llx",
			       (unsigned long long)st->keys[0]);
	else if (st->nkeys > 0)
		err = csv_fail(why, CSV_BUSY, "unmount it, or end the program that uses it, first",
			       "the LUN is in use: reservation key 0x%016llx is registered",
			       (unsigned long long)st->keys[0]);
	else
		p->r->standing = st->type < CSV_LUN_TYPES ? st->type : CSV_PR_NONE;
	free(st);
	return err;
}

static enum csv_err reservations(struct probe *p, struct csv_why *why)
{
	enum csv_err err = nobody_there(p, why), left;

	if (err != CSV_OK)
		return err;
	if (p->r->standing && p->how->role == CSV_LEADS)
		return csv_fail(why, CSV_BUSY, "format the LUN, or mount and unmount its volume",
				"the LUN has a reservation without keys, which the test of a fence would remove");
	if (p->r->standing) {
		p->r->type[p->r->standing] = true;
		return csv_probe_hosts(p);
	}
	err = enroll(p);
	/* LIO saves every registration in a file, and says "not ready" if it cannot. */
	if (err == CSV_UNREACH)
		csv_fail(why, err, "if the target is LIO, create the folders /var/target/pr and /etc/target/pr there",
			 "the LUN can be read, but the registration of a key fails");
	if (err == CSV_OK)
		err = try_types(p);
	if (err == CSV_OK)
		err = try_fence(p);
	if (err == CSV_TIMEOUT)
		csv_fail(why, err, "run csvadm lun check --follow for this LUN on another node at the same time",
			 "no other host has taken part within %u s", p->how->wait_ms / 1000);
	left = leave(p);
	if (err == CSV_OK)
		err = left;
	if (err == CSV_NOTSUP)
		return CSV_OK; /* no reservations at all: that is an answer */
	return err == CSV_OK ? err
			     : csv_fail(why, err, "try again", "the test of the LUN's reservations failed: %s",
					csv_err_text(err));
}

static enum csv_err follow(struct probe *p, struct csv_why *why)
{
	enum csv_err err = csv_probe_follow(p);

	free(p->block);
	if (err == CSV_TIMEOUT)
		return csv_fail(why, err, "run csvadm lun check --lead for this LUN on another node at the same time",
				"no other host has taken part within %u s", p->how->wait_ms / 1000);
	return err == CSV_OK ? err : csv_fail(why, err, "try again", "the test failed: %s", csv_err_text(err));
}

enum csv_err csv_lun_probe(struct csv_bdev *dev, const struct csv_lun_test *how, struct csv_lun_report *r,
			   struct csv_why *why)
{
	struct probe p = { .how = how, .r = r };
	enum csv_err err;

	memset(r, 0, sizeof(*r));
	if (!dev->ops->scsi)
		return csv_fail(why, CSV_NOTSUP, "give a LUN: iscsi://host/IQN/LUN, or its disk under /dev",
				"this is not a SCSI disk, so it has no reservations");
	csv_probe_way(&p.own, dev);
	p.block = malloc(dev->geo.block);
	if (!p.block)
		return csv_fail(why, CSV_NOMEM, "", "out of memory");
	if (how->role == CSV_FOLLOWS)
		return follow(&p, why);
	r->tas = csv_lu_mode_bit(dev, CSV_MODE_TAS);
	err = csv_probe_read(&p);
	if (err != CSV_OK)
		csv_fail(why, err, "", "the LUN's last block cannot be read: %s", csv_err_text(err));
	if (err == CSV_OK)
		err = reservations(&p, why);
	if (err == CSV_OK)
		err = try_compare_write(&p);
	if (err == CSV_OK)
		err = try_unmap(&p);
	if (err == CSV_OK)
		err = try_flush(&p);
	free(p.block);
	return err == CSV_OK ? err : csv_fail(why, err, "", "%s", csv_err_text(err));
}
