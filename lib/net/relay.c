/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The proofs of the relay's handshake, and its client. */
#include "lib/net/relay.h"

#include <errno.h>
#include <nettle/memops.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/env.h"
#include "lib/base/sha256.h"

void csv_relay_prove(const uint8_t *secret, struct csv_relay_transcript *t, char side, uint8_t proof[CSV_RELAY_PROOF])
{
	t->side = (uint8_t)side;
	csv_sha256_hmac(secret, CSV_RELAY_SECRET, t, sizeof(*t), proof);
}

/* It takes the same time wherever the proofs differ. */
bool csv_relay_check(const uint8_t *secret, struct csv_relay_transcript *t, char side, const uint8_t *proof)
{
	uint8_t right[CSV_RELAY_PROOF];

	csv_relay_prove(secret, t, side, right);
	return memeql_sec(right, proof, sizeof(right));
}

enum csv_err csv_relay_greet(int fd, const struct csv_relay *relay, unsigned choice)
{
	struct csv_relay_transcript t = { .hello.choice = (uint8_t)choice };
	uint8_t proof[CSV_RELAY_PROOF], answer[1 + CSV_RELAY_PROOF];

	memcpy(t.hello.magic, CSV_RELAY_MAGIC, sizeof(t.hello.magic));
	csv_env_system()->random(NULL, t.hello.nonce, sizeof(t.hello.nonce));
	if (!csv_tcp_send(fd, &t.hello, sizeof(t.hello)) ||
	    !csv_tcp_receive(fd, t.nonce, sizeof(t.nonce), CSV_RELAY_STEP_MS))
		return CSV_TIMEOUT;
	csv_relay_prove(relay->secret, &t, 'C', proof);
	if (!csv_tcp_send(fd, proof, sizeof(proof)))
		return CSV_TIMEOUT;
	if (!csv_tcp_receive(fd, answer, sizeof(answer), 2 * CSV_RELAY_STEP_MS))
		return errno == ETIMEDOUT ? CSV_TIMEOUT : CSV_ACCESS;
	if (!csv_relay_check(relay->secret, &t, 'R', answer + 1))
		return CSV_ACCESS;
	return answer[0] == CSV_RELAY_CONNECTED ? CSV_OK : CSV_UNREACH;
}

bool csv_relay_works(const struct csv_relay *relay)
{
	int fd = csv_tcp_connect(relay->address, CSV_RELAY_STEP_MS);
	bool works = fd >= 0 && csv_relay_greet(fd, relay, 0) == CSV_OK;

	if (fd >= 0)
		close(fd);
	return works;
}
