/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What lib reads from the host: the mount table, processes and the run directory. */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/base/clock.h"
#include "lib/host/mount_table.h"
#include "lib/host/process.h"
#include "lib/host/rundir.h"

#define DIR_NAME "/tmp/a b\t\\040\n"
#define LUN "/dev/disk/by-id/a b=c"
#define HANG_S 60

/* Nobody reads /dev/fuse here, so any request to the mount waits until the alarm ends the test. */
static void test_the_table_is_read_while_a_volume_hangs(void **state)
{
	int fuse = open("/dev/fuse", O_RDWR | O_CLOEXEC);
	const pid_t readers[] = { 0, getpid() };
	char options[64];
	struct statx st;

	assert_true(fuse >= 0);
	assert_int_equal(unshare(CLONE_NEWNS), 0);
	assert_int_equal(mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL), 0);
	assert_int_equal(mount("", "/tmp", "tmpfs", 0, NULL), 0);
	assert_int_equal(mkdir(DIR_NAME, 0700), 0);
	assert_int_equal(mount("below", DIR_NAME, "tmpfs", 0, NULL), 0);
	snprintf(options, sizeof(options), "fd=%d,rootmode=40000,user_id=0,group_id=0", fuse);
	assert_int_equal(mount(LUN, DIR_NAME, CSV_MOUNT_TYPE, 0, options), 0);
	alarm(HANG_S);
	assert_int_equal(statx(AT_FDCWD, DIR_NAME, AT_STATX_DONT_SYNC, 0, &st), 0);
	for (size_t i = 0; i < 2; i++) {
		struct csv_mount_table *table = csv_mount_table_read(readers[i]);
		const struct csv_mount_entry *m;
		unsigned found = 0;

		while ((m = csv_mount_table_next(table))) {
			if (strcmp(m->dir, DIR_NAME) != 0)
				continue;
			assert_string_equal(m->source, found ? LUN : "below");
			assert_int_equal(m->csvfs, found == 1);
			assert_int_equal(m->id == st.stx_mnt_id, m->csvfs);
			assert_int_equal(m->device == makedev(st.stx_dev_major, st.stx_dev_minor), m->csvfs);
			found++;
		}
		csv_mount_table_free(table);
		assert_int_equal(found, 2);
	}
	alarm(0);
	close(fuse);
	assert_int_equal(umount2("/tmp", MNT_DETACH), 0);
}

static void test_a_missing_process_has_no_mounts_and_no_start(void **state)
{
	const pid_t nobody = INT32_MAX;
	struct csv_process p;

	assert_null(csv_mount_table_read(nobody));
	assert_null(csv_mount_table_next(NULL));
	assert_false(csv_process_read(nobody, &p));
	assert_int_equal(csv_process_start(nobody), 0);
	assert_true(csv_process_has_ended(nobody));
}

static void test_the_name_of_a_process_cannot_pose_as_its_fields(void **state)
{
	uint64_t start = csv_process_start(getpid());
	struct csv_process p;

	assert_in_range(start, 1, csv_clock_ns(CLOCK_BOOTTIME) / (CSV_NS_PER_S / (uint64_t)sysconf(_SC_CLK_TCK)));
	assert_int_equal(prctl(PR_SET_NAME, "a) Z 1 \n) Z 2"), 0);
	assert_true(csv_process_read(getpid(), &p));
	assert_int_equal(p.parent, getppid());
	assert_int_equal(p.start, start);
	assert_false(p.ended);
}

static void test_run_directory(void **state)
{
	setenv("CSV_RUN_DIR", "/set", 1);
	assert_string_equal(csv_run_dir("/given"), "/given");
	assert_string_equal(csv_run_dir(NULL), "/set");
	setenv("CSV_RUN_DIR", "", 1);
	assert_string_equal(csv_run_dir(NULL), "/run/csvfs");
	unsetenv("CSV_RUN_DIR");
	assert_string_equal(csv_run_dir(NULL), "/run/csvfs");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_table_is_read_while_a_volume_hangs),
		cmocka_unit_test(test_a_missing_process_has_no_mounts_and_no_start),
		cmocka_unit_test(test_the_name_of_a_process_cannot_pose_as_its_fields),
		cmocka_unit_test(test_run_directory),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
