/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/helper.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/host/program.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"

#define WORDS_MAX 40

static volatile pid_t helper;

static void pass_on(int number)
{
	if (helper > 0)
		kill(helper, SIGTERM);
}

/* A signal goes to the helper, which undoes its work and reports that. */
static json_t *run(const char *const argv[], struct csv_why *why)
{
	static const int ending[] = { SIGINT, SIGTERM, SIGHUP };
	int output = memfd_create("answer", MFD_CLOEXEC);
	struct sigaction before[3];
	json_t *printed = NULL;
	pid_t pid;

	if (output < 0)
		return NULL;
	if (!csv_child_start(argv, (const int[]){ CSV_CHILD_NULL, output, CSV_CHILD_INHERIT }, &pid, why)) {
		helper = pid;
		for (int i = 0; i < 3; i++)
			if (!sigaction(ending[i], NULL, &before[i]) && before[i].sa_handler != SIG_IGN)
				sigaction(ending[i], &(struct sigaction){ .sa_handler = pass_on }, NULL);
		while (waitpid(pid, NULL, 0) < 0 && errno == EINTR)
			continue;
		helper = 0;
		for (int i = 0; i < 3; i++)
			sigaction(ending[i], &before[i], NULL);
		if (!lseek(output, 0, SEEK_SET))
			printed = json_loadfd(output, 0, NULL);
	}
	close(output);
	return printed;
}

enum csv_err csv_vm_ask_helper(struct csv_call *c, const char *const words[], json_t **answer)
{
	char program[PATH_MAX];
	const char *argv[WORDS_MAX + 1] = { program };
	const json_t *error, *warning;
	enum csv_err err = CSV_OK;
	json_t *printed;
	size_t i;

	csv_find_program("csv-vm-launch", program);
	for (i = 1; i < WORDS_MAX && words[i]; i++)
		argv[i] = words[i];
	if (c->run_dir)
		setenv("CSV_RUN_DIR", c->run_dir, 1);
	printed = run(argv, &c->why);
	json_array_foreach(json_object_get(printed, "warnings"), i, warning)
	{
		csv_warning(c, "%s", json_string_value(warning));
	}
	json_object_del(printed, "warnings");
	error = json_object_get(printed, "error");
	if (!printed)
		err = csv_fail(&c->why, CSV_IO, "run the command again", "%.200s has given no answer", program);
	else if (error)
		err = csv_fail(&c->why, csv_err_by_name(csv_json_text(error, "code"), CSV_IO),
			       csv_json_text(error, "hint"), "%s", csv_json_text(error, "message"));
	if (answer)
		*answer = printed;
	else
		json_decref(printed);
	return err;
}
