/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Whether the guest of a `csvadm migrate` runs at the destination.  The source's QEMU reports `completed` as soon as it
 * has sent the last byte, also if the destination's then fails to load the guest or to activate its images.
 *
 * 1. When the disks have moved, the driver asks the source's csvlockd, which sends a question to the destination's.
 * 2. That one runs `csv-handoff guest` on the incoming QEMU's monitor, and sends the result back.
 * 3. The driver asks again until the result is final.  So a lost message or a restarted csvlockd only costs time.
 *
 * Both messages are a WANT with CSV_HO_WANT_GUEST.  `slot` is the enum csv_ho_ask of a question, or the enum csv_err of
 * an answer.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/host/program.h"
#include "lib/vm/vmfile.h"
#include "lockd/daemon/daemon.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/handoff.h"

#define ASK_AGAIN_NS (200 * CSV_NS_PER_MS)
#define HELPER_MS 30000u
#define UNREACHABLE_MAX 2u /* a QEMU that is ending closes its monitor first */

struct guest {
	struct csv_list link;
	struct csv_daemon *d;
	uint8_t id[CSV_HO_ID];
	uint64_t asked_ns;	   /* source: when it last sent the question */
	enum csv_err result;	   /* source: the last answer, as csv_guest_ask() returns it */
	bool answered;		   /* source: there has been one */
	unsigned unreachable;	   /* destination: attempts in a row that have not reached the monitor */
	struct csv_helper helper;  /* destination */
	char text[CSV_HO_WHY_MAX]; /* why the guest does not run */
};

static struct csv_list guests = CSV_LIST_INIT(guests);

static const struct csv_handoff *active_record(const struct csv_daemon *d, const uint8_t *id)
{
	const struct csv_handoff *h = d->machine ? csv_ho_find(csv_machine_handoffs(d->machine), id) : NULL;

	return h && h->state == CSV_HO_ACTIVE && h->plan.launch ? h : NULL;
}

static void forget(struct guest *g)
{
	csv_helper_kill(&g->helper);
	csv_list_del(&g->link);
	free(g);
}

/* Also forgets the guests whose handoff is over. */
static struct guest *find_or_add(struct csv_daemon *d, const uint8_t *id)
{
	struct guest *g;

	csv_list_each_safe(struct guest, old, &guests, link) {
		if (!memcmp(old->id, id, CSV_HO_ID))
			return old;
		if (!old->helper.pid && !active_record(d, old->id))
			forget(old);
	}
	g = calloc(1, sizeof(*g));
	CSV_ASSERT(g);
	g->d = d;
	memcpy(g->id, id, CSV_HO_ID);
	csv_list_push_back(&guests, &g->link);
	return g;
}

static void send_to(struct guest *g, uint32_t nodeid, uint32_t value, const char *text)
{
	struct csv_ho_msg *m = calloc(1, sizeof(*m));

	CSV_ASSERT(m);
	m->kind = CSV_HO_MSG_WANT;
	m->req = CSV_HO_WANT_GUEST;
	m->slot = value;
	m->plan.src.nodeid = nodeid;
	memcpy(m->id, g->id, CSV_HO_ID);
	snprintf(m->why, sizeof(m->why), "%s", text);
	csv_driver_handoff(g->d, m);
	free(m);
}

/* ---- destination ---- */

static void on_helper_end(void *arg, int status)
{
	struct guest *g = arg;
	const struct csv_handoff *h = active_record(g->d, g->id);
	bool reached = WIFEXITED(status) && WEXITSTATUS(status) <= 1;

	if (!h)
		return;
	g->text[strcspn(g->text, "\n")] = 0;
	g->unreachable = reached ? 0 : g->unreachable + 1;
	if (reached)
		send_to(g, h->plan.src.nodeid, status ? CSV_AGAIN : CSV_OK, g->text);
	else if (csv_commit_incoming_is_gone(g->d, h))
		send_to(g, h->plan.src.nodeid, CSV_IO, "its QEMU has ended");
	else if (g->unreachable >= UNREACHABLE_MAX)
		send_to(g, h->plan.src.nodeid, CSV_NODATA, g->text);
}

static void start_helper(struct guest *g, const struct csv_handoff *h, enum csv_ho_ask question)
{
	char program[PATH_MAX], monitor[CSV_VM_PATH_MAX] = "";

	if (g->helper.pid)
		return;
	g->helper = (struct csv_helper){
		.loop = g->d->loop, .ended = on_helper_end, .arg = g, .text = g->text, .size = sizeof(g->text)
	};
	if (csv_helper_fork(&g->helper, HELPER_MS))
		return;
	dup2(g->helper.fd, STDOUT_FILENO);
	dup2(open("/dev/null", O_WRONLY | O_CLOEXEC), STDERR_FILENO);
	csv_vm_path(g->d->conf.run_dir, h->plan.vm, CSV_VM_MONITOR, monitor);
	csv_find_program("csv-handoff", program);
	execlp(program, program, "guest", "--qmp", monitor, question == CSV_HO_ASK_RUNS ? "--resume" : NULL,
	       (char *)NULL);
	_exit(127);
}

/* ---- for the rest of csvlockd ---- */

enum csv_err csv_guest_ask(struct csv_daemon *d, const struct csv_handoff *h, enum csv_ho_ask question,
			   const char **text)
{
	uint64_t now = csv_mono_ns();
	struct guest *g;

	*text = "the node has failed";
	if (h->dst_out)
		return CSV_IO;
	*text = "the node has not answered";
	if (!active_record(d, h->plan.id))
		return h->state == CSV_HO_DONE ? CSV_NODATA : CSV_AGAIN;
	g = find_or_add(d, h->plan.id);
	if (!g->asked_ns || now > g->asked_ns + ASK_AGAIN_NS) {
		g->asked_ns = now;
		send_to(g, h->plan.dst.nodeid, question, "");
	}
	if (!g->answered)
		return CSV_AGAIN;
	*text = g->text;
	return g->result;
}

void csv_guest_receive(struct csv_daemon *d, const struct csv_ho_msg *m)
{
	const struct csv_handoff *h = active_record(d, m->id);
	uint32_t sender = m->plan.dst.nodeid, self = d->conf.machine.nodeid;
	struct guest *g;

	if (h && sender == h->plan.src.nodeid && self == h->plan.dst.nodeid) {
		start_helper(find_or_add(d, m->id), h, (enum csv_ho_ask)m->slot);
	} else if (h && sender == h->plan.dst.nodeid && self == h->plan.src.nodeid && m->slot < CSV_ERR_COUNT) {
		g = find_or_add(d, m->id);
		g->answered = true;
		g->result = (enum csv_err)m->slot;
		memcpy(g->text, m->why, sizeof(g->text));
	}
}

void csv_guest_close(void)
{
	csv_list_each_safe(struct guest, guest, &guests, link)
		forget(guest);
}
