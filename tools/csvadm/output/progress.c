/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/output/progress.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "tools/csvadm/output/text.h"

#define BAR_CELLS 50u
#define DEVICE_COLUMNS 40u

void csv_progress_begin(struct csv_progress *p, int fd, const char *device)
{
	*p = (struct csv_progress){ .fd = fd, .device = device };
	p->bar = fd < 0 && isatty(STDERR_FILENO);
	/* Who reads the lines may go away: that is no reason to end. */
	if (fd >= 0)
		signal(SIGPIPE, SIG_IGN);
}

/* Percent of the whole at which each pass ends: the third reads all metadata. */
static unsigned percent(unsigned pass, uint64_t cur, uint64_t max)
{
	static const unsigned ends[CSV_PROGRESS_PASSES + 1] = { 0, 10, 20, 80, 95, 100 };
	unsigned span = ends[pass] - ends[pass - 1];

	return ends[pass - 1] + (max ? (unsigned)((double)span * (double)cur / (double)max) : span);
}

static void draw(const struct csv_progress *p, unsigned done)
{
	unsigned cells = done * BAR_CELLS / 100;
	char *device = csv_text_escape(p->device);

	fprintf(stderr, "\r%.*s: |", device ? (int)csv_text_fit(device, DEVICE_COLUMNS) : 0, device ? device : "");
	free(device);
	for (unsigned i = 0; i < BAR_CELLS; i++)
		fputc(i < cells ? '=' : ' ', stderr);
	fprintf(stderr, "| %3u%%", done);
	fflush(stderr);
}

void csv_progress_step(void *arg, unsigned pass, uint64_t cur, uint64_t max)
{
	struct csv_progress *p = arg;
	unsigned now;

	if (!p->bar && p->fd < 0)
		return;
	now = p->bar ? percent(pass, cur, max) : max ? (unsigned)((double)cur / (double)max * 1000) : 1000;
	if (pass == p->pass && now == p->shown)
		return;
	p->pass = pass;
	p->shown = now;
	if (p->bar)
		draw(p, now);
	else if (dprintf(p->fd, "%u %" PRIu64 " %" PRIu64 " %s\n", pass, cur, max, p->device) < 0)
		p->fd = -1;
}

void csv_progress_end(struct csv_progress *p)
{
	if (p->bar && p->pass)
		fprintf(stderr, "\r\033[K");
}

static bool line_shown;

void csv_progress_line(const char *fmt, ...)
{
	char raw[400], *text;
	va_list ap;

	if (!isatty(STDERR_FILENO))
		return;
	va_start(ap, fmt);
	vsnprintf(raw, sizeof(raw), fmt, ap);
	va_end(ap);
	text = csv_text_escape(raw);
	if (!text)
		return;
	/* A line that wraps could not be overwritten. */
	fprintf(stderr, "\r%.*s\033[K", (int)csv_text_fit(text, csv_text_columns(STDERR_FILENO) - 1), text);
	line_shown = true;
	free(text);
}

void csv_progress_keep(void)
{
	if (line_shown)
		fputc('\n', stderr);
	line_shown = false;
}

void csv_progress_clear(void)
{
	if (line_shown)
		fputs("\r\033[K", stderr);
	line_shown = false;
}
