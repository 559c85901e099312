/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The answers of real arrays, injected by a proxy in front of tgtd: every row of scsi_sense.c, ALUA, logouts. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/bdev/guard.h"
#include "lib/scsi/scsi.h"
#include "tests/unit/iscsi_rig.h"
#include "tests/unit/proxy.h"
#include "tools/csvadm/lun/probe.h"

#define PATH_MS 60000
#define AT (100 * (uint64_t)BLOCK)
#define MEDIA "ops=0x88,0x8a,0x91,0x35"
#define NOT_READY(ascq) "status=2 sense=720204" ascq "00000000"
#define STANDBY NOT_READY("0b")
#define TRANSITION NOT_READY("0a")
#define INVALID_OPCODE "status=2 sense=7205200000000000"

enum outcome {
	EXECUTED, /* the answer follows the execution and counts as success */
	REPEATED, /* sent again in the same session */
	MOVED,	  /* sent again in a new session at the other portal */
	FAILS,
};

#define CC CSV_SAM_CHECK_CONDITION
#define LOSS true /* the cache may be gone: the generation must grow */

static const struct answer {
	uint8_t status, key;
	uint16_t asc;
	enum outcome outcome;
	bool loss;
	enum csv_err err; /* of a read that FAILS */
	bool deferred;
} answers[] = {
	{ CSV_SAM_GOOD, 0, 0, EXECUTED },
	{ CSV_SAM_CONFLICT, 0, 0, REPEATED, LOSS },
	{ CSV_SAM_BUSY, 0, 0, REPEATED },
	{ CSV_SAM_TASK_SET_FULL, 0, 0, REPEATED },
	{ CSV_SAM_TASK_ABORTED, 0, 0, REPEATED },
	{ CSV_SAM_ACA_ACTIVE, 0, 0, REPEATED },
	{ CC, 0x0, 0x0000, REPEATED },
	{ CC, 0x1, 0x1701, EXECUTED },
	{ CC, 0x1, 0x0c01, REPEATED, LOSS, .deferred = true },
	{ CC, 0x3, 0x0c00, REPEATED, LOSS, .deferred = true },
	{ CC, 0x2, 0x0401, REPEATED },
	{ CC, 0x2, 0x0403, MOVED, LOSS },
	{ CC, 0x2, 0x040a, REPEATED, LOSS },
	{ CC, 0x2, 0x040b, MOVED, LOSS },
	{ CC, 0x2, 0x040c, MOVED, LOSS },
	{ CC, 0x2, 0x0412, MOVED, LOSS },
	{ CC, 0x2, 0x0414, REPEATED },
	{ CC, 0x2, 0x3a00, REPEATED },
	{ CC, 0x3, 0x0c00, REPEATED },
	{ CC, 0x3, 0x1100, FAILS, false, CSV_MEDIUM },
	{ CC, 0x3, 0x1300, FAILS, false, CSV_MEDIUM },
	{ CC, 0x3, 0x1401, FAILS, false, CSV_MEDIUM },
	{ CC, 0x4, 0x4400, FAILS, false, CSV_IO },
	{ CC, 0x5, 0x2100, FAILS, false, CSV_INVAL },
	{ CC, 0x5, 0x2500, MOVED, LOSS },
	{ CC, 0x5, 0x2600, FAILS, false, CSV_IO },
	{ CC, 0x6, 0x040a, REPEATED, LOSS },
	{ CC, 0x6, 0x2800, REPEATED, LOSS },
	{ CC, 0x6, 0x2900, REPEATED, LOSS },
	{ CC, 0x6, 0x2901, REPEATED, LOSS },
	{ CC, 0x6, 0x2902, REPEATED, LOSS },
	{ CC, 0x6, 0x2903, REPEATED, LOSS },
	{ CC, 0x6, 0x2904, REPEATED, LOSS },
	{ CC, 0x6, 0x2907, REPEATED, LOSS },
	{ CC, 0x6, 0x2a03, REPEATED },
	{ CC, 0x6, 0x2a04, REPEATED },
	{ CC, 0x6, 0x2a05, REPEATED },
	{ CC, 0x6, 0x2a06, REPEATED, LOSS },
	{ CC, 0x6, 0x2a09, REPEATED },
	{ CC, 0x6, 0x2f00, REPEATED },
	{ CC, 0x6, 0x2f01, REPEATED, LOSS },
	{ CC, 0x6, 0x3807, REPEATED },
	{ CC, 0x6, 0x3f0e, REPEATED },
	{ CC, 0x7, 0x2700, FAILS, false, CSV_ROFS },
	{ CC, 0x7, 0x2707, FAILS, false, CSV_LUNFULL },
	{ CC, 0xb, 0x4705, REPEATED },
	{ CC, 0xe, 0x1d00, FAILS, false, CSV_IO },
};

#define NANSWERS (sizeof(answers) / sizeof(answers[0]))

static uint64_t seed;

static void assert_on_lun(const void *data, size_t len)
{
	char *found = malloc(len);
	int fd = tgt_image();

	assert_int_equal(pread(fd, found, len, (off_t)AT), len);
	assert_memory_equal(found, data, len);
	close(fd);
	free(found);
}

/* Writes new data and looks for it behind the target. */
static enum csv_err write_new(struct csv_bdev *dev, size_t len, unsigned flags)
{
	char *data = malloc(len);
	enum csv_err err;

	fill(data, len, ++seed);
	err = csv_bdev_write(dev, AT, data, len, flags);
	if (err == CSV_OK)
		assert_on_lun(data, len);
	free(data);
	return err;
}

static enum csv_err read_back(struct csv_bdev *dev, size_t len)
{
	char *data = malloc(len);
	enum csv_err err;

	memset(data, 0xee, len);
	err = csv_bdev_read(dev, AT, data, len);
	if (err == CSV_OK)
		assert_on_lun(data, len);
	free(data);
	return err;
}

/* The next command with this code gets the answer at `port`, in either format of sense data. */
static void inject(int port, const struct answer *a, unsigned opcode, bool descriptor)
{
	const char *verb = a->outcome == EXECUTED ? "append" : "answer";
	char sense[64] = "";

	if (a->status == CC && descriptor)
		snprintf(sense, sizeof(sense), "sense=%02x%02x%04x00000000", 0x72 + a->deferred, a->key, a->asc);
	else if (a->status == CC)
		snprintf(sense, sizeof(sense), "sense=%02x00%02x000000000a00000000%04x00000000", 0x70 + a->deferred,
			 a->key, a->asc);
	proxy("clear %d", port);
	proxy("%s %d ops=%u count=1 status=%u %s", verb, port, opcode, a->status, sense);
}

/* The portal that carries the device's writes. */
static int portal_of(struct csv_bdev *dev)
{
	int before = proxy("writes %d", PROXY_A);

	assert_int_equal(write_new(dev, BLOCK, 0), CSV_OK);
	return proxy("writes %d", PROXY_A) > before ? PROXY_A : PROXY_B;
}

enum use { READ, WRITE, FLUSH, RESERVATIONS };

static enum csv_err use(struct csv_bdev *dev, enum use how)
{
	struct csv_pr_status st;
	enum csv_err err;

	if (how != RESERVATIONS)
		return how == READ    ? read_back(dev, BLOCK)
		       : how == WRITE ? write_new(dev, BLOCK, 0)
				      : csv_bdev_flush(dev);
	err = dev->ops->pr_status(dev, &st);
	assert_true(err != CSV_OK || has_key(&st, 0xa));
	return err;
}

static enum csv_err expected(const struct answer *a, enum use how)
{
	if (how == RESERVATIONS && a->status == CSV_SAM_CONFLICT)
		return CSV_CONFLICT;
	if (a->outcome != FAILS)
		return CSV_OK;
	if (how == RESERVATIONS)
		return a->key == CSV_SENSE_ILLEGAL_REQUEST ? CSV_NOTSUP : CSV_IO;
	return a->err == CSV_MEDIUM && how != READ ? CSV_IO : a->err;
}

static void try_answer(struct csv_bdev *dev, const struct answer *a, enum use how, bool descriptor)
{
	/* A refused SYNCHRONIZE CACHE (16) has tests of its own. */
	static const unsigned opcodes[] = { [READ] = 0x88, [WRITE] = 0x8a, [FLUSH] = 0x91, [RESERVATIONS] = 0x5e };
	int port = portal_of(dev);
	uint64_t generation = csv_bdev_generation(dev), sessions = dev->stats.sessions;
	enum csv_err err;
	bool grown;

	if (how == FLUSH && a->outcome == FAILS && a->key == CSV_SENSE_ILLEGAL_REQUEST)
		return;
	if (how == RESERVATIONS) /* the check behind the last write must not take the answer */
		assert_int_equal(write_new(dev, BLOCK, CSV_IO_FINAL), CSV_OK);
	inject(port, a, opcodes[how], descriptor);
	err = use(dev, how);
	grown = csv_bdev_generation(dev) > generation;
	if (err != expected(a, how) || proxy("hits %d", port) != 1 || (a->loss && !grown && err != CSV_CONFLICT) ||
	    (!a->loss && grown && how != FLUSH) || dev->stats.sessions - sessions != (a->outcome == MOVED) ||
	    (portal_of(dev) != port) != (a->outcome == MOVED))
		fail_msg("status %02x, sense %x/%04x, command %02x: %s, generation %s, %d new sessions", a->status,
			 a->key, a->asc, opcodes[how], csv_err_text(err), grown ? "grown" : "as before",
			 (int)(dev->stats.sessions - sessions));
}

static void test_every_answer(void **state)
{
	struct node a;

	node_open_at(&a, PROXY_LUN, 0xa, PATH_MS);
	for (size_t i = 0; i < NANSWERS; i++)
		for (enum use how = READ; how <= RESERVATIONS; how++)
			try_answer(a.dev, &answers[i], how, (i + how) % 2);
	assert_int_equal(a.failed + a.fenced, 0);
	node_close(&a);
}

/* A new row needs an answer above.  Short transfers have a test of their own. */
static void test_every_row_is_tried(void **state)
{
	const struct csv_scsi_cmd short_write = { .cdb = { CSV_OP_WRITE16 }, .residual = 512 };
	const struct csv_scsi_rule *row;

	for (unsigned r = 0; (row = csv_scsi_rule_at(r)); r++) {
		bool tried = row == csv_scsi_rule(&short_write);

		for (const struct answer *a = answers; a < answers + NANSWERS; a++) {
			struct csv_scsi_cmd cmd = {
				.status = a->status, .key = a->key, .asc = a->asc, .deferred = a->deferred
			};

			tried |= row == csv_scsi_rule(&cmd);
		}
		if (!tried)
			fail_msg("no test for \"%s\"", row->text);
	}
}

/* Sense data that is missing, cut short or of an unknown format never means success; nor does an unknown status. */
static void test_malformed_answers(void **state)
{
	static const char *const faults[] = { "status=2", "status=2 sense=70", "status=2 sense=7f00010000000000",
					      "status=0x22" };
	struct node a;

	node_open_at(&a, PROXY_A_LUN, 0xa, PATH_MS);
	for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
		proxy("answer %d ops=0x8a count=1 %s", PROXY_A, faults[i]);
		assert_int_equal(write_new(a.dev, BLOCK, 0), CSV_OK);
		assert_int_equal(proxy("hits %d", PROXY_A), i + 1);
	}
	node_close(&a);
}

static void test_retries_end(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_LUN);

	proxy("answer %d ops=0x8a status=2 sense=7200000000000000", PROXY_A);
	assert_int_equal(write_new(dev, BLOCK, 0), CSV_IO);
	/* A long busy time does not use up the tries for a unit attention. */
	proxy("clear %d", PROXY_A);
	proxy("answer %d ops=0x8a count=45 status=8", PROXY_A);
	proxy("answer %d ops=0x8a count=1 status=2 sense=72062a0900000000", PROXY_A);
	assert_int_equal(write_new(dev, BLOCK, 0), CSV_OK);
	assert_int_equal(proxy("hits %d", PROXY_A), 46);
	assert_int_equal(dev->stats.sessions, 1);
	csv_bdev_close(dev);
}

/* The second try of a flush may succeed because the target has dropped what it could not write. */
static void test_repeated_flush_does_not_count(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_LUN);

	proxy("answer %d ops=0x91 count=1 status=2 sense=72030c0000000000", PROXY_A);
	assert_int_equal(csv_bdev_flush(dev), CSV_OK);
	assert_true(csv_bdev_generation(dev) > 0);
	csv_bdev_close(dev);
}

static void test_short_transfers(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_LUN);

	/* Never more than 1 KiB at a time: more pieces than a command has tries. */
	proxy("short %d ops=0x88,0x8a bytes=1024", PROXY_A);
	assert_int_equal(write_new(dev, 65536, 0), CSV_OK);
	assert_int_equal(read_back(dev, 65536), CSV_OK);
	assert_int_equal(proxy("hits %d", PROXY_A), 2 * 63);
	/* A residual that is no whole block, one that cannot be true, and one that comes with RECOVERED ERROR. */
	for (enum use how = READ; how <= WRITE; how++) {
		proxy("clear %d", PROXY_A);
		proxy("short %d count=1 bytes=1024 residual=3000", PROXY_A);
		proxy("short %d count=1 bytes=1024 residual=100000", PROXY_A);
		proxy("short %d count=1 bytes=1024 status=2 sense=7201170100000000", PROXY_A);
		assert_int_equal(use(dev, how), CSV_OK);
		assert_int_equal(proxy("hits %d", PROXY_A), 3);
	}
	csv_bdev_close(dev);
}

/* A unit attention that a side command meets is not lost. */
static void test_attention_on_capacity(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_LUN);

	proxy("answer %d ops=0x9e count=1 status=2 sense=7206290100000000", PROXY_A);
	assert_int_equal(csv_bdev_look_size(dev), CSV_OK);
	assert_int_equal(csv_bdev_generation(dev), 1);
	csv_bdev_close(dev);
}

/* ---- ALUA ------------------------------------------------------------------------------------------ */

static void test_failover_and_back(void **state)
{
	struct node a, b;

	node_open(&b, 0xb, PATH_MS);
	node_open_at(&a, PROXY_LUN, 0xa, PATH_MS);
	proxy("answer %d but=0x12 " TRANSITION, PROXY_A);
	assert_int_equal(portal_of(a.dev), PROXY_B);
	proxy("clear %d", PROXY_A);
	proxy("answer %d " MEDIA " " STANDBY, PROXY_B);
	assert_int_equal(portal_of(a.dev), PROXY_A);
	assert_int_equal(a.dev->stats.sessions, 3);
	assert_int_equal(a.paused, 2);
	/* No write had an unknown fate, so the other node was not disturbed by a reset. */
	assert_int_equal(write_new(b.dev, BLOCK, 0), CSV_OK);
	assert_int_equal(b.paused, 0);
	node_close(&a);
	node_close(&b);
}

static void test_open_skips_portal(void **state)
{
	static const char *const faults[] = { "but=0x12 " NOT_READY("0c"), MEDIA " " STANDBY, "but=0x12 " TRANSITION };

	for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
		struct csv_bdev *dev;

		proxy("clear %d", PROXY_A);
		proxy("answer %d %s", PROXY_A, faults[i]);
		dev = open_lun(PROXY_LUN);
		assert_int_equal(portal_of(dev), PROXY_B);
		assert_int_equal(dev->stats.sessions, 2);
		csv_bdev_close(dev);
	}
}

/* No portal is ready at first, and then the questions about the LUN meet a busy target. */
static void test_open_during_failover(void **state)
{
	struct csv_bdev *dev;

	proxy("answer %d " STANDBY, PROXY_A);
	proxy("answer %d count=2 " STANDBY, PROXY_B);
	proxy("answer %d ops=0x9e count=2 status=8", PROXY_B);
	dev = open_lun(PROXY_LUN);
	assert_int_equal(dev->geo.size, SIZE);
	assert_int_equal(portal_of(dev), PROXY_B);
	csv_bdev_close(dev);
}

/* Both portals take the login and the key, and refuse every write: the path time-out ends it. */
static void test_no_portal_writes(void **state)
{
	struct node a;

	node_open_at(&a, PROXY_LUN, 0xa, 1500);
	proxy("answer %d ops=0x8a " STANDBY, PROXY_A);
	proxy("answer %d ops=0x8a " STANDBY, PROXY_B);
	assert_int_equal(write_new(a.dev, BLOCK, 0), CSV_UNREACH);
	assert_int_equal(a.failed, 1);
	node_close(&a);
}

/* A unit attention starts the check of the slot, and the portal is in standby by then. */
static void test_standby_during_check(void **state)
{
	struct node a;

	node_open_at(&a, PROXY_LUN, 0xa, PATH_MS);
	proxy("answer %d ops=0x8a count=1 status=2 sense=72062a0300000000", PROXY_A);
	proxy("answer %d " MEDIA " " STANDBY, PROXY_A);
	assert_int_equal(portal_of(a.dev), PROXY_B);
	node_close(&a);
}

/* A mounter has a key and no guard yet, so it may not change its session: it waits in it. */
static void test_not_ready_while_mounting(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_LUN);

	assert_int_equal(dev->ops->pr_register(dev, 0xa), CSV_OK);
	proxy("answer %d ops=0x8a count=3 " STANDBY, PROXY_A);
	assert_int_equal(write_new(dev, BLOCK, 0), CSV_OK);
	assert_int_equal(dev->stats.sessions, 1);
	csv_bdev_close(dev);
}

/* ---- sessions ---------------------------------------------------------------------------------------- */

static void *write_main(void *dev)
{
	char data[BLOCK];

	fill(data, BLOCK, 77);
	return (void *)(uintptr_t)csv_bdev_write(dev, AT, data, BLOCK, 0);
}

/* Logout request, connection drop, session drop, renegotiation (RFC 7143 11.9.1): idle, and with a write under way. */
static void test_asynchronous_messages(void **state)
{
	char data[BLOCK];
	struct node a;
	int losses = 0;

	fill(data, BLOCK, 77);
	node_open_at(&a, PROXY_A_LUN, 0xa, PATH_MS);
	for (int code = 1; code <= 4; code++) {
		pthread_t writer;
		void *err;

		proxy("event %d code=%d", PROXY_A, code);
		wait_until(&a.online, ++losses, PATH_MS);
		assert_int_equal(write_new(a.dev, BLOCK, 0), CSV_OK);
		proxy("clear %d", PROXY_A);
		proxy("hold %d ops=0x8a count=1", PROXY_A);
		assert_int_equal(pthread_create(&writer, NULL, write_main, a.dev), 0);
		while (proxy("hits %d", PROXY_A) == 0)
			usleep(1000);
		proxy("event %d code=%d", PROXY_A, code);
		pthread_join(writer, &err);
		assert_int_equal((uintptr_t)err, CSV_OK);
		assert_on_lun(data, BLOCK);
		assert_int_equal(csv_bdev_generation(a.dev), ++losses);
	}
	node_close(&a);
}

static void test_redirects(void **state)
{
	struct csv_bdev *dev;
	struct csv_why why;
	struct node a;

	for (int detail = 1; detail <= 2; detail++) {
		proxy("redirect %d to=127.0.0.1:4002,1 detail=%d", PROXY_A, detail);
		dev = open_lun(PROXY_A_LUN);
		assert_int_equal(portal_of(dev), PROXY_B);
		csv_bdev_close(dev);
	}
	/* An array moves a session: it asks for a logout and redirects the next login. */
	proxy("clear %d", PROXY_A);
	node_open_at(&a, PROXY_A_LUN, 0xa, PATH_MS);
	proxy("redirect %d to=127.0.0.1:4002,1 detail=1", PROXY_A);
	proxy("event %d code=1", PROXY_A);
	wait_until(&a.online, 1, PATH_MS);
	assert_int_equal(portal_of(a.dev), PROXY_B);
	node_close(&a);

	proxy("redirect %d to=127.0.0.1:4001,1 detail=1", PROXY_B);
	csv_why_init(&why);
	assert_int_equal(csv_bdev_open(PROXY_A_LUN, 0, &dev, &why), CSV_UNREACH);
	assert_non_null(strstr(why.text, "circle"));
}

/* ---- targets that lack a command ---------------------------------------------------------------------- */

/* Whether flushes work; `lun check` must say the same. */
static bool can_flush(void)
{
	struct csv_bdev *dev = open_lun(PROXY_A_LUN);
	struct csv_lun_report report;
	struct csv_why why;
	uint64_t generation;
	bool can;

	csv_why_init(&why);
	assert_int_equal(csv_lun_probe(dev, &(struct csv_lun_test){ 0 }, &report, &why), CSV_OK);
	generation = csv_bdev_generation(dev); /* the probe's second host has reset the LUN */
	can = csv_bdev_flush(dev) == CSV_OK;
	assert_int_equal(report.flush_fails, !can);
	assert_true(!can || csv_bdev_generation(dev) == generation);
	csv_bdev_close(dev);
	return can;
}

static void test_synchronize_cache(void **state)
{
	proxy("answer %d ops=0x91 " INVALID_OPCODE, PROXY_A);
	proxy("append %d ops=0x35 status=0", PROXY_A);
	assert_true(can_flush());
	assert_int_equal(proxy("hits %d", PROXY_A), 3); /* (16) once, then (10) for both flushes */
	/* tgtd says that it has a write cache. */
	proxy("clear %d", PROXY_A);
	proxy("answer %d ops=0x91,0x35 " INVALID_OPCODE, PROXY_A);
	assert_false(can_flush());
	proxy("answer %d ops=0x1a " INVALID_OPCODE, PROXY_A);
	assert_true(can_flush());
}

static void test_fua_refused(void **state)
{
	struct csv_bdev *dev = open_lun(PROXY_A_LUN);

	assert_true(dev->geo.fua);
	proxy("answer %d ops=0x8a fua=1 status=2 sense=7205240000000000", PROXY_A);
	proxy("append %d ops=0x91 status=0", PROXY_A);
	assert_int_equal(write_new(dev, BLOCK, CSV_IO_FUA), CSV_OK);
	assert_int_equal(write_new(dev, BLOCK, CSV_IO_FUA), CSV_OK);
	assert_int_equal(proxy("hits %d", PROXY_A), 3); /* the refusal, and a flush for each write */
	csv_bdev_close(dev);
}

/* Safety rules: F9 */
static void test_final_requests_end_after_a_check(void **state)
{
	struct node n;

	node_open_at(&n, PROXY_A_LUN, 0xa, PATH_MS);
	for (unsigned fua = 0; fua <= CSV_IO_FUA; fua++) {
		char block[BLOCK] = { 0 };
		uint64_t generation;

		proxy("clear %d", PROXY_A);
		proxy("append %d ops=0x5e status=0", PROXY_A);
		for (int i = 0; i < 20; i++)
			assert_int_equal(csv_bdev_write(n.dev, AT, block, BLOCK, CSV_IO_FINAL | fua), CSV_OK);
		assert_true(proxy("hits %d", PROXY_A) >= 20);
		/* The copies of earlier writes are sent again too if a check fails. */
		generation = csv_bdev_generation(n.dev);
		proxy("clear %d", PROXY_A);
		proxy("answer %d ops=0x5e count=1 " INVALID_OPCODE, PROXY_A);
		assert_int_equal(write_new(n.dev, BLOCK, CSV_IO_FINAL | fua), CSV_OK);
		assert_true(csv_bdev_generation(n.dev) > generation);
	}
	node_close(&n);
}

static void *thaw_later(void *arg)
{
	usleep(200 * 1000);
	tgt_thaw();
	return NULL;
}

/* A slow first check leaves time to swap the LUN between a read and the check behind it. */
/* Safety rules: F9 */
static void test_read_before_a_silent_swap_fails_the_mount(void **state)
{
	bool failed = false;

	for (int tries = 0; tries < 5 && !failed; tries++) {
		char block[BLOCK];
		pthread_t thread;
		struct node n;

		node_open_at(&n, TGT_LUN, 0xa, PATH_MS);
		tgt_freeze();
		usleep(CSV_GUARD_GAP_MS * 1000);
		assert_int_equal(pthread_create(&thread, NULL, thaw_later, NULL), 0);
		assert_int_equal(csv_bdev_read(n.dev, AT, block, BLOCK), CSV_OK);
		pthread_join(thread, NULL);
		tgt_replace();
		for (int waited = 0; waited < 2000 && !n.failed; waited++)
			usleep(1000);
		failed = n.failed;
		assert_true(!failed || write_new(n.dev, BLOCK, 0) == CSV_UNREACH);
		node_close(&n);
	}
	assert_true(failed);
}

/* tgt's first name follows from the LUN's number, even if it has an ID of its own.  One command swaps its file. */
/* Safety rules: F9 */
static void test_short_check_tells_the_luns_of_tgt_apart(void **state)
{
	for (int has_id = 0; has_id <= 1; has_id++) {
		struct csv_scsi_port port;
		struct node n;
		bool needs_key;

		tgt_set(has_id ? "scsi_id=own,scsi_sn=ours" : "scsi_sn=ours");
		node_open_at(&n, TGT_LUN, 0xa, PATH_MS);
		n.dev->ops->set_guard(n.dev, NULL);
		port = csv_scsi_port_of(n.dev);
		port.tgtd = !has_id;
		assert_int_equal(csv_guard_confirm_id(&port, n.dev->lun_id, CSV_CONFIRM_QUICKLY, &needs_key), CSV_OK);
		assert_true(needs_key);
		tgt_set("scsi_sn=other");
		assert_int_equal(csv_guard_confirm_id(&port, n.dev->lun_id, CSV_CONFIRM_QUICKLY, &needs_key),
				 CSV_IDENTITY);
		tgt_set("scsi_sn=ours");
		node_close(&n);
	}
}

static int setup(void **state)
{
	if (!rig_possible)
		return -1;
	tgt_start();
	proxy_start();
	return 0;
}

static int teardown(void **state)
{
	proxy_stop();
	tgt_kill();
	return 0;
}

#define WITH_PROXY(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_row_is_tried),
		WITH_PROXY(test_every_answer),
		WITH_PROXY(test_malformed_answers),
		WITH_PROXY(test_retries_end),
		WITH_PROXY(test_repeated_flush_does_not_count),
		WITH_PROXY(test_short_transfers),
		WITH_PROXY(test_attention_on_capacity),
		WITH_PROXY(test_failover_and_back),
		WITH_PROXY(test_open_skips_portal),
		WITH_PROXY(test_open_during_failover),
		WITH_PROXY(test_no_portal_writes),
		WITH_PROXY(test_standby_during_check),
		WITH_PROXY(test_not_ready_while_mounting),
		WITH_PROXY(test_asynchronous_messages),
		WITH_PROXY(test_redirects),
		WITH_PROXY(test_synchronize_cache),
		WITH_PROXY(test_fua_refused),
		WITH_PROXY(test_final_requests_end_after_a_check),
		WITH_PROXY(test_read_before_a_silent_swap_fails_the_mount),
		WITH_PROXY(test_short_check_tells_the_luns_of_tgt_apart),
	};

	return RIG_RUN(tests);
}
