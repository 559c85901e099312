/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/services.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/host/program.h"
#include "lib/host/rundir.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/corosync.h"

#define POLL_MS 100
#define QDEVICE_DIR "/run/corosync-qdevice"

static const char *const names[] = {
	[CSV_COROSYNC] = "corosync", [CSV_LOCKD] = "csvlockd", [CSV_QDEVICE] = "corosync-qdevice", [CSV_DLM] = "dlm"
};

bool csv_has_systemd(void)
{
	return !access("/run/systemd/system", F_OK); /* sd_booted(3) */
}

enum csv_err csv_service_check_qdevice(struct csv_why *why)
{
	struct csv_child child = { 0 };

	if (!csv_child_run((const char *[]){ names[CSV_QDEVICE], "-h", NULL }, &child, NULL))
		return CSV_OK;
	return csv_fail(why, CSV_NOENT, "install it on every node", "corosync-qdevice is not installed");
}

enum csv_err csv_service_check_package(const char *program, const char *package, struct csv_why *why)
{
	char hint[80], path[PATH_MAX];

	for (const char *dir = getenv("PATH") ?: ""; *dir; dir += *dir == ':') {
		int length = (int)strcspn(dir, ":");

		snprintf(path, sizeof(path), "%.*s/%s", length, dir, program);
		if (!access(path, X_OK))
			return CSV_OK;
		dir += length;
	}
	snprintf(hint, sizeof(hint), "run apt install %s on every node", package);
	return csv_fail(why, CSV_NOENT, hint, "%s is not installed", package);
}

enum csv_err csv_service_check_module(const char *module, struct csv_why *why)
{
	char path[80];

	snprintf(path, sizeof(path), "/sys/module/%s", module);
	if (!access(path, F_OK) ||
	    !csv_child_check((const char *[]){ "modprobe", "--dry-run", module, NULL }, "", NULL))
		return CSV_OK;
	return csv_fail(why, CSV_NOTSUP, "boot a kernel that has it, such as Debian's linux-image-amd64",
			"the running kernel has no module %s", module);
}

bool csv_unit_is_enabled(const char *unit)
{
	struct csv_child child = { 0 };

	return !csv_child_run((const char *[]){ "systemctl", "is-enabled", unit, NULL }, &child, NULL) &&
	       !strcmp(child.last, "enabled");
}

static enum csv_err systemctl(struct csv_call *c, const char *verb, enum csv_service service)
{
	char hint[80];

	snprintf(hint, sizeof(hint), "see journalctl -u %s, and run the command again", names[service]);
	return csv_child_check((const char *[]){ "systemctl", "--quiet", verb, names[service], NULL }, hint, &c->why);
}

/* The process that listens on csvlockd's socket, or 0. */
static pid_t lockd_pid(const struct csv_call *c)
{
	int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
	struct sockaddr_un address = { .sun_family = AF_UNIX };
	struct ucred peer = { 0 };
	socklen_t size = sizeof(peer);

	if (fd < 0)
		return 0;
	snprintf(address.sun_path, sizeof(address.sun_path), "%s/lockd.sock", csv_run_dir(c->run_dir));
	if (connect(fd, (struct sockaddr *)&address, sizeof(address)) ||
	    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size))
		peer.pid = 0;
	close(fd);
	return peer.pid;
}

static bool corosync_answers(void)
{
	struct csv_corosync state;

	csv_corosync_query(&state);
	return state.running;
}

/* The holder of the pid file of corosync or its device, or 0. Both keep that lock until they have ended. */
static pid_t corosync_pid(enum csv_service service)
{
	int fd = open(service == CSV_QDEVICE ? QDEVICE_DIR "/corosync-qdevice.pid" : "/run/corosync.pid",
		      O_RDONLY | O_CLOEXEC);
	struct flock lock = { .l_type = F_WRLCK };

	if (fd < 0)
		return 0;
	if (fcntl(fd, F_GETLK, &lock) || lock.l_type == F_UNLCK)
		lock.l_pid = 0;
	close(fd);
	return lock.l_pid;
}

bool csv_service_runs(struct csv_call *c, enum csv_service service)
{
	if (service == CSV_QDEVICE)
		return corosync_pid(service) > 0;
	return service == CSV_LOCKD ? lockd_pid(c) > 0 : corosync_answers();
}

/* csvlockd's watchdog ends after the process that it watches, and a new csvlockd cannot start before. */
static pid_t watchdog_of(pid_t pid)
{
	pid_t parent = csv_program_parent(pid);
	char name[32];

	csv_read_line(name, sizeof(name), "/proc/%d/comm", (int)parent);
	return !strcmp(name, "csvlockd-watch") ? parent : pid;
}

static enum csv_err stop_directly(struct csv_call *c, enum csv_service service)
{
	pid_t pid = service == CSV_LOCKD ? lockd_pid(c) : corosync_pid(service);
	struct pollfd process = { .events = POLLIN };
	bool ended;

	if (pid <= 0)
		return CSV_OK;
	if (service == CSV_LOCKD)
		pid = watchdog_of(pid);
	process.fd = (int)syscall(SYS_pidfd_open, pid, 0);
	if (process.fd < 0)
		return errno == ESRCH ? CSV_OK : csv_fail(&c->why, CSV_IO, "", "cannot stop %s: %m", names[service]);
	kill(pid, SIGTERM);
	ended = poll(&process, 1, c->timeout_ms) > 0;
	close(process.fd);
	return ended ? CSV_OK
		     : csv_fail(&c->why, CSV_TIMEOUT, "stop it, and run the command again", "%s (pid %d) does not stop",
				names[service], (int)pid);
}

static enum csv_err start_directly(struct csv_call *c, enum csv_service service)
{
	char lockd[PATH_MAX];

	if (service == CSV_COROSYNC)
		return csv_child_check((const char *[]){ "corosync", NULL },
				       "run corosync -f to see why, and run the command again", &c->why);
	if (service == CSV_QDEVICE) {
		mkdir(QDEVICE_DIR, 0770);
		return csv_child_check((const char *[]){ names[service], NULL },
				       "run corosync-qdevice -f to see why, and run the command again", &c->why);
	}
	csv_find_program("csvlockd", lockd);
	csv_warning(
	    c, "systemd is not running. At each boot, run: corosync; csvlockd --log /var/log/csvlockd.log; mount -a");
	return csv_child_check((const char *[]){ lockd, "--log", "/var/log/csvlockd.log", NULL },
			       "see /var/log/csvlockd.log, and run the command again", &c->why);
}

enum csv_err csv_service_start(struct csv_call *c, enum csv_service service, bool restart)
{
	enum csv_err err;

	if (csv_has_systemd()) {
		/* Enabling reloads systemd several times, even if it changes nothing. */
		err = csv_unit_is_enabled(names[service]) ? CSV_OK : systemctl(c, "enable", service);
		return err ? err : systemctl(c, restart ? "restart" : "start", service);
	}
	err = restart ? stop_directly(c, service) : CSV_OK;
	return err || csv_service_runs(c, service) ? err : start_directly(c, service);
}

enum csv_err csv_service_stop(struct csv_call *c, enum csv_service service)
{
	enum csv_err err = CSV_OK;

	if (csv_has_systemd()) {
		err = systemctl(c, "disable", service);
		if (!err)
			err = systemctl(c, "stop", service);
	}
	return err || service == CSV_DLM ? err : stop_directly(c, service);
}

enum csv_err csv_services_wait(struct csv_call *c, const char *cluster, bool quorum)
{
	struct csv_msg_welcome w;

	for (int waited_ms = 0;; waited_ms += POLL_MS) {
		bool connected = !csv_client_welcome(c->run_dir, c->timeout_ms, &w, NULL);

		csv_why_init(&c->why);
		connected = connected && w.nodeid && !strcmp(w.cluster, cluster);
		if (connected && (w.quorate || !quorum))
			return CSV_OK;
		if (waited_ms >= c->timeout_ms && connected)
			return csv_fail(&c->why, CSV_NOQUORUM,
					"allow UDP port 5405 between the nodes, and run the command again",
					"this node has no quorum after %d s", c->timeout_ms / 1000);
		if (waited_ms >= c->timeout_ms)
			return csv_fail(&c->why, CSV_NOCLUSTER, "run csvadm doctor",
					"csvlockd has not connected to cluster %s after %d s", cluster,
					c->timeout_ms / 1000);
		poll(NULL, 0, POLL_MS);
	}
}
