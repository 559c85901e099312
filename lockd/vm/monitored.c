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
#include "lib/host/program.h"
#include "lib/vm/monitor.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/handoff.h"
#include "lockd/vm/versions.h"

#define FIRST_RELEASE "0.3" /* whose csvfs asks for the commit at a write */

bool csv_monitored_is_possible(struct csv_daemon *d, const struct csv_ho_plan *plan)
{
	struct csv_msg_node destination = { .nodeid = plan->dst.nodeid };
	char path[CSV_MONITOR_PATH_SIZE];
	pid_t qemu = csv_files_qemu(d, plan);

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

void csv_monitored_ask(struct csv_daemon *d, const struct csv_handoff *h, pid_t qemu, struct csv_helper *helper)
{
	static char complaint[CSV_HO_WHY_MAX]; /* only for the log, so all helpers share it */
	char program[PATH_MAX], id[2 * CSV_HO_ID + 1], pid[16];

	if (helper->pid)
		return;
	*helper = (struct csv_helper){
		.loop = d->loop, .ended = on_end, .arg = helper, .text = complaint, .size = sizeof(complaint)
	};
	/* It has no time limit, because it must keep the monitor for as long as the commit is undecided. */
	if (csv_helper_fork(helper, 0))
		return;
	dup2(helper->fd, STDERR_FILENO);
	dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO);
	snprintf(pid, sizeof(pid), "%d", (int)qemu);
	csv_find_program("csv-handoff", program);
	execlp(program, program, "settle", "--id", csv_hex(id, h->plan.id, CSV_HO_ID), "--pid", pid, (char *)NULL);
	_exit(127);
}
