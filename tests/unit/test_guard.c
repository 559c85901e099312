/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The decisions that both LUN back ends share (F2), on a transport that only records what it is asked to do. */
#include "violation.h"

#include <stdio.h>

#include "lib/bdev/guard.h"

#define SLOT_BLOCK 17
#define KEY 0xabcd
#define COUNT(a) (sizeof(a) / sizeof((a)[0]))

/* What the transport and the owner answer.  All zeros is a healthy LUN with a live slot. */
struct script {
	enum csv_err read[2], end, reg, reserve;
	enum csv_slot_verdict verdict[2];
	bool old_session, blocked;
	bool owner_leaves; /* during the registration */
};

static struct {
	struct csv_guard g;
	struct script script;
	unsigned reads;
	char trace[256], reason[128];
} t;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static const char *const state_names[] = { "online", "paused", "failed", "fenced", "redirected" };

static void trace(const char *word)
{
	size_t n = strlen(t.trace);

	snprintf(t.trace + n, sizeof(t.trace) - n, "%s%s", n ? " " : "", word);
}

static enum csv_err read_block(struct csv_bdev *dev, uint64_t block, void *buf)
{
	assert_int_equal(block, SLOT_BLOCK);
	assert_true(t.reads < 2);
	trace("read");
	*(enum csv_slot_verdict *)buf = t.script.verdict[t.reads];
	return t.script.read[t.reads++];
}

static bool has_old_session(struct csv_bdev *dev)
{
	return t.script.old_session;
}

static enum csv_err with_key(const char *word, uint64_t key, enum csv_err answer)
{
	assert_int_equal(key, KEY);
	trace(word);
	return answer;
}

static enum csv_err end_old_session(struct csv_bdev *dev, uint64_t key)
{
	return with_key("end", key, t.script.end);
}

static enum csv_err register_key(struct csv_bdev *dev, uint64_t key)
{
	if (t.script.owner_leaves)
		csv_guard_set_owner(&t.g, NULL);
	return with_key("register", key, t.script.reg);
}

static enum csv_err reserve_again(struct csv_bdev *dev, uint64_t key)
{
	return with_key("reserve", key, t.script.reserve);
}

static bool is_blocked(struct csv_bdev *dev)
{
	return t.script.blocked;
}

static void unregister(struct csv_bdev *dev)
{
	trace("unregister");
}

static void stop(struct csv_bdev *dev, enum csv_path_state state)
{
	trace("stop");
}

static void fail_all(struct csv_bdev *dev, enum csv_err err)
{
	assert_true(err == CSV_FENCED || err == CSV_UNREACH);
	trace(err == CSV_FENCED ? "FENCED" : "UNREACH");
}

static const struct csv_guard_ops ops = {
	.read_block = read_block,
	.has_old_session = has_old_session,
	.end_old_session = end_old_session,
	.register_key = register_key,
	.reserve_again = reserve_again,
	.is_blocked = is_blocked,
	.unregister = unregister,
	.stop = stop,
	.fail_all = fail_all,
	.lost_without_owner = "no owner",
};

static enum csv_slot_verdict judge(void *arg, const void *block)
{
	return *(const enum csv_slot_verdict *)block;
}

static void on_state(void *arg, enum csv_path_state state, const char *reason)
{
	trace(state_names[state]);
	snprintf(t.reason, sizeof(t.reason), "%s", reason);
}

static void on_through(void *arg, const char *node)
{
	trace(node);
}

static const struct csv_bdev_guard owner = { .through = on_through,
					     .slot_block = SLOT_BLOCK,
					     .pr_key = KEY,
					     .judge = judge,
					     .state = on_state,
					     .path_timeout_ms = 9000 };

static void start(struct script script, bool owned)
{
	if (t.g.ops)
		csv_guard_destroy(&t.g);
	memset(&t, 0, sizeof(t));
	t.script = script;
	csv_guard_init(&t.g, NULL, &ops, &lock, &changed);
	if (owned)
		csv_guard_set_owner(&t.g, &owner);
}

/* Each step with each kind of answer: which commands are sent, in which order, and with what outcome. */
/* Safety rules: F2 */
static void test_steps(void **state)
{
	static const struct {
		struct script script;
		const char *trace;
		enum csv_guard_outcome outcome;
	} cases[] = {
		{ { .end = CSV_OK }, "read register reserve read", CSV_GUARD_VERIFIED },
		{ { .read[0] = CSV_UNREACH }, "read", CSV_GUARD_LOST },
		{ { .read[0] = CSV_IO }, "read", CSV_GUARD_UNSURE },
		{ { .verdict[0] = CSV_VERDICT_FENCED }, "read", CSV_GUARD_FENCED },
		{ { .verdict[0] = CSV_VERDICT_UNSURE }, "read", CSV_GUARD_UNSURE },
		{ { .old_session = true }, "read end register reserve read", CSV_GUARD_VERIFIED },
		{ { .old_session = true, .verdict[0] = CSV_VERDICT_FENCED }, "read", CSV_GUARD_FENCED },
		{ { .old_session = true, .end = CSV_UNREACH }, "read end", CSV_GUARD_LOST },
		{ { .old_session = true, .end = CSV_CONFLICT }, "read end", CSV_GUARD_UNSURE },
		{ { .reg = CSV_UNREACH }, "read register", CSV_GUARD_LOST },
		{ { .reg = CSV_IO }, "read register", CSV_GUARD_UNSURE },
		{ { .reg = CSV_CONFLICT }, "read register read", CSV_GUARD_VERIFIED },
		{ { .reserve = CSV_UNREACH }, "read register reserve", CSV_GUARD_LOST },
		{ { .reserve = CSV_IO }, "read register reserve", CSV_GUARD_UNSURE },
		{ { .reserve = CSV_CONFLICT }, "read register reserve read", CSV_GUARD_VERIFIED },
		{ { .read[1] = CSV_UNREACH }, "read register reserve read", CSV_GUARD_LOST },
		{ { .read[1] = CSV_IO }, "read register reserve read", CSV_GUARD_UNSURE },
		{ { .verdict[1] = CSV_VERDICT_FENCED }, "read register reserve read", CSV_GUARD_FENCED },
		{ { .verdict[1] = CSV_VERDICT_UNSURE }, "read register reserve read", CSV_GUARD_UNSURE },
		{ { .owner_leaves = true }, "read register reserve read", CSV_GUARD_UNSURE },
	};

	for (size_t i = 0; i < COUNT(cases); i++) {
		enum csv_guard_outcome outcome;

		start(cases[i].script, true);
		outcome = csv_guard_verify(&t.g);
		if (outcome != cases[i].outcome || strcmp(t.trace, cases[i].trace) != 0)
			fail_msg("case %zu: outcome %d after \"%s\"", i, outcome, t.trace);
	}
}

static void test_unconfirmed_key_is_removed(void **state)
{
	start((struct script){ .owner_leaves = true }, true);
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_UNSURE);
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_ABANDONED);
	assert_int_equal(csv_guard_settle(&t.g, CSV_GUARD_ABANDONED, true, false), CSV_PATH_FAILED);
	assert_string_equal(t.trace, "read register reserve read unregister stop UNREACH");

	start((struct script){ 0 }, true);
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_VERIFIED);
	csv_guard_set_owner(&t.g, NULL);
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_VERIFIED);
}

static bool is_out(void *arg)
{
	return *(bool *)arg;
}

static void test_blocked_node_waits_until_it_is_out(void **state)
{
	struct csv_bdev_guard waiting = owner;
	bool out = false;

	waiting.is_out = is_out;
	waiting.arg = &out;
	start((struct script){ .blocked = true }, false);
	csv_guard_set_owner(&t.g, &waiting);
	csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "a conflict");
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_BLOCKED);
	assert_non_null(strstr(t.reason, "restart tgt"));
	out = true;
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_ABANDONED);
}

static enum csv_err check_rollback(void *arg, csv_block_reader read, struct csv_bdev *dev)
{
	assert_ptr_equal(read, read_block);
	trace("compare");
	return *(enum csv_err *)arg;
}

/* J9 */
/* Safety rules: J9 */
static void test_rollback(void **state)
{
	enum csv_err answers[] = { CSV_OK, CSV_UNREACH, CSV_IO, CSV_STALE };
	const enum csv_guard_outcome outcomes[] = { CSV_GUARD_VERIFIED, CSV_GUARD_LOST, CSV_GUARD_UNSURE,
						    CSV_GUARD_ROLLBACK };
	struct csv_bdev_guard checking = owner;

	checking.check_rollback = check_rollback;
	for (size_t i = 0; i < COUNT(answers); i++) {
		start((struct script){ 0 }, false);
		checking.arg = &answers[i];
		csv_guard_set_owner(&t.g, &checking);
		assert_int_equal(csv_guard_verify(&t.g), outcomes[i]);
	}
	assert_int_equal(csv_guard_settle(&t.g, CSV_GUARD_ROLLBACK, true, false), CSV_PATH_FAILED);
	assert_string_equal(t.trace, "read register reserve read compare unregister stop failed UNREACH");
	assert_string_equal(t.reason, CSV_ROLLED_BACK);
}

static void test_tool_sends_no_command(void **state)
{
	start((struct script){ 0 }, false);
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_VERIFIED);
	t.script.old_session = true;
	assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_UNSURE);
	assert_string_equal(t.trace, "");
}

/* Starts a guard in this state.  If `slot_fenced`, it has read a fenced slot. */
static void start_in(enum csv_path_state state, bool slot_fenced)
{
	start((struct script){ .verdict[0] = CSV_VERDICT_FENCED }, true);
	if (state == CSV_PATH_REDIRECTED) {
		csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "");
		csv_guard_set_state(&t.g, state, "");
	}
	if (slot_fenced || state == CSV_PATH_FENCED)
		assert_int_equal(csv_guard_verify(&t.g), CSV_GUARD_FENCED);
	csv_guard_set_state(&t.g, state, "");
	t.trace[0] = 0;
}

struct decision {
	enum csv_guard_outcome outcome;
	int may_resend, refused; /* -1: either */
	enum csv_path_state next;
	const char *reason;
};

static void check_decision(const struct decision *d, enum csv_path_state from, bool may_resend, bool refused)
{
	/* The trace by the state before, if the decision is FAILED and if it is FENCED. */
	static const char *const ends[][2] = {
		[CSV_PATH_ONLINE] = { "stop failed UNREACH", "unregister stop fenced FENCED" },
		[CSV_PATH_PAUSED] = { "stop failed UNREACH", "unregister stop fenced FENCED" },
		[CSV_PATH_FAILED] = { "stop UNREACH", "unregister stop UNREACH" },
		[CSV_PATH_FENCED] = { "stop FENCED", "unregister stop FENCED" },
		[CSV_PATH_REDIRECTED] = { "stop failed UNREACH", "unregister stop fenced FENCED" },
	};
	bool ends_now = d->reason && from != CSV_PATH_FAILED && from != CSV_PATH_FENCED;

	start_in(from, d->outcome == CSV_GUARD_FENCED);
	assert_int_equal(csv_guard_settle(&t.g, d->outcome, may_resend, refused), d->next);
	assert_string_equal(t.trace, d->reason ? ends[from][d->next == CSV_PATH_FENCED] : "");
	assert_int_equal(t.g.state, ends_now ? d->next : from);
	assert_string_equal(t.reason, ends_now ? d->reason : "");
}

static void test_every_state_with_every_outcome(void **state)
{
	static const struct decision decisions[] = {
		{ CSV_GUARD_VERIFIED, true, false, CSV_PATH_ONLINE, NULL },
		{ CSV_GUARD_VERIFIED, true, true, CSV_PATH_FAILED, CSV_GUARD_REFUSED },
		{ CSV_GUARD_VERIFIED, false, -1, CSV_PATH_FAILED, "no owner" },
		{ CSV_GUARD_FENCED, -1, -1, CSV_PATH_FENCED, "this node's slot is fenced" },
		{ CSV_GUARD_OTHER_LUN, -1, -1, CSV_PATH_PAUSED, NULL },
		{ CSV_GUARD_MISLED, -1, -1, CSV_PATH_FAILED, CSV_GUARD_MISREAD },
		{ CSV_GUARD_UNSURE, -1, -1, CSV_PATH_PAUSED, NULL },
		{ CSV_GUARD_LOST, -1, -1, CSV_PATH_PAUSED, NULL },
		{ CSV_GUARD_BLOCKED, -1, -1, CSV_PATH_PAUSED, NULL },
	};
	unsigned checked = 0;

	for (const struct decision *d = decisions; d < decisions + COUNT(decisions); d++)
		for (int from = CSV_PATH_ONLINE; from <= CSV_PATH_REDIRECTED; from++)
			for (int facts = 0; facts < 4; facts++) {
				int may_resend = facts & 1, refused = facts >> 1;

				if (d->may_resend == !may_resend || d->refused == !refused)
					continue;
				check_decision(d, (enum csv_path_state)from, may_resend, refused);
				checked++;
			}
	assert_int_equal(checked, 7 * 5 * 2 * 2);
}

static void test_owner_hears_of_each_change_once(void **state)
{
	for (int from = CSV_PATH_ONLINE; from <= CSV_PATH_FENCED; from++)
		for (int to = CSV_PATH_ONLINE; to <= CSV_PATH_FENCED; to++) {
			bool changes = from != to && from <= CSV_PATH_PAUSED;

			start_in((enum csv_path_state)from, to == CSV_PATH_FENCED);
			csv_guard_set_state(&t.g, (enum csv_path_state)to, "why");
			assert_int_equal(t.g.state, changes ? to : from);
			assert_string_equal(t.trace, changes ? state_names[to] : "");
		}
	start_in(CSV_PATH_ONLINE, false);
	csv_guard_set_owner(&t.g, NULL);
	csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "why");
	assert_int_equal(t.g.state, CSV_PATH_PAUSED);
	assert_string_equal(t.trace, "");
}

/* Safety rules: F7 */
static void test_redirect_and_return(void **state)
{
	start((struct script){ 0 }, true);
	assert_int_equal(csv_guard_relay(&t.g, 0, NULL), 0);
	csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "no answer");
	assert_int_equal(csv_guard_return_hold(&t.g), 0);
	csv_guard_resume(&t.g, "n2", "back", 1000);
	assert_int_equal(csv_guard_return_hold(&t.g), CSV_GUARD_HOLD_MIN_MS);
	/* The loss of a relay is not the reason for the redirect. */
	csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "relay lost");
	csv_guard_resume(&t.g, "n3", "back", 2000);
	assert_string_equal(t.reason, "through node n3, because the direct path failed: no answer");
	assert_int_equal(csv_guard_return_hold(&t.g), CSV_GUARD_HOLD_MIN_MS);
	csv_guard_begin_return(&t.g, 3000);
	csv_guard_resume(&t.g, NULL, "back", 3000);
	assert_string_equal(t.trace, "paused n2 redirected paused n3 redirected paused online");
	assert_int_equal(csv_guard_return_hold(&t.g), 0);
}

/* Each return that fails, or does not last, doubles the time for which the direct path must work. */
static void test_flapping_path(void **state)
{
	static const unsigned holds[] = { 2000, 4000, 8000, 16000, 32000, 64000, 64000 };
	uint64_t now = 1000;

	start((struct script){ 0 }, true);
	for (size_t i = 0; i < COUNT(holds); i++) {
		csv_guard_set_state(&t.g, CSV_PATH_PAUSED, "no answer");
		csv_guard_resume(&t.g, "n2", "", now += 5000);
		assert_int_equal(csv_guard_return_hold(&t.g), holds[i]);
		csv_guard_begin_return(&t.g, now += holds[i]);
		if (i % 2)
			csv_guard_resume(&t.g, NULL, "", now);
	}
	csv_guard_resume(&t.g, "n2", "", now + CSV_GUARD_HOLD_MAX_MS);
	assert_int_equal(csv_guard_return_hold(&t.g), CSV_GUARD_HOLD_MIN_MS);
}

static void test_who_may_resend(void **state)
{
	start((struct script){ 0 }, false);
	assert_true(csv_guard_may_resend(&t.g)); /* a tool */
	assert_int_equal(csv_guard_timeout(&t.g), CSV_GUARD_NO_OWNER_MS);
	csv_guard_note_key(&t.g, KEY);
	assert_false(csv_guard_may_resend(&t.g)); /* a mounter without a slot */
	csv_guard_set_owner(&t.g, &owner);
	assert_false(csv_guard_give_up_if_ownerless(&t.g));
	assert_int_equal(csv_guard_timeout(&t.g), owner.path_timeout_ms);
	csv_guard_set_owner(&t.g, NULL);
	csv_guard_note_key(&t.g, 0);
	assert_int_equal(csv_guard_timeout(&t.g), CSV_GUARD_NO_OWNER_MS);
	assert_true(csv_guard_give_up_if_ownerless(&t.g)); /* unmounted */
	assert_string_equal(t.trace, "stop UNREACH");
	assert_int_equal(t.g.state, CSV_PATH_FAILED);
}

static void test_times(void **state)
{
	static const unsigned pauses[] = { 0, 200, 400, 800, 1600, 3200, 3200 };

	assert_int_equal(csv_guard_deadline(1000, 2000, 9000), 10000);
	assert_int_equal(csv_guard_deadline(1000, 8000, 9000), 11000);
	/* An outage of all nodes since 1000: while it lasts, for one timeout after it, and never beyond its own limit.
	 */
	assert_true(csv_guard_outlasts(1000, 49000, 50000, 9000, 100000));
	assert_true(csv_guard_outlasts(1000, 49000, 57999, 9000, 100000));
	assert_false(csv_guard_outlasts(1000, 49000, 58000, 9000, 100000));
	assert_false(csv_guard_outlasts(1000, 100500, 101000, 9000, 100000));
	assert_false(csv_guard_outlasts(1000, 49000, 50000, 9000, 0));
	assert_false(csv_guard_outlasts(45000, 44000, 50000, 9000, 100000)); /* that was an earlier one */
	assert_int_equal(csv_guard_next_backoff(CSV_GUARD_BACKOFF_MIN_MS), 200);
	assert_int_equal(csv_guard_next_backoff(1600), CSV_GUARD_BACKOFF_MAX_MS);
	for (unsigned checks = 0; checks < COUNT(pauses); checks++)
		assert_int_equal(csv_guard_conflict_pause(checks), pauses[checks]);
	assert_true(csv_guard_refused_too_long(1, 1000, 10000, 9000));
	assert_false(csv_guard_refused_too_long(1, 1000, 9999, 9000));
	assert_false(csv_guard_refused_too_long(0, 1000, 10000, 9000)); /* the slot is checked at least once */
	assert_false(csv_guard_refused_too_long(1, 0, 10000, 9000));
}

/* Safety rules: F7 */
static void test_invariants(void **state)
{
	static const struct {
		enum csv_path_state before, now;
		bool had_owner, slot_fenced;
		const char *rule; /* a part of it; NULL: the state is good */
	} cases[] = {
		{ CSV_PATH_ONLINE, CSV_PATH_PAUSED, true, false, NULL },
		{ CSV_PATH_PAUSED, CSV_PATH_ONLINE, true, false, NULL },
		{ CSV_PATH_ONLINE, CSV_PATH_ONLINE, true, true, NULL }, /* just after the slot was read */
		{ CSV_PATH_PAUSED, CSV_PATH_FENCED, true, true, NULL },
		{ CSV_PATH_PAUSED, CSV_PATH_FAILED, true, true, NULL }, /* the timeout came first */
		{ CSV_PATH_ONLINE, CSV_PATH_REDIRECTED + 1, true, false, "online, paused" },
		{ CSV_PATH_FAILED, CSV_PATH_ONLINE, true, false, "keeps its state" },
		{ CSV_PATH_FENCED, CSV_PATH_FAILED, true, true, "keeps its state" },
		{ CSV_PATH_PAUSED, CSV_PATH_FENCED, true, false, "only the slot" },
		{ CSV_PATH_PAUSED, CSV_PATH_ONLINE, true, true, "does not come back" },
		{ CSV_PATH_PAUSED, CSV_PATH_REDIRECTED, true, false, NULL },
		{ CSV_PATH_REDIRECTED, CSV_PATH_PAUSED, true, false, NULL },
		{ CSV_PATH_REDIRECTED, CSV_PATH_FENCED, true, true, NULL },
		{ CSV_PATH_ONLINE, CSV_PATH_REDIRECTED, true, false, "while its route changes" },
		{ CSV_PATH_REDIRECTED, CSV_PATH_ONLINE, true, false, "while its route changes" },
		{ CSV_PATH_PAUSED, CSV_PATH_REDIRECTED, true, true, "does not come back" },
		{ CSV_PATH_PAUSED, CSV_PATH_REDIRECTED, false, false, "only a mount" },
		{ CSV_PATH_FAILED, CSV_PATH_REDIRECTED, true, false, "keeps its state" },
		{ CSV_PATH_ONLINE, CSV_PATH_ONLINE, false, false, "had an owner" },
	};

	for (size_t i = 0; i < COUNT(cases); i++) {
		struct csv_guard g = { .state = cases[i].now,
				       .has_owner = true,
				       .had_owner = cases[i].had_owner,
				       .slot_fenced = cases[i].slot_fenced };

		expect_rule(i, cases[i].rule, csv_guard_violation(&g, cases[i].before));
	}
}

/* Safety rules: F9 */
static void test_answers_after_a_sign_wait_for_a_later_check(void **state)
{
	const uint64_t start = 1000 * 1000 * 1000, trip = 50 * 1000;
	struct csv_answers a = { .last_ns = start, .checked_ns = start };

	assert_int_equal(csv_answers_wait_ms(&a, start, 500), 500);
	assert_false(csv_answers_note(&a, start + 1, CSV_IO_READ, false, true));
	assert_int_equal(csv_answers_wait_ms(&a, start + 1, 500), CSV_GUARD_GAP_MS);
	csv_answers_begin_check(&a, start + 2);
	csv_answers_sign(&a, start + 3);
	assert_int_equal(a.read_ns, 0);
	assert_true(csv_answers_note(&a, start + 4, CSV_IO_READ, false, true));
	assert_int_equal(csv_answers_wait_ms(&a, start + 4, 500), 0);
	csv_answers_end_check(&a, start + trip, true);
	assert_true(csv_answers_note(&a, start + trip + 1, CSV_IO_READ, false, true));
	csv_answers_begin_check(&a, start + trip + 2);
	csv_answers_end_check(&a, start + 2 * trip, true);
	assert_int_equal(csv_answers_wait_ms(&a, start + 2 * trip, 500), 500);
	assert_false(csv_answers_note(&a, start + 2 * trip + 1, CSV_IO_READ, false, true));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_steps),
		cmocka_unit_test(test_unconfirmed_key_is_removed),
		cmocka_unit_test(test_blocked_node_waits_until_it_is_out),
		cmocka_unit_test(test_rollback),
		cmocka_unit_test(test_tool_sends_no_command),
		cmocka_unit_test(test_every_state_with_every_outcome),
		cmocka_unit_test(test_owner_hears_of_each_change_once),
		cmocka_unit_test(test_redirect_and_return),
		cmocka_unit_test(test_flapping_path),
		cmocka_unit_test(test_who_may_resend),
		cmocka_unit_test(test_times),
		cmocka_unit_test(test_answers_after_a_sign_wait_for_a_later_check),
		cmocka_unit_test(test_invariants),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
