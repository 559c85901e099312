/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/program.h"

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

static bool is_qemu(const char *name)
{
	return !strncmp(name, "qemu-system-", strlen("qemu-system-")) || !strcmp(name, "qemu-kvm") ||
	       !strcmp(name, "kvm");
}

static bool is_qemu_tool(const char *name)
{
	return !strcmp(name, "qemu-img") || !strcmp(name, "qemu-io") || !strcmp(name, "qemu-nbd") ||
	       !strcmp(name, "qemu-storage-daemon");
}

/* By the program, since QEMU renames its threads. */
bool csv_program_is_qemu(pid_t thread)
{
	char program[PATH_MAX];

	return is_qemu(program_name(thread, program));
}

bool csv_program_is_qemu_tool(pid_t thread)
{
	char program[PATH_MAX];

	return is_qemu_tool(program_name(thread, program));
}

bool csv_program_is_of_vm(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	return is_qemu(name) || is_qemu_tool(name) || !strcmp(name, "swtpm");
}

bool csv_program_is_libvirt(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	return !strcmp(name, "libvirtd") || !strcmp(name, "virtqemud");
}

bool csv_program_is_csvadm(pid_t thread)
{
	char program[PATH_MAX];

	return !strcmp(program_name(thread, program), "csvadm");
}

bool csv_program_is_mv(pid_t thread)
{
	char program[PATH_MAX];

	return !strcmp(program_name(thread, program), "mv");
}

static bool has_argument(pid_t thread, const char *text)
{
	csv_argument_each(a, thread)
		if (!strcmp(a.text, text))
			return true;
	return false;
}

static bool runs_qemu_img(pid_t thread, const char *command)
{
	char program[PATH_MAX];
	unsigned position = 0;

	if (strcmp(program_name(thread, program), "qemu-img") != 0)
		return false;
	csv_argument_each(a, thread)
		if (position++)
			return !strcmp(a.text, command);
	return false;
}

bool csv_program_maintains_images(pid_t thread)
{
	static const char *const commands[] = { "amend", "bitmap", "check", "commit", "rebase" };

	for (size_t i = 0; i < sizeof(commands) / sizeof(*commands); i++)
		if (runs_qemu_img(thread, commands[i]))
			return true;
	return csv_program_is_storage_daemon(thread) || csv_program_grows_image(thread) ||
	       (runs_qemu_img(thread, "snapshot") && (has_argument(thread, "-c") || has_argument(thread, "-d")));
}

bool csv_program_is_storage_daemon(pid_t thread)
{
	char program[PATH_MAX];

	return !strcmp(program_name(thread, program), "qemu-storage-daemon");
}

bool csv_program_grows_image(pid_t thread)
{
	return runs_qemu_img(thread, "resize") && !has_argument(thread, "--shrink");
}

bool csv_program_rebases_image(pid_t thread)
{
	return runs_qemu_img(thread, "rebase");
}

bool csv_program_attaches_loops(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	return !strcmp(name, "mount") || !strcmp(name, "losetup");
}

bool csv_program_is_swtpm(pid_t thread)
{
	char program[PATH_MAX];

	return !strcmp(program_name(thread, program), "swtpm");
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
