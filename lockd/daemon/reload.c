/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/daemon/reload.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/bug.h"
#include "lib/client/reload.h"

#define VARIABLE                                                                                                       \
	"CSV_RELOAD" /* "CLIENT OLD_PROGRAM": two descriptors; the second is -1 if the new program has failed */

static struct {
	const char *run_dir;
	int listener; /* made when the first child is up, which shows that no other csvlockd runs */
	int client, new_program, old_program;
	struct csv_supervised *supervised;
} reload = { .listener = -1, .client = -1, .new_program = -1, .old_program = -1 };

static void drop(int *fd)
{
	if (*fd >= 0)
		close(*fd);
	*fd = -1;
}

bool csv_lockd_reload_begin(void)
{
	const char *text = getenv(VARIABLE);
	char *rest;

	if (!text)
		return false;
	reload.client = (int)strtol(text, &rest, 10);
	reload.old_program = (int)strtol(rest, NULL, 10);
	unsetenv(VARIABLE);
	return true;
}

static void answer(const struct csv_why *why)
{
	csv_reload_answer(reload.client, why, 0);
	reload.client = -1;
}

static bool on_request(void)
{
	struct csv_reload_request request;
	struct csv_why why;

	reload.client = csv_reload_accept(reload.listener, &request);
	if (reload.client < 0)
		return false;
	csv_why_init(&why);
	if (!csv_reload_try(request.program, -1, &reload.new_program, &why) && request.op == CSV_RELOAD_REPLACE)
		return true;
	drop(&reload.new_program);
	answer(&why);
	return false;
}

static void on_ready(void)
{
	struct csv_why why;

	reload.supervised->start_ms = 0;
	if (reload.listener < 0)
		reload.supervised->control_fd = reload.listener = csv_reload_listen(reload.run_dir, CSV_RELOAD_LOCKD);
	if (reload.client < 0)
		return;
	csv_why_init(&why);
	if (reload.old_program < 0)
		csv_fail(&why, CSV_IO, "the old csvlockd goes on; see its log", "the new csvlockd did not start");
	drop(&reload.old_program);
	answer(&why);
}

void csv_lockd_reload_offer(struct csv_supervised *s, const char *run_dir, unsigned reattach_ms)
{
	reload.run_dir = run_dir;
	reload.supervised = s;
	s->start_ms = reload.old_program >= 0 ? reattach_ms / 2 : 0; /* the old program needs time too (L3) */
	s->control_fd = -1;
	s->control = on_request;
	s->ready = on_ready;
}

void csv_lockd_reload_forget(void)
{
	CSV_STOP("RELOAD", "child");
	drop(&reload.listener);
	drop(&reload.client);
	drop(&reload.old_program);
}

static void execute(int program, int old_program, char **argv)
{
	char text[32];

	snprintf(text, sizeof(text), "%d %d", reload.client, old_program);
	if (!setenv(VARIABLE, text, 1) && !fcntl(reload.client, F_SETFD, 0))
		fexecve(program, argv, environ);
}

int csv_lockd_reload_end(int code, char **argv)
{
	if (code == CSV_SUPERVISE_RELOAD) {
		reload.old_program = open("/proc/self/exe", O_PATH);
		execute(reload.new_program, reload.old_program, argv);
		code = csv_err_exit(CSV_IO);
	}
	if (code != 0 && reload.old_program >= 0 && !fcntl(reload.old_program, F_SETFD, FD_CLOEXEC))
		execute(reload.old_program, -1, argv);
	return code;
}
