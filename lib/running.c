/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/running.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "lib/number.h"
#include "lib/program.h"
#include "lib/vmfile.h"

#define LIBVIRT_RUN_DIR "/run/libvirt/qemu"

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

static bool domain_runs(const char *domain)
{
	char path[PATH_MAX], text[16] = "";
	uint64_t pid;
	FILE *file;

	snprintf(path, sizeof(path), LIBVIRT_RUN_DIR "/%s.pid", domain);
	file = fopen(path, "re");
	if (!file)
		return false;
	if (fgets(text, sizeof(text), file))
		text[strcspn(text, "\n")] = 0;
	fclose(file);
	return csv_number(text, 1, INT_MAX, &pid) && csv_program_is_qemu((pid_t)pid);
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
		if (domain_runs(name))
			fn(arg, name, CSV_MANAGER_LIBVIRT);
	if (launched)
		closedir(launched);
	if (domains)
		closedir(domains);
}
