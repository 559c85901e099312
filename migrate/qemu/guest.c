/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/qemu/guest.h"

#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "lib/text/json.h"
#include "migrate/qemu/qmp.h"

#define GREETING_MS 4000
#define COMMAND_MS 10000
#define LOAD_MS 1000
#define POLL_MS 5
#define STATUS_MAX 32

static enum csv_err read_status(struct csv_qmp *q, char status[STATUS_MAX], struct csv_why *why)
{
	json_t *info = NULL;
	enum csv_err err = csv_qmp_run(q, "query-status", NULL, COMMAND_MS, &info, why);
	const char *text = csv_json_string(info, "status");

	snprintf(status, STATUS_MAX, "%s", text ? text : "unknown");
	json_decref(info);
	return err;
}

static enum csv_err check(struct csv_qmp *q, bool resume, struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + LOAD_MS;
	char status[STATUS_MAX];
	enum csv_err err;

	while (!(err = read_status(q, status, why)) && !strcmp(status, "inmigrate")) {
		if (csv_mono_ms_exact() > deadline)
			return csv_fail(why, CSV_IO, "", "its QEMU is still loading it");
		poll(NULL, 0, POLL_MS);
	}
	if (err || !resume)
		return err;
	/* A QEMU that cannot activate its images leaves the guest paused and does not try again. */
	if (!strcmp(status, "paused") || !strcmp(status, "io-error")) {
		err = csv_qmp_run(q, "cont", NULL, COMMAND_MS, NULL, why);
		if (!err)
			err = read_status(q, status, why);
	}
	/* A guest that suspends itself has run. */
	if (err || !strcmp(status, "running") || !strcmp(status, "suspended"))
		return err;
	return csv_fail(why, CSV_IO, "", "its QEMU reports the status %s", status);
}

enum csv_err csv_guest_check(const char *monitor, bool resume, struct csv_why *why)
{
	struct csv_qmp *q;
	enum csv_err err = csv_qmp_open(monitor, GREETING_MS, &q, why);

	if (err)
		return err == CSV_TIMEOUT ? CSV_BUSY : CSV_NOENT;
	err = check(q, resume, why);
	csv_qmp_close(q);
	return !err ? CSV_OK : err == CSV_NOTCONN ? CSV_NOENT : CSV_IO;
}
