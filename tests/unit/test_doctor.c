/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvadm doctor finds in the host's settings. The files are in a root directory of the test's own. */
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>
#include <cmocka.h>

#include "lib/text/json.h"
#include "tools/csvadm/doctor/doctor.h"
#include "tools/csvadm/setup/etc.h"

#define QEMU_CONF "/etc/libvirt/qemu.conf"
#define LIBS "/usr/lib/x86_64-linux-gnu/"
#define LOCKS "  lock_manager=\"csv\"\n"

static int real_root;

static int enter_empty_root(void **state)
{
	if (unshare(CLONE_NEWNS) || mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL))
		return -1;
	real_root = open("/", O_RDONLY | O_CLOEXEC);
	return mount("tmpfs", "/tmp", "tmpfs", 0, NULL) || chroot("/tmp") || chdir("/");
}

static int leave_root(void **state)
{
	return fchdir(real_root) || chroot(".") || close(real_root) || umount("/tmp");
}

static void put(const char *path, const char *text)
{
	assert_int_equal(csv_etc_write(path, text, strlen(text), 0755, NULL), CSV_OK);
}

/* `expected` lists the findings that are not ok, each as "STATUS:CHECK ". */
static void assert_findings(const char *qemu_conf, const char *expected)
{
	struct csv_doctor d = { .findings = json_array(),
				.dirs = json_pack("{sb}", "/csv/vol1", 1),
				.area = "libvirt" };
	char found[256] = "";

	if (qemu_conf)
		put(QEMU_CONF, qemu_conf);
	csv_doctor_libvirt(&d);
	for (size_t i = 0; i < json_array_size(d.findings); i++) {
		const json_t *f = json_array_get(d.findings, i);

		if (*csv_json_text(f, "fix"))
			snprintf(found + strlen(found), sizeof(found) - strlen(found), "%s:%s ",
				 csv_json_text(f, "status"), csv_json_text(f, "check"));
	}
	json_decref(d.findings);
	json_decref(d.dirs);
	assert_string_equal(found, expected);
}

static unsigned aio_warnings(const char *limit, const char *used)
{
	struct csv_doctor d = { .findings = json_array(), .area = "node" };

	put("/proc/sys/fs/aio-max-nr", limit);
	put("/proc/sys/fs/aio-nr", used);
	csv_doctor_aio(&d);
	json_decref(d.findings);
	return d.count[CSV_WARNING];
}

static void test_aio(void **state)
{
	assert_int_equal(aio_warnings("65536\n", "49152\n"), 0);
	assert_int_equal(aio_warnings("65536\n", "51200\n"), 1);
	assert_int_equal(aio_warnings("4194304\n", "2097152\n"), 0);
	assert_int_equal(aio_warnings("", ""), 0);
}

static void test_libvirt(void **state)
{
	assert_findings(NULL, "");
	put(LIBS "libvirt.so.0.9000.0", "");
	assert_findings("#" LOCKS, "warning:lock-manager ");
	put("/etc/libvirt/qemu/web1.xml", "<source file='/csv/vol1/web1.img'/>");
	assert_findings(LOCKS "lock_manager = \"csvx\"", "error:lock-manager ");
	assert_findings(LOCKS, "error:lock-manager error:hook ");
	put(LIBS "libvirt/lock-driver/csv.so", "");
	put("/etc/libvirt/hooks/qemu.d/csvfs", "");
	assert_findings(LOCKS, "");
	assert_findings(LOCKS "dynamic_ownership = 0\n", "warning:ownership ");
	assert_findings(LOCKS "dynamic_ownership = 0\nuser = \"root\"\n", "");

	assert_int_equal(rename(LIBS "libvirt.so.0.9000.0", LIBS "libvirt.so.0.11003.0"), 0);
	put("/csv/vol1/file", "");
	put("/csv/vol/file", "");
	assert_findings(LOCKS, "warning:shared-filesystems ");
	assert_findings(LOCKS "shared_filesystems = [\"/csv/vol\"]\nx = \"/csv\"", "warning:shared-filesystems ");
	assert_findings(LOCKS "shared_filesystems = [\"/gone\", \"/csv\"]", "warning:shared-filesystems ");
	assert_findings(LOCKS "shared_filesystems = [\n  \"/etc\", # it's first\n  \"/csv/\"\n]", "");

	put("/sys/module/apparmor/parameters/enabled", "Y\n");
	put("/etc/apparmor.d/local/usr.sbin.libvirtd", "/usr/local/sbin/csv-vm-launch PUx,\n");
	assert_findings(NULL, "warning:apparmor ");
	put("/etc/apparmor.d/local/usr.lib.libvirt.virt-aa-helper", "# volumes\n/csv/** rk,\n");
	assert_findings(NULL, "");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_aio, enter_empty_root, leave_root),
		cmocka_unit_test_setup_teardown(test_libvirt, enter_empty_root, leave_root),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
