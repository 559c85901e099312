/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A QEMU without locks cannot show by them that its guest has left.  A write at the destination is no proof either,
 * because that QEMU may have loaded a saved state.  So the source asks its QEMU's monitor (migrate/source/settle.c).
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/hex.h"
#include "lib/vm/monitor.h"
#include "lib/vm/scope.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/handoff.h"
#include "lockd/vm/versions.h"

#define FIRST_RELEASE "0.3" /* whose csvfs asks for the commit at a write */
#define ALLOCATE_MS 20000u

/* If only the TPM's state is on a volume, QEMU has no handle. */
pid_t csv_monitored_qemu(struct csv_daemon *d, const struct csv_ho_plan *plan, pid_t likely)
{
	return csv_files_holder(d, plan, CSV_PROGRAM_QEMU) ?: csv_scope_find(plan->vm, CSV_PROGRAM_QEMU, likely);
}

bool csv_monitored_is_possible(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct csv_msg_node destination = { .nodeid = plan->dst.nodeid };
	char path[CSV_MONITOR_PATH_SIZE];
	pid_t qemu = csv_monitored_qemu(d, plan, 0);

	csv_versions_describe(&destination);
	return qemu && csv_monitor_of(qemu, path) && strverscmp(destination.version, FIRST_RELEASE) >= 0;
}

static void on_end(void *arg, int status)
{
	struct csv_helper *helper = arg;

	helper->text[strcspn(helper->text, "\n")] = 0;
	if (*helper->text)
		csv_warn("%s", helper->text);
}

/* In the helper's process.  `id` and `option` may be NULL. */
[[noreturn]] static void run_verb(const struct csv_helper *helper, const char *verb, pid_t process, const char *id,
				  const char *option)
{
	char program[PATH_MAX], pid[16];

	dup2(helper->fd, STDERR_FILENO);
	dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO);
	snprintf(pid, sizeof(pid), "%d", (int)process);
	csv_find_program("csv-handoff", program);
	execlp(program, program, verb, "--pid", pid, id ? "--id" : NULL, id, option, (char *)NULL);
	_exit(127);
}

void csv_monitored_ask(struct csv_daemon *d, const struct csv_handoff *h, pid_t qemu, struct csv_helper *helper)
{
	static char complaint[CSV_HO_WHY_MAX]; /* only for the log, so all helpers share it */
	char id[2 * CSV_HO_ID + 1];
	bool has_tpm;

	if (helper->pid)
		return;
	has_tpm = csv_files_have_tpm(d, &h->plan);
	*helper = (struct csv_helper){
		.loop = d->loop, .ended = on_end, .arg = helper, .text = complaint, .size = sizeof(complaint)
	};
	/* It has no time limit, because it must keep the monitor for as long as the commit is undecided. */
	if (!csv_helper_fork(helper, 0))
		run_verb(helper, "settle", qemu, csv_hex(id, h->plan.id, CSV_HO_ID), has_tpm ? "--with-tpm" : NULL);
}

/* swtpm has no handle of its own if qemu-storage-daemon exports its state. */
enum csv_err csv_monitored_allocate_tpm(struct csv_daemon *d, const struct csv_ho_plan *plan, struct csv_helper *helper)
{
	pid_t swtpm, child;

	if (!csv_ho_is_monitored(plan->uri) || !csv_files_holder(d, plan, CSV_PROGRAM_STORAGE_DAEMON) ||
	    csv_files_holder(d, plan, CSV_PROGRAM_SWTPM))
		return CSV_NOENT;
	swtpm = csv_scope_find(plan->vm, CSV_PROGRAM_SWTPM, 0);
	if (!swtpm)
		return CSV_NOENT;
	child = csv_helper_fork(helper, ALLOCATE_MS);
	if (!child)
		run_verb(helper, "allocate", swtpm, NULL, NULL);
	return child < 0 ? CSV_NOMEM : CSV_OK;
}
