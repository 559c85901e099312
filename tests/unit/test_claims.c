/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Claims of pass-through disks: the right at the LUN comes after the lease, stays behind it, and moves in a handoff. */
#include <stdlib.h>
#include <string.h>

#include "fs/lease/lease_int.h"
#include "handoff_rig.h"

#define LUN "naa.6001405a12345678 serial"

/* What the target knows: whose key it has. */
static struct {
	uint64_t key;
	unsigned takes, releases, looks;
	sem_t *asked, *go_on;  /* a look tells that it is there, and waits */
	enum csv_err answer;   /* to a take, or to who asks whether he may */
	bool used;	       /* another process of the node writes to it */
	struct csv_lease then; /* the lease on the LUN of the volume when it was last taken or released */
} target;

static enum csv_err unused(const char *id, struct csv_why *why)
{
	return target.used ? csv_fail(why, CSV_BUSY, "", "a process writes to it") : CSV_OK;
}
static enum csv_err may_take(const char *id, uint64_t key, struct csv_why *why)
{
	assert_string_equal(id, LUN);
	return target.answer ? csv_fail(why, target.answer, "", "refused by the test") : CSV_OK;
}
static enum csv_err take(const char *id, uint64_t key, struct csv_why *why)
{
	enum csv_err err = may_take(id, key, why);

	target.then = peek();
	target.takes++;
	if (!err && key < target.key)
		err = csv_fail(why, CSV_STALE, "", "a later key is there");
	if (!err)
		target.key = key;
	return err;
}
static enum csv_err release(const char *id, uint64_t key, struct csv_why *why)
{
	target.then = peek();
	target.releases++;
	if (target.key == key)
		target.key = 0;
	return CSV_OK;
}
/* As the target does it: an earlier taker gets nothing. */
static enum csv_err renew(const char *id, uint64_t key, bool *renewed, struct csv_why *why)
{
	enum csv_err err;

	if (target.asked) {
		sem_post(target.asked);
		sem_wait(target.go_on);
	}
	target.looks++;
	*renewed = false;
	err = may_take(id, key, why);
	if (!err && key < target.key)
		err = csv_fail(why, CSV_STALE, "", "a later key is there");
	if (!err && key != target.key) {
		*renewed = true;
		target.key = key;
	}
	return err;
}
static const struct csv_lun_ops ops = {
	.unused = unused, .may_take = may_take, .take = take, .renew = renew, .release = release
};

static uint64_t key_of(uint64_t epoch)
{
	static const struct csv_claim claim;

	return csv_claim_key(&lr.v.fs, lr.image.ref, &claim, epoch);
}

/* ---- leases ------------------------------------------------------------------------------ */

static void test_with_the_lease(void **state)
{
	struct csv_lease_ref *a, *b;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(target.key, key_of(1));
	/* By then a crash would not undo the lease, and others could see whose it is. */
	assert_int_equal(target.then.mode, CSV_LEASE_EXCLUSIVE);
	assert_int_equal(target.then.epoch, 1);
	assert_int_equal(open_lease(0, "vm1", &b, NULL), CSV_OK);
	assert_int_equal(close_lease(0, b), CSV_OK);
	assert_int_equal(target.takes, 1);
	/* The VM of an earlier holder, whose csvfs has died, is to be kept out still. */
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(target.releases, 0);
	assert_int_equal(target.key, key_of(1));
	assert_int_equal(open_lease(1, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(target.key, key_of(2));
	assert_int_equal(close_lease(1, a), CSV_OK);
}

static void test_claim_is_removed(void **state)
{
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(target.key, key_of(1));
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(target.key, 0);
	assert_int_equal(target.then.mode, CSV_LEASE_EXCLUSIVE); /* not before the right had gone */
}

/* The open fails, and the image is nobody's: another node, which sees the LUN, has it at once. */
static void test_no_lun_no_lease(void **state)
{
	struct csv_lease_ref *a;

	target.answer = CSV_UNREACH;
	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_UNREACH);
	assert_null(a);
	assert_false(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	target.answer = CSV_OK;
	target.used = true;
	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_BUSY);
	assert_int_equal(target.takes, 1);
	target.used = false;
	assert_int_equal(open_lease(1, "vm2", &a, NULL), CSV_OK);
	assert_int_equal(csv_lease_epoch(a), 3);
	assert_int_equal(close_lease(1, a), CSV_OK);
}

static void test_plain_image(void **state)
{
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	assert_int_equal(close_lease(0, a), CSV_OK);
	assert_int_equal(target.takes + target.releases, 0);
}

static void test_keys(void **state)
{
	struct csv_iref other = { lr.image.ref.ino, lr.image.ref.gen + 1 };
	static const struct csv_claim claim, one = { .one_path = true };

	assert_true(key_of(2) > key_of(1));
	assert_int_equal(key_of(2) >> 24, key_of(1) >> 24);
	assert_int_not_equal(csv_claim_key(&lr.v.fs, other, &claim, 1) >> 24, key_of(1) >> 24);
	assert_int_not_equal(csv_claim_key(&lr.v.fs, lr.image.ref, &one, 1) >> 24, key_of(1) >> 24);
	assert_int_not_equal(key_of(CSV_LUN_EPOCH_MAX), 0);
	assert_int_equal(key_of(CSV_LUN_EPOCH_MAX + 1ull), 0);
}

/* ---- a target that forgets ---------------------------------------------------------------- */

static void test_taken_again(void **state)
{
	struct csv_leases *ls = lr.nodes[0].ls;
	struct csv_lease_ref *a;

	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	target.key = 0;
	csv_luns_look(ls);
	assert_int_equal(target.key, key_of(1));
	/* Not while the path is lost, but then. */
	target.key = 0;
	target.answer = CSV_UNREACH;
	csv_luns_look(ls);
	assert_int_equal(target.key, 0);
	target.answer = CSV_OK;
	csv_luns_look(ls);
	assert_int_equal(target.key, key_of(1));
	assert_int_equal(close_lease(0, a), CSV_OK);
	target.looks = 0;
	csv_luns_look(ls);
	assert_int_equal(target.looks, 0);
}

static void *look_run(void *arg)
{
	csv_luns_look(lr.nodes[0].ls);
	return NULL;
}

/* The VM ends while its LUN is being looked at, and the next one is started: it has to come behind that. */
static void test_closed_meanwhile(void **state)
{
	struct csv_lease_ref *a;
	struct lease_job next;
	pthread_t looking;
	sem_t asked, go_on;

	sem_init(&asked, 0, 0);
	sem_init(&go_on, 0, 0);
	assert_int_equal(open_lease(0, "vm1", &a, NULL), CSV_OK);
	target.key = 0;
	target.asked = &asked;
	target.go_on = &go_on;
	assert_int_equal(pthread_create(&looking, NULL, look_run, NULL), 0);
	sem_wait(&asked);
	assert_int_equal(close_lease(0, a), CSV_OK);
	job_start(&next, 0, "vm2", NULL);
	usleep(20000); /* it must not get there; if it is late, nothing is tested, and nothing fails */
	assert_int_equal(target.takes, 1);
	sem_post(&go_on);
	assert_int_equal(job_wait(&next), CSV_OK);
	pthread_join(looking, NULL);
	assert_int_equal(target.key, key_of(2));
	target.asked = NULL;
	assert_int_equal(close_lease(0, next.ref), CSV_OK);
}

/* ---- handoffs ---------------------------------------------------------------------------- */

static void test_moves(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	handoff_commit();
	assert_int_equal(target.key, key_of(1)); /* the hypervisor's pause is all that keeps the source quiet */
	target.key = 0;
	csv_luns_look(lr.nodes[0].ls); /* forgotten now, it is not the source's to take */
	assert_int_equal(target.key, 0);
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_OK);
	assert_int_equal(target.key, key_of(2));
	target.key = 0;
	csv_luns_look(lr.nodes[0].ls);
	assert_int_equal(target.key, 0);
	csv_luns_look(lr.nodes[1].ls);
	assert_int_equal(target.key, key_of(2));
	assert_false(target.then.run);
	/* H6: nobody sees the destination's first write to the LUN, so it counts as done. */
	assert_int_equal(csv_journal_checkpoint(lr.nodes[1].fs), CSV_OK);
	assert_true(peek().run);
	assert_int_equal(handoff_job(1, CSV_HO_RETURN), CSV_HO_JOB_NO);
	assert_int_equal(hr.bundle[1]->err, CSV_BUSY);
	assert_int_equal(target.key, key_of(2));
}

/* The destination has lost the LUN since it said yes: all goes back, and the source may write again. */
static void test_cannot_take_up(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	handoff_commit();
	target.answer = CSV_UNREACH;
	assert_int_equal(handoff_job(1, CSV_HO_ACTIVATE), CSV_HO_JOB_NO);
	assert_non_null(strstr(hr.bundle[1]->why, "refused by the test"));
	target.answer = CSV_OK;
	assert_int_equal(handoff_job(1, CSV_HO_RETURN), CSV_HO_JOB_OK);
	assert_int_equal(csv_ho_resume(hr.hs[0], hr.bundle[0]), CSV_OK);
	assert_int_equal(target.key, key_of(3));
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	target.key = 0;
	csv_luns_look(lr.nodes[1].ls);
	assert_int_equal(target.key, 0);
	csv_luns_look(lr.nodes[0].ls);
	assert_int_equal(target.key, key_of(3));
}

/* H12: the source's csvfs crashed when it had the leases again, and not yet the LUN.  Its successor resumes again. */
static void test_resumes_again(void **state)
{
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_OK);
	handoff_commit();
	assert_int_equal(handoff_job(1, CSV_HO_RETURN), CSV_HO_JOB_OK);
	assert_int_equal(csv_ho_resume(hr.hs[0], hr.bundle[0]), CSV_OK);
	target.key = key_of(2);
	assert_int_equal(csv_ho_resume(hr.hs[0], hr.bundle[0]), CSV_OK);
	assert_int_equal(target.key, key_of(3));
}

/* The destination died when it had taken the LUN, but before it answered: its VM was not started. */
static void test_dies_before_the_answer(void **state)
{
	handoff_commit();
	target.key = key_of(2);
	assert_int_equal(handoff_job(0, CSV_HO_RECLAIM), CSV_HO_JOB_OK);
	assert_int_equal(target.key, key_of(3));
	/* The leases are back whatever the LUN says: its path may be lost as any path. */
	handoff_commit();
	target.answer = CSV_UNREACH;
	assert_int_equal(handoff_job(0, CSV_HO_RECLAIM), CSV_HO_JOB_OK);
	assert_int_equal(target.key, key_of(3));
	assert_true(csv_lease_held(lr.nodes[0].ls, lr.image.ref, NULL));
	target.answer = CSV_OK;
	csv_luns_look(lr.nodes[0].ls);
	assert_int_equal(target.key, key_of(5));
}

static void test_refused_before_anything_moves(void **state)
{
	target.answer = CSV_NOENT;
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_NO);
	assert_int_equal(hr.bundle[1]->err, CSV_NOENT);
	target.answer = CSV_OK;
	hr.bundle[1]->vol = 1; /* another volume than the one that bears the run mark */
	assert_int_equal(handoff_job(1, CSV_HO_ARM), CSV_HO_JOB_NO);
	assert_int_equal(hr.bundle[1]->err, CSV_NOTSUP);
	assert_int_equal(target.key, key_of(1));
}

/* ---- ------------------------------------------------------------------------------------- */

static int up(void **state)
{
	memset(&target, 0, sizeof(target));
	lr.luns = &ops;
	lr.lun = LUN;
	return lease_rig_up(state);
}
static int up_removed(void **state)
{
	int bad;

	lr.removed = true;
	bad = up(state);
	lr.removed = false;
	return bad;
}
static int up_plain(void **state)
{
	memset(&target, 0, sizeof(target));
	lr.luns = &ops;
	lr.lun = NULL;
	return lease_rig_up(state);
}
static int up_handoff(void **state)
{
	memset(&target, 0, sizeof(target));
	lr.luns = &ops;
	lr.lun = LUN;
	return handoff_rig_up(state);
}

#define T(name, setup, teardown) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_with_the_lease, up, lease_rig_down),
		T(test_claim_is_removed, up_removed, lease_rig_down),
		T(test_no_lun_no_lease, up, lease_rig_down),
		T(test_plain_image, up_plain, lease_rig_down),
		T(test_keys, up, lease_rig_down),
		T(test_taken_again, up, lease_rig_down),
		T(test_closed_meanwhile, up, lease_rig_down),
		T(test_moves, up_handoff, handoff_rig_down),
		T(test_cannot_take_up, up_handoff, handoff_rig_down),
		T(test_resumes_again, up_handoff, handoff_rig_down),
		T(test_dies_before_the_answer, up_handoff, handoff_rig_down),
		T(test_refused_before_anything_moves, up_handoff, handoff_rig_down),
	};

	return cmocka_run_group_tests_name("claims", tests, NULL, NULL);
}
