/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Which ISID a session gets, and how a host ends its own old sessions (F8).
 *
 * A login with the name and ISID of an existing session makes the target end that session (RFC 7143 6.3.5).  A node's
 * mounts of a LUN therefore all use one ISID, on every route.  That is the only way to be rid of an old connection on
 * LIO, which admits the writes of every session of an initiator name while that name has a registration.
 *
 * LIO also takes a session for unregistered if its name has made the reservation under another ISID.  It compares only
 * the first four bytes, so those depend on the name alone, as they do with open-iscsi.
 */
#include <string.h>

#include "lib/base/crc32c.h"
#include "lib/base/env.h"
#include "lib/bdev/iscsi_impl.h"

/* RFC 7143 11.12.5: a byte for the type, 24 bits, and a qualifier of 16. */
#define TYPE_RANDOM (0x80ull << 40)
#define QUALIFIER 0xffffull
#define OF_MOUNT 0x8000u /* in the qualifier */
#define OF_RELAY 0xc000u /* above the numbers of open-iscsi's sessions */

static uint32_t hash(const char *text)
{
	return csv_crc32c(0, text, strlen(text));
}

uint64_t csv_iscsi_isid_of_name(const char *initiator)
{
	return TYPE_RANDOM | (uint64_t)(hash(initiator) & 0xffffff) << 16;
}

uint64_t csv_iscsi_isid_beside(uint64_t isid)
{
	uint16_t number;

	csv_env_system()->random(NULL, &number, sizeof(number));
	return (isid & ~QUALIFIER) | OF_MOUNT / 2 | number % (OF_MOUNT / 2);
}

/* The node's name keeps two nodes apart that were given the same initiator name. */
uint64_t csv_iscsi_isid_of_mount(const char *initiator, const char *node, int lun)
{
	return csv_iscsi_isid_of_name(initiator) | OF_MOUNT | (hash(node) + (unsigned)lun) % OF_MOUNT;
}

uint64_t csv_iscsi_isid_of_kernel(unsigned session)
{
	return (uint64_t)OPEN_ISCSI_OUI << 24 | (session & 0xffffff);
}

uint64_t csv_iscsi_isid_of_relay(int lun)
{
	return csv_iscsi_isid_of_kernel(OF_RELAY | ((unsigned)lun & ~OF_RELAY & QUALIFIER));
}

void csv_iscsi_set_isid(struct iscsi_context *ctx, uint64_t isid)
{
	if (isid & TYPE_RANDOM)
		iscsi_set_isid_random(ctx, isid >> 16 & 0xffffff, isid & QUALIFIER);
	else
		iscsi_set_isid_oui(ctx, (uint32_t)(isid >> 24), isid & 0xffffff);
}

/* ---- old sessions ---- */

/* The new session registers no key and writes nothing. */
void csv_iscsi_end_session(const struct iscsi_login *login, bool unregister)
{
	struct csv_bdev *session;

	if (csv_iscsi_open_single(login, &session) != CSV_OK)
		return;
	if (unregister)
		session->ops->pr_register(session, 0);
	csv_bdev_close(session);
}

bool csv_iscsi_session_lives(struct csv_bdev *session)
{
	struct csv_scsi_cmd test_unit_ready = { .cdb_len = 6 };

	return session->ops->scsi(session, &test_unit_ready) == CSV_OK;
}

/* OK: a second login has ended the first.  NOTSUP: it has not. */
static enum csv_err try_replacement(const struct iscsi_login *login)
{
	struct csv_bdev *first, *second = NULL;
	enum csv_err err = csv_iscsi_open_single(login, &first);

	if (err != CSV_OK)
		return err;
	err = csv_iscsi_open_single(login, &second);
	if (err != CSV_UNREACH && csv_iscsi_session_lives(first))
		err = CSV_NOTSUP;
	csv_bdev_close(second);
	csv_bdev_close(first);
	return err;
}

/*
 * tgt looks for the old session only in a login's security stage, which libiscsi skips unless it has an account.  Other
 * targets may refuse an account that they do not know, so the plain login comes first.
 */
enum csv_err csv_iscsi_find_replacement(struct iscsi_login *login)
{
	enum csv_err err = try_replacement(login);

	if (err != CSV_NOTSUP || login->chap.n || login->offers_chap)
		return err;
	login->offers_chap = true;
	err = try_replacement(login);
	login->offers_chap = err == CSV_OK;
	return err == CSV_OK || err == CSV_UNREACH ? err : CSV_NOTSUP;
}

enum csv_err csv_iscsi_open_session(struct iscsi_login *login, enum csv_session_of whose, struct csv_bdev **session)
{
	size_t len = strlen(login->initiator);
	enum csv_err err = CSV_OK;

	if (whose == CSV_SESSION_OTHER_HOST) {
		/* Only a name of the iqn type can be extended. */
		if (strncmp(login->initiator, "iqn.", 4) != 0 || len + sizeof(".check") > sizeof(login->initiator))
			return CSV_ACCESS;
		strcat(login->initiator, ".check");
	}
	if (whose == CSV_SESSION_OTHER_HOST || whose == CSV_SESSION_OTHER_PORT)
		login->isid = TYPE_RANDOM | ((login->isid ^ 0xffffffull << 16) & (0xffffffull << 16));
	if (whose != CSV_SESSION_SAME) {
		login->isid = csv_iscsi_isid_beside(login->isid);
		err = csv_iscsi_find_replacement(login);
	}
	return err == CSV_OK || err == CSV_NOTSUP ? csv_iscsi_open_single(login, session) : err;
}
