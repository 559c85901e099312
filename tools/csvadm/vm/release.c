/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A prepared handoff keeps the leases after the source's QEMU has ended (H3). csvlockd cannot cancel it by itself: a
 * QEMU also ends after it has sent its guest, and the destination may then hold the only copy. So it takes --force.
 */
#include "tools/csvadm/vm/release.h"

#include <poll.h>
#include <stdio.h>

#include "migrate/qemu/qmp.h"
#include "migrate/source/request.h"

#define ANSWER_MS 2000
#define CLOSE_MS 5000	/* for csvfs to learn that the files are closed */
#define ARRIVAL_MS 1000 /* for a guest that QEMU has sent to arrive */
#define POLL_MS 20

/* from NULL: from any node. */
static bool find_handoff(struct csv_client *cl, const char *vm, const char *from, struct csv_msg_ho *handoff)
{
	struct csv_request_answer last = { 0 };
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_request_last(cl, vm, from, NULL, ANSWER_MS, &last, &why);
	json_decref(last.json);
	*handoff = last.ho;
	return !err && last.have && (last.ho.state == CSV_HO_PREPARING || last.ho.state == CSV_HO_PREPARED);
}

bool csv_vm_find_handoff(const char *run_dir, const char *vm, struct csv_msg_ho *handoff)
{
	struct csv_client *cl = NULL;
	bool found = !csv_client_admin(run_dir, ANSWER_MS, &cl, NULL, NULL) && find_handoff(cl, vm, NULL, handoff);

	csv_client_close(cl);
	return found;
}

static void on_handle(void *open, const struct csv_msg *msg)
{
	*(bool *)open |= msg->type == CSV_MSG_HANDLE;
}

/* The kernel tells csvfs of a close only after the process has ended, and swtpm ends after QEMU. */
static bool closes_its_files(struct csv_client *cl, const char *vm)
{
	for (double deadline = csv_mono_ms_exact() + CLOSE_MS; csv_mono_ms_exact() < deadline; poll(NULL, 0, POLL_MS)) {
		struct csv_msg request = { .type = CSV_MSG_HANDLE_LIST };
		bool open = false;

		snprintf(request.handle.vm, sizeof(request.handle.vm), "%.63s", vm);
		if (csv_client_call(cl, &request, ANSWER_MS, on_handle, &open, NULL))
			return false;
		if (!open)
			return true;
	}
	return false;
}

static bool leaves_handoff(struct csv_client *cl, const char *vm, const char *self, struct csv_msg_ho *handoff)
{
	for (double deadline = csv_mono_ms_exact() + ARRIVAL_MS; find_handoff(cl, vm, self, handoff);
	     poll(NULL, 0, POLL_MS))
		if (csv_mono_ms_exact() > deadline)
			return true;
	return false;
}

static enum csv_err cancel(struct csv_client *cl, const struct csv_msg_ho *handoff, struct csv_why *why)
{
	struct csv_request_answer answer = { 0 };
	enum csv_err err = csv_request(cl, CSV_HO_REQ_ABORT, handoff->id, ANSWER_MS, &answer, why);

	json_decref(answer.json);
	return err;
}

enum csv_err csv_vm_release(const char *run_dir, const char *vm, bool force, bool *cancelled, struct csv_why *why)
{
	struct csv_msg_welcome welcome;
	struct csv_client *cl;
	struct csv_msg_ho handoff;
	enum csv_err err = CSV_OK;

	if (csv_client_admin(run_dir, ANSWER_MS, &cl, &welcome, NULL))
		return CSV_OK;
	if (closes_its_files(cl, vm) && leaves_handoff(cl, vm, welcome.node, &handoff)) {
		err = force ? cancel(cl, &handoff, why)
			    : csv_fail(why, CSV_BUSY, "add --force to cancel the migration",
				       "%s has ended here, but an unfinished migration to %s keeps its disks busy", vm,
				       handoff.dst_node);
		*cancelled = !err;
	}
	csv_client_close(cl);
	return err;
}
