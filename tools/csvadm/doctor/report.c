/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm report: the output of a fixed list of commands, with secrets masked. No file that holds a key is read. */
#include <fcntl.h>
#include <regex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/host/program.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/output/text.h"

#define WORDS_MAX 12
#define SECONDS "20" /* for each command: the report is most needed when something hangs */
#define LINES "2000" /* of each log */

static const char *const commands[][WORDS_MAX] = {
	{ "csvadm", "--version" },
	{ "uname", "-a" },
	{ "cat", "/etc/os-release" },
	{ "qemu-system-x86_64", "--version" },
	{ "corosync", "-v" },
	{ "csvadm", "status" },
	{ "csvadm", "node", "list" },
	{ "csvadm", "doctor" },
	{ "csvadm", "vm", "list" },
	{ "csvadm", "handle", "list" },
	{ "csvadm", "handoff", "status" },
	{ "csvadm", "migrate", "history" },
	{ "csvadm", "metrics" },
	{ "corosync-quorumtool", "-s" },
	{ "corosync-cfgtool", "-s" },
	{ "grep", "-w", "csvfs", "/proc/self/mounts", "/etc/fstab" },
	{ "cat", "/etc/csvfs/csvfs.conf" },
	{ "cat", "/etc/corosync/corosync.conf" },
	{ "journalctl", "--no-pager", "-n", LINES, "-t", "csvfs", "-t", "csvlockd", "-t", "corosync" },
	{ "tail", "-n", LINES, "/var/log/csvfs.log", "/var/log/csvlockd.log" },
};

/* The last group of each is the secret: the user part of a URL, and the value of a setting or a URL's parameter. */
static const char *const secrets[] = {
	"(://)([^[:space:]]*)@[^@[:space:]]*/",
	"((pass(word|wd|phrase)?|secret|(^|[[:space:]]|auth_?)key)[[:space:]]*[=:][[:space:]]*)(.+)",
};

#define SECRETS (sizeof(secrets) / sizeof(secrets[0]))
#define GROUPS_MAX 8

static void print_masked(char *line, const regex_t patterns[SECRETS])
{
	regmatch_t match[GROUPS_MAX];
	char *text;

	for (const regex_t *p = patterns; p < patterns + SECRETS; p++) {
		const regmatch_t *secret = &match[p->re_nsub];

		for (char *at = line; !regexec(p, at, GROUPS_MAX, match, 0) && secret->rm_eo > secret->rm_so;) {
			memmove(at + secret->rm_so + 1, at + secret->rm_eo, strlen(at + secret->rm_eo) + 1);
			at += secret->rm_so;
			*at++ = '*';
		}
	}
	text = csv_text_escape_except(line, "\t");
	puts(text ? text : "");
	free(text);
}

static void print_command(const char *const words[WORDS_MAX], const regex_t patterns[SECRETS])
{
	const char *argv[WORDS_MAX + 4] = { "timeout", "--signal=KILL", SECONDS };
	char program[PATH_MAX], *line = NULL;
	size_t size = 0;
	FILE *output;
	pid_t pid = 0;
	int fds[2], status;

	fputs("\n====", stdout);
	for (int i = 0; i < WORDS_MAX && words[i]; i++)
		printf(" %s", argv[i + 3] = words[i]);
	putchar('\n');
	if (!strcmp(words[0], "csvadm")) {
		csv_find_program(words[0], program);
		argv[3] = program;
	}
	if (pipe2(fds, O_CLOEXEC))
		return;
	csv_child_start(argv, (const int[]){ CSV_CHILD_NULL, fds[1], fds[1] }, &pid, NULL);
	close(fds[1]);
	output = fdopen(fds[0], "r");
	CSV_ASSERT(output);
	while (getline(&line, &size, output) > 0) {
		line[strcspn(line, "\n")] = 0;
		print_masked(line, patterns);
	}
	free(line);
	fclose(output);
	if (pid > 0 && waitpid(pid, &status, 0) == pid && WIFSIGNALED(status))
		puts("(The command has not ended within " SECONDS " s.)");
}

enum csv_err csv_cmd_report(struct csv_call *c)
{
	regex_t patterns[SECRETS];

	if (c->json)
		return csv_usage(c, "a report has no JSON form; csvadm status and csvadm doctor have one");
	if (geteuid())
		return csv_fail(&c->why, CSV_PERM, "run it as root", "this command needs root");
	for (size_t i = 0; i < SECRETS; i++) {
		int failed = regcomp(&patterns[i], secrets[i], REG_EXTENDED | REG_ICASE);

		CSV_ASSERT(!failed && patterns[i].re_nsub < GROUPS_MAX);
	}
	puts("This is a report of csvadm. It has addresses and names, but no keys or passwords.");
	for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++)
		print_command(commands[i], patterns);
	for (size_t i = 0; i < SECRETS; i++)
		regfree(&patterns[i]);
	return fflush(stdout) || ferror(stdout) ? csv_fail(&c->why, CSV_IO, "", "cannot write the report: %m") : CSV_OK;
}
