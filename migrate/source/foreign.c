/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/source/foreign.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/host/program.h"

#define ASK_MS 10000 /* what csvlockd can answer at once */
#define LOOK_MS 20
#define CANCEL_MS 10000 /* for a hook to call its migration off */
#define HEAD_BYTES 40
#define TAIL_BYTES 180

/* A long line loses its middle: libvirt puts a hook's command line and environment before the reason. */
static enum csv_err fail_with_last_line(FILE *output, struct csv_why *why)
{
	char *line = NULL, last[HEAD_BYTES + sizeof(" ... ") + TAIL_BYTES] = "it has failed";
	size_t size = 0;

	rewind(output);
	while (getline(&line, &size, output) > 0) {
		int len = (int)strcspn(line, "\n");

		if ((size_t)len >= sizeof(last))
			snprintf(last, sizeof(last), "%.*s ... %.*s", HEAD_BYTES, line, TAIL_BYTES,
				 line + len - TAIL_BYTES);
		else if (len)
			snprintf(last, sizeof(last), "%.*s", len, line);
	}
	free(line);
	return csv_fail(why, CSV_IO, "", "vm-migrate: %s", last);
}

/* SIGINT, because on that one virsh cancels its migration.  Returns the status as waitpid() does; -1: not known. */
static int wait_for_hook(pid_t pid, const volatile sig_atomic_t *stop)
{
	int status = -1, told_ms = 0;

	while (waitpid(pid, &status, WNOHANG) == 0) {
		if (*stop) {
			if (!told_ms || told_ms >= CANCEL_MS)
				kill(pid, told_ms ? SIGKILL : SIGINT);
			told_ms += LOOK_MS;
		}
		poll(NULL, 0, LOOK_MS);
	}
	return status;
}

/* What it says goes into a file: a pipe would stay open for as long as an ssh lives that it has left behind. */
static enum csv_err run_hook(const struct csv_foreign_move *m, struct csv_why *why)
{
	char hook[PATH_MAX];
	enum csv_err err;
	int status;
	FILE *output;
	pid_t pid;

	if (!csv_find_hook("vm-migrate", hook))
		return csv_fail(why, CSV_NOENT, "",
				"vm-launch has not started it, and %s is missing or not root's alone", hook);
	output = tmpfile();
	if (!output)
		return csv_fail(why, CSV_IO, "", "no temporary file: %s", strerror(errno));
	pid = fork();
	if (pid == 0) {
		dup2(fileno(output), STDOUT_FILENO);
		dup2(fileno(output), STDERR_FILENO);
		execl(hook, hook, m->vm, m->to, (char *)NULL);
		perror(hook);
		_exit(127);
	}
	status = pid > 0 ? wait_for_hook(pid, m->stop) : -1;
	if (status > 0 && WIFSIGNALED(status))
		err = csv_fail(why, CSV_IO, "",
			       "vm-migrate was killed by signal %d; a migration that it has begun may go on",
			       WTERMSIG(status));
	else
		err = status ? fail_with_last_line(output, why) : CSV_OK;
	fclose(output);
	return err;
}

/* All 0: there is none. */
static enum csv_err last_handoff(struct csv_client *cl, const char *vm, const char *from, struct csv_msg_ho *ho,
				 struct csv_why *why)
{
	struct csv_request_answer last = { 0 };
	enum csv_err err = csv_request_last(cl, vm, from, NULL, ASK_MS, &last, why);

	json_decref(last.json);
	*ho = last.ho;
	return err;
}

enum csv_err csv_migrate_foreign(struct csv_client *cl, struct csv_foreign_move *m, struct csv_why *why)
{
	struct csv_msg_ho before, after;
	enum csv_err ran, err = last_handoff(cl, m->vm, m->from, &before, why);

	m->outcome = CSV_HO_NONE;
	if (err)
		return err;
	ran = run_hook(m, why);
	err = last_handoff(cl, m->vm, m->from, &after, why);
	if (err)
		return err;
	if (after.state <= CSV_HO_PREPARED || (before.outcome && !memcmp(before.id, after.id, CSV_HO_ID)))
		m->outcome = CSV_HO_KEPT;
	else
		m->outcome = (enum csv_ho_outcome)after.outcome;
	if (m->outcome == CSV_HO_MOVED)
		snprintf(m->arrived, sizeof(m->arrived), "%s", after.dst_node);
	if (!ran && m->outcome == CSV_HO_KEPT && m->reads_only) {
		m->outcome = CSV_HO_MOVED;
		snprintf(m->arrived, sizeof(m->arrived), "%s", m->to);
	}
	if (!ran && m->outcome != CSV_HO_MOVED)
		return csv_fail(why, CSV_IO, "", "vm-migrate has ended, but the disks have not moved");
	return ran;
}
