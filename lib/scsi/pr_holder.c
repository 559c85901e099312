/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Makes this host the one that tgtd remembers as the reservation's maker, without a moment in which there is none.
 *
 * SPC-4 5.12.10: of an all-registrants reservation every registered host is the holder.  tgtd remembers who made it all
 * the same, frees that registration at a PREEMPT of its key without forgetting it, and from then on judges everybody's
 * commands by freed memory: registered hosts were refused.  So before it preempts, who fences becomes the maker:
 *
 *	1. REGISTER AND MOVE to ourselves   the maker is our registration, of no type: tgtd refuses the unregistered
 *	                                    everything, and the registered nothing
 *	2. PREEMPT of our own key           gives the reservation its type; others' keys stand
 *
 * Two hosts that fence each other may both become the maker before the PREEMPT of one removes the other, and leave the
 * freed memory of the loser.  If they are the only ones that are registered, the fence is a PREEMPT of key 0 instead,
 * which removes all others and makes its sender the maker at once (pr_fence.c).  With more of them quorum lets one
 * fence at a time; becoming the maker once more after the PREEMPT mends what a mounter's did, as long as the memory
 * says type 7.  After that, pr_freed.c repairs it.
 *
 * Step 1 is refused while a registration of a lost session of ours, with the same key, stands before ours: 2 removes
 * it (and frees the maker's, if it is that one, until 1 is done), and 1 is tried again.  Who is not registered is
 * refused all the while, whatever the freed memory says.  Of a host with several paths step 2 removes the registrations
 * of the other paths: they register again when they meet the conflict (F6).
 *
 * Every target that refuses PREEMPT AND ABORT is asked for step 1, because tgtd can be given any name.  Others refuse a
 * move to the own nexus (SPC-4 5.12.8).  They never see step 2, which could remove the sender's own registration.
 *
 * That second try works only if tgtd has not used the freed memory again.  A host that can hold its writes therefore
 * removes its lost sessions first, with csv_pr_tgtd_remove_lost(), which never frees the maker.
 */
#include <string.h>

#include "lib/base/bug.h"
#include "lib/scsi/pr.h"

#define OPCODE_OUT 0x5f
#define HEADER_LEN 24 /* SPC-4 table 228: keys, flags, port, length of the TransportID */
#define SPARE_PREFIX 0xC500ull
#define SPARES 0xF0u /* the prefixes of all other keys of csvfs lie above */

size_t csv_pr_tgtd_transport_id(const char *initiator, const uint8_t isid[6], uint8_t *id)
{
	size_t name = strlen(initiator) + 1;
	size_t len = (4 + name + 5 + 7 + 3) / 4 * 4;

	if (len > CSV_TRANSPORT_ID_MAX) /* as long as tgtd compares */
		return 0;
	memset(id, 0, len);
	id[0] = 0x45;
	id[2] = (uint8_t)((len - 4) >> 8);
	id[3] = (uint8_t)(len - 4);
	memcpy(id + 4, initiator, name);
	memcpy(id + 4 + name, ",i,0x", 5);
	memcpy(id + 4 + name + 5, isid, 6);
	return len;
}

static enum csv_scsi_answer move_to_self(struct csv_scsi_port *port, uint64_t key)
{
	uint8_t param[HEADER_LEN + CSV_TRANSPORT_ID_MAX] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { OPCODE_OUT, CSV_PR_REGISTER_AND_MOVE },
		.cdb_len = 10,
		.data = param,
		.out = true,
	};
	size_t id_len = port->transport_id ? port->transport_id(port, param + HEADER_LEN) : 0;

	if (!id_len)
		return CSV_SCSI_REFUSED;
	csv_be_put(param, 8, key);
	csv_be_put(param + 8, 8, key);
	csv_be_put(param + 20, 4, id_len);
	cmd.len = HEADER_LEN + id_len;
	csv_be_put(cmd.cdb + 5, 4, cmd.len);
	return csv_scsi_run(port, &cmd);
}

/*
 * Step 1, if the target would take step 2.  That is tried with a key that nobody has, which tgtd answers with a
 * conflict. The standard's answer to the move is a conflict too.
 */
static enum csv_scsi_answer try_move(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key)
{
	const uint64_t unused = SPARE_PREFIX << 48;
	enum csv_scsi_answer r;

	if (port->tgtd)
		return move_to_self(port, key);
	r = csv_pr_out(port, CSV_PR_PREEMPT, type, unused, unused, false);
	if (r == CSV_SCSI_CONFLICT)
		r = move_to_self(port, key);
	return r == CSV_SCSI_GOOD || r == CSV_SCSI_LOST ? r : CSV_SCSI_REFUSED;
}

enum csv_scsi_answer csv_pr_become_holder(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key)
{
	/* tgtd dies of a move while there is no reservation at all. */
	enum csv_scsi_answer typed = csv_pr_reserve_despite_move(port, key, type);
	enum csv_scsi_answer moved = typed == CSV_SCSI_GOOD ? CSV_SCSI_REFUSED : typed;

	for (int i = 0; i < 2 && moved == CSV_SCSI_REFUSED && typed == CSV_SCSI_GOOD; i++) {
		moved = try_move(port, type, key);
		CSV_STOP("MAKER", "moved");
		if (moved == CSV_SCSI_GOOD || (moved == CSV_SCSI_REFUSED && port->tgtd))
			typed = csv_pr_out(port, CSV_PR_PREEMPT, type, key, key, false);
	}
	return moved == CSV_SCSI_GOOD ? typed : moved;
}

/* ---- lost sessions ---- */

uint64_t csv_pr_spare_key(uint64_t key, unsigned index)
{
	return (SPARE_PREFIX + index) << 48 | (key & ((1ull << 48) - 1));
}

bool csv_pr_is_spare_of(uint64_t spare, uint64_t key)
{
	unsigned index = (unsigned)((spare >> 48) - SPARE_PREFIX);

	return index < SPARES && spare == csv_pr_spare_key(key, index);
}

enum csv_err csv_pr_find_spare(struct csv_scsi_port *port, uint64_t key, unsigned *index)
{
	for (*index = 0; *index < SPARES; ++*index) {
		uint32_t generation;
		unsigned n;
		enum csv_err err = csv_pr_count_key(port, csv_pr_spare_key(key, *index), &n, &generation);

		if (err != CSV_OK || n == 0)
			return err;
	}
	return CSV_IO;
}

/* Steps 1 to 3.  NOTSUP: the target has refused the move, and the session has `key` again. */
static enum csv_err move_under_spare(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key, uint64_t spare)
{
	enum csv_err err = csv_pr_change_key(port, key, spare), moved;

	if (err != CSV_OK)
		return err;
	CSV_STOP("SPARE", "taken");
	moved = csv_scsi_err(try_move(port, type, spare));
	CSV_STOP("SPARE", "moved");
	if (moved != CSV_NOTSUP)
		err =
		    moved == CSV_OK ? csv_scsi_err(csv_pr_out(port, CSV_PR_PREEMPT, type, spare, spare, false)) : moved;
	CSV_STOP("SPARE", "typed");
	if (err == CSV_OK)
		err = csv_pr_change_key(port, spare, key);
	CSV_STOP("SPARE", "returned");
	return err == CSV_OK ? moved : err;
}

/*
 * tgtd moves the reservation only to the first registration of a key, and that is a lost session's.
 *
 *	1. The session changes to a spare key that no other registration has.
 *	2. It becomes the maker under that key.
 *	3. It changes back.
 *	4. It checks that the lost registrations are still there.
 *	5. It preempts its own key, which removes them, and the spare keys of earlier attempts.
 *
 * A fence between steps 1 and 3 misses this session, but removes the lost registrations.  Step 4 notices that, and the
 * session then unregisters.  The caller sends no write meanwhile, so nothing passes after the fence.
 */
enum csv_err csv_pr_tgtd_remove_lost(struct csv_scsi_port *port, enum csv_pr_type type, uint64_t key)
{
	enum csv_err err = csv_pr_reserve(port, key, type), moved;
	uint32_t generation;
	unsigned index, n;

	if (err == CSV_OK)
		err = csv_pr_count_key(port, key, &n, &generation);
	if (err != CSV_OK || n < 2)
		return err;
	err = csv_pr_find_spare(port, key, &index);
	if (err != CSV_OK)
		return err;
	moved = move_under_spare(port, type, key, csv_pr_spare_key(key, index));
	if (moved != CSV_OK && moved != CSV_NOTSUP)
		return moved;
	err = csv_pr_count_key(port, key, &n, &generation);
	if (err != CSV_OK)
		return err;
	if (n < 2) {
		err = csv_pr_register(port, 0);
		return err == CSV_OK ? CSV_CONFLICT : err;
	}
	if (moved != CSV_OK)
		return moved;
	while (index-- > 0)
		csv_pr_out(port, CSV_PR_PREEMPT, type, key, csv_pr_spare_key(key, index), false);
	return csv_scsi_err(csv_pr_out(port, CSV_PR_PREEMPT, type, key, key, false));
}
