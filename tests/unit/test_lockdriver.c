/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Our description of libvirt's lock manager interface against libvirt itself: the plugin that it ships is looked at and
 * called, and ours is given to it to be refused.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <dlfcn.h>
#include <glob.h>
#include <link.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "migrate/libvirt/conf.h"
#include "migrate/libvirt/lockdriver.h"

static struct vlock_param params[] = {
	{ .type = VLOCK_UUID, .key = "uuid", .value.uuid = { 0x11, 0x22, [15] = 0x99 } },
	{ .type = VLOCK_STRING, .key = "name", .value.s = "web1" },
	{ .type = VLOCK_UINT, .key = "id", .value.u = 7 },
	{ .type = VLOCK_UINT, .key = "pid", .value.u = 1 },
	{ .type = VLOCK_CSTRING, .key = "uri", .value.s = "qemu:///system" },
};
#define NPARAMS (sizeof(params) / sizeof(params[0]))

static struct vlock_driver *shipped;

/* Before libvirt is loaded: the plugin in a program that is no libvirt. */
static void test_without_libvirt(void **state)
{
	assert_int_equal(virLockDriverImpl.init(VLOCK_VERSION, "/nowhere/qemu-csv.conf", 0), -1);
}

/* The library first and for all, as in libvirtd. */
static void load(void)
{
	void *lib, *plugin;
	int (*begin)(void);
	glob_t g;

	if (shipped)
		return;
	assert_int_equal(glob("/usr/lib/*/libvirt/lock-driver/lockd.so", 0, NULL, &g), 0);
	lib = dlopen("libvirt.so.0", RTLD_NOW | RTLD_GLOBAL);
	if (!lib)
		fail_msg("%s", dlerror());
	*(void **)&begin = dlsym(lib, "virInitialize");
	assert_non_null(begin);
	assert_int_equal(begin(), 0);
	plugin = dlopen(g.gl_pathv[0], RTLD_NOW | RTLD_LOCAL);
	if (!plugin)
		fail_msg("%s", dlerror());
	globfree(&g);
	shipped = dlsym(plugin, "virLockDriverImpl");
	assert_non_null(shipped);
}

static void test_layout(void **state)
{
	const struct vlock_driver *ours = &virLockDriverImpl;
	const size_t first = offsetof(struct vlock_driver, init);
	const ElfW(Sym) * sym;
	Dl_info info;

	load();
	assert_int_not_equal(dladdr1(shipped, &info, (void **)&sym, RTLD_DL_SYMENT), 0);
	assert_int_equal(sym->st_size, sizeof(*ours));
	assert_int_equal(shipped->version, ours->version);
	assert_int_equal(shipped->flags, 0);
	for (size_t at = first; at < sizeof(*ours); at += sizeof(void *)) {
		void *theirs, *mine;

		memcpy(&theirs, (const char *)shipped + at, sizeof(theirs));
		memcpy(&mine, (const char *)ours + at, sizeof(mine));
		assert_non_null(theirs);
		assert_non_null(mine);
		assert_int_not_equal(dladdr(theirs, &info), 0); /* a function of that file, no figure */
		assert_non_null(strstr(info.dli_fname, "lockd.so"));
	}
}

/* The shipped plugin understands our parameters, and finds wrong what it has to. */
static void test_calls(void **state)
{
	struct vlock l = { 0 };
	struct vlock_param unknown = { .type = VLOCK_INT, .key = "shoe size" };
	char *text = NULL;

	load();
	l.driver = shipped;
	assert_int_equal(shipped->init(VLOCK_VERSION, "/nowhere/qemu-lockd.conf", 0), 0);
	assert_int_equal(shipped->make(&l, VLOCK_OBJECT_DOMAIN, 1, &unknown, 0), -1);
	assert_int_equal(shipped->make(&l, VLOCK_OBJECT_DOMAIN + 1, NPARAMS, params, 0), -1);
	assert_int_equal(shipped->make(&l, VLOCK_OBJECT_DOMAIN, NPARAMS, params, VLOCK_MAKE_STARTED), 0);
	assert_non_null(l.own);
	assert_int_equal(shipped->add(&l, VLOCK_DISK, "/disk", 0, NULL, VLOCK_READONLY), 0);
	assert_int_equal(shipped->add(&l, VLOCK_DISK, "/disk", NPARAMS, params, 0), -1);
	assert_int_equal(shipped->add(&l, VLOCK_DISK, "/disk", 0, NULL, 0), 0);
	assert_int_equal(shipped->inquire(&l, &text, 0), 0);
	assert_null(text);
	shipped->drop(&l);
	assert_null(l.own);
	assert_int_equal(shipped->deinit(), 0);
}

static const char *last_error(void)
{
	const char *(*get)(void);

	*(void **)&get = dlsym(RTLD_DEFAULT, "virGetLastErrorMessage");
	assert_non_null(get);
	return get();
}

static void test_series(void **state)
{
	load();
	assert_int_equal(virLockDriverImpl.init(VLOCK_VERSION, "/nowhere/qemu-csv.conf", 0), 0);
	assert_int_equal(virLockDriverImpl.init(VLOCK_VERSION + 1000000, "/nowhere/qemu-csv.conf", 0), -1);
	assert_non_null(
	    strstr(last_error(), "has version 2 of the lock manager interface, and csv.so needs version 1"));
	assert_int_equal(virLockDriverImpl.init(VLOCK_VERSION + 1000, "/nowhere/qemu-csv.conf", 0), 0);
}

/* Disks that are not on csvfs are nobody's concern, with or without csvlockd. */
static void test_other_disks(void **state)
{
	struct vlock l = { .driver = &virLockDriverImpl };
	char *text = NULL;

	load();
	setenv("CSV_RUN_DIR", "/nowhere", 1);
	assert_int_equal(virLockDriverImpl.init(VLOCK_VERSION, "/nowhere/qemu-csv.conf", 0), 0);
	assert_int_equal(virLockDriverImpl.make(&l, VLOCK_OBJECT_DOMAIN, NPARAMS, params, VLOCK_MAKE_STARTED), 0);
	assert_int_equal(virLockDriverImpl.add(&l, VLOCK_LEASE, "key", 0, NULL, 0), -1);
	assert_non_null(strstr(last_error(), "<lease> is for other lock managers"));
	assert_int_equal(virLockDriverImpl.add(&l, VLOCK_DISK, "/dev/null", 0, NULL, 0), 0);
	assert_int_equal(virLockDriverImpl.acquire(&l, NULL, VLOCK_REGISTER_ONLY | VLOCK_RESTRICT, 0, NULL), 0);
	assert_int_equal(virLockDriverImpl.acquire(&l, NULL, 0, 0, NULL), 0);
	assert_int_equal(virLockDriverImpl.release(&l, NULL, 0), 0);
	assert_int_equal(virLockDriverImpl.release(&l, &text, 0), 0);
	assert_null(text);
	virLockDriverImpl.drop(&l);
	unsetenv("CSV_RUN_DIR");
}

static void test_names(void **state)
{
	static const char uuid[] = "11220000-0000-0000-0000-000000000099";
	char vm[CSV_VMNAME_MAX + 1], longest[CSV_VMNAME_MAX + 2];

	csv_domain_name("web1", uuid, vm);
	assert_string_equal(vm, "web1");
	csv_domain_name("a/b", uuid, vm);
	assert_string_equal(vm, uuid);
	csv_domain_name("..", uuid, vm);
	assert_string_equal(vm, uuid);
	memset(longest, 'x', sizeof(longest));
	longest[CSV_VMNAME_MAX + 1] = 0;
	csv_domain_name(longest, uuid, vm);
	assert_string_equal(vm, uuid);
	longest[CSV_VMNAME_MAX] = 0;
	csv_domain_name(longest, uuid, vm);
	assert_string_equal(vm, longest);
}

static enum csv_err read_conf(const char *text, struct csv_domain_conf *conf, struct csv_why *why)
{
	char path[] = "/tmp/csv-conf-XXXXXX";
	int fd = mkstemp(path);
	enum csv_err err;

	assert_true(fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text));
	close(fd);
	csv_why_init(why);
	err = csv_domain_conf_read(path, conf, why);
	unlink(path);
	return err;
}

static void test_conf(void **state)
{
	struct csv_domain_conf conf;
	struct csv_why why;

	assert_int_equal(csv_domain_conf_read("/nowhere/qemu-csv.conf", &conf, &why), CSV_OK);
	assert_int_equal(conf.decide_ms, (int)CSV_DECIDE_S * 1000);
	assert_string_equal(conf.run_dir, "");
	assert_int_equal(read_conf("# ours\nrun_dir = \"/run/other\"\ndecide_seconds = 5\n", &conf, &why), CSV_OK);
	assert_string_equal(conf.run_dir, "/run/other");
	assert_int_equal(conf.decide_ms, 5000);
	assert_int_equal(read_conf("\ndecide_seconds = 0\n", &conf, &why), CSV_INVAL);
	assert_non_null(strstr(why.text, "line 2: decide_seconds = 0 is not a number from 1 to 3600"));
	assert_int_equal(read_conf("\xef\xbb\xbfRun_Dir = /run/a # b\r\n  decide_seconds = '7'\r\n", &conf, &why),
			 CSV_OK);
	assert_string_equal(conf.run_dir, "/run/a");
	assert_int_equal(conf.decide_ms, 7000);
	assert_int_equal(read_conf("run_dir = other\n", &conf, &why), CSV_INVAL);
	assert_non_null(strstr(why.text, "is not an absolute path"));
	assert_int_equal(read_conf("decide_second = 5\n", &conf, &why), CSV_INVAL);
	assert_non_null(strstr(why.text, "is not known here"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_without_libvirt),
		cmocka_unit_test(test_layout),
		cmocka_unit_test(test_calls),
		cmocka_unit_test(test_series),
		cmocka_unit_test(test_other_disks),
		cmocka_unit_test(test_names),
		cmocka_unit_test(test_conf),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
