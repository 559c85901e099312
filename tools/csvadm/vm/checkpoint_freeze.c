/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Freezes the guest only around a checkpoint's instant.  A helper talks to the guest agent (vm/manage/agent.py).
 *
 * 1. Start the helper, which looks for the agent.  Without one, just send the request.
 * 2. Send the request.  csvfs waits for other checkpoints and takes its locks, while the guest runs.
 * 3. In a second thread, wait until csvfs needs only the cue.  Freeze the guest, and give the cue.
 * 4. Thaw the guest when csvfs has taken the instant.  It copies the maps afterwards.
 *
 * csvfs takes no instant without the cue, and the thaw follows its answer, so the instant lies inside the freeze.
 * If this process is killed, the helper thaws the guest.  If the helper is killed, this process starts another one.
 * A mount of release 0.3.0 takes no cue, so there the guest is frozen during the whole request.
 */
#include <fcntl.h>
#include <poll.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/base/thread.h"
#include "lib/host/program.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/vm/checkpoint.h"
#include "vm/running.h"

#define RETRY_MS 100

/* While the second thread runs, the first one uses only `answered`. */
struct freeze {
	struct csv_ckpt_vm *vm;
	pid_t helper;
	int socket; /* to the helper; -1: there is none */
	bool asked; /* the helper has been told to freeze the guest */
	int folder;
	uint64_t inode;	       /* for CSV_IOC_CUE */
	_Atomic bool answered; /* the request has returned */
};

/* ---- the helper ---- */

/* NULL: the helper has died.  The caller frees the report. */
static json_t *read_report(struct freeze *f)
{
	json_t *report = json_loadfd(f->socket, JSON_DISABLE_EOF_CHECK, NULL);

	if (json_is_string(json_object_get(report, "warning")))
		csv_warning(f->vm->c, "%s", json_string_value(json_object_get(report, "warning")));
	return report;
}

static void end_helper(struct freeze *f)
{
	if (f->socket < 0)
		return;
	close(f->socket);
	f->socket = -1;
	waitpid(f->helper, NULL, 0);
}

/* True: the agent answers, and no earlier helper has left the guest frozen. */
static bool start_helper(struct freeze *f)
{
	char program[PATH_MAX], agent[CSV_VM_PATH_MAX];
	struct csv_call *c = f->vm->c;
	const char *name = f->vm->target.name;
	const char *manager = csv_domain_qemu_pid(name) ? CSV_MANAGER_LIBVIRT : CSV_MANAGER_LAUNCH;
	struct csv_why why;
	enum csv_err err;
	json_t *report;
	int ends[2];

	if (!csv_vm_path(c->run_dir, name, CSV_VM_AGENT, agent))
		return false;
	if (!strcmp(manager, CSV_MANAGER_LAUNCH) && (access(agent, F_OK) || !csv_vm_is_launched(c->run_dir, name)))
		return false;
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends))
		return false;
	csv_find_program("csv-vm-launch", program);
	csv_why_init(&why);
	err = csv_child_start((const char *const[]){ program, "--manage", "freeze", manager, name, agent, NULL },
			      (const int[]){ ends[1], ends[1], CSV_CHILD_NULL }, &f->helper, &why);
	close(ends[1]);
	if (err) {
		csv_warning(c, "the guest's filesystems are not frozen: %s", why.text);
		close(ends[0]);
		return false;
	}
	f->socket = ends[0];
	report = read_report(f);
	if (!json_is_true(json_object_get(report, "ready")))
		end_helper(f);
	json_decref(report);
	return f->socket >= 0;
}

static void freeze_guest(struct freeze *f)
{
	CSV_ASSERT(f->socket >= 0);
	if (f->asked)
		return;
	f->asked = true;
	if (send(f->socket, "\n", 1, MSG_NOSIGNAL) == 1)
		json_decref(read_report(f));
}

static void thaw_guest(struct freeze *f)
{
	struct csv_ckpt_vm *vm = f->vm;
	json_t *report;

	if (!f->asked)
		return;
	f->asked = false;
	shutdown(f->socket, SHUT_WR);
	report = read_report(f);
	end_helper(f);
	if (!report) {
		const char *state =
		    start_helper(f) ? "The guest is thawed" : "If it is still frozen, the next checkpoint thaws it";

		csv_warning(vm->c,
			    "the program that freezes the guest has died, so the checkpoint may be as after a power "
			    "failure. %s",
			    state);
		end_helper(f);
		return;
	}
	vm->frozen = json_incref(json_object_get(report, "frozen"));
	vm->frozen_us += (uint64_t)json_integer_value(json_object_get(report, "frozen_us"));
	json_decref(report);
}

/* ---- the cue ---- */

/* 1: csvfs was waiting for the cue.  0: it was not.  -1: an error. */
static int cue(const struct freeze *f, uint32_t op)
{
	struct csv_ioctl_cue io = { .inode = f->inode, .op = op };

	return ioctl(f->folder, CSV_IOC_CUE, &io) ? -1 : (int)io.found;
}

/* Steps 3 and 4.  If csvfs no longer waits for the cue, the guest stays frozen for the next request. */
static void *give_cue(void *arg)
{
	struct freeze *f = arg;

	while (!f->answered) {
		int found = cue(f, CSV_CUE_AWAIT);

		if (found < 0)
			poll(NULL, 0, RETRY_MS);
		if (found <= 0)
			continue;
		freeze_guest(f);
		if (cue(f, CSV_CUE_GIVE) > 0) {
			thaw_guest(f);
			break;
		}
	}
	return NULL;
}

static enum csv_err send_on_cue(struct freeze *f, const struct csv_ckpt_request *request)
{
	pthread_t thread;
	enum csv_err err;

	f->answered = false;
	if (csv_thread_start(&thread, give_cue, f))
		return csv_fail(&f->vm->c->why, CSV_NOMEM, "free some memory, or add --no-freeze",
				"cannot start a thread");
	err = request->send(request->arg, true);
	f->answered = true;
	pthread_join(thread, NULL);
	return err;
}

/* No request waits yet, so this cue only shows whether csvfs knows the ioctl. */
static bool takes_cues(struct freeze *f, const struct csv_ckpt_request *request)
{
	struct stat st;

	f->folder = open(request->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (f->folder < 0 || cue(f, CSV_CUE_GIVE) < 0 || fstat(request->file, &st))
		return false;
	f->inode = st.st_ino;
	return true;
}

enum csv_err csv_ckpt_send_frozen(struct csv_ckpt_vm *vm, const struct csv_ckpt_request *request)
{
	struct freeze f = { .vm = vm, .socket = -1, .folder = -1 };
	enum csv_err err;

	json_decref(vm->frozen);
	vm->frozen = NULL;
	if (vm->no_freeze || geteuid() || !start_helper(&f))
		return request->send(request->arg, false);
	if (takes_cues(&f, request)) {
		err = send_on_cue(&f, request);
		/* The guest has taken so long to freeze that csvfs has let other checkpoints go first. */
		if (err == CSV_TIMEOUT && f.asked) {
			csv_why_init(&vm->c->why);
			err = send_on_cue(&f, request);
		}
	} else {
		freeze_guest(&f);
		err = request->send(request->arg, false);
	}
	thaw_guest(&f);
	end_helper(&f);
	if (f.folder >= 0)
		close(f.folder);
	return err;
}
