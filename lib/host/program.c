/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lib/host/program.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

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

/* By the program, since QEMU renames its threads. */
bool csv_program_is_qemu(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	return !strncmp(name, "qemu-system-", strlen("qemu-system-")) || !strcmp(name, "qemu-kvm") ||
	       !strcmp(name, "kvm");
}

bool csv_program_is_libvirt(pid_t thread)
{
	char program[PATH_MAX];
	const char *name = program_name(thread, program);

	return !strcmp(name, "libvirtd") || !strcmp(name, "virtqemud");
}

pid_t csv_program_parent(pid_t thread)
{
	char path[48], line[128];
	long parent = 0;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/status", (int)thread);
	f = fopen(path, "re");
	if (!f)
		return 0;
	while (!parent && fgets(line, sizeof(line), f))
		if (!strncmp(line, "PPid:", strlen("PPid:")))
			parent = strtol(line + strlen("PPid:"), NULL, 10);
	fclose(f);
	return (pid_t)parent;
}

/* proc(5): the arguments, each with its NUL. */
bool csv_program_is_incoming(pid_t thread)
{
	char path[48], *arg = NULL;
	bool found = false;
	size_t size = 0;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)thread);
	f = thread > 0 ? fopen(path, "re") : NULL;
	while (f && !found && getdelim(&arg, &size, 0, f) > 0)
		found = !strcmp(arg, "-incoming") || !strcmp(arg, "--incoming");
	if (f)
		fclose(f);
	free(arg);
	return found;
}

/* QEMU takes "-name NAME,..." and "-name guest=NAME,...".  A comma in the name is doubled. */
void csv_program_guest_name(pid_t pid, char name[CSV_VMNAME_MAX + 1])
{
	char path[48], *word = NULL;
	bool follows = false;
	size_t size = 0;
	FILE *f;

	snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)pid);
	f = fopen(path, "re");
	*name = 0;
	while (f && getdelim(&word, &size, 0, f) > 0) {
		if (follows) {
			const char *at = strncmp(word, "guest=", 6) ? word : word + 6;
			size_t n = 0;

			while (*at && n < CSV_VMNAME_MAX && (*at != ',' || *++at == ','))
				name[n++] = *at++;
			name[n] = 0;
		}
		follows = !strcmp(word, "-name") || !strcmp(word, "--name");
	}
	free(word);
	if (f)
		fclose(f);
}
