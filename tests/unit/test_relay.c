/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Safety rules of the whole file: F7 */
/* The relay of redirected I/O (F7) on the loopback interface: whom it serves, where it connects, and what it copies. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/net/relay.h"

#define HOST "127.0.0.1"
#define WAIT_MS 30000
#define PORTALS 2

static struct {
	struct csv_relay_server *server;
	struct csv_relay relay;
	int portal[PORTALS]; /* listening sockets */
	char address[PORTALS][CSV_TCP_ADDRESS_SIZE];
	_Atomic unsigned refused;
} t;

static unsigned portals(void *arg, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	memcpy(list, t.address, sizeof(t.address));
	return PORTALS;
}

static void report(void *arg, const char *client, const char *portal)
{
	t.refused += !portal;
}

static int setup(void **state)
{
	const struct csv_relay_owner owner = { .portals = portals, .report = report };
	unsigned port;

	t.refused = 0;
	for (int i = 0; i < PORTALS; i++) {
		port = 0;
		t.portal[i] = csv_tcp_listen(HOST, &port);
		assert_true(t.portal[i] >= 0);
		csv_tcp_address(HOST, port, t.address[i]);
	}
	port = 0;
	assert_int_equal(csv_relay_start(HOST, &port, &owner, &t.server), 0);
	csv_relay_new_secret(t.server, t.relay.secret);
	csv_tcp_address(HOST, port, t.relay.address);
	return 0;
}

static int teardown(void **state)
{
	csv_relay_stop(t.server);
	for (int i = 0; i < PORTALS; i++)
		close(t.portal[i]);
	return 0;
}

static int connect_to_relay(void)
{
	int fd = csv_tcp_connect(t.relay.address, WAIT_MS);

	assert_true(fd >= 0);
	return fd;
}

/* A busy machine can be too slow for one handshake. */
static enum csv_err greet(const struct csv_relay *relay, unsigned choice, int *fd)
{
	for (int tries = 0;; tries++) {
		enum csv_err err;

		*fd = connect_to_relay();
		err = csv_relay_greet(*fd, relay, choice);
		if (err != CSV_TIMEOUT || tries == 20)
			return err;
		close(*fd);
	}
}

static void expect_answer(const struct csv_relay *relay, unsigned choice, enum csv_err err)
{
	int fd;

	assert_int_equal(greet(relay, choice, &fd), err);
	close(fd);
}

static void expect_no_connection(void)
{
	for (int i = 0; i < PORTALS; i++)
		assert_int_equal(poll(&(struct pollfd){ .fd = t.portal[i], .events = POLLIN }, 1, 0), 0);
}

static void expect_copied(int from, int to)
{
	uint8_t sent[4096], got[sizeof(sent)];

	for (unsigned round = 0; round < 16; round++) {
		for (size_t i = 0; i < sizeof(sent); i++)
			sent[i] = (uint8_t)(i * 7 + i / 256 + round);
		assert_true(csv_tcp_send(from, sent, sizeof(sent)));
		assert_true(csv_tcp_receive(to, got, sizeof(got), WAIT_MS));
		assert_memory_equal(sent, got, sizeof(sent));
	}
}

static void expect_end(int fd)
{
	char byte;

	assert_false(csv_tcp_receive(fd, &byte, 1, WAIT_MS));
	assert_int_not_equal(errno, ETIMEDOUT);
	close(fd);
}

static int open_session(unsigned choice, int *target)
{
	int fd;

	assert_int_equal(greet(&t.relay, choice, &fd), CSV_OK);
	*target = accept(t.portal[choice % PORTALS], NULL, NULL);
	expect_copied(fd, *target);
	expect_copied(*target, fd);
	return fd;
}

/* Whatever number a client gives, it gets one of the volume's portals.  The relay never reconnects. */
static void test_copies_to_its_portals_only(void **state)
{
	static const unsigned choices[] = { 0, 1, 2, 255 };

	for (size_t i = 0; i < sizeof(choices) / sizeof(choices[0]); i++) {
		int target, client = open_session(choices[i], &target);

		close(i % 2 ? client : target);
		expect_end(i % 2 ? target : client);
		expect_no_connection();
	}
}

static void test_portal_is_down(void **state)
{
	shutdown(t.portal[1], SHUT_RDWR);
	expect_answer(&t.relay, 1, CSV_UNREACH);
	expect_answer(&t.relay, 0, CSV_OK);
}

static void test_wrong_secret(void **state)
{
	struct csv_relay stranger = t.relay;

	stranger.secret[CSV_RELAY_SECRET - 1] ^= 1;
	expect_answer(&stranger, 0, CSV_ACCESS);
	assert_true(t.refused >= 1);
	expect_no_connection();
}

static void test_plain_iscsi_login(void **state)
{
	static const uint8_t login[48] = { 0x43, 0x87 };
	int fd = connect_to_relay();

	assert_true(csv_tcp_send(fd, login, sizeof(login)));
	expect_end(fd);
	expect_no_connection();
}

static void test_recorded_handshake(void **state)
{
	struct csv_relay_transcript seen = { 0 };
	uint8_t proof[CSV_RELAY_PROOF], nonce[sizeof(seen.nonce)];
	int fd = connect_to_relay();

	memcpy(seen.hello.magic, CSV_RELAY_MAGIC, sizeof(seen.hello.magic));
	assert_true(csv_tcp_send(fd, &seen.hello, sizeof(seen.hello)));
	assert_true(csv_tcp_receive(fd, seen.nonce, sizeof(seen.nonce), WAIT_MS));
	csv_relay_prove(t.relay.secret, &seen, 'C', proof);
	close(fd);
	fd = connect_to_relay();
	assert_true(csv_tcp_send(fd, &seen.hello, sizeof(seen.hello)));
	assert_true(csv_tcp_receive(fd, nonce, sizeof(nonce), WAIT_MS));
	assert_true(csv_tcp_send(fd, proof, sizeof(proof)));
	expect_end(fd);
	expect_no_connection();
}

/* A client sends no login, and no data, to a host that only poses as the relay. */
static void test_false_relay(void **state)
{
	uint8_t answers[32 + 1 + CSV_RELAY_PROOF] = { [32] = CSV_RELAY_CONNECTED };
	int client = csv_tcp_connect(t.address[0], WAIT_MS), impostor = accept(t.portal[0], NULL, NULL);

	assert_true(csv_tcp_send(impostor, answers, sizeof(answers)));
	assert_int_equal(csv_relay_greet(client, &t.relay, 0), CSV_ACCESS);
	close(client);
	close(impostor);
}

static void test_new_secret(void **state)
{
	struct csv_relay former = t.relay;
	int target, client = open_session(0, &target);

	csv_relay_new_secret(t.server, t.relay.secret);
	expect_answer(&former, 0, CSV_ACCESS);
	expect_answer(&t.relay, 1, CSV_OK);
	expect_copied(client, target);
	csv_relay_stop(t.server);
	t.server = NULL;
	expect_end(client);
	expect_end(target);
}

static void test_silent_strangers_keep_nobody_out(void **state)
{
	int strangers[40], target, client = open_session(0, &target);

	for (int i = 0; i < 40; i++)
		strangers[i] = connect_to_relay();
	expect_answer(&t.relay, 1, CSV_OK);
	expect_copied(client, target);
	for (int i = 0; i < 40; i++)
		close(strangers[i]);
	close(client);
	expect_end(target);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_copies_to_its_portals_only),
		TEST(test_portal_is_down),
		TEST(test_wrong_secret),
		TEST(test_plain_iscsi_login),
		TEST(test_recorded_handshake),
		TEST(test_false_relay),
		TEST(test_new_secret),
		TEST(test_silent_strangers_keep_nobody_out),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
