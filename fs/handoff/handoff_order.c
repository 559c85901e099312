/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the thread of handoffs does with an order: the bundle's agent decides, and jobs, handles and answers follow. */
#include <stdlib.h>
#include <string.h>

#include "csv/timeouts.h"
#include "fs/handoff/handoff_int.h"
#include "fs/lock/volume.h"
#include "lib/base/bug.h"

/* Pause before a job whose end is not known is run again. */
#define AGAIN_NS 1000000000ull

static const char *verb_text(enum csv_ho_verb verb)
{
#define NAME(name) #name,
	static const char *const names[] = { CSV_HO_VERBS(NAME) };
#undef NAME
	return (unsigned)verb < CSV_HO_VERB_COUNT ? names[verb] : "?";
}

/* ---- answers ---- */

static void send_files(struct csv_handoffs *hs, const struct ho_bundle *b)
{
	for (unsigned i = 0; i < b->nfiles; i++) {
		struct csv_msg msg = { .type = CSV_MSG_HO_FILE };

		msg.ho_file.index = i;
		msg.ho_file.ino = b->file[i].ref.ino;
		msg.ho_file.gen = b->file[i].ref.gen;
		msg.ho_file.epoch = b->file[i].epoch;
		msg.ho_file.size = b->file[i].size;
		hs->cfg.send(hs->cfg.arg, &msg);
	}
}

static void answer(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_event_type event)
{
	bool files = event == CSV_HO_EV_COMMITTED || event == CSV_HO_EV_RETURNED;
	struct csv_msg msg = { .type = CSV_MSG_HO_ANSWER, .err = b->err };

	CSV_STOP(verb_text(b->agent.done), "answer");
	if (files)
		send_files(hs, b);
	memcpy(msg.ho.id, b->id, sizeof(msg.ho.id));
	msg.ho.event = event;
	msg.ho.nfiles = files ? b->nfiles : 0;
	msg.ho.drain_ms = b->times.drain;
	msg.ho.journal_ms = b->times.journal;
	msg.ho.home_ms = b->times.home;
	msg.ho.silence_ms = b->times.silence;
	if (event == CSV_HO_EV_ACTIVATED && !b->times.activate)
		b->times.activate = csv_ho_ms_since(hs, b->ordered_ns);
	msg.ho.activate_ms = b->times.activate;
	memcpy(msg.ho.why, b->why, sizeof(msg.ho.why));
	hs->cfg.send(hs->cfg.arg, &msg); /* lost: csvlockd asks again when it is back */
}

/* What csvlockd did not ask for: an event of a handoff, without files. */
void csv_ho_tell_event(struct csv_handoffs *hs, const uint8_t *id, enum csv_ho_event_type event, double first_ms)
{
	struct csv_msg msg = { .type = CSV_MSG_HO_ANSWER };

	memcpy(msg.ho.id, id, sizeof(msg.ho.id));
	msg.ho.event = event;
	msg.ho.first_ms = first_ms;
	hs->cfg.send(hs->cfg.arg, &msg);
}

/* ---- the states of handles ---- */

static const struct {
	enum csv_gate_mode gate;
	enum csv_handle_state state;
} modes[] = {
	[CSV_HO_H_PLAIN] = { CSV_GATE_OPEN, CSV_HANDLE_OPEN },
	[CSV_HO_H_ARMED] = { CSV_GATE_ARMED, CSV_HANDLE_ARMED },
	[CSV_HO_H_LEASED] = { CSV_GATE_OPEN, CSV_HANDLE_LEASED },
	[CSV_HO_H_PARKED] = { CSV_GATE_PARKED, CSV_HANDLE_PARKED },
	[CSV_HO_H_REVOKED] = { CSV_GATE_OPEN, CSV_HANDLE_REVOKED },
};

static void tell_state(struct csv_handoffs *hs, struct ho_bundle *b)
{
	const struct ho_file *f = &b->file[--b->untold];

	hs->cfg.state(hs->cfg.arg, f->ref, modes[b->agent.handles].state, f->epoch);
}

static void tell_all_states(struct csv_handoffs *hs, struct ho_bundle *b)
{
	while (b->untold)
		tell_state(hs, b);
}

/*
 * csvlockd's registry is for people and for plans to come, and telling it takes a while for each image: so it is told
 * of one at a time when nobody waits for this thread.  False: it knows all.
 */
bool csv_ho_tell_registry(struct csv_handoffs *hs)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (!b->untold || b->agent.early) /* early: the commit is about to come */
			continue;
		tell_state(hs, b);
		return true;
	}
	return false;
}

/* The destination's first write waits for its run mark (H6); the source has written already. */
static enum csv_gate_mode gate_of(const struct ho_bundle *b, enum csv_ho_handles h)
{
	return h == CSV_HO_H_LEASED && b->agent.dst && !b->runs ? CSV_GATE_RUN : modes[h].gate;
}

/* Handles first, then the gate: what it lets go must meet the new state. */
static bool set_handles(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_handles h)
{
	enum csv_gate_mode gate = gate_of(b, h);
	bool back = h == CSV_HO_H_LEASED && b->agent.src;

	/* Parked for as long as the lease is not here again: the volume is withdrawn, or another VM has it. */
	if (back && csv_ho_resume(hs, b) != CSV_OK)
		return false;
	if (h == CSV_HO_H_REVOKED && b->agent.src)
		CSV_STOP("REVOKE", "begin");
	if (back)
		b->back_ns = csv_ho_now_ns(hs);
	pthread_mutex_lock(&hs->mutex);
	b->armed = h == CSV_HO_H_ARMED;
	b->here = b->agent.dst && h == CSV_HO_H_LEASED;
	b->went |= h == CSV_HO_H_REVOKED;
	b->left = b->agent.src && (h == CSV_HO_H_PARKED || h == CSV_HO_H_REVOKED);
	pthread_mutex_unlock(&hs->mutex);
	for (unsigned i = 0; i < b->nfiles; i++) {
		const struct ho_file *f = &b->file[i];

		if (h == CSV_HO_H_LEASED && b->agent.dst)
			hs->cfg.adopt(hs->cfg.arg, f->ref, b->id, b->ordered_ns);
		if (h == CSV_HO_H_REVOKED || back)
			hs->cfg.revoke(hs->cfg.arg, f->ref, b->id, h == CSV_HO_H_REVOKED);
		if (back)
			hs->cfg.ranges(hs->cfg.arg, f->ref, false);
		if (h != CSV_HO_H_PARKED || b->until_ns == UINT64_MAX)
			csv_gate_set(hs->gates, f->ref.ino, gate);
		else if (!b->late)
			b->late = !csv_gate_set_until(hs->gates, f->ref.ino, gate, b->until_ns);
	}
	b->late &= h == CSV_HO_H_PARKED;
	b->untold = b->nfiles;
	b->applied = h;
	csv_ho_keep(hs, b);
	return true;
}

/* ---- orders: the thread ---- */

static struct ho_bundle *bundle_of(struct csv_handoffs *hs, const uint8_t *id)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (!memcmp(b->id, id, sizeof(b->id)))
			return b;
	}
	return NULL;
}

static struct ho_bundle *bundle_new(struct csv_handoffs *hs, const struct ho_order *o)
{
	const struct csv_msg_ho *ho = &o->msg.ho;
	struct ho_bundle *b = calloc(1, sizeof(*b));

	CSV_ASSERT(b);
	memcpy(b->id, ho->id, sizeof(b->id));
	memcpy(b->vm, ho->vm, sizeof(b->vm));
	b->vm[sizeof(b->vm) - 1] = 0;
	b->src =
	    (struct csv_ho_life){ .nodeid = ho->src_nodeid, .slot = ho->src_slot, .incarnation = ho->src_incarnation };
	b->dst =
	    (struct csv_ho_life){ .nodeid = ho->dst_nodeid, .slot = ho->dst_slot, .incarnation = ho->dst_incarnation };
	memcpy(b->src.node, ho->src_node, sizeof(b->src.node));
	memcpy(b->dst.node, ho->dst_node, sizeof(b->dst.node));
	csv_ho_agent_init(&b->agent);
	b->vol = ho->vol;
	b->parts = ho->parts;
	b->deciding = ho->deciding;
	b->implicit = !strncmp(ho->uri, CSV_HO_IMPLICIT, sizeof(ho->uri));
	b->monitored = csv_ho_is_monitored(ho->uri);
	b->pulled = b->implicit || !strcmp(ho->uri, CSV_HO_IMPLICIT_MONITORED);
	b->launched = ho->launch;
	b->nfiles = o->nfiles;
	for (unsigned i = 0; i < o->nfiles; i++)
		b->file[i].ref = (struct csv_iref){ o->file[i].ino, o->file[i].gen };
	pthread_mutex_lock(&hs->mutex);
	b->number = ++hs->last_number;
	csv_list_push_back(&hs->bundles, &b->link);
	pthread_mutex_unlock(&hs->mutex);
	return b;
}

static void carry_out(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_ho_agent_acts *acts);

/* What is tried again and again is told when it is new. */
static void tell_end(struct ho_bundle *b, enum csv_ho_verb verb, enum csv_ho_job_end end)
{
	const uint8_t *id = b->id;
	bool known = b->told && b->told == b->err;

	b->told = end == CSV_HO_JOB_UNKNOWN ? b->err : CSV_OK;
	if (end != CSV_HO_JOB_OK && !known)
		csv_warn("handoff %02x%02x%02x%02x of %s: %s %s: %s", id[0], id[1], id[2], id[3], b->vm,
			 verb_text(verb), end == CSV_HO_JOB_NO ? "not possible" : "not known how it ended", b->why);
}

static void run_job(struct csv_handoffs *hs, struct ho_bundle *b, enum csv_ho_verb verb)
{
	struct csv_ho_agent_acts acts = { 0 };
	enum csv_ho_job_end end;

	b->err = CSV_OK;
	b->why[0] = 0;
	csv_log(b->told ? CSV_LOG_DEBUG : CSV_LOG_INFO, "handoff %02x%02x%02x%02x of %s: %s", b->id[0], b->id[1],
		b->id[2], b->id[3], b->vm, verb_text(verb));
	CSV_STOP(verb_text(verb), "begin");
	csv_gates_stop_clock(hs->gates, true);
	end = csv_ho_job(hs, b, verb);
	csv_gates_stop_clock(hs->gates, false);
	tell_end(b, verb, end);
	b->again_ns = csv_ho_now_ns(hs) + AGAIN_NS;
	csv_ho_agent_job(&b->agent, end, b->found, &acts);
	carry_out(hs, b, &acts);
}

/* What the other side need not wait for. */
static void follow_up(struct csv_handoffs *hs, struct ho_bundle *b)
{
	if (b->given)
		csv_ho_committed(hs, b);
	if (b->ahead) {
		/* The handoff can end before the locks come, and the next one is planned from the registry. */
		tell_all_states(hs, b);
		csv_ho_secure(hs, b);
	}
}

/* Handles before the job that relies on them, answers in their place. */
static void carry_out(struct csv_handoffs *hs, struct ho_bundle *b, struct csv_ho_agent_acts *acts)
{
	bool good = true;

	csv_ho_keep(hs, b);
	for (unsigned i = 0; i < acts->n && good; i++) {
		if (acts->a[i].todo == CSV_HO_DO_HANDLES) {
			good = set_handles(hs, b, acts->a[i].handles);
		} else if (acts->a[i].todo == CSV_HO_DO_ANSWER) {
			answer(hs, b, acts->a[i].event);
			follow_up(hs, b);
		} else if (acts->a[i].todo == CSV_HO_DO_MARK) {
			csv_ho_mark_for_others(hs, b);
		} else if (acts->a[i].todo == CSV_HO_DO_RUN) {
			csv_ho_let_run(hs, b);
		} else {
			run_job(hs, b, acts->a[i].verb);
		}
	}
}

void csv_ho_forget(struct csv_handoffs *hs, struct ho_bundle *b)
{
	/*
	 * At the destination: no take-back can come any more, and the run mark says nothing to nobody.  The source's
	 * gate is open, or the next handoff has closed it.
	 */
	for (unsigned i = 0; b->agent.dst && b->agent.handles == CSV_HO_H_LEASED && i < b->nfiles; i++)
		csv_gate_set(hs->gates, b->file[i].ref.ino, CSV_GATE_OPEN);
	tell_all_states(hs, b);
	csv_ho_stop_fetching(b);
	csv_ho_unpin_uses(hs, b);
	csv_ho_drop_shares(hs, b);
	pthread_mutex_lock(&hs->mutex);
	csv_list_del(&b->link);
	csv_ho_unkeep(b);
	pthread_mutex_unlock(&hs->mutex);
	free(b);
}

/* No csvlockd knows this handoff any more (handoff_lost.c).  It is forgotten, or tried again. */
static void settle(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_ho_agent_acts acts = { 0 };
	bool over = csv_ho_lost_step(hs, b, &acts);

	carry_out(hs, b, &acts);
	b->again_ns = csv_ho_now_ns(hs) + AGAIN_NS;
	if (b->agent.watching)
		csv_ho_unpin_uses(hs, b);
	if (over) {
		csv_ho_lost_end(hs, b);
		csv_ho_forget(hs, b);
	}
}

/* Another volume asks, or the deciding one answers. */
void csv_ho_on_look(struct csv_handoffs *hs, const struct csv_msg_look *look)
{
	struct ho_bundle *b = bundle_of(hs, look->id);

	if (look->outcome == CSV_HO_NONE) {
		csv_ho_lost_answer(hs, look);
	} else if (b && b->lost_ns && !b->verdict) {
		b->verdict = (enum csv_ho_outcome)look->outcome;
		b->untouched = look->untouched;
		b->unmarked = look->unmarked;
		settle(hs, b);
	}
}

static void settle_unnamed(struct csv_handoffs *hs)
{
	struct csv_list *pos, *tmp;

	csv_list_for_each_safe(pos, tmp, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (b->named)
			continue;
		b->lost_ns = csv_ho_now_ns(hs);
		settle(hs, b);
	}
}

/* Of the csvlockd that is there now, and not of one that was lost while the order waited here. */
static bool is_current(struct csv_handoffs *hs, const struct ho_order *o)
{
	bool current;

	pthread_mutex_lock(&hs->mutex);
	current = o->line == hs->line;
	pthread_mutex_unlock(&hs->mutex);
	return current;
}

void csv_ho_obey(struct csv_handoffs *hs, struct ho_order *o)
{
	const struct csv_msg_ho *ho = &o->msg.ho;
	enum csv_ho_verb verb = (enum csv_ho_verb)ho->verb;
	struct csv_ho_agent_acts acts = { 0 };
	struct ho_bundle *b = bundle_of(hs, ho->id);

	if (verb >= CSV_HO_VERB_COUNT)
		return;
	if (verb == CSV_HO_ANEW) {
		pthread_mutex_lock(&hs->mutex);
		csv_list_each(struct ho_bundle, each, &hs->bundles, link)
			each->named = false;
		pthread_mutex_unlock(&hs->mutex);
		return;
	}
	if (verb == CSV_HO_SYNC) {
		if (is_current(hs, o))
			settle_unnamed(hs);
		return;
	}
	if (ho->released) {
		if (b)
			csv_ho_fetch_released(hs, b, ho->released);
		return;
	}
	if (!b && !csv_ho_agent_begins((enum csv_ho_state)ho->state))
		return;
	if (!b)
		b = bundle_new(hs, o);
	b->lost_ns = 0;
	for (unsigned i = 0; i < b->nfiles && i < o->nfiles; i++) {
		if (o->file[i].epoch > b->file[i].epoch)
			b->file[i].epoch = o->file[i].epoch;
		if (o->file[i].size) /* not known before the commit; we may have looked */
			b->file[i].size = o->file[i].size;
	}
	if (verb == CSV_HO_ACTIVATE && !b->ordered_ns)
		b->ordered_ns = o->at_ns;
	b->until_ns = UINT64_MAX;
	if (verb == CSV_HO_COMMIT || verb == CSV_HO_HOLD || verb == CSV_HO_EXPECT)
		b->until_ns = b->agent.held  ? UINT64_MAX
			      : ho->until_ns ? ho->until_ns
					     : o->at_ns + CSV_HANDOFF_MS * 1000000ull;
	csv_ho_agent_order(&b->agent, verb, (enum csv_ho_outcome)ho->outcome, &acts);
	pthread_mutex_lock(&hs->mutex);
	b->undecided = b->agent.undecided;
	b->named = o->line == hs->line;
	pthread_mutex_unlock(&hs->mutex);
	if (verb == CSV_HO_WATCH) {
		csv_ho_take_shares(hs, b);
		csv_ho_warm(hs, b);
	}
	if (verb == CSV_HO_EXPECT && b->agent.dst)
		csv_ho_look_ahead(hs, b);
	carry_out(hs, b, &acts);
	if (verb == CSV_HO_REVOKE || verb == CSV_HO_DECIDED)
		csv_ho_unpin_uses(hs, b);
	if (verb == CSV_HO_ARM || verb == CSV_HO_RESUME)
		csv_pulls_look(hs, true);
	if (verb == CSV_HO_ACTIVATE && b->asked && !b->runs) /* csvlockd may not have heard it */
		csv_ho_tell_event(hs, b->id, CSV_HO_EV_WRITES, 0);
	b->over |= verb == CSV_HO_DECIDED && ho->state == CSV_HO_DONE;
	csv_ho_keep(hs, b);
	if (b->over && !csv_ho_waits_for_vm(hs, b))
		csv_ho_forget(hs, b);
}

/* What ended without our knowing how, and is ours to find out. A volume that is out is recovered by others. */
void csv_ho_run_again(struct csv_handoffs *hs)
{
	struct csv_list *pos, *tmp;

	csv_list_for_each_safe(pos, tmp, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);
		struct csv_ho_agent_acts acts = { 0 };

		if (b->over && !csv_ho_waits_for_vm(hs, b)) {
			csv_ho_forget(hs, b);
			continue;
		}
		if (csv_fs_state(hs->cfg.fs) != CSV_OK || csv_ho_now_ns(hs) < b->again_ns)
			continue;
		if (b->lost_ns) {
			settle(hs, b);
		} else if (b->agent.again || b->agent.early) {
			csv_ho_agent_again(&b->agent, &acts);
			carry_out(hs, b, &acts);
		}
	}
}

/* ---- after a crash (H12) ---- */

static bool is_half_done(const struct ho_bundle *b)
{
	return b->applied != b->agent.handles || b->agent.running || b->given;
}

/* Whatever a half-done step will decide, no I/O passes until it has. */
void csv_ho_set_gates_again(struct csv_handoffs *hs, struct ho_bundle *b)
{
	enum csv_gate_mode gate = b->applied != b->agent.handles ? CSV_GATE_PARKED : gate_of(b, b->applied);

	b->again_ns = csv_ho_now_ns(hs) + AGAIN_NS;
	for (unsigned i = 0; i < b->nfiles && gate != CSV_GATE_OPEN; i++)
		csv_gate_set(hs->gates, b->file[i].ref.ino, gate);
}

/* It waits for volume.0 first, and so for csvlockd: half of an answer must not be sent. */
void csv_ho_repeat_step(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_ho_agent_acts acts = { 0 };

	if (is_half_done(b)) {
		if (csv_volume_pin(hs->cfg.locks, UINT64_MAX) != CSV_OK)
			return;
		csv_volume_unpin(hs->cfg.locks);
	}
	if (b->given)
		csv_ho_committed(hs, b);
	if (b->applied != b->agent.handles && !set_handles(hs, b, b->agent.handles))
		return;
	if (!b->agent.running)
		csv_ho_secure_again(hs, b);
	csv_ho_agent_crashed(&b->agent, b->agent.running == CSV_HO_COMMIT ? csv_ho_finish_commit(hs, b) : CSV_HO_JOB_NO,
			     &acts);
	carry_out(hs, b, &acts);
}
