/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The run mark of a lease (H6): its holder may have let a write through. */
#include <stdio.h>

#include "fs/journal/journal.h"
#include "fs/handoff/handoff_int.h"
#include "fs/lock/volume.h"
#include "lib/base/bug.h"

/* vm: who writes here; the source may have known it by another name. */
static enum csv_err mark(struct csv_txn *txn, const struct ho_file *f, const char *vm)
{
	struct csv_fs *fs = csv_txn_fs(txn);
	struct csv_lease l;
	enum csv_err err = csv_lease_read(fs, f->ref, f->block, &l);

	if (err != CSV_OK)
		return err;
	if (l.mode == CSV_LEASE_NONE || l.slot != fs->slot || l.incarnation != fs->incarnation)
		return CSV_STALE;
	l.run = true;
	snprintf(l.vm, sizeof(l.vm), "%s", vm);
	return csv_lease_write(txn, &l);
}

enum csv_err csv_ho_write_mark(struct csv_handoffs *hs, const struct ho_file *f)
{
	struct csv_lease held;
	struct csv_txn *txn;
	enum csv_err err;

	if (!csv_lease_held(hs->cfg.leases, f->ref, &held))
		return CSV_STALE;
	err = csv_txn_begin(hs->cfg.fs, 0, &txn);
	if (err != CSV_OK)
		return err;
	err = mark(txn, f, held.vm);
	if (err != CSV_OK) {
		csv_txn_abort(txn);
		return err;
	}
	return csv_journal_commit(hs->cfg.fs, csv_txn_end(txn));
}

enum csv_err csv_ho_mark_run(struct csv_handoffs *hs, const struct ho_file *f)
{
	enum csv_err err = csv_volume_pin(hs->cfg.locks, UINT64_MAX);

	if (err != CSV_OK)
		return err;
	err = csv_ho_write_mark(hs, f);
	csv_volume_unpin(hs->cfg.locks);
	return err;
}

/*
 * H6, of several volumes: whoever takes back looks at the deciding volume's leases.  So one of them has the mark before
 * the first write to any disk.  STALE: they have gone back.
 */
void csv_ho_mark_for_others(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_err err = b->runs ? CSV_OK : csv_ho_mark_run(hs, &b->file[0]);

	b->runs |= err == CSV_OK;
	if (b->runs)
		csv_ho_tell_event(hs, b->id, CSV_HO_EV_MARKED, 0);
	else
		csv_warn("run mark of VM %s: %s", b->vm, csv_err_text(err));
}

void csv_ho_let_run(struct csv_handoffs *hs, struct ho_bundle *b)
{
	b->runs = true;
	for (unsigned i = 0; i < b->nfiles; i++)
		csv_gate_set(hs->gates, b->file[i].ref.ino, CSV_GATE_OPEN);
}

static struct ho_bundle *activated(struct csv_handoffs *hs, uint64_t ino, unsigned *file)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		for (*file = 0; b->agent.handles == CSV_HO_H_LEASED && *file < b->nfiles; ++*file) {
			if (b->agent.dst && b->file[*file].ref.ino == ino)
				return b;
		}
	}
	return NULL;
}

/*
 * A mark that failed has withdrawn the volume: the waiters are told so by the gate.  One that was asked for just before
 * the handoff went back finds nothing to mark: the gate is another one by now.
 */
void csv_ho_make_mark(struct csv_handoffs *hs, uint64_t ino)
{
	unsigned file;
	struct ho_bundle *b = activated(hs, ino, &file);
	enum csv_err err;

	if (!b && csv_handoffs_may_arm(hs, ino)) { /* before the commit: swtpm, or a QEMU that locks nothing */
		csv_handoffs_want(hs, ino, NULL);
		return;
	}

	if (b && !csv_ho_bears_mark(b->vol) && !b->runs) {
		b->asked = true;
		csv_ho_tell_event(hs, b->id, CSV_HO_EV_WRITES, 0);
		return;
	}
	err = b ? csv_ho_mark_run(hs, &b->file[file]) : CSV_STALE;
	CSV_STOP("RUN", "marked");
	if (b)
		b->written |= err == CSV_OK;
	if (err == CSV_OK)
		csv_gate_set(hs->gates, ino, CSV_GATE_OPEN);
	else
		csv_warn("run mark of inode %llu: %s", (unsigned long long)ino, csv_err_text(err));
	if (err == CSV_OK && b->parts && !b->runs) {
		b->runs = true;
		csv_ho_tell_event(hs, b->id, CSV_HO_EV_MARKED, 0);
	}
}
