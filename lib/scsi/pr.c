/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Persistent reservations: commands and lists. */
#include <stdlib.h>
#include <string.h>

#include "lib/scsi/pr.h"

#define OPCODE_IN 0x5e
#define OPCODE_OUT 0x5f
#define READ_KEYS 0
#define READ_RESERVATION 1
#define STATUS_TRIES 10
#define BASIC_LEN 24  /* SPC-4 table 222 */
#define KEYS_MAX 8000 /* the allocation length of READ KEYS has 16 bits */

enum csv_scsi_answer csv_pr_out(struct csv_scsi_port *port, int sa, enum csv_pr_type type, uint64_t key,
				uint64_t sa_key, bool aptpl)
{
	uint8_t param[BASIC_LEN] = { 0 };
	struct csv_scsi_cmd cmd = {
		.cdb = { OPCODE_OUT, (uint8_t)sa, (uint8_t)type },
		.cdb_len = 10,
		.data = param,
		.len = sizeof(param),
		.out = true,
	};

	csv_be_put(cmd.cdb + 5, 4, sizeof(param));
	csv_be_put(param, 8, key);
	csv_be_put(param + 8, 8, sa_key);
	param[20] = aptpl ? 1 : 0;
	return csv_scsi_run(port, &cmd);
}

enum csv_err csv_pr_in(struct csv_scsi_port *port, int sa, void *buf, uint16_t len, size_t *got)
{
	struct csv_scsi_cmd cmd = { .cdb = { OPCODE_IN, (uint8_t)sa }, .cdb_len = 10, .data = buf, .len = len };
	enum csv_err err;

	csv_be_put(cmd.cdb + 7, 2, len);
	err = csv_scsi_err(csv_scsi_run(port, &cmd));
	*got = cmd.moved;
	return err == CSV_OK && *got < 8 ? CSV_IO : err;
}

enum csv_err csv_pr_read_keys(struct csv_scsi_port *port, uint64_t **keys, unsigned *n, uint32_t *generation)
{
	unsigned room = 256;

	for (;;) {
		size_t size = 8 + 8 * (size_t)room, got;
		uint8_t *buf = malloc(size);
		enum csv_err err = buf ? csv_pr_in(port, READ_KEYS, buf, (uint16_t)size, &got) : CSV_NOMEM;
		unsigned listed, present;

		if (err != CSV_OK) {
			free(buf);
			return err;
		}
		*generation = (uint32_t)csv_be_get(buf, 4);
		listed = (unsigned)csv_be_get(buf + 4, 4) / 8;
		present = (unsigned)(got - 8) / 8;
		if (listed > present && room < KEYS_MAX && listed <= KEYS_MAX) {
			free(buf);
			room = listed > room ? listed : KEYS_MAX;
			continue;
		}
		/* A list cut short would make a key that is there look gone. */
		*keys = listed > present ? NULL : malloc((listed + 1) * sizeof(**keys));
		*n = listed;
		for (unsigned i = 0; *keys && i < listed; i++)
			(*keys)[i] = csv_be_get(buf + 8 + 8 * (size_t)i, 8);
		free(buf);
		if (!*keys)
			return listed > present ? CSV_PROTO : CSV_NOMEM;
		return CSV_OK;
	}
}

static bool contains(const uint64_t *keys, unsigned n, uint64_t key)
{
	for (unsigned i = 0; i < n; i++)
		if (keys[i] == key)
			return true;
	return false;
}

enum csv_err csv_pr_count_key(struct csv_scsi_port *port, uint64_t key, unsigned *n, uint32_t *generation)
{
	uint64_t *keys;
	unsigned all;
	enum csv_err err = csv_pr_read_keys(port, &keys, &all, generation);

	if (err != CSV_OK)
		return err;
	*n = 0;
	for (unsigned i = 0; i < all; i++)
		*n += keys[i] == key;
	free(keys);
	return CSV_OK;
}

struct reservation {
	uint32_t generation;
	bool exists;
	uint64_t holder;
	uint8_t scope;
	enum csv_pr_type type;
};

static enum csv_err read_reservation(struct csv_scsi_port *port, struct reservation *r)
{
	uint8_t buf[256];
	size_t got;
	enum csv_err err = csv_pr_in(port, READ_RESERVATION, buf, sizeof(buf), &got);

	/* SPC-4 6.15.3: no descriptor, no reservation. */
	*r = (struct reservation){ .exists = err == CSV_OK && got >= 24 && csv_be_get(buf + 4, 4) >= 16 };
	if (r->exists) {
		r->generation = (uint32_t)csv_be_get(buf, 4);
		r->holder = csv_be_get(buf + 8, 8);
		r->scope = buf[21] >> 4;
		r->type = (enum csv_pr_type)(buf[21] & 0x0f);
	}
	return err;
}

/* The two types for all registrants name no holder.  The only scope is 0. */
static bool has_maker(const struct csv_pr_status *st, const struct reservation *r)
{
	return r->holder ? contains(st->keys, st->nkeys, r->holder) : !r->scope && (r->type == 7 || r->type == 8);
}

/* *torn: the keys have changed between the two commands, so they do not show whether the maker is freed. */
static enum csv_err read_status(struct csv_scsi_port *port, struct csv_pr_status *st, bool *torn)
{
	struct reservation r;
	uint64_t *keys;
	unsigned n;
	enum csv_err err = csv_pr_read_keys(port, &keys, &n, &st->generation);

	if (err != CSV_OK)
		return err;
	st->nkeys = 0;
	for (unsigned i = 0; i < n; i++) {
		if (contains(st->keys, st->nkeys, keys[i]))
			continue;
		if (st->nkeys == sizeof(st->keys) / sizeof(st->keys[0])) {
			free(keys);
			return CSV_NOTSUP; /* more hosts than a volume can have */
		}
		st->keys[st->nkeys++] = keys[i];
	}
	free(keys);

	err = read_reservation(port, &r);
	st->type = r.type;
	st->holder = r.holder;
	st->maker_freed = false;
	if (r.exists && !has_maker(st, &r)) {
		*torn = r.generation != st->generation;
		st->maker_freed = !*torn;
	}
	return err;
}

enum csv_err csv_pr_status(struct csv_scsi_port *port, struct csv_pr_status *st)
{
	for (unsigned tries = 1;; tries++) {
		bool torn = false;
		enum csv_err err = read_status(port, st, &torn);

		if (!torn || tries == STATUS_TRIES)
			return err;
	}
}

/*
 * After a restart of the target, a kernel sends its queue again before anybody has looked at a slot.  With APTPL the
 * target keeps the reservation, and refuses what a fenced host sends.  The last REGISTER of any host decides for all
 * (SPC-4 5.12.5), so each one asks for it, even one that unregisters.
 */
static enum csv_err register_with(struct csv_scsi_port *port, int sa, uint64_t key, uint64_t new_key)
{
	enum csv_scsi_answer r = CSV_SCSI_REFUSED;

	if (!port->no_aptpl)
		r = csv_pr_out(port, sa, CSV_PR_NONE, key, new_key, true);
	if (r != CSV_SCSI_REFUSED)
		return csv_scsi_err(r);
	port->no_aptpl = true;
	return csv_scsi_err(csv_pr_out(port, sa, CSV_PR_NONE, key, new_key, false));
}

/*
 * tgt ends the reservation when a maker without a type unregisters, and fenced hosts could then write.  Any new
 * registration may be such a maker, because it may get the memory of a freed one.  tgt accepts this PREEMPT only from a
 * port that has the maker's key.  A target that refuses to report its reservation is not tgt.
 */
enum csv_err csv_pr_prepare_to_unregister(struct csv_scsi_port *port)
{
	struct reservation r;
	enum csv_scsi_answer typed;

	if (read_reservation(port, &r) == CSV_UNREACH)
		return CSV_UNREACH;
	if (!r.holder || r.type != CSV_PR_NONE)
		return CSV_OK;
	typed = csv_pr_out(port, CSV_PR_PREEMPT, CSV_PR_WRITE_EXCLUSIVE_ALL_REG, r.holder, r.holder, false);
	return typed == CSV_SCSI_CONFLICT ? CSV_OK : csv_scsi_err(typed);
}

enum csv_err csv_pr_register(struct csv_scsi_port *port, uint64_t key)
{
	enum csv_err err = key ? CSV_OK : csv_pr_prepare_to_unregister(port);

	return err == CSV_OK ? register_with(port, CSV_PR_REGISTER_AND_IGNORE, 0, key) : err;
}

/* A command that was sent twice conflicts with its own first execution. */
enum csv_err csv_pr_change_key(struct csv_scsi_port *port, uint64_t key, uint64_t new_key)
{
	enum csv_err err = register_with(port, CSV_PR_REGISTER, key, new_key);

	return err == CSV_CONFLICT ? register_with(port, CSV_PR_REGISTER, new_key, new_key) : err;
}

enum csv_err csv_pr_reserve(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type)
{
	enum csv_err err = csv_scsi_err(csv_pr_reserve_despite_move(port, key, type));

	if (err == CSV_OK)
		port->held = type;
	return err;
}

/*
 * LIO has one "registered" bit for each initiator name.  It clears the bit when any registration of that name goes, and
 * sets it only for a new one.  Another host's key keeps the reservation standing while this host has none.
 */
bool csv_pr_needs_renewal(const struct csv_pr_status *st)
{
	return st->type == CSV_PR_WRITE_EXCLUSIVE_ALL_REG && st->nkeys > 1;
}

enum csv_err csv_pr_reserve_again(struct csv_scsi_port *port, uint64_t key, enum csv_pr_type type)
{
	enum csv_err err = csv_pr_reserve(port, key, type);
	struct csv_pr_status st;

	if (err != CSV_CONFLICT)
		return err;
	err = csv_pr_status(port, &st);
	if (err != CSV_OK || !csv_pr_needs_renewal(&st))
		return err == CSV_OK ? CSV_CONFLICT : err;
	err = csv_pr_register(port, 0);
	if (err == CSV_OK)
		err = csv_pr_register(port, key);
	return err == CSV_OK ? csv_pr_reserve(port, key, type) : err;
}
