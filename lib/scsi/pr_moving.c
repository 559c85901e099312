/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Lets other sessions work while a host is between the two steps that move tgt's reservation (pr_holder.c).  That host
 * may be dead, and its recoverer may first have to mount, reconnect or restart.  So nobody waits for the move to end.
 *
 * The reservation has no type then.  It still admits exactly the writes of registered sessions, but:
 *
 *  - tgt refuses every RESERVE.  A host checks its own registration instead.
 *  - tgt ignores the moves of other hosts.  They need none, because the keys that they preempt are not the maker's.
 *  - tgt refuses reads without a key.  A new device registers the readers' key until it has its own.  That key names no
 *    host, so every fence and every mount removes it.  The device takes it again when a read meets a conflict.
 *
 * A PREEMPT of the maker's key finishes the move: it makes its sender the maker, and sets the type.
 */
#include "lib/base/bug.h"
#include "lib/scsi/lun.h"
#include "lib/scsi/pr.h"

#define MOVE_POLLS 10
#define MOVE_POLL_MS 50

bool csv_pr_is_csvfs_key(uint64_t key)
{
	return key >> 56 == CSV_PR_READER_KEY >> 56;
}

/* A maker whose key is not registered is freed memory (pr_freed.c). */
static bool is_moving(const struct csv_pr_status *st)
{
	for (unsigned i = 0; st->type == CSV_PR_NONE && i < st->nkeys; i++)
		if (st->holder && st->keys[i] == st->holder)
			return true;
	return false;
}

static bool is_moved_by(const struct csv_pr_status *st, uint64_t key)
{
	return is_moving(st) && (st->holder == key || csv_pr_is_spare_of(st->holder, key));
}

/* Other software may leave its own reservation in this state. */
static bool is_moved_by_csvfs(const struct csv_pr_status *st)
{
	return is_moving(st) && csv_pr_is_csvfs_key(st->holder);
}

/* CONFLICT: the port does not have the key `from`.  0 stands for no key. */
static enum csv_scsi_answer replace_key(struct csv_scsi_port *port, uint64_t from, uint64_t to)
{
	return csv_pr_out(port, CSV_PR_REGISTER, CSV_PR_NONE, from, to, false);
}

/* A move may end between the RESERVE and the status.  Each of its steps changes the generation. */
enum csv_scsi_answer csv_pr_reserve_despite_move(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type)
{
	struct csv_pr_status st = { 0 };

	for (unsigned i = 0; i < MOVE_POLLS; i++) {
		enum csv_scsi_answer r = csv_pr_out(port, CSV_PR_RESERVE, type, key, 0, false);
		uint32_t before = st.generation;

		if (r != CSV_SCSI_CONFLICT || type != CSV_PR_WRITE_EXCLUSIVE_ALL_REG || csv_pr_status(port, &st))
			return r;
		if (is_moved_by(&st, key))
			return csv_pr_out(port, CSV_PR_PREEMPT, type, key, st.holder, false);
		port->maker_freed = csv_pr_volume_lost_maker(&st);
		if (is_moved_by_csvfs(&st) || port->maker_freed)
			return replace_key(port, key, key);
		if (st.generation == before)
			break;
	}
	return CSV_SCSI_CONFLICT;
}

void csv_pr_tgtd_finish_move(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key, uint64_t victim)
{
	struct csv_pr_status st;

	if (csv_pr_status(port, &st) == CSV_OK && is_moved_by(&st, victim))
		csv_pr_out(port, CSV_PR_PREEMPT, type, key, st.holder, false);
}

/*
 * A reader waits for a healthy host's move, because tgt chooses another maker when a session unregisters.  On a
 * pass-through LUN, a key would admit the writes of a VM that has lost the LUN.
 */
bool csv_pr_reader_needs_key(struct csv_scsi_port *port)
{
	struct csv_pr_status st;

	for (unsigned i = 0; i < MOVE_POLLS; i++) {
		if (i > 0)
			port->rest(port, MOVE_POLL_MS);
		if (csv_pr_status(port, &st) != CSV_OK)
			return false;
		port->maker_freed = csv_pr_volume_lost_maker(&st);
		if (port->maker_freed)
			return true;
		if (!is_moved_by_csvfs(&st) || csv_lun_is_key(st.holder))
			return false;
	}
	CSV_STOP("READER", "waited");
	return true;
}

/* The new registration may get the memory of a freed maker.  Its type then lets other readers in. */
void csv_pr_add_reader(struct csv_scsi_port *port)
{
	if (replace_key(port, 0, CSV_PR_READER_KEY) == CSV_SCSI_GOOD)
		csv_pr_tgtd_finish_move(port, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, CSV_PR_READER_KEY, CSV_PR_READER_KEY);
}

void csv_pr_remove_reader(struct csv_scsi_port *port)
{
	if (csv_pr_prepare_to_unregister(port) == CSV_OK)
		replace_key(port, CSV_PR_READER_KEY, 0);
}
