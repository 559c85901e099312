/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "migrate/libvirt/hook.h"

#include <errno.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define HOOK "/etc/libvirt/hooks/qemu.d/csvfs"

/* Returns an errno. */
static int run(const char **words, int output, int *status)
{
	posix_spawn_file_actions_t actions;
	int error;
	pid_t pid;

	posix_spawn_file_actions_init(&actions);
	error = posix_spawn_file_actions_adddup2(&actions, output, STDERR_FILENO);
	if (!error)
		error = posix_spawn_file_actions_addclosefrom_np(&actions, STDERR_FILENO + 1);
	if (!error)
		error = posix_spawn(&pid, words[0], &actions, NULL, (char **)words, environ);
	if (!error && TEMP_FAILURE_RETRY(waitpid(pid, status, 0)) < 0)
		error = errno;
	posix_spawn_file_actions_destroy(&actions);
	return error;
}

bool csv_domain_run_hook(const struct csv_domain *dom, const char *operation, const char *phase,
			 char message[CSV_HOOK_MESSAGE_MAX])
{
	const char *words[] = { HOOK, dom->name, operation, phase, dom->disk[0], NULL };
	int output, error, status = 0;
	ssize_t size;

	if (access(HOOK, X_OK))
		return true;
	output = memfd_create("csvfs-hook", MFD_CLOEXEC);
	error = output < 0 ? errno : run(words, output, &status);
	size = error ? 0 : pread(output, message, CSV_HOOK_MESSAGE_MAX, 0);
	if (size > 0)
		message[size - 1] = 0; /* the line's end */
	else
		snprintf(message, CSV_HOOK_MESSAGE_MAX, "csvfs: %s has failed: %s; try again", HOOK,
			 error ? strerror(error) : "it gave no reason");
	if (output >= 0)
		close(output);
	return !error && !status;
}
