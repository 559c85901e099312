/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A successor registers its predecessor's reservation key again. */
#include "fs/ctl/remember.h"
#include "fs/ctl/restart.h"
#include "fs/ctl/slot.h"
#include "fs/disk/witness.h"
#include "lib/base/bug.h"
#include "lib/base/try.h"

static enum csv_err check_slot(struct csv_mount *m, struct csv_why *why)
{
	struct csv_slot slot;

	TRY(csv_slot_read(m->dev, &m->sb, m->slot, &slot, why));
	if (!CSV_BUG(R3_SLOT_NOT_CHECKED) && (slot.state != CSV_SLOT_LIVE || slot.incarnation != m->incarnation))
		return csv_fail(why, CSV_FENCED, "", "slot %u has been fenced", m->slot);
	return CSV_OK;
}

static enum csv_err check_rollback(struct csv_mount *m, struct csv_why *why)
{
	enum csv_err err = csv_witnesses_check(m->witnesses, m->slot, csv_witness_read, m->dev);

	if (err != CSV_STALE)
		return err;
	csv_mount_note_rollback(m);
	return csv_fail(why, err, "", "%s", CSV_ROLLED_BACK);
}

/* R3: these are the steps of F2, because the session may be a new one. */
enum csv_err csv_mount_resume_key(struct csv_mount *m, uint64_t key, struct csv_why *why)
{
	enum csv_err err;

	csv_restart_opens_lun(true);
	TRY(check_slot(m, why));
	TRY(csv_mount_register_key(m, key, why));
	err = check_slot(m, why);
	if (err == CSV_OK)
		err = check_rollback(m, why);
	csv_restart_opens_lun(false);
	if (err == CSV_FENCED || err == CSV_STALE)
		m->dev->ops->pr_register(m->dev, 0);
	if (err == CSV_OK)
		csv_mount_guard(m, key);
	return err;
}
