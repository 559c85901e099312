/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The edits of corosync.conf and fstab keep everything that is not theirs, and disks get stable names. */
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>
#include <cmocka.h>

#include "tools/csvadm/setup/coroconf.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/fstab.h"
#include "tools/csvadm/setup/lun.h"
#include "tools/csvadm/setup/settings.h"

/* Replaces *text by its next version, and parses that. */
static void change(char **text, struct csv_coroconf *conf, const struct csv_coro_node *added)
{
	char *next = csv_coroconf_change(*text, conf, added);

	free(*text);
	*text = next;
	assert_true(csv_coroconf_parse(next, conf));
}

static void test_two_node_follows_the_node_count(void **state)
{
	struct csv_coro_node node = { .id = 1, .name = "n1", .address = { "fd00::1" } };
	char *text = csv_coroconf_create("debian", "0123", &node);
	struct csv_coroconf conf;

	assert_true(csv_coroconf_parse(text, &conf));
	assert_true(conf.managed && conf.encrypted && !conf.two_node && !csv_coroconf_is_sample(&conf));
	assert_string_equal(conf.node[0].address[0], "fd00::1");
	for (node.id = 2; node.id <= 4; node.id++) {
		snprintf(node.name, sizeof(node.name), "n%u", node.id);
		change(&text, &conf, &node);
		assert_int_equal(conf.count, node.id);
		assert_int_equal(conf.version, node.id);
		assert_int_equal(conf.two_node, conf.count == 2);
	}
	for (unsigned left = 3; left >= 1; left--) {
		conf.node[0].removed = true;
		change(&text, &conf, NULL);
		assert_int_equal(conf.count, left);
		assert_int_equal(conf.node[0].id, 5 - left);
		assert_int_equal(conf.two_node, left == 2);
	}
	assert_non_null(csv_coroconf_find(&conf, "n4"));
	free(text);
}

static void test_administrators_settings_survive(void **state)
{
	char *text = strdup("totem {\n\t# slow: network {\n\ttoken: 5000\n\tcluster_name: hv\n}\n"
			    "nodelist {\n\tnode {\n\t\tname: a\n\t\tnodeid: 7\n\t\tring0_addr: x\n\t\tring1_addr: y\n"
			    "\t\tquorum_votes: 1\n\t}\n}\n"
			    "quorum {\n\texpected_votes: 1\n\tdevice {\n\t\tmodel: net\n\t}\n}");
	struct csv_coro_node node = { .id = 8, .name = "b", .address = { "v", "w" } };
	struct csv_coroconf conf;

	assert_true(csv_coroconf_parse(text, &conf));
	assert_false(conf.managed);
	change(&text, &conf, &node);
	assert_string_equal(
	    text,
	    "totem {\n\t# slow: network {\n\ttoken: 5000\n\tcluster_name: hv\n    config_version: 1\n}\n"
	    "nodelist {\n\tnode {\n\t\tname: a\n\t\tnodeid: 7\n\t\tring0_addr: x\n\t\tring1_addr: y\n"
	    "\t\tquorum_votes: 1\n\t}\n"
	    "    node {\n        nodeid: 8\n        name: b\n        ring0_addr: v\n        ring1_addr: w\n    }\n}\n"
	    "quorum {\n\tdevice {\n\t\tmodel: net\n\t}\n}");
	free(text);
}

static void test_only_the_loopback_example_is_the_sample(void **state)
{
	static const struct {
		const char *name, *address;
		bool sample;
	} cases[] = { { "debian", "127.0.0.1", true }, { "debian", "10.0.0.1", false }, { "hv", "127.0.0.1", false } };
	struct csv_coroconf conf;
	char text[200];

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		snprintf(text, sizeof(text), "totem {\ncluster_name: %s\n}\nnodelist {\nnode {\nring0_addr: %s\n}\n}\n",
			 cases[i].name, cases[i].address);
		assert_true(csv_coroconf_parse(text, &conf));
		assert_int_equal(csv_coroconf_is_sample(&conf), cases[i].sample);
	}
	assert_false(csv_coroconf_parse("totem {\n", &conf));
	assert_false(csv_coroconf_parse("}\n", &conf));
	assert_false(csv_coroconf_parse("totem\n", &conf));
}

static void test_fstab_round_trip(void **state)
{
	static const char before[] = "  # /a /b csvfs x\n\nUUID=1\t/home/  ext4 defaults 0 2";
	struct csv_fstab_entry entry = { .source = "/a b", .dir = "/t\tn\nb\\040#\xc3\xa4" }, read;
	const char *rest;
	char *text, *without;

	assert_true(csv_fstab_set_options(&entry, "noauto,takeover,nofail,,path_timeout=60," CSV_FSTAB_REQUIRES_LOCKD));
	text = csv_fstab_replace(before, NULL, &entry);
	assert_string_equal(text + strlen(before),
			    "\n/a\\040b /t\\011n\\012b\\134040#\xc3\xa4 csvfs nofail,path_timeout=60,_netdev 0 0\n");
	rest = text;
	assert_true(csv_fstab_next(&rest, &read) && !read.csvfs);
	assert_string_equal(read.dir, "/home");
	assert_true(csv_fstab_next(&rest, &read) && read.csvfs);
	assert_string_equal(read.source, entry.source);
	assert_string_equal(read.dir, entry.dir);
	without = csv_fstab_replace(text, &read, NULL);
	assert_memory_equal(without, before, strlen(before));
	assert_string_equal(without + strlen(before), "\n");
	assert_false(csv_fstab_next(&rest, &read));
	free(without);
	free(text);
}

static void test_fstab_lines_as_people_type_them(void **state)
{
	static const char *const options[] = { "lock=local", "b,a,ro", "", "x" };
	const char *rest = "two fields\n \t\r\n"
			   "LABEL=a /m csvfs lock=local # no numbers\n"
			   "\tLABEL=a\t/m//\tfuse.csvfs\tb,a,ro\r\n"
			   "LABEL=a /m csvfs\r\n"
			   "LABEL=a /m csvfs x 0 0 # no line break";
	struct csv_fstab_entry entry;

	for (size_t i = 0; i < sizeof(options) / sizeof(*options); i++) {
		assert_true(csv_fstab_next(&rest, &entry) && entry.csvfs);
		assert_string_equal(entry.source, "LABEL=a");
		assert_string_equal(entry.dir, "/m");
		assert_string_equal(entry.options, options[i]);
	}
	assert_false(csv_fstab_next(&rest, &entry));
}

static void test_a_value_below_its_key_is_replaced_too(void **state)
{
	static const char before[] = "[migration]\naddress =\n    10.0.0.1\n# mine\n[node]\ngroup =\n    kvm\n";
	char path[] = "/tmp/csvfs-conf-XXXXXX", *text;
	int fd = mkstemp(path);

	assert_int_equal(write(fd, before, strlen(before)), strlen(before));
	assert_false(close(fd) || setenv("CSV_CONFIG", path, 1));
	assert_int_equal(csv_settings_write(&(struct csv_migration_conf){ "10.0.0.2", "yes" }, NULL), CSV_OK);
	assert_int_equal(csv_etc_read(path, &text, NULL, NULL), CSV_OK);
	assert_false(unlink(path) || unsetenv("CSV_CONFIG"));
	assert_string_equal(text, "[migration]\naddress = 10.0.0.2\ntls = yes\n# mine\n[node]\ngroup =\n    kvm\n");
	free(text);
}

static void assert_stable_name(const char *lun, const char *expected)
{
	char name[PATH_MAX];

	assert_int_equal(csv_lun_stable_name(lun, name, NULL), expected ? CSV_OK : CSV_NOENT);
	if (expected)
		assert_string_equal(name, expected);
}

/* The device nodes are in a /dev of the test's own, and are never opened. */
static void test_disks_get_stable_names(void **state)
{
	assert_int_equal(unshare(CLONE_NEWNS), 0);
	assert_int_equal(mount("none", "/", "none", MS_REC | MS_PRIVATE, NULL), 0);
	assert_int_equal(mount("tmpfs", "/dev", "tmpfs", MS_NODEV, NULL), 0);
	assert_false(mkdir("/dev/disk", 0755) || mkdir("/dev/disk/by-id", 0755) || chdir("/dev/disk/by-id"));
	assert_false(mknod("/dev/sdb", S_IFBLK, makedev(240, 1)) || mknod("/dev/sdc", S_IFBLK, makedev(240, 2)) ||
		     mknod("/dev/dm-0", S_IFBLK, makedev(240, 3)));
	assert_false(symlink("../../sdb", "scsi-SIET_1") || symlink("../../sdb", "wwn-0x61") ||
		     symlink("../../dm-0", "wwn-0x62") || symlink("../../dm-0", "dm-name-mpatha") ||
		     symlink("../../dm-0", "dm-uuid-mpath-362"));
	assert_stable_name("/dev/sdb", "/dev/disk/by-id/wwn-0x61");
	assert_stable_name("scsi-SIET_1", "/dev/disk/by-id/wwn-0x61");
	assert_stable_name("/dev/dm-0", "/dev/disk/by-id/dm-uuid-mpath-362");
	assert_stable_name("/dev/sdc", NULL);
	assert_stable_name("/dev/sdd", NULL);
	assert_stable_name("iscsi://host/iqn.x/1?chap=san", "iscsi://host/iqn.x/1?chap=san");
	assert_false(chdir("/") || umount("/dev"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_two_node_follows_the_node_count),
		cmocka_unit_test(test_administrators_settings_survive),
		cmocka_unit_test(test_only_the_loopback_example_is_the_sample),
		cmocka_unit_test(test_fstab_round_trip),
		cmocka_unit_test(test_fstab_lines_as_people_type_them),
		cmocka_unit_test(test_a_value_below_its_key_is_replaced_too),
		cmocka_unit_test(test_disks_get_stable_names),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
