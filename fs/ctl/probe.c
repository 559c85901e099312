/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "fs/ctl/probe.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "csv/timeouts.h"
#include "lib/bdev/bdev.h"

#define POLL_MS 50

static enum csv_err read_slots(struct csv_bdev *dev, struct csv_probe *p)
{
	struct csv_super sb;
	enum csv_err err = csv_super_read(dev, &sb, &p->why);

	if (err)
		return err;
	csv_why_init(&p->why);
	if (memcmp(sb.volume_uuid, p->uuid, sizeof(p->uuid)) != 0)
		return csv_fail(&p->why, CSV_IDENTITY, "", "it now has another volume, %s", sb.name);
	p->slots = sb.slots;
	for (uint32_t n = 0; n < sb.slots && !err; n++)
		err = csv_slot_read(dev, &sb, n, &p->slot[n], &p->why);
	return err;
}

int csv_probe_main(void)
{
	static struct csv_probe p;
	struct csv_bdev *dev;

	prctl(PR_SET_PDEATHSIG, SIGKILL);
	prctl(PR_SET_NAME, "csvfs-probe");
	close_range(STDERR_FILENO + 1, ~0u, 0); /* a successor has inherited the mount's descriptors */
	if (recv(STDIN_FILENO, &p, sizeof(p), 0) != sizeof(p)) {
		fprintf(stderr, "csvfs: " CSV_PROBE_OPTION " is for csvfs itself; use csvadm volume info\n");
		return csv_err_exit(CSV_USAGE);
	}
	alarm(CSV_MEND_PROBE_MS / 1000);
	csv_why_init(&p.why);
	p.err = csv_bdev_open(p.lun, CSV_BDEV_RDONLY, &dev, &p.why);
	if (p.err == CSV_OK) {
		p.err = read_slots(dev, &p);
		csv_bdev_close(dev);
	}
	return send(STDIN_FILENO, &p, sizeof(p), MSG_NOSIGNAL) != sizeof(p);
}

/* Returns an errno. */
static int spawn(int socket, pid_t *pid)
{
	static char name[] = "csvfs-probe", option[] = CSV_PROBE_OPTION;
	posix_spawn_file_actions_t actions;
	posix_spawnattr_t attributes;
	sigset_t none;
	int error;

	sigemptyset(&none);
	posix_spawnattr_init(&attributes);
	posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK);
	posix_spawnattr_setsigmask(&attributes, &none);
	posix_spawn_file_actions_init(&actions);
	error = posix_spawn_file_actions_adddup2(&actions, socket, STDIN_FILENO);
	if (!error)
		error = posix_spawn(pid, "/proc/self/exe", &actions, &attributes, (char *[]){ name, option, NULL },
				    environ);
	posix_spawn_file_actions_destroy(&actions);
	posix_spawnattr_destroy(&attributes);
	return error;
}

static void await_answer(struct csv_probe *p, int socket, pid_t child, struct csv_flag *stop)
{
	struct pollfd answer = { .fd = socket, .events = POLLIN };

	while (poll(&answer, 1, POLL_MS) <= 0) {
		if (csv_flag_wait(stop, 0)) {
			kill(child, SIGKILL);
			p->err = CSV_INTR;
			return;
		}
	}
	if (recv(socket, p, sizeof(*p), 0) != sizeof(*p))
		p->err = csv_fail(&p->why, CSV_TIMEOUT, "", "the LUN does not answer");
	waitpid(child, NULL, 0);
}

void csv_probe_run(struct csv_probe *p, struct csv_flag *stop)
{
	int ends[2] = { -1, -1 }, error;
	pid_t child = 0;

	csv_why_init(&p->why);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) || send(ends[0], p, sizeof(*p), 0) < 0)
		error = errno;
	else
		error = spawn(ends[1], &child);
	if (ends[1] >= 0)
		close(ends[1]);
	if (error)
		p->err = csv_fail(&p->why, csv_err_from_errno(error), "", "no process can be started to read it: %s",
				  strerror(error));
	else
		await_answer(p, ends[0], child, stop);
	if (ends[0] >= 0)
		close(ends[0]);
}
