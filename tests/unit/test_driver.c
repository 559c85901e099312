/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The driver of a live migration between a csvlockd and a QEMU that do as they are told: what it finds, and makes of
 * it. */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include <cmocka.h>

#include "migrate/source/driver.h"
#include "tests/unit/sock_lockd.h"

/* ---- csvlockd: one handoff ------------------------------------------------------------------------ */

static struct {
	bool have;
	struct csv_msg_ho ho;
	unsigned asked[CSV_HO_REQ_FINISH + 1]; /* how often, of each request */
} record;

static void record_set(enum csv_ho_state state, enum csv_ho_outcome outcome)
{
	record.have = true;
	record.ho.state = state;
	record.ho.outcome = outcome;
	strcpy(record.ho.vm, "web1");
	strcpy(record.ho.src_node, "n1");
	strcpy(record.ho.dst_node, "n2");
	strcpy(record.ho.uri, "tcp:10.0.0.2:4444");
	strcpy(record.ho.owner_node, state == CSV_HO_ACTIVE ? "n2" : "n1");
}

static void obey(enum csv_ho_request req)
{
	record.asked[req]++;
	if (req == CSV_HO_REQ_PREPARE)
		record_set(CSV_HO_PREPARED, CSV_HO_NONE);
	else if (req == CSV_HO_REQ_COMMIT)
		record_set(CSV_HO_ACTIVE, CSV_HO_MOVED);
	else
		record_set(CSV_HO_DONE, req == CSV_HO_REQ_FINISH ? CSV_HO_MOVED : CSV_HO_KEPT);
}

static bool on_request(struct csv_msg *msg)
{
	struct csv_msg item = { .type = CSV_MSG_HO_ITEM, .seq = msg->seq },
		       done = { .type = CSV_MSG_DONE, .seq = msg->seq, .last = 1 };

	if (msg->type == CSV_MSG_HO_FILE)
		return true;
	if (msg->type == CSV_MSG_HO_REQUEST)
		obey((enum csv_ho_request)msg->ho.verb);
	item.ho = record.ho;
	if (record.have)
		sock_lockd_send(&item);
	sock_lockd_send(&done);
	return true;
}

/* ---- QEMU ----------------------------------------------------------------------------------------- */

static struct {
	char path[128];
	int listener, fd;
	pthread_t thread;
	const char *_Atomic status; /* of its migration */
	bool running;
	const char *state; /* of its guest, if it does not run */
	bool hopeless;	   /* the guest changes its memory faster than it is sent */
	bool passes;	   /* tells of each pass of the copy, one after the other */
	pthread_t copier;
	bool events;	    /* tells of its migration; else it cannot be made to any more */
	bool misses_cancel; /* it comes just as QEMU pauses before the switch-over */
	bool leftovers;	    /* sends an event and an answer that were meant for its previous client */
	char log[4096];	    /* commands */
	json_t *parameters, *capabilities;
	json_int_t bandwidth; /* when the copy began */
	bool auto_converge;   /* the same */
	int throttle;	      /* in percent */
	int looks;	      /* Each query-migrate comes 1 s after the one before. */
	json_int_t pass, pages_per_look;
	int shrinks; /* by so many percent at each look */
	int ends_at; /* the look at which the copy is done; 0: never */
} qemu;

static void say(json_t *o)
{
	char *text = json_dumps(o, JSON_COMPACT);

	assert_true(dprintf(qemu.fd, "%s\n", text) > 0);
	free(text);
	json_decref(o);
}

static void enter(const char *status)
{
	qemu.status = status;
	if (qemu.events)
		say(json_pack("{s:s, s:{s:s}, s:{s:i, s:i}}", "event", "MIGRATION", "data", "status", status,
			      "timestamp", "seconds", 0, "microseconds", 0));
}

static void copied(void)
{
	if (qemu.hopeless)
		return;
	qemu.running = false;
	enter("pre-switchover");
}

static json_t *capability(const char *name, bool on)
{
	return json_pack("{s:s, s:b}", "capability", name, "state", on);
}

static json_t *progress(void)
{
	qemu.looks++;
	qemu.pass -= qemu.pass * qemu.shrinks / 100;
	return json_pack("{s:s, s:i, s:i, s:i, s:{s:i, s:i, s:I, s:I, s:i, s:f}}", "status", qemu.status,
			 "expected-downtime", 500, "total-time", qemu.looks * 1000, "cpu-throttle-percentage",
			 qemu.throttle, "ram", "dirty-sync-count", 200 + qemu.looks, "transferred", 1000, "remaining",
			 qemu.pass, "normal", qemu.looks * qemu.pages_per_look, "page-size", 4096, "mbps", 100.0);
}

static void store_settings(const char *command, json_t *args)
{
	json_t *each;
	size_t i;

	if (!strcmp(command, "migrate-set-parameters"))
		json_object_update(qemu.parameters, args);
	json_array_foreach(json_object_get(args, "capabilities"), i, each) json_object_set(
	    qemu.capabilities, json_string_value(json_object_get(each, "capability")), json_object_get(each, "state"));
}

static json_int_t parameter(const char *name)
{
	return json_integer_value(json_object_get(qemu.parameters, name));
}

static json_t *result_of(const char *command)
{
	if (!strcmp(command, "query-status"))
		return json_pack("{s:b, s:s}", "running", qemu.running, "status",
				 qemu.running ? "running" : qemu.state);
	if (!strcmp(command, "query-migrate"))
		return progress();
	if (!strcmp(command, "query-migrate-parameters"))
		return json_copy(qemu.parameters);
	if (!strcmp(command, "query-migrate-capabilities"))
		return json_pack("[o, o]", capability("events", qemu.events),
				 capability("pause-before-switchover", true));
	return json_object();
}

static void *copy_passes(void *arg)
{
	while (!strcmp(qemu.status, "active")) {
		say(json_pack("{s:s, s:{s:i}}", "event", "MIGRATION_PASS", "data", "pass", 1));
		usleep(20000);
	}
	return NULL;
}

static void carry_out(const char *command)
{
	if (!strcmp(command, "migrate")) {
		qemu.bandwidth = parameter("max-bandwidth");
		qemu.auto_converge = json_is_true(json_object_get(qemu.capabilities, "auto-converge"));
		enter("active");
		if (qemu.passes)
			assert_int_equal(pthread_create(&qemu.copier, NULL, copy_passes, NULL), 0);
		copied();
	} else if (!strcmp(command, "query-migrate-capabilities") && !strcmp(qemu.status, "active")) {
		copied(); /* while somebody joins it */
	} else if (!strcmp(command, "query-migrate") && qemu.looks == qemu.ends_at) {
		qemu.hopeless = false;
		copied();
	} else if (!strcmp(command, "migrate_cancel") && qemu.misses_cancel) {
		qemu.running = false;
		qemu.state = "finish-migrate";
		enter("cancelling");
	} else if (!strcmp(command, "migrate-continue") && qemu.misses_cancel) {
		qemu.running = true;
		enter("cancelled");
	} else if (!strcmp(command, "migrate-continue")) {
		enter("completed");
	} else if (!strcmp(command, "cont")) {
		qemu.running = true;
	} else if (!strcmp(command, "migrate_cancel")) {
		qemu.running = true;
		enter("cancelled");
		if (qemu.passes)
			pthread_join(qemu.copier, NULL);
	}
}

static void *qemu_thread(void *arg)
{
	char line[4096];
	FILE *in;

	qemu.fd = accept(qemu.listener, NULL, NULL);
	in = fdopen(qemu.fd, "r");
	if (qemu.leftovers)
		say(json_pack("{s:s}", "event", "RESUME"));
	say(json_pack("{s:{}}", "QMP"));
	if (qemu.leftovers)
		say(json_pack("{s:{s:s}}", "error", "desc", "of an earlier command"));
	while (fgets(line, sizeof(line), in)) {
		json_t *o = json_loads(line, 0, NULL), *id = json_object_get(o, "id");
		const char *command = json_string_value(json_object_get(o, "execute"));
		bool refused = !strcmp(command, "migrate-set-capabilities") && strcmp(qemu.status, "none") != 0 &&
			       strcmp(qemu.status, "cancelled") != 0;

		if (strncmp(command, "query", 5) != 0)
			snprintf(qemu.log + strlen(qemu.log), sizeof(qemu.log) - strlen(qemu.log), "%s ", command);
		say(refused ? json_pack("{s:{s:s}, s:O*}", "error", "desc", "not during a migration", "id", id)
			    : json_pack("{s:o, s:O*}", "return", result_of(command), "id", id));
		if (!refused)
			store_settings(command, json_object_get(o, "arguments"));
		carry_out(command);
		json_decref(o);
	}
	fclose(in);
	return NULL;
}

static bool was_told(const char *command)
{
	char word[64];

	snprintf(word, sizeof(word), "%s ", command);
	return strstr(qemu.log, word) != NULL;
}

static void qemu_start(const char *dir)
{
	struct sockaddr_un sa = { .sun_family = AF_UNIX };

	snprintf(qemu.path, sizeof(qemu.path), "%s/qmp", dir);
	strcpy(sa.sun_path, qemu.path);
	qemu.listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	assert_int_equal(bind(qemu.listener, (struct sockaddr *)&sa, sizeof(sa)), 0);
	assert_int_equal(listen(qemu.listener, 1), 0);
	assert_int_equal(pthread_create(&qemu.thread, NULL, qemu_thread, NULL), 0);
}

/* ---- one migration -------------------------------------------------------------------------------- */

#define QEMU_BANDWIDTH (128 << 20)

static struct csv_bandwidth flag;

static int begin(void **state)
{
	json_decref(qemu.parameters);
	json_decref(qemu.capabilities);
	flag = (struct csv_bandwidth){ 0 };
	setenv("CSV_CONFIG", "/dev/null", 1);
	memset(&record, 0, sizeof(record));
	memset(&qemu, 0, sizeof(qemu));
	qemu.status = "none";
	qemu.state = "paused";
	qemu.running = qemu.events = true;
	qemu.parameters = json_pack("{s:i, s:i, s:i}", "max-bandwidth", QEMU_BANDWIDTH, "downtime-limit", 300,
				    "max-cpu-throttle", 99);
	qemu.capabilities = json_object();
	return 0;
}

typedef enum csv_err (*drive_fn)(struct csv_client *cl, const struct csv_migrate_opts *o, struct csv_migrate_report *r,
				 struct csv_why *why);

static enum csv_err drive(drive_fn fn, uint32_t max_blackout_ms, enum csv_ho_outcome *outcome, struct csv_why *why)
{
	struct csv_msg_hello hello = { .role = CSV_ROLE_ADMIN };
	const char *dir = sock_lockd_start(on_request, NULL);
	struct csv_migrate_opts o = { .vm = "web1",
				      .to = "n2",
				      .monitor = qemu.path,
				      .definition = "/dev/null",
				      .timeout_ms = 20000,
				      .memory_ms = 50000,
				      .bandwidth = flag,
				      .max_blackout_ms = max_blackout_ms };
	struct csv_migrate_report r;
	struct csv_client *cl;
	enum csv_err err;

	qemu_start(dir);
	csv_why_init(why);
	assert_int_equal(csv_client_open(dir, &hello, 20000, &cl, NULL, why), CSV_OK);
	err = fn(cl, &o, &r, why);
	*outcome = r.outcome;
	json_decref(r.handoff.json);
	csv_client_close(cl);
	pthread_join(qemu.thread, NULL);
	close(qemu.listener);
	unlink(qemu.path);
	sock_lockd_stop();
	return err;
}

static void moves(void)
{
	enum csv_ho_outcome outcome;
	struct csv_why why;

	assert_int_equal(drive(csv_migrate, 0, &outcome, &why), CSV_OK);
	assert_int_equal(outcome, CSV_HO_MOVED);
	assert_int_equal(record.asked[CSV_HO_REQ_FINISH], 1);
	assert_true(was_told("quit"));
}

static void test_good_day(void **state)
{
	moves();
	assert_int_equal(record.asked[CSV_HO_REQ_PREPARE], 1);
	assert_true(was_told("migrate") && was_told("migrate-continue"));
}

static void test_messages_for_the_previous_client(void **state)
{
	qemu.leftovers = true;
	moves();
}

/* ---- left behind by a csvadm that was killed ------------------------------------------------------ */

static void test_left_before_the_copy(void **state)
{
	record_set(CSV_HO_PREPARED, CSV_HO_NONE);
	moves();
	assert_int_equal(record.asked[CSV_HO_REQ_PREPARE], 0);
	assert_true(was_told("migrate"));
}

static void test_left_copying(void **state)
{
	record_set(CSV_HO_PREPARED, CSV_HO_NONE);
	qemu.status = "active";
	moves();
	assert_false(was_told("migrate"));
	assert_int_equal(record.asked[CSV_HO_REQ_COMMIT], 1);
}

static void test_left_waiting(void **state)
{
	record_set(CSV_HO_PREPARED, CSV_HO_NONE);
	qemu.status = "pre-switchover";
	qemu.running = false;
	moves();
	assert_false(was_told("migrate"));
	assert_int_equal(record.asked[CSV_HO_REQ_COMMIT], 1);
}

static void test_left_behind_the_commit(void **state)
{
	record_set(CSV_HO_ACTIVE, CSV_HO_MOVED);
	qemu.status = "pre-switchover";
	qemu.running = false;
	moves();
	assert_false(was_told("migrate"));
	assert_true(was_told("migrate-continue"));
}

static void test_left_when_the_guest_had_gone(void **state)
{
	record_set(CSV_HO_ACTIVE, CSV_HO_MOVED);
	qemu.status = "completed";
	qemu.running = false;
	moves();
	assert_false(was_told("migrate") || was_told("migrate-continue"));
	assert_int_equal(record.asked[CSV_HO_REQ_COMMIT] + record.asked[CSV_HO_REQ_TAKEBACK], 0);
}

static void comes_back(void)
{
	enum csv_ho_outcome outcome;
	struct csv_why why;

	record_set(CSV_HO_ACTIVE, CSV_HO_MOVED);
	qemu.status = "failed";
	qemu.running = false;
	assert_int_equal(drive(csv_migrate, 0, &outcome, &why), CSV_KEPT);
	assert_int_equal(outcome, CSV_HO_KEPT);
	assert_int_equal(record.asked[CSV_HO_REQ_TAKEBACK], 1);
	assert_non_null(strstr(why.text, "had failed"));
}

/* It failed behind the commit, and QEMU started its guest again, which met an image without a lease. */
static void test_left_when_it_had_failed(void **state)
{
	qemu.state = "io-error";
	comes_back();
	assert_true(qemu.running);
}

static void test_left_when_it_had_failed_and_was_paused(void **state)
{
	comes_back();
	assert_false(qemu.running);
}

/* Nobody's who was killed: a hook has prepared it, and another orchestrator will migrate the VM. */
static void test_not_left_behind(void **state)
{
	record_set(CSV_HO_PREPARED, CSV_HO_NONE);
	record.ho.uri[0] = 0;
	moves();
	assert_int_equal(record.asked[CSV_HO_REQ_PREPARE], 1);
}

/* ---- bandwidth ------------------------------------------------------------------------------------ */

/* The limit of a migration, given a value set through QMP, csvfs.conf and the flag.  NULL: not given. */
static json_int_t bandwidth_with(json_int_t in_qemu, const char *setting, const char *option)
{
	FILE *conf = tmpfile();
	char path[32];

	begin(NULL);
	json_object_set_new(qemu.parameters, "max-bandwidth", json_integer(in_qemu));
	if (setting)
		dprintf(fileno(conf), "[migration]\nbandwidth = %s\n", setting);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fileno(conf));
	setenv("CSV_CONFIG", path, 1);
	assert_true(!option || csv_bandwidth_parse(option, &flag));
	moves();
	fclose(conf);
	assert_true(qemu.auto_converge);
	return qemu.bandwidth;
}

static void test_bandwidth(void **state)
{
	assert_int_equal(bandwidth_with(QEMU_BANDWIDTH, NULL, NULL), 1LL << 40);
	assert_int_equal(bandwidth_with(5000, NULL, NULL), 5000);
	assert_int_equal(bandwidth_with(5000, "2M", NULL), 2 << 20);
	assert_int_equal(bandwidth_with(5000, "2M", "3M"), 3 << 20);
	assert_int_equal(bandwidth_with(5000, "2M", "0"), 1LL << 40);
}

/* ---- a guest that never converges ----------------------------------------------------------------- */

/* QEMU sends three passes between two looks. */
static void make_busy(int throttle)
{
	qemu.hopeless = true;
	qemu.throttle = throttle;
	qemu.pass = 4096000;
	qemu.pages_per_look = 3000;
}

static void stays(drive_fn fn)
{
	enum csv_ho_outcome outcome;
	struct csv_why why;

	make_busy(99);
	assert_int_equal(drive(fn, 10, &outcome, &why), CSV_KEPT);
	assert_int_equal(outcome, CSV_HO_KEPT);
	assert_non_null(strstr(why.text, "changes its memory too fast"));
	assert_int_equal(record.asked[CSV_HO_REQ_COMMIT], 0);
	assert_int_equal(record.asked[CSV_HO_REQ_ABORT], 1);
	assert_true(was_told("migrate_cancel"));
	assert_true(qemu.running);
	assert_int_equal(parameter("max-bandwidth"), QEMU_BANDWIDTH);
	assert_int_equal(parameter("downtime-limit"), 300);
	assert_false(json_is_true(json_object_get(qemu.capabilities, "auto-converge")));
}

/* A copy without progress is cancelled at the fifth look. */
static void moves_at_last(void)
{
	qemu.ends_at = 6;
	moves();
}

static void test_throttle_can_still_rise(void **state)
{
	make_busy(90);
	moves_at_last();
}

static void test_passes_still_shrink(void **state)
{
	make_busy(99);
	qemu.shrinks = 10;
	moves_at_last();
}

/* QEMU 10 raises dirty-sync-count within a long pass. */
static void test_one_long_pass(void **state)
{
	make_busy(99);
	qemu.pages_per_look = 100;
	moves_at_last();
}

static void test_never_converges(void **state)
{
	stays(csv_migrate);
}

static void test_qemu_misses_the_cancel(void **state)
{
	qemu.misses_cancel = true;
	stays(csv_migrate);
}

/* A quick copy: there is always an event to be heard. */
static void test_never_converges_quickly(void **state)
{
	qemu.passes = true;
	stays(csv_migrate);
}

/* An agent that came when the copy had begun, and hears no events. */
static void test_never_converges_silently(void **state)
{
	qemu.status = "active";
	qemu.events = false;
	stays(csv_migrate_attach);
}

#define T(name) cmocka_unit_test_setup(name, begin)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_good_day),
		T(test_messages_for_the_previous_client),
		T(test_left_before_the_copy),
		T(test_left_copying),
		T(test_left_waiting),
		T(test_left_behind_the_commit),
		T(test_left_when_the_guest_had_gone),
		T(test_left_when_it_had_failed),
		T(test_left_when_it_had_failed_and_was_paused),
		T(test_not_left_behind),
		T(test_bandwidth),
		T(test_throttle_can_still_rise),
		T(test_passes_still_shrink),
		T(test_one_long_pass),
		T(test_never_converges),
		T(test_qemu_misses_the_cancel),
		T(test_never_converges_quickly),
		T(test_never_converges_silently),
	};

	return cmocka_run_group_tests_name("driver of a migration", tests, NULL, NULL);
}
