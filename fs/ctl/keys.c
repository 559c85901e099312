/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/keys.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/ctl/kinds.h"
#include "lib/base/log.h"
#include "lib/scsi/pr.h"

enum csv_err csv_keys_admit(struct csv_mount *m, uint64_t own, bool (*mine)(uint64_t key), struct csv_pr_status *st,
			    struct csv_why *why)
{
	enum csv_err err = m->dev->ops->pr_status(m->dev, st);

	if (err)
		return csv_fail(why, err, "", "the reservations of %s cannot be read: %s", m->opts.lun,
				csv_err_text(err));
	for (unsigned i = 0; i < st->nkeys; i++) {
		uint64_t key = st->keys[i];

		if (key == own || !mine(key) || csv_key_of_host(key) || csv_key_over(m->dev, &m->sb, key))
			continue;
		if (!m->opts.takeover)
			return csv_key_busy(m->dev, &m->sb, key,
					    "unmount it there; -o takeover only if that host is dead for certain: it "
					    "loses the volume",
					    why);
		csv_warn("key %016llx of another mount is taken over", (unsigned long long)key);
	}
	return CSV_OK;
}

enum csv_err csv_keys_touch_slot(struct csv_mount *m, struct csv_why *why)
{
	struct csv_slot s;
	enum csv_err err = csv_slot_read(m->dev, &m->sb, 0, &s, why);

	if (err || s.state != CSV_SLOT_CLEAN)
		return err;
	err = csv_slot_write(m->dev, &m->sb, &s);
	return err ? csv_fail(why, err, "", "slot 0 cannot be written") : CSV_OK;
}

static bool any_local(const struct csv_pr_status *st)
{
	for (unsigned i = 0; i < st->nkeys; i++) {
		if (csv_key_local(st->keys[i]))
			return true;
	}
	return false;
}

enum csv_err csv_keys_no_local(struct csv_mount *m, uint64_t own, struct csv_why *why)
{
	struct csv_pr_status *st = calloc(1, sizeof(*st));
	enum csv_err err;

	if (!st)
		return csv_fail(why, CSV_NOMEM, "", "no memory for the LUN's reservations");
	err = csv_keys_admit(m, own, csv_key_local, st, why);
	/* The one of this host that left a key is dead: we have the host lock. */
	if (!err && any_local(st))
		err = csv_keys_touch_slot(m, why);
	free(st);
	return err;
}

/* ---- this host's earlier sessions (F8) ---- */

/* LIO cannot tell two hosts with one initiator name apart, so it could fence neither. */
static enum csv_err refuse_shared_name(struct csv_mount *m, uint64_t key, struct csv_why *why)
{
	struct csv_slot s;

	for (uint32_t n = 0; m->kind == &csv_mount_cluster && n < m->sb.slots; n++) {
		if (csv_slot_read(m->dev, &m->sb, n, &s, NULL) || s.pr_key != key || s.state == CSV_SLOT_CLEAN)
			continue;
		if (s.nodeid && s.nodeid != m->nodeid && strcmp(s.node, m->opts.node) != 0)
			return csv_fail(
			    why, CSV_BUSY,
			    "give each node its own, in /etc/csvfs/initiatorname or /etc/iscsi/initiatorname.iscsi",
			    "node %s uses the same iSCSI initiator name as this node", s.node);
	}
	return CSV_OK;
}

/*
 * What is registered under this host's name belongs to its dead mounts and commands.  On LIO, such a registration can
 * keep this mount from writing, and so can its removal by another node later.  The new key keeps the reservation
 * standing.
 */
static enum csv_err end_earlier_sessions(struct csv_mount *m, uint64_t key, struct csv_why *why)
{
	struct csv_pr_namesake list[CSV_PR_NAMESAKES];
	bool foreign = false;
	unsigned n;
	enum csv_err err = csv_pr_namesakes(m->dev, key, list, &n);

	for (unsigned i = 0; !err && !m->resumed && i < n; i++)
		if (list[i].key != key)
			err = refuse_shared_name(m, list[i].key, why);
	for (unsigned i = 0; !err && n > 1 && i < n; i++) {
		if (!list[i].isid || (m->resumed && list[i].key != key))
			continue;
		m->dev->ops->end_session(m->dev, list[i].isid);
		foreign |= list[i].key != key && csv_key_local(list[i].key);
	}
	/* The key of a slot is fenced later, whether it is still registered or not.  That of a command is not. */
	if (foreign)
		csv_keys_await_writes(m->dev, m->opts.fence_wait_ms);
	return err;
}

enum csv_err csv_keys_claim_session(struct csv_mount *m, uint64_t key, struct csv_why *why)
{
	const struct csv_bdev_ops *ops = m->dev->ops;
	enum csv_err err = ops->claim_session ? ops->claim_session(m->dev, m->opts.node) : CSV_OK;

	if (err == CSV_NOTSUP && m->kind == &csv_mount_cluster) {
		snprintf(m->warning, sizeof(m->warning),
			 "redirected I/O is off, because the target does not end a session at a new login");
		csv_warn("%s", m->warning);
	}
	if (err == CSV_OK || err == CSV_NOTSUP)
		err = ops->pr_register(m->dev, key);
	return err == CSV_OK && ops->end_session ? end_earlier_sessions(m, key, why) : err;
}
