/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Who may write to a pass-through disk: takers on several hosts, strangers, and which device a LUN is. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/scsi/lun.h"
#include "lib/scsi/scsi.h"
#include "tests/unit/fake_lun.h"

#define CLAIM 0xabcdefu
#define HOSTS 3u

static struct fake_lun lun;
static struct csv_bdev *host[HOSTS];
static unsigned paths;

static int up_with(unsigned npaths)
{
	fake_init(&lun);
	paths = npaths;
	for (unsigned n = 0; n < HOSTS; n++) {
		host[n] = fake_open(&lun, n, paths, false);
		assert_non_null(host[n]);
	}
	return 0;
}
static int up(void **state)
{
	return up_with(2);
}
static int up_one(void **state)
{
	return up_with(1);
}

static int down(void **state)
{
	for (unsigned n = 0; n < HOSTS; n++)
		csv_bdev_close(host[n]);
	return 0;
}

static uint64_t key(uint32_t epoch)
{
	return csv_lun_key(CLAIM, epoch, paths == 1);
}

static enum csv_err take(unsigned n, uint32_t epoch, struct csv_why *why)
{
	csv_why_init(why);
	return csv_lun_take(host[n], key(epoch), why);
}

/* The hypervisor's write: past csvfs, by the host's kernel. */
static enum csv_err write_as(unsigned n)
{
	static char block[FAKE_BLOCK];

	return csv_bdev_write(&lun.host[n].inner, 0, block, sizeof(block), 0);
}

static void test_moves(void **state)
{
	struct csv_why why;

	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), key(1));
	assert_int_equal(fake_key(&lun, 0, paths - 1), key(1)); /* every path */
	assert_int_equal(write_as(0), CSV_OK);
	assert_int_equal(write_as(1), CSV_CONFLICT);
	assert_int_equal(take(1, 2, &why), CSV_OK);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(write_as(1), CSV_OK);
	assert_true(lun.host[1].aborts > 0); /* what was queued is dead, too */
	/* Back again, on a host that had it before; and once more, as after an answer that was lost. */
	assert_int_equal(take(0, 3, &why), CSV_OK);
	assert_int_equal(take(0, 3, &why), CSV_OK);
	assert_int_equal(take(0, 4, &why), CSV_OK);
	assert_int_equal(write_as(0), CSV_OK);
	assert_int_equal(write_as(1), CSV_CONFLICT);
}

/* Its own key of the last time is there still: nobody else's commands are touched to replace it. */
static void test_same_node_again(void **state)
{
	struct csv_why why;

	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(take(0, 2, &why), CSV_OK);
	assert_int_equal(lun.host[0].resets + lun.host[0].aborts, 0);
	assert_int_equal(write_as(0), CSV_OK);
	assert_int_equal(write_as(1), CSV_CONFLICT);
}

/* A node that stood still goes on with what it was about to do. */
/* Safety rules: H9 */
static void test_late_taker(void **state)
{
	struct csv_why why;

	assert_int_equal(take(1, 6, &why), CSV_OK);
	assert_int_equal(take(0, 5, &why), CSV_STALE);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(write_as(1), CSV_OK);
	assert_int_equal(csv_lun_release(host[0], key(5), &why), CSV_OK);
	assert_int_equal(write_as(1), CSV_OK);
}

/* Safety rules: H9 */
static void test_strangers(void **state)
{
	static const uint64_t theirs[] = { 0x1234, 0xC5F5000000000007, 0 };
	struct csv_why why;

	for (unsigned i = 0; i < sizeof(theirs) / sizeof(theirs[0]); i++) {
		/* A guest's, a csvfs volume's, another claim's on the same LUN, though of an earlier epoch. */
		uint64_t k = theirs[i] ? theirs[i] : csv_lun_key(CLAIM + 1, 1, paths == 1);
		char text[24];

		assert_int_equal(host[2]->ops->pr_register(host[2], k), CSV_OK);
		snprintf(text, sizeof(text), "0x%016llx", (unsigned long long)k);
		assert_int_equal(take(0, 9, &why), CSV_BUSY);
		assert_non_null(strstr(why.text, text));
		csv_why_init(&why);
		assert_int_equal(csv_lun_may_take(host[0], key(9), &why), CSV_BUSY);
		assert_int_equal(fake_key(&lun, 0, 0), 0);
		assert_int_equal(fake_key(&lun, 2, 0), k);
	}
	assert_int_equal(host[2]->ops->pr_register(host[2], 0), CSV_OK);
	assert_int_equal(csv_lun_may_take(host[0], key(9), &why), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), 0); /* it only looked */
}

/* PREEMPT AND ABORT is refused, as by tgtd: the LUN is reset instead. */
static void test_target_without_abort(void **state)
{
	struct csv_why why;

	lun.refuse_abort = true;
	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(take(1, 2, &why), CSV_OK);
	assert_int_equal(lun.host[1].resets, 1);
	assert_int_equal(write_as(0), CSV_CONFLICT);
}

static void test_release(void **state)
{
	struct csv_why why;

	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(csv_lun_release(host[0], key(1), &why), CSV_OK);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
	assert_int_equal(fake_key(&lun, 0, 1), 0);
	assert_int_equal(csv_lun_release(host[0], key(1), &why), CSV_OK);
	assert_int_equal(take(0, 3, &why), CSV_OK);
	assert_int_equal(csv_lun_release(host[0], key(2), &why), CSV_OK); /* an old one: the new one stays */
	assert_int_equal(write_as(0), CSV_OK);
}

/* ---- all at once ------------------------------------------------------------------------------- */

struct taker {
	pthread_t thread;
	unsigned n;
	uint32_t epoch;
	enum csv_err err;
};

static void *taker_run(void *arg)
{
	struct taker *t = arg;
	struct csv_why why;

	t->err = take(t->n, t->epoch, &why);
	return NULL;
}

/* In whatever order their commands come: the last epoch has it in the end, alone, and was told so. */
static void test_race(void **state)
{
	struct taker t[HOSTS];
	uint32_t epoch = 1;

	for (unsigned round = 0; round < 300; round++, epoch += HOSTS) {
		for (unsigned n = 0; n < HOSTS; n++) {
			t[n] = (struct taker){ .n = n, .epoch = epoch + (n + round) % HOSTS };
			assert_int_equal(pthread_create(&t[n].thread, NULL, taker_run, &t[n]), 0);
		}
		for (unsigned n = 0; n < HOSTS; n++)
			pthread_join(t[n].thread, NULL);
		for (unsigned n = 0; n < HOSTS; n++) {
			bool last = t[n].epoch == epoch + HOSTS - 1;

			if (last)
				assert_int_equal(t[n].err, CSV_OK);
			assert_int_equal(fake_key(&lun, n, 0), last ? key(t[n].epoch) : 0);
			assert_int_equal(fake_key(&lun, n, paths - 1), last ? key(t[n].epoch) : 0);
			assert_int_equal(write_as(n), last ? CSV_OK : CSV_CONFLICT);
		}
	}
}

/* ---- a target that forgets --------------------------------------------------------------------- */

static enum csv_err renew(unsigned n, uint32_t epoch, bool *renewed)
{
	struct csv_why why;

	csv_why_init(&why);
	return csv_lun_renew(host[n], key(epoch), renewed, &why);
}

static void test_renew(void **state)
{
	struct csv_why why;
	bool renewed;

	lun.refuse_aptpl = true;
	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	assert_false(renewed);
	fake_power_cut(&lun);
	assert_int_equal(write_as(1), CSV_OK); /* nobody is kept out */
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	assert_true(renewed);
	assert_int_equal(write_as(1), CSV_CONFLICT);
	assert_int_equal(write_as(0), CSV_OK);
	/* The kernel has logged in anew, and the old session has the reservation. */
	fake_new_session(&lun, 0, 0);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	assert_true(renewed);
	assert_int_equal(write_as(0), CSV_OK);
	assert_int_equal(lun.host[0].resets, 0); /* the VM's own requests live */
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	assert_false(renewed);
}

/* Fenced, or handed over: whatever the one before does late, the VM of the one behind writes alone. */
static void test_late_renewal(void **state)
{
	struct csv_why why;
	bool renewed;

	lun.refuse_aptpl = true;
	assert_int_equal(take(0, 1, &why), CSV_OK);
	fake_power_cut(&lun);
	assert_int_equal(take(1, 2, &why), CSV_OK);
	/* Each command of it, as if it had looked before the other one came. */
	assert_int_equal(host[0]->ops->pr_register(host[0], key(1)), CSV_OK);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(host[0]->ops->pr_reserve(host[0], key(1), CSV_PR_WRITE_EXCLUSIVE), CSV_CONFLICT);
	assert_int_equal(host[0]->ops->pr_preempt(host[0], key(1), key(1), CSV_PR_WRITE_EXCLUSIVE, NULL), CSV_OK);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(write_as(1), CSV_OK);
	assert_int_equal(renew(0, 1, &renewed), CSV_STALE);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	/* It was first after a restart, and has it: the right one takes it back. */
	fake_power_cut(&lun);
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	assert_int_equal(renew(1, 2, &renewed), CSV_OK);
	assert_true(renewed);
	assert_int_equal(write_as(0), CSV_CONFLICT);
	assert_int_equal(write_as(1), CSV_OK);
	/* Strangers are left alone. */
	fake_power_cut(&lun);
	assert_int_equal(host[2]->ops->pr_register(host[2], 0x1234), CSV_OK);
	assert_int_equal(renew(1, 2, &renewed), CSV_BUSY);
	assert_int_equal(fake_key(&lun, 1, 0), 0);
}

/* Registering would be the right to write: not done, but told. */
static void test_several_paths(void **state)
{
	struct csv_why why;
	bool renewed;

	lun.refuse_aptpl = true;
	assert_int_equal(take(0, 1, &why), CSV_OK);
	assert_int_equal(renew(0, 1, &renewed), CSV_OK);
	fake_power_cut(&lun);
	assert_int_equal(renew(0, 1, &renewed), CSV_NOTSUP);
	assert_int_equal(fake_key(&lun, 0, 0), 0);
}

/* ---- which device ------------------------------------------------------------------------------ */

static char sys[] = "/tmp/csv-lun-XXXXXX";

static void put(const char *path, const void *data, size_t len)
{
	char full[512], *slash;
	FILE *f;

	snprintf(full, sizeof(full), "%s/%s", sys, path);
	for (slash = full + strlen(sys) + 1; (slash = strchr(slash, '/')); *slash++ = '/') {
		*slash = 0;
		assert_true(!mkdir(full, 0700) || errno == EEXIST);
	}
	f = fopen(full, "w");
	assert_non_null(f);
	assert_int_equal(fwrite(data, 1, len, f), len);
	fclose(f);
}

static const uint8_t naa[] = { 0, 0x83, 0, 12, 1, 3, 0, 8, 0x60, 1, 0x40, 0x5a, 1, 2, 3, 4 };
static const uint8_t serial[] = { 0, 0x80, 0, 6, ' ', 's', '-', '1', ' ', ' ' };
#define ID "naa.6001405a01020304 s-1"

static void disk(const char *name, bool same)
{
	uint8_t page[sizeof(serial)];
	char path[128];

	memcpy(page, serial, sizeof(page));
	page[7] = same ? '1' : '2';
	snprintf(path, sizeof(path), "block/%s/device/vpd_pg83", name);
	put(path, naa, sizeof(naa));
	snprintf(path, sizeof(path), "block/%s/device/vpd_pg80", name);
	put(path, page, sizeof(page));
}

static void test_find(void **state)
{
	char path[PATH_MAX], remove[64];
	struct csv_why why;

	assert_non_null(mkdtemp(sys));
	csv_why_init(&why);
	assert_int_equal(csv_lun_find(sys, ID, path, &why), CSV_NOENT);
	disk("sda", false); /* a small target's names: only the serial number tells them apart */
	disk("sdb", true);
	put("block/vda/size", "1", 1);
	assert_int_equal(csv_lun_find(sys, ID, path, &why), CSV_OK);
	assert_string_equal(path, "/dev/sdb");
	assert_true(csv_lun_has_one_path(sys, ID));
	disk("sdc", true);
	csv_why_init(&why);
	assert_int_equal(csv_lun_find(sys, ID, path, &why), CSV_NOTSUP);
	assert_non_null(strstr(why.hint, "multipath"));
	put("block/sdb/holders/dm-3", "", 0);
	put("block/sdc/holders/dm-3", "", 0);
	put("block/dm-3/dm/uuid", "mpath-36001405\n", 15);
	assert_int_equal(csv_lun_find(sys, ID, path, &why), CSV_OK);
	assert_string_equal(path, "/dev/dm-3");
	assert_false(csv_lun_has_one_path(sys, ID));
	put("block/dm-3/dm/uuid", "LVM-x\n", 6); /* a volume group on one of the paths */
	assert_int_equal(csv_lun_find(sys, ID, path, &why), CSV_NOTSUP);
	snprintf(remove, sizeof(remove), "rm -rf %s", sys);
	assert_int_equal(system(remove), 0);
}

/* The same name by asking the LUN itself. */
static uint8_t told[255];
static size_t told_len;

static enum csv_err answer(struct csv_bdev *dev, struct csv_scsi_cmd *cmd)
{
	bool name = cmd->cdb[2] == 0x83;

	cmd->moved = name ? sizeof(naa) : told_len;
	cmd->status = CSV_SAM_GOOD;
	memcpy(cmd->data, name ? naa : told, cmd->moved);
	return CSV_OK;
}

static void test_identify(void **state)
{
	static const struct csv_bdev_ops ops = { .name = "test", .scsi = answer };
	static const struct csv_bdev_ops mute = { .name = "mute" };
	struct csv_bdev dev = { .ops = &ops }, file = { .ops = &mute };
	char id[CSV_LUN_ID_SIZE];
	struct csv_why why;

	csv_why_init(&why);
	memcpy(told, serial, sizeof(serial));
	told_len = sizeof(serial);
	assert_int_equal(csv_lun_identify(&dev, id, &why), CSV_OK);
	assert_string_equal(id, ID);
	/* Lengths are not believed, and a serial number has no end. */
	memset(told, 0xff, sizeof(told));
	told[1] = 0x80;
	for (told_len = 0; told_len <= sizeof(told); told_len++) {
		assert_int_equal(csv_lun_identify(&dev, id, &why), CSV_OK);
		assert_int_equal(strncmp(id, ID, 20), 0);
		assert_true(strlen(id) < sizeof(id));
	}
	assert_int_equal(csv_lun_identify(&file, id, &why), CSV_NOTSUP);
}

#define T(name) cmocka_unit_test_setup_teardown(name, up, down)
#define ONE(name) cmocka_unit_test_setup_teardown(name, up_one, down)

int main(void)
{
	const struct CMUnitTest several[] = {
		T(test_moves),	   T(test_same_node_again),	 T(test_late_taker),
		T(test_strangers), T(test_target_without_abort), T(test_release),
		T(test_race),	   T(test_several_paths),
	};
	const struct CMUnitTest one[] = {
		ONE(test_moves),
		ONE(test_same_node_again),
		ONE(test_late_taker),
		ONE(test_strangers),
		ONE(test_target_without_abort),
		ONE(test_release),
		ONE(test_race),
		ONE(test_renew),
		ONE(test_late_renewal),
		cmocka_unit_test(test_find),
		cmocka_unit_test(test_identify),
	};

	return cmocka_run_group_tests_name("lun: taking, several paths", several, NULL, NULL) +
	       cmocka_run_group_tests_name("lun: taking, one path", one, NULL, NULL);
}
