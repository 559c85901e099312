/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvfs.conf and VM definitions as people type them.  tests/demo/test_definition_forms.py does the same for vm-launch.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "csv/timeouts.h"
#include "lib/host/config.h"
#include "vm/vmdef.h"

static char warnings[4096];

static void collect(void *arg, const char *text)
{
	size_t len = strlen(warnings);

	snprintf(warnings + len, sizeof(warnings) - len, "%s\n", text);
}

static enum csv_err read_bytes(const char *data, size_t len, struct csv_config *c, struct csv_why *why)
{
	int fd = memfd_create("csvfs.conf", MFD_CLOEXEC);
	enum csv_err err;
	char path[32];

	assert_int_equal(write(fd, data, len), len);
	snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
	*warnings = 0;
	csv_why_init(why);
	err = csv_config_read(path, c, collect, NULL, why);
	close(fd);
	return err;
}

static void expect_same(const char *data, size_t len)
{
	struct csv_config c;
	struct csv_why why;

	if (read_bytes(data, len, &c, &why) || *warnings || strcmp(c.migration_address, "fd00::1") != 0 ||
	    !c.migration_tls || c.evict_ms != 20000)
		fail_msg("%.200s\n%s%s", data, why.text, warnings);
}

static void test_forms(void **state)
{
	static const char *const forms[] = {
		"[migration]\naddress = fd00::1\ntls = yes\n[timeouts]\nevict_ms = 20000\n",
		"\xef\xbb\xbf[migration]\r\naddress = fd00::1\r\ntls = yes\r\n[timeouts]\r\nevict_ms = 20000",
		"[migration]\raddress = fd00::1\rtls = yes\r[timeouts]\revict_ms = 20000\r",
		"[MIGRATION]\nAddress = fd00::1\nTLS = Yes\n[ Timeouts ]\nEVICT_MS = 20000\n",
		"[migration]\naddress = \"fd00::1\"\ntls = 'on'\n[timeouts]\nevict_ms = \u201c20000\u201d\n",
		"  [migration]\n    address=fd00::1\n\t\t\t\t\ttls: true\n [timeouts]\n\u00a0evict_ms\u00a0= "
		"20000\u00a0\n",
		"[migration] # a\naddress = fd00::1 # b\ntls = \"yes\"; c\n;d\n[timeouts] ; e\nevict_ms = 20000\t; f = "
		"1\n",
		"[migration]\naddress =\n    fd00::1\ntls = yes\n[timeouts]\nevict_ms = 20000\n",
	};
	static char text[70000];
	size_t len = 2;

	for (size_t i = 0; i < sizeof(forms) / sizeof(forms[0]); i++)
		expect_same(forms[i], strlen(forms[i]));
	expect_same(text, (size_t)snprintf(text, sizeof(text), "# %060000d = 1\n%s", 0, forms[0]));
	memset(text, 0, sizeof(text));
	text[0] = '\xff'; /* UTF-16LE */
	text[1] = '\xfe';
	for (const char *c = forms[0]; *c; c++, len += 2)
		text[len] = *c;
	expect_same(text, len);
}

static void test_warnings_and_errors(void **state)
{
	static const struct {
		const char *text, *says;
		enum csv_err err;
	} cases[] = {
		{ "[timeouts]\nevict-ms = 20000\n", "line 2: unknown key evict-ms is ignored. Did you mean evict_ms" },
		{ "[timeouts]\nwatchdog_timeout = 1\n", "Did you mean watchdog_ms in [timeouts]?" },
		{ "[node]\r\n\r\ncolour = red\r\n", "line 3: unknown key colour" },
		{ "[timeout]\nevict_ms = 20000\n",
		  "line 1: unknown section [timeout] is ignored. Did you mean [timeouts]?" },
		{ "evict_ms = 20000\n", "line 1: evict_ms is ignored here. It belongs in [timeouts]" },
		{ "[timeouts] evict_ms = 20000\n", "line 1: the text after [timeouts] is ignored" },
		{ "[timeouts]\nevict_ms = 9000\nEvict_ms = 12000\n", "line 3: evict_ms is also set in line 2" },
		{ "[migration]\n\ntls = maybe\n", "line 3: [migration] tls = maybe: not yes or no", CSV_INVAL },
		{ "[migration]\nbandwidth = 100\n", "bandwidth = 100: not 0 or a size of at least 1M", CSV_INVAL },
		{ "[timeouts]\nevict_ms 20000\n", "line 2: expected KEY = VALUE", CSV_INVAL },
		{ "[timeouts\n", "line 1: expected", CSV_INVAL },
	};
	struct csv_config c;
	struct csv_why why;

	for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
		assert_int_equal(read_bytes(cases[i].text, strlen(cases[i].text), &c, &why), cases[i].err);
		if (!strstr(cases[i].err ? why.text : warnings, cases[i].says))
			fail_msg("%s: %s%s", cases[i].text, why.text, warnings);
		assert_non_null(strstr(cases[i].err ? why.text : warnings, "/proc/self/fd/"));
		assert_int_equal(c.evict_ms, CSV_EVICT_MS);
		assert_false(c.migration_tls);
	}
	assert_int_equal(read_bytes("[node]\0\nname = a\n", 17, &c, &why), CSV_INVAL);
	assert_int_equal(csv_config_read("/", &c, collect, NULL, &why), CSV_OK);
	assert_non_null(strstr(warnings, "cannot read /: Is a directory. The defaults are used"));
}

static void test_defaults_of_a_platform(void **state)
{
	static const char own[] = "[node]\nkill_lost_vms = no\n";
	struct csv_config c;
	struct csv_why why;

	setenv("CSV_DEFAULTS", "pve/defaults.conf", 1);
	assert_int_equal(read_bytes("[node]\n", 7, &c, &why), CSV_OK);
	assert_true(c.kill_lost_vms);
	assert_int_equal(read_bytes(own, strlen(own), &c, &why), CSV_OK);
	assert_false(c.kill_lost_vms);
	assert_string_equal(warnings, "");
	unsetenv("CSV_DEFAULTS");
}

/* A site's own hook may read more sections and keys than vm-launch does. */
static void test_definition_for_another_hook(void **state)
{
	static const char text[] = "[Disk 10]\npath = 'b c' # d\nsize = 1.5 kb\nbus = scsi\n[usb]\npath = x\n"
				   "[VM]\n  Memory = 2GB\n  Accel = KVM\n[disk2]\npath = a\n";
	char path[] = "/tmp/csv-definition-XXXXXX";
	int fd = mkstemp(path);
	struct csv_vmdef def;

	assert_int_equal(write(fd, text, strlen(text)), strlen(text));
	close(fd);
	assert_int_equal(csv_vmdef_read(path, &def, NULL), CSV_OK);
	unlink(path);
	assert_int_equal(def.n, 3);
	assert_string_equal(def.section[1].name, "disk 2");
	assert_string_equal(csv_vmdef_value(&def.section[2], "path"), "b c");
	assert_string_equal(csv_vmdef_get(&def, "disk 10", "size"), "1536");
	assert_string_equal(csv_vmdef_get(&def, "vm", "memory"), "2048");
	assert_string_equal(csv_vmdef_get(&def, "vm", "accel"), "kvm");
	assert_null(csv_vmdef_get(&def, "vm", "name"));
	csv_vmdef_free(&def);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_forms),
		cmocka_unit_test(test_warnings_and_errors),
		cmocka_unit_test(test_defaults_of_a_platform),
		cmocka_unit_test(test_definition_for_another_hook),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
