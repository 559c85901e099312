/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Three sources are needed.  csvlockd knows the handles of images, and the handoffs of VMs that have opened nothing
 * here yet.  The kernel knows each QEMU that only reads: one that runs from an ISO file, or one that is paused and has
 * reopened its disks read-only.
 */
#include "tools/csvadm/node/vms.h"

#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "lib/host/mountfile.h"
#include "lib/text/json.h"
#include "migrate/core/handoff.h"
#include "tools/csvadm/cli/ask.h"
#include "vm/running.h"

#define RETRY_MS 100

struct census {
	const char *self;
	json_t *vms;
	json_t *unfinished; /* set of VMs whose disks have left by a csvadm migrate that has not ended */
	json_t *names;	    /* pid -> the name under which csvfs knows that process */
};

enum csv_vm_presence csv_vm_presence(const json_t *vms, const char *vm)
{
	return (enum csv_vm_presence)csv_json_int(vms, vm);
}

static void note(struct census *s, const char *vm, enum csv_vm_presence presence)
{
	if (presence > csv_vm_presence(s->vms, vm))
		json_object_set_new_nocheck(s->vms, vm, json_integer(presence));
}

/* ---- a restarted csvlockd knows no handles until each csvfs has attached to it again ---- */

static void on_mount(void *missing, const struct csv_mountfile *f)
{
	if (csv_mountfile_served(f))
		json_object_set_new_nocheck(missing, f->volume, json_true());
}

static enum csv_err wait_for_volumes(struct csv_call *c, struct csv_client *cl)
{
	json_t *missing = json_object();
	enum csv_err err = CSV_OK;

	for (int waited_ms = 0; !err; waited_ms += RETRY_MS) {
		CSV_ANSWER(a);

		json_object_clear(missing);
		csv_mountfile_each(c->run_dir, on_mount, missing);
		err = csv_client_call(cl, CSV_REQUEST(CSV_MSG_STATUS), c->timeout_ms, csv_answer_add, &a, &c->why);
		csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
			if (strcmp(m->volume.reason, "csvlockd does not run") != 0)
				json_object_del(missing, m->volume.name);
		if (err || !json_object_size(missing))
			break;
		if (waited_ms >= c->timeout_ms)
			err = csv_fail(&c->why, CSV_UNREACH, "check csvadm status, and run the command again",
				       "volume %s has not reconnected to csvlockd, so its VMs are not known",
				       json_object_iter_key(json_object_iter(missing)));
		poll(NULL, 0, RETRY_MS);
	}
	json_decref(missing);
	return err;
}

/* ---- the three sources ---- */

static void on_handoff(void *arg, const struct csv_msg *msg)
{
	const struct csv_msg_ho *ho = &msg->ho;
	struct census *s = arg;

	if (msg->type != CSV_MSG_HO_ITEM || ho->state == CSV_HO_DONE)
		return;
	if (ho->state != CSV_HO_ACTIVE && !strcmp(ho->dst_node, s->self))
		note(s, ho->vm, CSV_VM_ARRIVING);
	/* Only csvadm migrate has csvlockd start an incoming VM, and so only its handoffs have an address. */
	if (ho->state == CSV_HO_ACTIVE && !strcmp(ho->src_node, s->self) && *ho->uri &&
	    strcmp(ho->uri, CSV_HO_IMPLICIT) != 0)
		json_object_set_new_nocheck(s->unfinished, ho->vm, json_true());
}

static void on_handle(void *arg, const struct csv_msg *msg)
{
	const struct csv_msg_handle *h = &msg->handle;
	struct census *s = arg;
	char pid[16];

	if (msg->type != CSV_MSG_HANDLE)
		return;
	snprintf(pid, sizeof(pid), "%" PRIu32, h->pid);
	json_object_set_new(s->names, pid, json_string_nocheck(h->vm));
	if (h->writable && (h->state != CSV_HANDLE_REVOKED || json_object_get(s->unfinished, h->vm)))
		note(s, h->vm, CSV_VM_WRITES);
}

static void on_qemu(void *arg, pid_t pid, const char *guest)
{
	struct census *s = arg;
	const char *known;
	char text[48];

	snprintf(text, sizeof(text), "%d", (int)pid);
	known = csv_json_string(s->names, text);
	if (known && csv_vm_presence(s->vms, known))
		return;
	/* csvfs calls a process without a name "pid:starttime". */
	snprintf(text, sizeof(text), "%d:%" PRIu64, (int)pid, csv_process_start(pid));
	if (known && strcmp(known, text) != 0)
		note(s, known, CSV_VM_READS);
	else
		note(s, *guest ? guest : text, CSV_VM_READS);
}

enum csv_err csv_vms_find(struct csv_call *c, struct csv_client *cl, const char *self, json_t **vms)
{
	struct census s = { .self = self, .vms = json_object(), .unfinished = json_object(), .names = json_object() };
	struct csv_msg handoffs = { .type = CSV_MSG_HO_LIST }, handles = { .type = CSV_MSG_HANDLE_LIST };
	enum csv_err err = wait_for_volumes(c, cl);

	/* Handoffs come first: a VM that arrives in between then has its handles. */
	if (!err)
		err = csv_client_call(cl, &handoffs, c->timeout_ms, on_handoff, &s, &c->why);
	if (!err)
		err = csv_client_call(cl, &handles, c->timeout_ms, on_handle, &s, &c->why);
	if (!err)
		csv_qemus_each(c->run_dir, on_qemu, &s);
	json_decref(s.unfinished);
	json_decref(s.names);
	*vms = s.vms;
	return err;
}
