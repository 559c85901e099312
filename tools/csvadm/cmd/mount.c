/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm mount: starts csvfs and tells what became of it. */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/mount/mount_wait.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"

#define NOTICE_MS 1000 /* a person is told why a mount takes longer than this */

/* Child: csvfs with the pipe's end as CSV_READY_FD. It must not keep csvadm's standard output open. */
static void become_csvfs(const char *lun, const char *dir, const char *opts, int ready)
{
	char path[PATH_MAX], fd[16];
	char *argv[] = { path,
			 (char *)(uintptr_t)lun,
			 (char *)(uintptr_t)dir,
			 (char *)(uintptr_t)("-o"),
			 (char *)(uintptr_t)opts,
			 NULL };
	int null = open("/dev/null", O_RDWR);

	csv_find_program("csvfs", path);
	snprintf(fd, sizeof(fd), "%d", ready);
	setenv("CSV_READY_FD", fd, 1);
	if (null >= 0) {
		dup2(null, 0);
		dup2(null, 1);
	}
	if (!opts || !*opts)
		argv[3] = NULL;
	execvp(path, argv);
	dprintf(ready, "error noent\t%s: %s\tinstall csvfs beside csvadm\n", path, strerror(errno));
	_exit(127);
}

static void explain_delay(const struct csv_call *c, int fd)
{
	struct pollfd p = { .fd = fd, .events = POLLIN };
	struct csv_msg_welcome welcome = { .quorate = true };

	if (!isatty(STDERR_FILENO) || poll(&p, 1, NOTICE_MS) != 0)
		return;
	csv_client_welcome(c->run_dir, NOTICE_MS, &welcome, NULL);
	fputs(welcome.quorate ? "Waiting for the LUN, or for the recovery of a node...\n" : "Waiting for quorum...\n",
	      stderr);
}

/* One line from csvfs, or its end. */
static enum csv_err read_line(struct csv_call *c, int fd, int timeout_ms, char *line, size_t size)
{
	size_t n = 0;

	while (n < size - 1) {
		struct pollfd p = { .fd = fd, .events = POLLIN };
		ssize_t got;
		int r = poll(&p, 1, timeout_ms);

		if (r == 0)
			return csv_fail(&c->why, CSV_TIMEOUT, "see csvfs's log; it goes on trying",
					"csvfs is not ready after %d s", timeout_ms / 1000);
		got = read(fd, line + n, 1);
		if (got <= 0 || line[n] == '\n')
			break;
		n++;
	}
	line[n] = 0;
	return n ? CSV_OK : csv_fail(&c->why, CSV_INTERNAL, "see its log", "csvfs ended without a word");
}

/* "ok SLOT INCARNATION VOLUME\tWARNING" or "error NAME\tWHY\tHINT". */
static enum csv_err digest(struct csv_call *c, char *line, const char *dir)
{
	unsigned slot, incarnation;
	char volume[CSV_VOLNAME_MAX + 1] = "";
	char *why, *hint, *warning;

	if (sscanf(line, "ok %u %u %63s", &slot, &incarnation, volume) >= 2) {
		c->result = json_object();
		csv_out_str(c->result, "volume", volume);
		csv_out_str(c->result, "mount", dir);
		csv_out_u64(c->result, "slot", slot);
		csv_out_u64(c->result, "incarnation", incarnation);
		warning = strchr(line, '\t');
		if (warning && warning[1])
			csv_warning(c, "%s", warning + 1);
		csv_volume_warn_of_namesake(c, volume, NULL, dir);
		return CSV_OK;
	}
	if (strncmp(line, "error ", 6))
		return csv_fail(&c->why, CSV_INTERNAL, "", "csvfs said: %.150s", line);
	why = strchr(line, '\t');
	hint = why ? strchr(why + 1, '\t') : NULL;
	if (!hint)
		return csv_fail(&c->why, CSV_INTERNAL, "", "csvfs said: %.150s", line);
	*why++ = 0;
	*hint++ = 0;
	return csv_fail(&c->why, csv_err_by_name(line + 6, CSV_INTERNAL), hint, "%s", why);
}

static enum csv_err attempt(struct csv_call *c, const struct csv_mount_wait *w, const char *lun, const char *dir,
			    const char *opts)
{
	char line[1024];
	enum csv_err err;
	int ready[2];
	pid_t pid;

	csv_wait_for_ending_csvfs(lun, c->timeout_ms);
	if (pipe(ready))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", dir, strerror(errno));
	pid = fork();
	if (pid == 0) {
		close(ready[0]);
		become_csvfs(lun, dir, opts, ready[1]);
	}
	close(ready[1]);
	if (pid < 0) {
		err = csv_fail(&c->why, CSV_NOMEM, "", "fork: %s", strerror(errno));
	} else {
		if (!*w->told)
			explain_delay(c, ready[0]);
		err = read_line(c, ready[0], csv_mount_wait_answer_ms(w, c), line, sizeof(line));
	}
	close(ready[0]);
	if (pid > 0 && err != CSV_TIMEOUT)
		waitpid(pid, NULL, 0); /* it has gone into the background, or failed */
	return err ? err : digest(c, line, dir);
}

static enum csv_err mount_and_retry(struct csv_call *c, const char *lun, const char *dir, char *opts)
{
	struct csv_mount_wait w;
	char mounted[PATH_MAX];
	enum csv_err err = csv_mount_wait_init(&w, opts, &c->why);

	if (err)
		return err;
	while ((err = attempt(c, &w, lun, dir, opts))) {
		/* If the directory is taken, a retry could only mount the volume when somebody has unmounted it. */
		if (csv_mount_lun(c->run_dir, dir, mounted, sizeof(mounted)) || !csv_mount_wait_retry(&w, c, err))
			break;
	}
	if (err == CSV_NOQUORUM)
		snprintf(c->why.hint, sizeof(c->why.hint),
			 "start csvlockd and corosync on more nodes, or wait for them with -o wait=forever");
	/* systemd fails a mount unit whose helper fails, even if somebody has mounted the volume meanwhile. */
	if (err && *w.told && csv_mount_lun(c->run_dir, dir, mounted, sizeof(mounted)) && !strcmp(mounted, lun))
		return CSV_OK;
	return err;
}

enum csv_err csv_mount(struct csv_call *c, const char *lun, const char *dir, const char *options)
{
	char real[PATH_MAX], absolute[PATH_MAX], *opts;
	enum csv_err err;
	struct stat st;

	c->what = lun;
	if (stat(dir, &st))
		return csv_fail(&c->why, csv_err_from_errno(errno), "make the directory first", "%s: %s", dir,
				strerror(errno));
	if (!S_ISDIR(st.st_mode))
		return csv_fail(&c->why, CSV_NOTDIR, "", "%s is not a directory", dir);
	/* Commands in other directories find the LUN, and so the volume's name, through the mount table. */
	if (*lun != '/' && !strstr(lun, "://") && realpath(lun, absolute))
		lun = absolute;
	opts = realpath(dir, real) ? strdup(options) : NULL;
	if (!opts)
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%s: %s", dir, strerror(errno));
	err = mount_and_retry(c, lun, real, opts);
	free(opts);
	return err;
}

enum csv_err csv_cmd_mount(struct csv_call *c)
{
	return csv_mount(c, c->argv[1], c->argv[2], csv_value(c, "--options") ?: "");
}
