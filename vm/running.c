/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "vm/running.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/host/mountfile.h"
#include "lib/host/program.h"
#include "lib/host/rundir.h"
#include "lib/text/number.h"
#include "lib/vm/vmfile.h"

#define LIBVIRT_RUN_DIR "/run/libvirt/qemu"
#define LIBVIRT_DEFINITIONS "/etc/libvirt/qemu"
#define LINE_SIZE 32

/* ---- processes ---- */

/* A site's own build of QEMU may have a name that csv_program_is_qemu() does not know. */
static bool is_named_like_qemu(pid_t pid)
{
	char name[LINE_SIZE];

	csv_read_line(name, sizeof(name), "/proc/%d/comm", (int)pid);
	return !strncmp(name, "qemu", 4) || !strncmp(name, "kvm", 3);
}

/*
 * Whether the process has any file of that device open or, with the mask STATX_INO, that very file.  A device has the
 * same number in all mount namespaces.  With AT_STATX_DONT_SYNC the kernel answers without a request to csvfs.
 */
static bool has_open(pid_t pid, const struct statx *file, unsigned mask)
{
	struct statx st;

	csv_dir_each(e, "/proc/%d/fd", (int)pid)
		if (!statx(e.fd, e.name, AT_STATX_DONT_SYNC, mask, &st) && st.stx_dev_major == file->stx_dev_major &&
		    st.stx_dev_minor == file->stx_dev_minor && (!mask || st.stx_ino == file->stx_ino))
			return true;
	return false;
}

/* ---- VMs by their manager ---- */

/*
 * A monitor has room for one client, so it is not connected to: a datagram socket is turned away with EPROTOTYPE from a
 * stream socket that lives, and with ECONNREFUSED from the name that a dead one has left (unix(7)).
 */
bool csv_vm_is_launched(const char *run_dir, const char *vm)
{
	struct sockaddr_un monitor = { .sun_family = AF_UNIX };
	char path[CSV_VM_PATH_MAX];
	bool lives;
	int fd;

	if (!csv_vm_path(run_dir, vm, CSV_VM_MONITOR, path) || strlen(path) >= sizeof(monitor.sun_path))
		return false;
	memcpy(monitor.sun_path, path, strlen(path) + 1);
	fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return true; /* the caller's next step reports the error */
	lives = connect(fd, (struct sockaddr *)&monitor, sizeof(monitor)) && errno == EPROTOTYPE;
	close(fd);
	return lives;
}

pid_t csv_vm_qemu_pid(const char *run_dir, const char *vm)
{
	char path[CSV_VM_PATH_MAX];
	struct statx lock;

	/* QEMU inherits the VM's lock file from the launcher, and keeps it open. */
	if (!csv_vm_path(run_dir, vm, "lock", path) || statx(AT_FDCWD, path, 0, STATX_INO, &lock))
		return 0;
	csv_dir_each(p, "/proc")
		if (p.pid && csv_program_is_qemu(p.pid) && has_open(p.pid, &lock, STATX_INO))
			return p.pid;
	csv_dir_each(p, "/proc")
		if (p.pid && is_named_like_qemu(p.pid) && has_open(p.pid, &lock, STATX_INO))
			return p.pid;
	return 0;
}

pid_t csv_domain_qemu_pid(const char *domain)
{
	char text[LINE_SIZE];
	uint64_t pid;

	csv_read_line(text, sizeof(text), LIBVIRT_RUN_DIR "/%s.pid", domain);
	if (!csv_number(text, 1, INT_MAX, &pid))
		return 0;
	return csv_program_is_qemu((pid_t)pid) || is_named_like_qemu((pid_t)pid) ? (pid_t)pid : 0;
}

/* Whether a file's name ends in the suffix.  `name` gets what stands before its dot. */
static bool has_suffix(const char *file, const char *suffix, char name[NAME_MAX + 1])
{
	const char *dot = strrchr(file, '.');

	snprintf(name, NAME_MAX + 1, "%.*s", dot ? (int)(dot - file) : 0, file);
	return dot && !strcmp(dot + 1, suffix);
}

bool csv_domains_defined(void)
{
	char name[NAME_MAX + 1];

	csv_dir_each(e, LIBVIRT_DEFINITIONS)
		if (has_suffix(e.name, "xml", name))
			return true;
	return false;
}

void csv_running_each(const char *run_dir, void (*fn)(void *arg, const char *vm, const char *manager), void *arg)
{
	char name[NAME_MAX + 1];

	csv_dir_each(e, "%s/vm", csv_run_dir(run_dir))
		if (has_suffix(e.name, CSV_VM_MONITOR, name) && csv_vm_is_launched(run_dir, name))
			fn(arg, name, CSV_MANAGER_LAUNCH);
	csv_dir_each(e, LIBVIRT_RUN_DIR)
		if (has_suffix(e.name, "pid", name) && csv_domain_qemu_pid(name))
			fn(arg, name, CSV_MANAGER_LIBVIRT);
}

/* ---- VMs by their files ---- */

struct search {
	void (*fn)(void *arg, pid_t pid, const char *name);
	void *arg;
};

static void search_volume(void *arg, const struct csv_mountfile *mount)
{
	const struct search *s = arg;
	char name[CSV_VMNAME_MAX + 1];
	struct statx st;

	if (statx(AT_FDCWD, mount->dir, AT_STATX_DONT_SYNC, 0, &st) || !(st.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return;
	csv_dir_each(p, "/proc") {
		if (!p.pid || !csv_program_is_qemu(p.pid) || !has_open(p.pid, &st, 0))
			continue;
		csv_program_guest_name(p.pid, name);
		s->fn(s->arg, p.pid, name);
	}
}

void csv_qemus_each(const char *run_dir, void (*fn)(void *arg, pid_t pid, const char *name), void *arg)
{
	struct search s = { .fn = fn, .arg = arg };

	csv_mountfile_each(run_dir, search_volume, &s);
}
