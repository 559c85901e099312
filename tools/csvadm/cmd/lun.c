/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm lun check: whether a LUN is fit for a volume, and why not. */
#include <signal.h>
#include <string.h>

#include "fs/disk/keys.h"
#include "fs/disk/super.h"
#include "tools/csvadm/cmd/lun.h"
#include "tools/csvadm/lun/probe.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/foreign.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG
#define SIZE_MIN (64ull << 20)

static void say(json_t *list, const char *text)
{
	json_array_append_new(list, json_string(text));
}

static json_t *proof(enum csv_proof p)
{
	return p == CSV_UNTRIED ? json_null() : json_boolean(p == CSV_PROVED);
}

static json_t *unproved(const struct csv_bdev_geometry *geo, const struct csv_lun_report *r)
{
	json_t *list = json_array();

	if (r->type[TYPE] && !r->standing && (!r->enforced || !r->second_host))
		say(list, "that a second host can write and be fenced: no second session could be opened; run the "
			  "check with --lead here, and with --follow on another node");
	else if (r->second_host && !r->second_name)
		say(list,
		    "that a host with another initiator name can write and be fenced: the target admits only known "
		    "names, so the test used this node's");
	if (!geo->reset_is_proof)
		say(list, "that a fence ends the writes which the target has queued already: csvfs waits for them "
			  "(mount option fence_wait)");
	say(list, "that flushed data survives a power loss of the target");
	return list;
}

/* What speaks against a volume on it, and what makes it slower or weaker. */
static void judge(const struct csv_bdev_geometry *geo, const struct csv_lun_report *r, json_t *against, json_t *notes)
{
	if (!r->type[TYPE])
		json_array_append_new(
		    against,
		    json_string("the LUN does not support reservations of type 7 (write exclusive, all registrants): "
				"a dead node could not be fenced"));
	if (r->enforced == CSV_DISPROVED)
		json_array_append_new(against,
				      json_string("the LUN accepts writes from a host that is not registered"));
	if (r->second_host == CSV_DISPROVED)
		say(against,
		    "a second host cannot share the reservation and write: only one node could mount the volume");
	if (r->reconnect == CSV_DISPROVED)
		say(against,
		    "a host cannot write after it has logged in again: a lost connection would fail the volume");
	if (r->fence == CSV_DISPROVED)
		say(against,
		    "a fence fails, or does not keep a host from writing: a dead node could not be recovered safely");
	if (r->redirect == CSV_DISPROVED && r->reconnect == CSV_PROVED)
		say(notes, "a new login does not end the old session: mounts turn redirected I/O off");
	if (r->flush_fails)
		json_array_append_new(
		    against,
		    json_string(
			"the LUN cannot flush its write cache (SYNCHRONIZE CACHE): turn the cache off at the target"));
	if (geo->size < SIZE_MIN)
		json_array_append_new(against, json_string("the LUN is too small"));
	if (!r->preempt_abort && !r->standing)
		say(notes, "PREEMPT AND ABORT is refused: a fence relies on the LUN reset alone");
	if (!r->aptpl && !r->standing)
		json_array_append_new(notes,
				      json_string("reservations do not survive a power loss of the target (APTPL)"));
	if (r->tas == 0 && r->aptpl)
		say(notes,
		    "a LUN reset ends other hosts' commands without an answer (TAS is 0): a fence can pause nodes "
		    "that use a /dev disk until their kernel's timeout");
	if (r->standing)
		json_array_append_new(
		    notes,
		    json_string(
			"the LUN has a reservation without keys, so the tests that would remove it were skipped"));
}

static json_t *report(const struct csv_bdev_geometry *geo, const struct csv_lun_report *r)
{
	json_t *o = json_object(), *types = json_array(), *against = json_array(), *notes = json_array();

	csv_out_u64(o, "size", geo->size);
	csv_out_u64(o, "block", geo->block);
	for (int t = 1; t < CSV_LUN_TYPES; t++) {
		if (r->type[t])
			json_array_append_new(types, json_integer(t));
	}
	json_object_set_new(o, "pr_types", types);
	json_object_set_new(o, "enforced", proof(r->enforced));
	json_object_set_new(o, "preempt_abort", r->standing ? json_null() : json_boolean(r->preempt_abort));
	json_object_set_new(o, "compare_write", json_boolean(r->compare_write));
	json_object_set_new(o, "unmap", json_boolean(r->unmap));
	json_object_set_new(o, "aptpl", r->standing ? json_null() : json_boolean(r->aptpl));
	json_object_set_new(o, "tas", r->tas < 0 ? json_null() : json_boolean(r->tas));
	json_object_set_new(o, "second_host", proof(r->second_host));
	json_object_set_new(o, "reconnect", proof(r->reconnect));
	json_object_set_new(o, "redirect", proof(r->redirect));
	json_object_set_new(o, "fence", proof(r->fence));
	judge(geo, r, against, notes);
	json_object_set_new(o, "fit", json_boolean(json_array_size(against) == 0));
	json_object_set_new(o, "against", against);
	json_object_set_new(o, "notes", notes);
	json_object_set_new(o, "unproved", unproved(geo, r));
	return o;
}

static json_t *follower_report(const struct csv_lun_report *r)
{
	bool fit = r->enforced == CSV_PROVED && r->second_host == CSV_PROVED && r->fence == CSV_PROVED;

	return json_pack("{so so so sb}", "enforced", proof(r->enforced), "second_host", proof(r->second_host), "fence",
			 proof(r->fence), "fit", fit);
}

/*
 * Reservations, if only for a moment, make the writes of everybody else fail, also of those who know nothing of them.
 * The keys tell of mounts anywhere.
 */
static enum csv_err refuse_if_used(struct csv_call *c, struct csv_bdev *dev, const char *lun, bool destructive)
{
	struct csv_super sb;
	bool ours = csv_super_read(dev, &sb, NULL) == CSV_OK;
	enum csv_err err = csv_keys_refuse(dev, ours ? &sb : NULL, 0, &c->why);

	if (err || ours || destructive)
		return err;
	return csv_foreign(lun, dev, "make sure that no host uses it, then add --destructive", &c->why);
}

/* Nothing may be left behind: the signals that end a program wait for the end of the probe. */
static enum csv_err probe(struct csv_call *c, const char *lun, bool foreign_too, const struct csv_lun_test *how,
			  bool takeover, json_t **result)
{
	static const int ends[] = { SIGINT, SIGTERM, SIGHUP, SIGQUIT };
	struct csv_bdev *dev;
	struct csv_lun_report r;
	sigset_t set, old;
	enum csv_err err;

	sigemptyset(&set);
	for (size_t i = 0; i < sizeof(ends) / sizeof(ends[0]); i++)
		sigaddset(&set, ends[i]);
	csv_wait_for_ending_csvfs(lun, c->timeout_ms);
	err = csv_bdev_open(lun, CSV_BDEV_EXCLUSIVE, &dev, &c->why);
	if (err != CSV_OK)
		return err;
	if (takeover)
		csv_lun_clear_probes(dev);
	err = refuse_if_used(c, dev, lun, foreign_too);
	if (err == CSV_OK) {
		sigprocmask(SIG_BLOCK, &set, &old);
		err = csv_lun_probe(dev, how, &r, &c->why);
		sigprocmask(SIG_SETMASK, &old, NULL);
	}
	if (err == CSV_OK)
		*result = how->role == CSV_FOLLOWS ? follower_report(&r) : report(&dev->geo, &r);
	csv_bdev_close(dev);
	return err;
}

/* If the LUN cannot be opened or is not free, the format says so itself. */
enum csv_err csv_lun_check_for_format(struct csv_call *c, const char *lun, bool force, bool *checked)
{
	json_t *result = NULL;
	enum csv_err err = probe(c, lun, force, &(struct csv_lun_test){ 0 }, true, &result);
	const char *against = json_string_value(json_array_get(json_object_get(result, "against"), 0));

	*checked = err != CSV_BUSY;
	if (err == CSV_BUSY || err == CSV_FOREIGN || err == CSV_NOTSUP) {
		csv_why_init(&c->why);
		err = CSV_OK;
	}
	if (against)
		err = csv_fail(&c->why, CSV_NOTSUP, "see csvadm lun check, and use another LUN or target",
			       "the LUN is not fit for a cluster: %s", against);
	else if (json_is_false(json_object_get(result, "redirect")))
		csv_warning(c, "the target does not end a session at a new login, so redirected I/O will be off");
	json_decref(result);
	return err;
}

enum csv_err csv_cmd_lun_check(struct csv_call *c)
{
	struct csv_lun_test how = { .wait_ms = (unsigned)c->timeout_ms, .destructive = csv_flag(c, "--destructive") };
	bool takeover = csv_flag(c, "--takeover"), leads = csv_flag(c, "--lead"), follows = csv_flag(c, "--follow");
	enum csv_err err;

	if (follows && (leads || takeover))
		return csv_usage(c, "--follow excludes --lead and --takeover, which belong on the other node");
	how.role = leads ? CSV_LEADS : follows ? CSV_FOLLOWS : CSV_ALONE;
	c->what = c->argv[1];
	err = probe(c, c->what, how.destructive, &how, takeover, &c->result);
	if (err == CSV_OK && !json_is_true(json_object_get(c->result, "fit")))
		c->exit_code = 1;
	return err;
}
