/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm's table of commands and its parser; sizes; escaping. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "lib/text/size.h"
#include "tests/support/spell.h"
#include "tools/csvadm/cli/parse.h"
#include "tools/csvadm/output/text.h"

#define WORDS_MAX 64

static struct csv_call call;
static bool help;

/* Parses a line. Returns "NAME: ARGUMENTS" as the command would get them, or "TEXT; HINT" of the error. */
static const char *parsed(const char *text)
{
	static char copy[1024], answer[1024];
	char *argv[WORDS_MAX], *state;
	struct csv_line line;
	int argc = 0;

	snprintf(copy, sizeof(copy), "%.*s", (int)strcspn(text, "\n"), text);
	for (char *word = strtok_r(copy, " ", &state); word; word = strtok_r(NULL, " ", &state))
		argv[argc++] = word;
	call = (struct csv_call){ .what = "csvadm" };
	if (csv_parse(&call, argc, argv, &line)) {
		snprintf(answer, sizeof(answer), "%s; %s", call.why.text, call.why.hint);
	} else {
		FILE *out = fmemopen(answer, sizeof(answer), "w");

		fprintf(out, "%s:", call.command ? call.command->name : line.noun);
		spell_arguments(&call, out);
		fclose(out);
	}
	help = line.help;
	csv_line_free(&line);
	return answer;
}

static void test_every_example_parses(void **state)
{
	csv_command_each(cmd) {
		bool own = false;

		assert_non_null(cmd->summary);
		assert_non_null(cmd->example);
		for (const char *line = cmd->example; line; line = strchr(line, '\n') ? strchr(line, '\n') + 1 : NULL) {
			const char *answer = parsed(line);

			if (strncmp(line, "csvadm ", 7) != 0 || call.why.err || !call.command)
				fail_msg("%s: %s", line, answer);
			own |= call.command == cmd;
			for (const struct csv_option *o = call.command->options; o && o->name; o++)
				if (o->flags & CSV_OPTION_REQUIRED && !strstr(answer, o->name))
					fail_msg("%s lacks --%s", line, o->name);
		}
		if (!own)
			fail_msg("%s has no example of its own", cmd->name);
	}
}

static void test_options_have_distinct_names_and_keys(void **state)
{
	csv_command_each(cmd) {
		for (const struct csv_option *o = cmd->options; o && o->name; o++) {
			assert_true(o - cmd->options < CSV_OPTIONS_MAX && o->key > 0 && o->help);
			for (const struct csv_option *other = cmd->options; other < o; other++)
				if (other->key == o->key || !strcmp(other->name, o->name))
					fail_msg("%s: --%s and --%s", cmd->name, other->name, o->name);
		}
	}
}

static void test_lines(void **state)
{
	static const char *const lines[][2] = {
		{ "--to n2 migrate web1", "migrate: --to n2 -- web1" },
		{ "migrate web1 --to=n2 --dry", "migrate: --to n2 --dry-run -- web1" },
		{ "migrate --to n2 history", "migrate: --to n2 -- history" },
		{ "migrate --vm web1 history", "migrate history: --vm web1 --" },
		{ "migrate a --to b --override memory --override subnet,luns",
		  "migrate: --to b --override memory,subnet,luns --override memory,subnet,luns -- a" },
		{ "-oro mount a b -o lock=local", "mount: -o ro,lock=local -o ro,lock=local -- a b" },
		{ "format x --name --help", "format: --name --help -- x" },
		{ "format x --j 8M --c hv --t", "format: --journal 8M --cluster hv --takeover -- x" },
		{ "volume info -- --json", "volume info: --json" },
		{ "-- format x --name y", "format: --name y -- x" },
		{ "volume label help help", "volume label: help help" },
		{ "volume", "volume:" },
		{ "stauts", "unknown command 'stauts'; did you mean csvadm status?" },
		{ "volume lsit", "unknown command 'volume lsit'; did you mean csvadm volume list?" },
		{ "vol info x", "unknown command 'vol'; did you mean csvadm volume info?" },
		{ "drain", "unknown command 'drain'; did you mean csvadm node drain?" },
		{ "list nodes", "unknown command 'list'; did you mean csvadm node list?" },
		{ "frobnicate", "unknown command 'frobnicate'; see csvadm help all" },
		{ "status --jsno", "unknown option --jsno; did you mean --json?" },
		{ "migrate a -to b", "unknown option -to; did you mean --to?" },
		{ "migrate a --d", "option --d is ambiguous; see csvadm migrate --help" },
		{ "migrate a --to", "option --to needs a value (NODE); see csvadm migrate --help" },
		{ "node fence a --yes=no", "option --yes takes no value; see csvadm node fence --help" },
		{ "mount a", "the argument DIR is missing; see csvadm mount --help" },
		{ "node drain a b", "unexpected argument 'b'; see csvadm node drain --help" },
	};
	char line[200];

	for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
		snprintf(line, sizeof(line), "csvadm %s", lines[i][0]);
		assert_string_equal(parsed(line), lines[i][1]);
		assert_false(help);
	}
}

static void test_global_options(void **state)
{
	assert_string_equal(parsed("csvadm -j volume --run-dir a list --json -r b -t5"), "volume list:");
	assert_true(call.json && call.timeout_ms == 5000);
	assert_string_equal(call.run_dir, "b");
	assert_string_equal(parsed("csvadm --timeout 5 volume freeze v --timeout 9"),
			    "volume freeze: --timeout 9 -- v");
	assert_int_equal(call.timeout_ms, 5000);
	parsed("csvadm format --bogus --help");
	assert_true(help && !call.why.err);
	parsed("csvadm status --bogus --json");
	assert_true(call.json && call.why.err == CSV_USAGE);
}

static void test_the_last_value_counts_and_each_is_checked(void **state)
{
	const char *const *words =
	    CSV_WORDS("format", "--slots", "99", "--name=a", "x", "--sl=3", "--force", "--name", "b");
	struct csv_line line;
	uint64_t slots = 0;

	call = (struct csv_call){ .what = "csvadm" };
	assert_int_equal(csv_parse(&call, 10, (char **)(uintptr_t)words, &line), CSV_OK);
	assert_string_equal(csv_value(&call, "--name"), "b");
	assert_null(csv_value(&call, "--cluster"));
	assert_true(csv_flag(&call, "--force") && !csv_flag(&call, "--takeover"));
	assert_true(call.argc == 2 && !call.argv[2]);
	assert_int_equal(csv_number_option(&call, "--slots", 1, 99, &slots), CSV_OK);
	assert_int_equal(slots, 3);
	assert_int_equal(csv_number_option(&call, "--slots", 1, 64, &slots), CSV_USAGE);
	assert_string_equal(call.why.text, "--slots 99: not a number from 1 to 64");
	csv_line_free(&line);
}

static void test_sizes(void **state)
{
	static const struct {
		const char *text;
		uint64_t bytes;
		const char *shown;
	} good[] = {
		{ "512", 512, "512 B" },	   { "512B", 512, "512 B" },
		{ "1.5k", 1536, "1.5 KiB" },	   { "2G", 2ull << 30, "2 GiB" },
		{ "2GB", 2ull << 30, "2 GiB" },	   { "10 gib", 10ull << 30, "10 GiB" },
		{ "1.5T", 3ull << 39, "1.5 TiB" }, { "1.1G", 1127ull << 20, "1.1 GiB" },
		{ "1048575", 1048575, "1 MiB" },   { "8191P", 8191ull << 50, "8191 PiB" },
	};
	static const char *const bad[] = { "",	   "G",	  "-1G",   "+1G", " 1G",
					   "1,5T", "1.5", "1.G",   ".5G", "1GBs",
					   "0x10", "1e3", "8192P", "1iB", "18446744073709551616" };
	char text[CSV_SIZE_TEXT_MAX];
	uint64_t bytes;

	for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
		assert_true(csv_size(good[i].text, &bytes));
		assert_int_equal(bytes, good[i].bytes);
		assert_string_equal(csv_size_text(bytes, text), good[i].shown);
	}
	for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
		if (csv_size(bad[i], &bytes))
			fail_msg("'%s' was taken for a size", bad[i]);
}

static void test_escaping(void **state)
{
	char *text = csv_text_escape("é日本\\\t\n\033\177\xc2\x9b\xff\xe6\x97");

	assert_string_equal(text, "é日本\\\\x09\\x0a\\x1b\\x7f\\xc2\\x9b\\xff\\xe6\\x97");
	free(text);
	assert_int_equal(csv_text_width("é日本", strlen("é日本")), 5);
	assert_int_equal(csv_text_fit("é日本", 4), strlen("é日"));
	assert_int_equal(csv_text_fit("one two three", 9), strlen("one two"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_example_parses),
		cmocka_unit_test(test_options_have_distinct_names_and_keys),
		cmocka_unit_test(test_lines),
		cmocka_unit_test(test_global_options),
		cmocka_unit_test(test_the_last_value_counts_and_each_is_checked),
		cmocka_unit_test(test_sizes),
		cmocka_unit_test(test_escaping),
	};

	return cmocka_run_group_tests_name("command line", tests, NULL, NULL);
}
