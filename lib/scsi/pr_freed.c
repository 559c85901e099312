/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Repairs tgt's reservation after a PREEMPT has freed its maker.  A fence cannot always avoid that (pr_holder.c),
 * because its victim may become the maker one command earlier.
 *
 * tgt then takes the reservation's key and type from memory that it uses for other things.  It refuses the writes of
 * sessions without a key under every type, so hosts work on as during a move (pr_moving.c).  But most types refuse
 * reads without a key too, and two of them refuse registered hosts.
 *
 * A PREEMPT of the reported key makes its sender the maker and sets the type.  tgt accepts it only if that key is
 * registered, so the sender takes the key for this one command.  A fence misses the session meanwhile, just as it
 * misses one that has not registered yet (F2).
 */
#include "lib/scsi/lun.h"
#include "lib/scsi/pr.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG
#define EXCLUSIVE_ACCESS 3
#define EXCLUSIVE_ACCESS_ALL_REG 8
#define VALID_TYPES (1u << 1 | 1u << 3 | 1u << 5 | 1u << 6 | 1u << 7 | 1u << 8)
#define REPAIR_TRIES 3 /* the memory may change between two commands */

/* A host has taken the reported key, and may have died.  With a valid type, the key could be other software's. */
static bool is_being_repaired(const struct csv_pr_status *st)
{
	return st->holder && !csv_pr_is_csvfs_key(st->holder) && st->nkeys > 1 && !(VALID_TYPES >> st->type & 1);
}

bool csv_pr_volume_lost_maker(const struct csv_pr_status *st)
{
	for (unsigned i = 0; i < st->nkeys; i++)
		if (st->keys[i] != st->holder && (!csv_pr_is_csvfs_key(st->keys[i]) || csv_lun_is_key(st->keys[i])))
			return false;
	return st->maker_freed || is_being_repaired(st);
}

/* A conflict means that the port has no key any more, because of a fence or of another host's repair. */
static enum csv_err preempt_as(struct csv_scsi_port *port, uint64_t key, uint64_t reported)
{
	enum csv_err err = csv_pr_change_key(port, key, reported);

	if (err != CSV_OK)
		return err;
	csv_pr_out(port, CSV_PR_PREEMPT, TYPE, reported, reported, false);
	return csv_pr_register(port, key);
}

enum csv_err csv_pr_tgtd_repair(struct csv_scsi_port *port, uint64_t key)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; port->maker_freed && err == CSV_OK && i < REPAIR_TRIES; i++) {
		struct csv_pr_status st;

		err = csv_pr_status(port, &st);
		port->maker_freed = err == CSV_OK && st.maker_freed && csv_pr_volume_lost_maker(&st);
		if (!port->maker_freed)
			break;
		/* Key 0 is never preempted.  After another host's repair, that would remove all other keys. */
		if (st.holder)
			err = preempt_as(port, key, st.holder);
		else if (st.type == TYPE || st.type == EXCLUSIVE_ACCESS_ALL_REG)
			csv_pr_become_holder(port, TYPE, key);
		else
			break;
	}
	return err;
}

/* tgt reports only four bits of the type, so a flush shows what it does to a write. */
bool csv_pr_tgtd_is_blocked(struct csv_scsi_port *port)
{
	struct csv_scsi_cmd flush = { .cdb = { CSV_OP_SYNC_CACHE10 }, .cdb_len = 10 };
	struct csv_pr_status st;

	return csv_pr_status(port, &st) == CSV_OK && st.maker_freed &&
	       (st.type == CSV_PR_WRITE_EXCLUSIVE || st.type == EXCLUSIVE_ACCESS) &&
	       csv_scsi_run(port, &flush) == CSV_SCSI_CONFLICT;
}
