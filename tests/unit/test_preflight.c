/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What migrate looks at before it begins: facts of nodes, a VM's needs, and what is said of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <cmocka.h>

#include "lockd/vm/facts.h"
#include "tools/csvadm/node/preflight.h"

/* A VM of n1 that may go to n2, and all that is known about it. */
struct stage {
	json_t *node, *volumes, *nodes, *handles, *here, *there, *jobs;
	struct csv_preflight p;
};

static json_t *json(const char *text)
{
	json_error_t e;
	json_t *o = json_loads(text, 0, &e);

	if (!o)
		fail_msg("%s: %s", text, e.text);
	return o;
}

static json_t *facts(const char *const *lines)
{
	json_t *o = json_object();

	for (; *lines; lines++)
		csv_facts_add(o, *lines);
	return o;
}

static const char *const first[] = { "memory_available 8589934592",
				     "migration_address 10.1.0.1",
				     "volume vol1 mounted",
				     "address 10.1.0.1/24",
				     "address fd00::1/64",
				     "bridge br0",
				     "cpu_vendor GenuineIntel",
				     "kvm yes",
				     "cpu_flags fpu sse4_2",
				     "cpu_flags avx",
				     NULL };
static const char *const second[] = { "memory_available 2147483648",
				      "migration_address 10.1.0.2",
				      "volume vol1 mounted",
				      "address 192.168.7.2/16",
				      "address 10.1.0.2/24",
				      "address fd00::2/64",
				      "bridge br0",
				      "bridge br1",
				      "cpu_vendor GenuineIntel",
				      "kvm yes",
				      "cpu_flags avx avx2 fpu",
				      "cpu_flags sse4_2",
				      NULL };

static enum csv_err echo; /* what comes of a ping */

static enum csv_err ping(const char *ip)
{
	return echo;
}

static void set(struct stage *s)
{
	s->node = json("{\"name\": \"n1\", \"id\": 1, \"quorate\": true}");
	s->volumes = json("[{\"name\": \"vol1\", \"state\": \"online\", \"reason\": null}]");
	s->nodes = json("[{\"name\": \"n1\", \"id\": 1, \"state\": \"member\", \"pr_registered\": true},"
			"{\"name\": \"n2\", \"id\": 2, \"state\": \"member\", \"pr_registered\": true},"
			"{\"name\": \"n3\", \"id\": 3, \"state\": \"out\", \"pr_registered\": false}]");
	s->handles = json("[{\"path\": \"a.raw\", \"mode\": \"rw\", \"state\": \"leased\", \"volume\": \"vol1\"},"
			  "{\"path\": \"cd.iso\", \"mode\": \"ro\", \"state\": \"open\", \"volume\": \"vol1\"}]");
	s->here = facts(first);
	s->there = facts(second);
	s->jobs = json_array();
	echo = CSV_OK;
	s->p = (struct csv_preflight){
		.vm = "web1",
		.to = "n2",
		.needs = { .memory = 1ull << 30, .kvm = true, .host_cpu = true, .bridges = json("[\"br0\"]") },
		.node = s->node,
		.volumes = s->volumes,
		.nodes = s->nodes,
		.handles = s->handles,
		.here = s->here,
		.there = s->there,
		.jobs = s->jobs,
		.ping = ping,
	};
}

static void clear(struct stage *s)
{
	json_decref(s->node);
	json_decref(s->volumes);
	json_decref(s->nodes);
	json_decref(s->handles);
	json_decref(s->here);
	json_decref(s->there);
	json_decref(s->jobs);
	json_decref(s->p.needs.bridges);
}

/* Names of the checks that say no ('-') or do not know ('?'), in their order; *text: of the last one. */
static const char *against(const struct stage *s, char text[256])
{
	static char names[512];
	json_t *list = csv_preflight_judge(&s->p), *o;
	size_t i;

	names[0] = 0;
	json_array_foreach(list, i, o)
	{
		const json_t *ok = json_object_get(o, "ok");
		const char *name = json_string_value(json_object_get(o, "check"));

		assert_true(csv_preflight_is_check(name, strlen(name)));
		assert_true(*json_string_value(json_object_get(o, "text")));
		if (json_is_true(ok))
			continue;
		snprintf(names + strlen(names), sizeof(names) - strlen(names), "%s%c%s", *names ? " " : "",
			 json_is_null(ok) ? '?' : '-', name);
		snprintf(text, 256, "%s", json_string_value(json_object_get(o, "text")));
	}
	json_decref(list);
	return names;
}

#define AGAINST(s, names) assert_string_equal(against((s), text), (names))

static void test_ready(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	AGAINST(&s, "");
	assert_false(csv_preflight_is_check("", 0));
	assert_false(csv_preflight_is_check("memory!", 7));
	assert_false(csv_preflight_is_check("mem", 3));
	clear(&s);
}

static void test_nodes(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	s.p.to = "n3";
	AGAINST(&s, "-members -reservations");
	s.p.to = "n1";
	AGAINST(&s, "-members");
	s.p.to = "n9";
	AGAINST(&s, "-members ?reservations");
	s.p.to = "n2";
	csv_facts_add(s.there, "drained yes");
	AGAINST(&s, "-members");
	json_object_set_new(s.node, "quorate", json_false());
	AGAINST(&s, "-members");
	clear(&s);
}

static void test_reachable(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	echo = CSV_UNREACH;
	AGAINST(&s, "-network");
	echo = CSV_PERM;
	AGAINST(&s, "?network");
	clear(&s);
}

static void test_backup(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	json_array_append_new(s.jobs, json("{\"id\": \"old\", \"type\": \"backup\", \"status\": \"concluded\"}"));
	AGAINST(&s, "");
	json_array_append_new(s.jobs, json("{\"id\": \"copy\", \"type\": \"mirror\", \"status\": \"ready\"}"));
	AGAINST(&s, "-backup");
	s.p.jobs = NULL;
	AGAINST(&s, "?backup");
	clear(&s);
}

static void test_processor(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	csv_facts_add(s.here, "cpu_flags amx_tile");
	AGAINST(&s, "-processor");
	assert_non_null(strstr(text, "amx_tile"));
	s.p.needs.host_cpu = false;
	AGAINST(&s, "");
	json_object_set_new(s.there, "cpu_vendor", json("[\"AuthenticAMD\"]"));
	AGAINST(&s, "-processor");
	json_object_set_new(s.there, "kvm", json("[\"no\"]"));
	AGAINST(&s, "-processor");
	s.p.needs.kvm = false;
	AGAINST(&s, "");
	clear(&s);
}

static void test_network(void **state)
{
	char text[256];
	struct stage s;

	set(&s);
	s.p.uri = "tcp:192.168.7.2"; /* it is there, but n1 is not in that subnet */
	AGAINST(&s, "-subnet");
	s.p.uri = "tcp:10.1.0.2:4444";
	AGAINST(&s, "");
	s.p.uri = "tcp:[fd00::2]:4444";
	AGAINST(&s, "");
	s.p.uri = "tcp:10.1.0.77";
	AGAINST(&s, "-network ?subnet");
	s.p.uri = "tcp:n2.example.org";
	AGAINST(&s, "?network ?subnet");
	s.p.uri = NULL;
	json_object_del(s.there, "migration_address");
	AGAINST(&s, "-network ?subnet");
	json_array_append_new(s.p.needs.bridges, json_string("br7"));
	s.p.uri = "tcp:10.1.0.2";
	AGAINST(&s, "-bridges");
	clear(&s);
}

static void test_storage(void **state)
{
	json_t *volume, *handle;
	char text[256];
	struct stage s;

	set(&s);
	volume = json_array_get(s.volumes, 0);
	handle = json_array_get(s.handles, 0);
	json_object_set_new(volume, "state", json_string("paused"));
	AGAINST(&s, "-volumes");
	json_object_set_new(volume, "state", json_string("frozen"));
	json_object_set_new(volume, "reason", json_string("frozen by n3"));
	AGAINST(&s, "-snapshot");
	json_object_set_new(volume, "state", json_string("online"));
	json_object_set_new(s.there, "volume", json("[\"vol1 out\", \"vol11 mounted\"]"));
	AGAINST(&s, "-volumes");
	json_object_set_new(s.there, "volume", json("[\"vol1 mounted\"]"));
	json_object_set_new(handle, "state", json_string("parked"));
	AGAINST(&s, "-disks");
	assert_string_equal(text, "a.raw is parked");
	json_array_clear(s.handles);
	AGAINST(&s, "?volumes -disks ?snapshot");
	s.p.needs.untouched = 8ull << 30;
	AGAINST(&s, "?volumes -memory -disks ?snapshot");
	s.p.needs.untouched = 7ull << 30;
	AGAINST(&s, "?volumes -disks ?snapshot");
	json_object_set_new(s.there, "memory_available", json("[\"1073741824\"]"));
	AGAINST(&s, "?volumes -memory -disks ?snapshot");
	clear(&s);
}

static void test_luns(void **state)
{
	json_t *luns = json("[\"naa.1 a\", \"naa.2\"]");
	char text[256];
	struct stage s;

	set(&s);
	s.p.luns = luns;
	AGAINST(&s, "?luns"); /* a node that does not know the question */
	csv_facts_add(s.there, "luns 2");
	csv_facts_add(s.there, "lun naa.1 a");
	AGAINST(&s, "?luns"); /* a list that was cut */
	csv_facts_add(s.there, "lun naa.3");
	AGAINST(&s, "-luns");
	assert_string_equal(text, "n2 does not see the LUN naa.2");
	csv_facts_add(s.there, "lun naa.2");
	AGAINST(&s, "");
	json_decref(luns);
	clear(&s);
}

/* What nobody tells stops nothing. */
static void test_nothing_known(void **state)
{
	struct csv_preflight p = { .vm = "web1", .to = "n2", .needs = { .kvm = true, .bridges = json("[\"br0\"]") } };
	struct stage s = { .p = p };
	char text[256];

	assert_null(strchr(against(&s, text), '-'));
	json_decref(p.needs.bridges);
}

/* ---- a VM's needs ----------------------------------------------------------------------------- */

static enum csv_err needs_of(const char *text, struct csv_vm_needs *n)
{
	char path[] = "/tmp/csv-needs-XXXXXX";
	int fd = mkstemp(path);
	enum csv_err err;

	assert_true(fd >= 0 && write(fd, text, strlen(text)) == (ssize_t)strlen(text));
	close(fd);
	err = csv_vm_needs(path, n, NULL);
	unlink(path);
	return err;
}

static void test_needs(void **state)
{
	struct csv_vm_needs n;

	assert_int_equal(needs_of("[vm]\nname = a\nmemory = 512\naccel = kvm\ncpu = host,-avx\n[disk 1]\npath = b\n"
				  "[nic 1]\nbridge = br0\nmac = 1\n[nic 2]\nbridge = br1\n",
				  &n),
			 CSV_OK);
	assert_true(n.memory == 512ull << 20 && n.kvm && n.host_cpu && json_array_size(n.bridges) == 2);
	json_decref(n.bridges);
	assert_int_equal(needs_of("[vm]\nmemory = 2G\n", &n), CSV_OK);
	assert_true(n.memory == 2ull << 30 && !n.kvm && !n.host_cpu);
	json_decref(n.bridges);
	assert_int_equal(needs_of("[vm]\nmemory = much\n", &n), CSV_INVAL);
	json_decref(n.bridges);
	assert_int_equal(csv_vm_needs("/nonexistent", &n, NULL), CSV_NOENT);
	json_decref(n.bridges);
}

/* ---- facts ------------------------------------------------------------------------------------ */

static void test_gather(void **state)
{
	static char text[CSV_FACTS_MAX], again[CSV_FACTS_MAX];
	struct csv_daemon d = { .conf.migration_address = "10.1.0.1" };

	csv_list_init(&d.peers);
	csv_registry_init(&d);
	csv_facts_gather(&d, text);
	assert_non_null(strstr(text, "memory_available "));
	assert_non_null(strstr(text, "\nmigration_address 10.1.0.1\n"));
	assert_non_null(strstr(text, "\nkvm "));
	/* What one says is what another takes. */
	csv_facts_accept(text, strlen(text), again);
	assert_string_equal(text, again);
}

/* Whatever another node sends: lines that are none are left out. */
static void test_accept(void **state)
{
	static const char odd[] = "a 1\nb \x01\n\n\xc3\xa9\nc 3";
	static char text[CSV_FACTS_MAX], large[2 * CSV_FACTS_MAX];

	csv_facts_accept(odd, sizeof(odd) - 1, text);
	assert_string_equal(text, "a 1\nc 3\n");
	csv_facts_accept("", 0, text);
	assert_string_equal(text, "");
	memset(large, 'x', sizeof(large));
	csv_facts_accept(large, sizeof(large), text);
	assert_string_equal(text, "");
	for (size_t i = 99; i < sizeof(large); i += 100)
		large[i] = '\n';
	csv_facts_accept(large, sizeof(large), text);
	assert_in_range(strlen(text), CSV_FACTS_MAX - 101, CSV_FACTS_MAX - 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_ready),	cmocka_unit_test(test_nodes),	  cmocka_unit_test(test_processor),
		cmocka_unit_test(test_network), cmocka_unit_test(test_storage),	  cmocka_unit_test(test_nothing_known),
		cmocka_unit_test(test_needs),	cmocka_unit_test(test_gather),	  cmocka_unit_test(test_accept),
		cmocka_unit_test(test_luns),	cmocka_unit_test(test_reachable), cmocka_unit_test(test_backup),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
