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

#include "lib/host/mountfile.h"
#include "lib/host/program.h"
#include "lib/text/number.h"
#include "lib/vm/vmfile.h"

#define LIBVIRT_RUN_DIR "/run/libvirt/qemu"
#define LINE_SIZE 32

/* ---- processes ---- */

/* Empty if the file cannot be read. */
static const char *first_line(const char *path, char text[LINE_SIZE])
{
	FILE *file = fopen(path, "re");

	if (!file || !fgets(text, LINE_SIZE, file))
		*text = 0;
	text[strcspn(text, "\n")] = 0;
	if (file)
		fclose(file);
	return text;
}

/* A site's own build of QEMU may have a name that csv_program_is_qemu() does not know. */
static bool is_named_like_qemu(pid_t pid)
{
	char path[32], name[LINE_SIZE];

	snprintf(path, sizeof(path), "/proc/%d/comm", (int)pid);
	first_line(path, name);
	return !strncmp(name, "qemu", 4) || !strncmp(name, "kvm", 3);
}

/*
 * Whether the process has any file of that device open or, with the mask STATX_INO, that very file.  A device has the
 * same number in all mount namespaces.  With AT_STATX_DONT_SYNC the kernel answers without a request to csvfs.
 */
static bool has_open(pid_t pid, const struct statx *file, unsigned mask)
{
	const struct dirent *entry;
	bool found = false;
	struct statx st;
	char path[32];
	DIR *dir;

	snprintf(path, sizeof(path), "/proc/%d/fd", (int)pid);
	dir = opendir(path);
	while (dir && !found && (entry = readdir(dir)))
		found = !statx(dirfd(dir), entry->d_name, AT_STATX_DONT_SYNC, mask, &st) &&
			st.stx_dev_major == file->stx_dev_major && st.stx_dev_minor == file->stx_dev_minor &&
			(!mask || st.stx_ino == file->stx_ino);
	if (dir)
		closedir(dir);
	return found;
}

/* The next QEMU in the directory /proc for which has_open() is true, or 0. */
static pid_t next_user(DIR *proc, bool (*is_qemu)(pid_t pid), const struct statx *file, unsigned mask)
{
	const struct dirent *entry;
	uint64_t pid;

	while (proc && (entry = readdir(proc)))
		if (csv_number(entry->d_name, 1, INT_MAX, &pid) && is_qemu((pid_t)pid) &&
		    has_open((pid_t)pid, file, mask))
			return (pid_t)pid;
	return 0;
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
	pid_t pid;
	DIR *proc;

	/* QEMU inherits the VM's lock file from the launcher, and keeps it open. */
	if (!csv_vm_path(run_dir, vm, "lock", path) || statx(AT_FDCWD, path, 0, STATX_INO, &lock))
		return 0;
	proc = opendir("/proc");
	pid = next_user(proc, csv_program_is_qemu, &lock, STATX_INO);
	if (proc && !pid) {
		rewinddir(proc);
		pid = next_user(proc, is_named_like_qemu, &lock, STATX_INO);
	}
	if (proc)
		closedir(proc);
	return pid;
}

pid_t csv_domain_qemu_pid(const char *domain)
{
	char path[PATH_MAX], text[LINE_SIZE];
	uint64_t pid;

	snprintf(path, sizeof(path), LIBVIRT_RUN_DIR "/%s.pid", domain);
	if (!csv_number(first_line(path, text), 1, INT_MAX, &pid))
		return 0;
	return csv_program_is_qemu((pid_t)pid) || is_named_like_qemu((pid_t)pid) ? (pid_t)pid : 0;
}

/* The next file in dir whose name ends in suffix, without the suffix. NULL: there is no more. */
static const char *next_name(DIR *dir, const char *suffix, char name[NAME_MAX + 1])
{
	const struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		const char *dot = strrchr(entry->d_name, '.');

		if (dot && !strcmp(dot + 1, suffix)) {
			snprintf(name, NAME_MAX + 1, "%.*s", (int)(dot - entry->d_name), entry->d_name);
			return name;
		}
	}
	return NULL;
}

static DIR *open_launcher_dir(const char *run_dir)
{
	char path[CSV_VM_PATH_MAX];

	if (!csv_vm_path(run_dir, "any", CSV_VM_MONITOR, path))
		return NULL;
	*strrchr(path, '/') = 0;
	return opendir(path);
}

void csv_running_each(const char *run_dir, void (*fn)(void *arg, const char *vm, const char *manager), void *arg)
{
	DIR *launched = open_launcher_dir(run_dir), *domains = opendir(LIBVIRT_RUN_DIR);
	char name[NAME_MAX + 1];

	while (next_name(launched, CSV_VM_MONITOR, name))
		if (csv_vm_is_launched(run_dir, name))
			fn(arg, name, CSV_MANAGER_LAUNCH);
	while (next_name(domains, "pid", name))
		if (csv_domain_qemu_pid(name))
			fn(arg, name, CSV_MANAGER_LIBVIRT);
	if (launched)
		closedir(launched);
	if (domains)
		closedir(domains);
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
	DIR *proc;

	if (statx(AT_FDCWD, mount->dir, AT_STATX_DONT_SYNC, 0, &st) || !(st.stx_attributes & STATX_ATTR_MOUNT_ROOT))
		return;
	proc = opendir("/proc");
	for (pid_t pid; (pid = next_user(proc, csv_program_is_qemu, &st, 0));) {
		csv_program_guest_name(pid, name);
		s->fn(s->arg, pid, name);
	}
	if (proc)
		closedir(proc);
}

void csv_qemus_each(const char *run_dir, void (*fn)(void *arg, pid_t pid, const char *name), void *arg)
{
	struct search s = { .fn = fn, .arg = arg };

	csv_mountfile_each(run_dir, search_volume, &s);
}
