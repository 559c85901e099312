/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/dlm.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/host/program.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/services.h"

#define CONF "/etc/dlm/dlm.conf"
#define AGENT "csv-dlm-fence"
#define BEGIN "# Begin of csvadm's lines. \"csvadm cluster leave\" removes them.\n"
#define END "# End of csvadm's lines.\n"
#define POLL_MS 200
#define LOCKSPACE_SIZE 65

/* docs/internals/DLM.md says why each of these must stay on. */
static const char needed_options[] =
    "enable_fencing,enable_startup_fencing,enable_quorum_fencing,enable_quorum_lockspace,repeat_failed_fencing";

/* Takes csvadm's part out of the text, which may be NULL. False: there is none. */
static bool cut_own_part(char *text)
{
	char *begin = text ? strstr(text, BEGIN) : NULL, *end = begin ? strstr(begin, END) : NULL;

	if (end)
		memmove(begin, end + strlen(END), strlen(end + strlen(END)) + 1);
	return end;
}

bool csv_dlm_is_set_up(void)
{
	char *text;
	bool found = !csv_etc_read(CONF, &text, NULL, NULL) && cut_own_part(text);

	free(text);
	return found;
}

static bool find_lockspace(char name[LOCKSPACE_SIZE])
{
	csv_dir_each(e, "/sys/kernel/dlm")
		if (*e.name != '.')
			return snprintf(name, LOCKSPACE_SIZE, "%.64s", e.name);
	return false;
}

/* *has_agent tells whether the file names csvfs's fence agent already. */
static enum csv_err check_conf(bool *has_agent, struct csv_why *why)
{
	char key[64], value[256];

	*has_agent = false;
	csv_line_each(l, CONF) {
		bool fences;

		if (sscanf(l.text, " %63[a-z_]%*[ \t=]%255s", key, value) != 2)
			continue;
		fences = !strcmp(key, "fence_all");
		if (fences && !strcmp(basename(value), AGENT))
			*has_agent = true;
		else if (fences || csv_has_word("device,connect", key) ||
			 (csv_has_word(needed_options, key) && !strcmp(value, "0")))
			return csv_fail(why, CSV_EXIST, "remove that line, or use csvfs without the DLM",
					"csvfs must do the DLM's fencing, but " CONF " has the line \"%.*s\"",
					(int)strcspn(l.text, "\n"), l.text);
	}
	return CSV_OK;
}

enum csv_err csv_dlm_may_set_up(struct csv_why *why)
{
	char lockspace[LOCKSPACE_SIZE];
	bool has_agent;

	TRY(check_conf(&has_agent, why));
	TRY(csv_service_check_package("dlm_controld", "dlm-controld", why));
	TRY(csv_service_check_module("dlm", why));
	if (!csv_has_systemd())
		return csv_fail(why, CSV_NOTSUP, "set the DLM up by hand, as csv-dlm-fence(8) describes",
				"csvadm needs systemd to set up the DLM");
	if (!has_agent && find_lockspace(lockspace))
		return csv_fail(why, CSV_BUSY, "stop the program or unmount the filesystem that uses it",
				"dlm_controld must restart, but this node is in the lockspace %s", lockspace);
	return CSV_OK;
}

static enum csv_err write_conf(struct csv_why *why)
{
	char agent[PATH_MAX], *old, *text;
	enum csv_err err;

	TRY(csv_etc_read(CONF, &old, NULL, why));
	csv_find_program(AGENT, agent);
	cut_own_part(old);
	if (asprintf(&text, BEGIN "fence_all %s\n" END "%s", agent, old ?: "") < 0)
		text = NULL;
	err = text ? csv_etc_write(CONF, text, strlen(text), CSV_ETC_KEEP_MODE, why) : CSV_NOMEM;
	free(text);
	free(old);
	return err;
}

/* dlm_controld reads its file only when it starts, and does not stop while the node is in a lockspace. */
enum csv_err csv_dlm_set_up(struct csv_call *c)
{
	char program[PATH_MAX], lockspace[LOCKSPACE_SIZE];

	TRY(write_conf(&c->why));
	TRY(csv_service_start(c, CSV_DLM, !find_lockspace(lockspace)));
	csv_find_program("csv-dlm-space", program);
	return csv_child_check((const char *[]){ program, "--check", NULL },
			       "see journalctl -u dlm and /etc/default/dlm, and run the command again", &c->why);
}

enum csv_err csv_dlm_wait_unused(struct csv_call *c)
{
	char lockspace[LOCKSPACE_SIZE];

	for (int waited_ms = 0; find_lockspace(lockspace); waited_ms += POLL_MS) {
		bool ours = !strncmp(lockspace, "csv", strlen("csv"));

		if (!ours || waited_ms >= c->timeout_ms)
			return csv_fail(&c->why, CSV_BUSY,
					ours ? "run the command again later, or reboot the node first"
					     : "stop the program or unmount the filesystem that uses it",
					"this node is still in the DLM's lockspace %s", lockspace);
		poll(NULL, 0, POLL_MS);
	}
	return CSV_OK;
}

/* dlm.service is disabled too, because it would start corosync at each boot. */
enum csv_err csv_dlm_take_down(struct csv_call *c)
{
	enum csv_err err = CSV_OK;
	char *text;

	TRY(csv_etc_read(CONF, &text, NULL, &c->why));
	if (cut_own_part(text)) {
		if (!csv_service_check_package("dlm_controld", "dlm-controld", NULL))
			err = csv_service_stop(c, CSV_DLM);
		if (!err)
			err = *text ? csv_etc_write(CONF, text, strlen(text), CSV_ETC_KEEP_MODE, &c->why)
				    : csv_etc_remove(CONF, &c->why);
	}
	free(text);
	return err;
}
