/* SPDX-License-Identifier: GPL-2.0-or-later */
/* I/O on handles while a handoff moves their image. */
#include "fs/handoff/handoff.h"
#include "fs/image/shared.h"
#include "fs/image/steps.h"
#include "lib/host/program.h"

#define TPM_PAUSES 200u /* of 50 ms */

/*
 * A QEMU whose guest has left does no I/O until it gets the command cont.  swtpm also writes when it ends, so it does
 * not ask for the disks.  But an error would disable the TPM of a guest that continues, so it waits a while for them.
 */
static enum csv_err reclaim(struct csv_freq *r)
{
	const struct csv_handle *h = r->handle;

	if (!r->m->handoffs)
		return CSV_STALE;
	if (h->stores_tpm && r->pauses < TPM_PAUSES && csv_handoffs_may_return(r->m->handoffs, h->ref.ino, h->vm))
		return freq_pause(r);
	if (!csv_program_is_qemu((pid_t)h->pid))
		return CSV_STALE;
	return csv_handoffs_reclaim(r->m->handoffs, &r->op, h->ref, h->revoked_by, &r->reclaim_ns);
}

/* Nothing is submitted while a gate changes: see fs/handoff/gate.h. */
enum csv_err freq_enter(struct csv_freq *r, bool write, struct csv_gates **g)
{
	const struct csv_handle *h = r->handle;

	*g = NULL;
	if (r->view.admitted)
		return CSV_OK;
	if (write && shared_request(r))
		return shared_enter(r, g);
	if (h && h->revoked)
		return reclaim(r);
	if (r->m->handoffs) {
		struct csv_gates *gates = csv_handoffs_gates(r->m->handoffs);

		/* swtpm stores the state that it has just received.  That sets no run mark, so the disks can still go
		 * back. */
		TRY(csv_gate_enter(gates, &r->op, r->ref.ino, write && !(h && h->stores_tpm && h->lease)));
		*g = gates;
	}
	/* The handle may have changed while we waited for the gate's lock. */
	if (h && (h->revoked || (write && h->image && !h->lease && !h->idle))) {
		freq_leave(*g);
		return h->revoked ? reclaim(r) : CSV_BUSY;
	}
	return CSV_OK;
}

void freq_leave(struct csv_gates *g)
{
	if (g)
		csv_gate_leave(g);
}

enum csv_err freq_wait(struct csv_freq *r, bool write)
{
	struct csv_gates *g;

	TRY(freq_enter(r, write, &g));
	freq_leave(g);
	return CSV_OK;
}

/* D5: until the commit, the source may have acknowledged writes that this node can neither see nor flush. */
enum csv_err freq_await_lease(struct csv_freq *r)
{
	const struct csv_handle *h = r->handle;

	return r->front && r->front->needs_lease && !h->lease && !h->shared ? freq_wait(r, true) : CSV_OK;
}
