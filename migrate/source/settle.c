/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * In the state postmigrate QEMU has stopped its guest and inactivated its images.  Only the command `cont` leaves that
 * state.  A monitor serves one client at a time, so keeping it until the commit is decided keeps that command away.
 *
 * QEMU holds its global lock from the guest's stop until it has sent the last device, so its monitor is silent if the
 * destination stops reading.  backlog.c ends that wait.
 */
#include "migrate/source/settle.h"

#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/thread.h"
#include "lib/text/json.h"
#include "lib/vm/monitor.h"
#include "migrate/qemu/qmp.h"
#include "migrate/source/backlog.h"

#define QMP_MS 10000
#define DECIDE_MS 120000
#define FINISH_MS 1000 /* for the last devices' state, which follows that of a TPM */
#define POLL_MS 2

static enum csv_err open_monitor(pid_t qemu, struct csv_qmp **q, struct csv_why *why)
{
	char path[CSV_MONITOR_PATH_SIZE], inside[CSV_MONITOR_PATH_SIZE + 32];
	enum csv_err err;
	int fd = -1;

	if (csv_monitor_of(qemu, path)) {
		snprintf(inside, sizeof(inside), "/proc/%d/root%s", (int)qemu, path);
		fd = open(inside, O_PATH | O_CLOEXEC);
	}
	if (fd < 0)
		return csv_fail(why, CSV_NOENT, "", "cannot find the monitor of QEMU %d", (int)qemu);
	snprintf(inside, sizeof(inside), "/proc/self/fd/%d", fd); /* The whole path may be too long for a socket. */
	err = csv_qmp_open(inside, QMP_MS, q, NULL);
	close(fd);
	if (err)
		return csv_fail(why, err, "disconnect its other client",
				"the disks cannot move, because the monitor %s does not answer", path);
	if (csv_qmp_peer(*q) == qemu)
		return CSV_OK;
	csv_qmp_close(*q);
	*q = NULL;
	return csv_fail(why, CSV_FOREIGN, "", "another process than QEMU %d listens at %s", (int)qemu, path);
}

static enum csv_err ask_status(struct csv_qmp *q, const char *command, char status[32], struct csv_why *why)
{
	json_t *result = NULL;
	enum csv_err err = csv_qmp_run(q, command, NULL, QMP_MS, &result, why);

	snprintf(status, 32, "%s", csv_json_text(result, "status"));
	json_decref(result);
	return err;
}

static bool is_over(const char *migration)
{
	return !*migration || !strcmp(migration, "completed") || !strcmp(migration, "failed") ||
	       !strcmp(migration, "cancelled");
}

static enum csv_err decide(struct csv_qmp *q, enum csv_ho_request *request, struct csv_why *why)
{
	double deadline = csv_mono_ms_exact() + FINISH_MS;
	char guest[32], migration[32];

	do {
		enum csv_err err = ask_status(q, "query-migrate", migration, why);

		if (!err)
			err = ask_status(q, "query-status", guest, why);
		if (err)
			return err;
		/* A paused guest whose migration was cancelled is in that state too. */
		*request = !strcmp(guest, "postmigrate") && !strcmp(migration, "completed") ? CSV_HO_REQ_COMMIT
											    : CSV_HO_REQ_ABORT;
		if (is_over(migration) && strcmp(guest, "finish-migrate") != 0)
			return CSV_OK;
	} while (!poll(NULL, 0, POLL_MS) && csv_mono_ms_exact() < deadline);
	return csv_fail(why, CSV_AGAIN, "", "the destination writes already, but the migration is %s", migration);
}

enum csv_err csv_settle(struct csv_client *cl, const uint8_t id[CSV_HO_ID], pid_t qemu, bool has_tpm,
			struct csv_request_answer *answer, struct csv_why *why)
{
	enum csv_ho_request request = CSV_HO_REQ_ABORT;
	struct csv_qmp *q = NULL;
	enum csv_err err;

	if (has_tpm)
		csv_backlog_allow(qemu);
	err = open_monitor(qemu, &q, why);
	if (!err)
		err = decide(q, &request, why);
	if (!err)
		err = csv_request(cl, request, id, DECIDE_MS, answer, why);
	if (q)
		csv_qmp_close(q);
	if (!err && request != CSV_HO_REQ_COMMIT)
		return csv_fail(why, CSV_KEPT, "",
				"the destination wants to write, but the guest has not left this node");
	return err;
}
