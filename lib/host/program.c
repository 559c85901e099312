/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/program.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/host/process.h"

#define QEMU_WRITE_BYTE 101 /* block/file-posix.c */

void csv_find_program(const char *name, char path[PATH_MAX])
{
	ssize_t n = readlink("/proc/self/exe", path, PATH_MAX - 32);
	char *slash;

	if (n > 0) {
		path[n] = 0;
		slash = strrchr(path, '/');
		if (slash) {
			snprintf(slash + 1, 32, "%s", name);
			if (!access(path, X_OK))
				return;
		}
	}
	snprintf(path, 32, "%s", name);
}

static bool safe(const char *path, bool dir)
{
	struct stat st;

	return !stat(path, &st) && (dir ? S_ISDIR(st.st_mode) : S_ISREG(st.st_mode)) &&
	       (!st.st_uid || st.st_uid == geteuid()) && !(st.st_mode & (S_IWGRP | S_IWOTH));
}

bool csv_find_hook(const char *name, char path[PATH_MAX])
{
	const char *dir = getenv("CSV_HOOK_DIR");

	if (!dir || !*dir)
		dir = "/etc/csvfs/hooks";
	snprintf(path, PATH_MAX, "%s/%s", dir, name);
	return safe(dir, true) && safe(path, false);
}

/* The file name of the thread's program, in `program`, or "". After an upgrade the link ends in " (deleted)". */
static const char *program_name(pid_t thread, char program[PATH_MAX])
{
	char path[48], *name;
	ssize_t n;

	snprintf(path, sizeof(path), "/proc/%d/exe", (int)thread);
	n = thread > 0 ? readlink(path, program, PATH_MAX - 1) : -1;
	if (n <= 0)
		return "";
	program[n] = 0;
	name = strrchr(program, '/');
	name = name ? name + 1 : program;
	name[strcspn(name, " ")] = 0;
	return name;
}

static bool has_argument(pid_t thread, const char *text)
{
	csv_argument_each(a, thread)
		if (!strcmp(a.text, text))
			return true;
	return false;
}

/* The patterns are those of fnmatch(3).  They apply to the program's file, because QEMU renames its threads. */
static const struct {
	const char *pattern;
	enum csv_program_role role;
} programs[] = {
	{ "qemu-system-*", CSV_PROGRAM_QEMU },
	{ "qemu-kvm", CSV_PROGRAM_QEMU },
	{ "kvm", CSV_PROGRAM_QEMU },
	{ "qemu-img", CSV_PROGRAM_QEMU_IMG },
	{ "qemu-io", CSV_PROGRAM_QEMU_TOOL },
	{ "qemu-nbd", CSV_PROGRAM_QEMU_TOOL },
	{ "qemu-storage-daemon", CSV_PROGRAM_STORAGE_DAEMON },
	{ "swtpm", CSV_PROGRAM_SWTPM },
	{ "libvirtd", CSV_PROGRAM_LIBVIRT },
	{ "virtqemud", CSV_PROGRAM_LIBVIRT },
	{ "csvadm", CSV_PROGRAM_CSVADM },
	{ "mv", CSV_PROGRAM_MV },
	{ "mount", CSV_PROGRAM_LOOP },
	{ "losetup", CSV_PROGRAM_LOOP },
};

/* The first row that matches counts.  A row without an option matches any arguments. */
static const struct {
	const char *command, *option;
	enum csv_program_role role;
} qemu_img_commands[] = {
	{ "amend", NULL, CSV_PROGRAM_MAINTAINER },    { "bitmap", NULL, CSV_PROGRAM_MAINTAINER },
	{ "check", NULL, CSV_PROGRAM_MAINTAINER },    { "commit", NULL, CSV_PROGRAM_MAINTAINER },
	{ "snapshot", "-c", CSV_PROGRAM_MAINTAINER }, { "snapshot", "-d", CSV_PROGRAM_MAINTAINER },
	{ "rebase", NULL, CSV_PROGRAM_REBASE },	      { "resize", "--shrink", CSV_PROGRAM_QEMU_IMG },
	{ "resize", NULL, CSV_PROGRAM_GROW },
};

enum csv_program_role csv_program_role_by_name(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	for (size_t i = 0; i < sizeof(programs) / sizeof(*programs); i++)
		if (!fnmatch(programs[i].pattern, name, 0))
			return programs[i].role;
	return CSV_PROGRAM_OTHER;
}

static enum csv_program_role role_of_command(pid_t thread, const char *command)
{
	for (size_t i = 0; i < sizeof(qemu_img_commands) / sizeof(*qemu_img_commands); i++) {
		const char *option = qemu_img_commands[i].option;

		if (!strcmp(qemu_img_commands[i].command, command) && (!option || has_argument(thread, option)))
			return qemu_img_commands[i].role;
	}
	return CSV_PROGRAM_QEMU_IMG;
}

enum csv_program_role csv_program_role(pid_t thread)
{
	enum csv_program_role role = csv_program_role_by_name(thread);
	unsigned position = 0;

	if (role != CSV_PROGRAM_QEMU_IMG)
		return role;
	csv_argument_each(a, thread)
		if (position++)
			return role_of_command(thread, a.text);
	return role;
}

bool csv_program_is_qemu(pid_t thread)
{
	return csv_program_role_by_name(thread) == CSV_PROGRAM_QEMU;
}

pid_t csv_program_parent(pid_t thread)
{
	csv_line_each(l, "/proc/%d/status", (int)thread)
		if (!strncmp(l.text, "PPid:", strlen("PPid:")))
			return (pid_t)strtol(l.text + strlen("PPid:"), NULL, 10);
	return 0;
}

/* proc(5): the arguments, each with its NUL. */
bool csv_program_is_incoming(pid_t thread)
{
	return has_argument(thread, "-incoming") || has_argument(thread, "--incoming");
}

/* proc_pid_fdinfo(5): "lock: 1: OFDLCK ADVISORY READ -1 08:01:7 100 101", with the first and the last byte. */
bool csv_program_runs_guest(pid_t pid)
{
	unsigned long long first, last;
	struct csv_process p;

	if (csv_process_read(pid, &p) && p.guest_ticks)
		return true;
	csv_dir_each(fd, "/proc/%d/fdinfo", (int)pid)
		csv_line_each(l, "/proc/%d/fdinfo/%s", (int)pid, fd.name)
			if (sscanf(l.text, "lock: %*s OFDLCK %*s READ %*s %*s %llu %llu", &first, &last) == 2 &&
			    first <= QEMU_WRITE_BYTE && QEMU_WRITE_BYTE <= last)
				return true;
	return false;
}

/* QEMU takes "-name NAME,..." and "-name guest=NAME,...".  A comma in the name is doubled. */
void csv_program_guest_name(pid_t pid, char name[CSV_VMNAME_MAX + 1])
{
	bool follows = false;

	*name = 0;
	csv_argument_each(word, pid) {
		if (follows) {
			const char *at = strncmp(word.text, "guest=", 6) ? word.text : word.text + 6;
			size_t n = 0;

			while (*at && n < CSV_VMNAME_MAX && (*at != ',' || *++at == ','))
				name[n++] = *at++;
			name[n] = 0;
		}
		follows = !strcmp(word.text, "-name") || !strcmp(word.text, "--name");
	}
}
