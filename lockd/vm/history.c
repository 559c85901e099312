/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Migrations that the destination has asked for (wanted.c) may end without any program on the source knowing: plain
 * QEMU has no hook, and libvirt calls none when one fails.  So we have `csv-handoff record` put them into this node's
 * history: the loop waits for no disk.  One that ends after this csvlockd has is not noted.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/hex.h"
#include "lib/host/program.h"
#include "lockd/daemon/daemon.h"
#include "lockd/vm/handoff.h"
#include "lockd/daemon/helper.h"

#define RECORD_MS 60000u /* for one line and its flush */

struct migration {
	struct csv_list link;
	uint8_t id[CSV_HO_ID];
	unsigned unknown_ms; /* for so long there has been no such handoff */
	struct csv_helper helper;
	char complaint[200];
};

static struct csv_list migrations = CSV_LIST_INIT(migrations);

static void forget(struct migration *m)
{
	csv_helper_forget(&m->helper);
	csv_list_del(&m->link);
	free(m);
}

static void on_recorded(void *arg, int status)
{
	struct migration *m = arg;

	m->complaint[strcspn(m->complaint, "\n")] = 0;
	if (status || *m->complaint)
		csv_warn("a migration is missing in the history: %s",
			 *m->complaint ? m->complaint : "csv-handoff did not run");
	forget(m);
}

static _Noreturn void record(const struct migration *m)
{
	char program[PATH_MAX], id[2 * CSV_HO_ID + 1];

	csv_hex(id, m->id, CSV_HO_ID);
	dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO);
	dup2(m->helper.fd, STDERR_FILENO);
	/* Who has started csvlockd is not who has asked for the migration. */
	unsetenv("SUDO_USER");
	unsetenv("USER");
	csv_find_program("csv-handoff", program);
	execlp(program, program, "record", "--id", id, (char *)NULL);
	_exit(127);
}

static void look(struct csv_daemon *d, struct migration *m)
{
	const struct csv_handoff *h = csv_ho_find(csv_machine_handoffs(d->machine), m->id);

	if (m->helper.pid)
		return;
	m->unknown_ms = h ? 0 : m->unknown_ms + CSV_WATCHDOG_BEAT_MS;
	if (m->unknown_ms > CSV_DETECT_MAX_MS) /* nothing takes so long to be ordered: its PREPARE was refused */
		forget(m);
	else if (h && h->state == CSV_HO_DONE && csv_helper_fork(&m->helper, RECORD_MS) == 0)
		record(m);
}

void csv_history_expect(struct csv_daemon *d, const uint8_t id[CSV_HO_ID])
{
	struct migration *m = calloc(1, sizeof(*m));

	CSV_ASSERT(m);
	memcpy(m->id, id, CSV_HO_ID);
	m->helper = (struct csv_helper){
		.loop = d->loop, .ended = on_recorded, .arg = m, .text = m->complaint, .size = sizeof(m->complaint)
	};
	csv_list_push_back(&migrations, &m->link);
}

void csv_history_beat(struct csv_daemon *d)
{
	if (!d->machine)
		return;
	csv_list_each_safe(struct migration, migration, &migrations, link)
		look(d, migration);
}

void csv_history_close(void)
{
	while (!csv_list_empty(&migrations))
		forget(csv_list_entry(migrations.next, struct migration, link));
}
