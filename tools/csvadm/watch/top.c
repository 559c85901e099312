/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm top: takes a sample after each interval, and prints the rates since the previous one. */
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "tools/csvadm/watch/report.h"

#define INTERVAL_MIN_S 0.1
#define INTERVAL_MAX_S 3600.0
#define WIDTH_MAX 100u
#define WAKE_MS 200 /* a signal that arrives just before poll() is noticed after this time */
#define CLEAR_SCREEN "\033[H\033[J"

struct top {
	uint64_t interval_ns;
	uint64_t count; /* reports; 0: until it is stopped */
	bool terminal;	/* each report replaces the previous one */
	bool keyboard;	/* `saved` has the terminal's settings */
	struct termios saved;
	const volatile sig_atomic_t *stop;
};

static enum csv_err parse_interval(struct csv_call *c, const char *text, uint64_t *ns)
{
	char *end;
	double seconds = strtod(text, &end);

	if (end != text + strspn(text, "0123456789.") || (*end && strcmp(end, "s") != 0) || seconds < INTERVAL_MIN_S ||
	    seconds > INTERVAL_MAX_S)
		return csv_usage(c, "--interval must be a number of seconds from 0.1 to 3600, not %.40s", text);
	*ns = (uint64_t)(seconds * 1e9);
	return CSV_OK;
}

static enum csv_err parse(struct csv_call *c, struct top *t)
{
	const char *term = getenv("TERM");

	csv_given_each(c, g)
		TRY(g->option->key == 'i' ? parse_interval(c, g->value, &t->interval_ns)
					  : csv_given_number(c, g, 1, UINT32_MAX, &t->count));
	/* Like iostat: a script that gives neither option gets one report. */
	if (!t->count && !t->interval_ns && (c->json || !isatty(STDOUT_FILENO)))
		t->count = 1;
	if (!t->interval_ns)
		t->interval_ns = 1000000000;
	t->terminal = !c->json && t->count != 1 && isatty(STDOUT_FILENO) && !(term && !strcmp(term, "dumb"));
	return CSV_OK;
}

/* ---- the keyboard ---- */

/* A background job leaves the terminal alone. The shell resets it when the job is stopped, so each wait sets it again.
 */
static bool read_single_keys(struct top *t)
{
	struct termios keys;

	if (!t->terminal || tcgetpgrp(STDIN_FILENO) != getpgrp() || tcgetattr(STDIN_FILENO, &keys))
		return false;
	if (!t->keyboard)
		t->saved = keys;
	t->keyboard = true;
	keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
	keys.c_cc[VMIN] = 1;
	keys.c_cc[VTIME] = 0;
	return !tcsetattr(STDIN_FILENO, TCSANOW, &keys);
}

/* False: the user wants to stop. It looks at the keyboard once even if the time has passed. */
static bool wait_until(struct top *t, uint64_t until_ns)
{
	do {
		struct pollfd keys = { .fd = read_single_keys(t) ? STDIN_FILENO : -1, .events = POLLIN };
		uint64_t now = csv_mono_ns(), ms = now < until_ns ? (until_ns - now) / 1000000 + 1 : 0;
		char key;

		if (poll(&keys, 1, ms < WAKE_MS ? (int)ms : WAKE_MS) > 0 &&
		    (read(STDIN_FILENO, &key, 1) != 1 || key == 'q' || key == 'Q'))
			return false;
	} while (!*t->stop && csv_mono_ns() < until_ns);
	return !*t->stop;
}

/* ---- reports ---- */

static void print_report(const struct csv_call *c, const struct top *t, json_t *report, bool first)
{
	struct winsize size = { 0 };
	unsigned width = 0;

	if (c->json) {
		json_object_set_new(report, "schema", json_integer(1));
		json_dumpf(report, stdout, JSON_COMPACT | JSON_REAL_PRECISION(10));
		putchar('\n');
		return;
	}
	if (!ioctl(STDOUT_FILENO, TIOCGWINSZ, &size))
		width = size.ws_col && size.ws_col < WIDTH_MAX ? size.ws_col : WIDTH_MAX;
	fputs(t->terminal ? CLEAR_SCREEN : first ? "" : "\n", stdout);
	csv_top_draw(stdout, report, width, t->terminal ? size.ws_row : 0);
}

static enum csv_err run(struct csv_call *c, struct top *t)
{
	struct csv_sample before, now;
	enum csv_err err = csv_sample_take(c, &before);

	for (uint64_t n = 0; !err && (!t->count || n < t->count) && wait_until(t, before.now_ns + t->interval_ns);
	     n++) {
		err = csv_sample_take(c, &now);
		if (!err) {
			json_t *report = csv_top_report(&before, &now);

			print_report(c, t, report, n == 0);
			json_decref(report);
		}
		if (!err && (fflush(stdout) || ferror(stdout)))
			err = csv_fail(&c->why, CSV_IO, "", "cannot write the report: %s", strerror(errno));
		csv_sample_free(&before);
		before = now;
	}
	csv_sample_free(&before);
	return err;
}

enum csv_err csv_cmd_top(struct csv_call *c)
{
	static char screenful[1 << 16]; /* written at once, so that the screen does not flicker */
	struct top t = { 0 };
	enum csv_err err = parse(c, &t);

	if (err)
		return err;
	setvbuf(stdout, screenful, _IOFBF, sizeof(screenful));
	t.stop = csv_mind_signals();
	err = run(c, &t);
	if (t.keyboard && tcgetpgrp(STDIN_FILENO) == getpgrp())
		tcsetattr(STDIN_FILENO, TCSANOW, &t.saved);
	if (t.terminal)
		putchar('\n');
	return err;
}
