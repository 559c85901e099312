/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node reload.  It first asks every daemon whether it could reload, so that a refusal changes nothing.  It then
 * replaces csvlockd, which serves older mounts too, and each csvfs after it (lib/client/reload.h).
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/log.h"
#include "lib/client/reload.h"
#include "lib/host/mount_table.h"
#include "lib/host/program.h"
#include "lib/text/json.h"
#include "migrate/source/request.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"

#define SUCCESSOR_MS 3000

struct daemon {
	char name[CSV_MOUNT_DEVICE_SIZE]; /* of its socket */
	char title[512];		  /* "csvlockd", or the mount point */
	bool reachable, reloaded;
	uint32_t pause_us;
};

struct node {
	struct daemon lockd, *mounts;
	unsigned nmounts;
	bool lockd_runs;
	int lock; /* keeps csvadm migrate waiting; -1: none */
};

/* ---- what runs ---- */

static void add_mount(struct node *n, const char *dir)
{
	struct daemon d = { 0 };

	csv_mount_device(dir, d.name);
	snprintf(d.title, sizeof(d.title), "%s", dir);
	for (unsigned i = 0; i < n->nmounts; i++)
		if (!strcmp(n->mounts[i].name, d.name))
			return; /* a bind mount */
	if (!*d.name)
		return;
	n->mounts = reallocarray(n->mounts, n->nmounts + 1, sizeof(d));
	CSV_ASSERT(n->mounts);
	n->mounts[n->nmounts++] = d;
}

static enum csv_err find_mounts(struct csv_call *c, struct node *n)
{
	struct csv_mounted m;

	csv_mount_each(e, 0)
		if (e->csvfs && c->argc == 1)
			add_mount(n, e->dir);
	for (int i = 1; i < c->argc; i++) {
		enum csv_err err = csv_volume_find(c, c->argv[i], &m);

		if (err) {
			c->what = c->argv[i];
			return err;
		}
		add_mount(n, m.dir);
	}
	return CSV_OK;
}

/* An active handoff does not end by itself if the program that drove it has died. */
static enum csv_err fail_migrating(struct csv_call *c, const json_t *handoff)
{
	char hint[sizeof(c->why.hint)];

	if (!csv_json_is(handoff, "state", "active"))
		return csv_fail(&c->why, CSV_BUSY, "run the command again when that has ended",
				"a VM is being migrated");
	snprintf(hint, sizeof(hint), "wait, or if the VM runs there already, run csvadm handoff finish %s",
		 csv_json_string(handoff, "id"));
	return csv_fail(&c->why, CSV_BUSY, hint, "a VM is being migrated, and its handoff to %s is unfinished",
			csv_json_string(handoff, "to"));
}

/* A mount of the first release cannot tell, so csvlockd is asked too. */
static enum csv_err check_migrations(struct csv_call *c, struct node *n)
{
	struct csv_msg_welcome welcome;
	struct csv_client *cl;
	json_t *list, *h;
	enum csv_err err = csv_lockd(c, &cl, &welcome);
	size_t i;

	n->lockd_runs = err != CSV_NOCLUSTER;
	if (!n->lockd_runs)
		csv_why_init(&c->why);
	if (err)
		return n->lockd_runs ? err : CSV_OK;
	list = json_array();
	csv_request_list(cl, NULL, c->timeout_ms, list, NULL); /* without corosync it fails, and nothing migrates */
	csv_client_close(cl);
	json_array_foreach(list, i, h)
	{
		if (!err && !csv_json_is(h, "state", "done") &&
		    (csv_json_is(h, "from", welcome.node) || csv_json_is(h, "to", welcome.node)))
			err = fail_migrating(c, h);
	}
	json_decref(list);
	if (!err && !csv_reload_exclude(c->run_dir, CSV_RELOAD_RELOADS, &n->lock))
		err = fail_migrating(c, NULL);
	return err;
}

/* ---- asking ---- */

static enum csv_err ask(struct csv_call *c, struct daemon *d, enum csv_reload_op op)
{
	static char title[sizeof(d->title)]; /* outlives the command, for its error line */
	struct csv_reload_request request = { .op = op };
	enum csv_err err;

	csv_find_program(strcmp(d->name, CSV_RELOAD_LOCKD) ? "csvfs" : "csvlockd", request.program);
	if (*request.program != '/')
		return csv_fail(&c->why, CSV_NOENT, "install it", "there is no executable %.20s beside csvadm",
				request.program);
	err = csv_reload_ask(c->run_dir, d->name, &request, c->timeout_ms, &d->pause_us, &c->why);
	d->reachable = err != CSV_NOENT;
	d->reloaded = err == CSV_OK && op == CSV_RELOAD_REPLACE;
	if (err && d->reachable)
		c->what = memcpy(title, d->title, sizeof(title));
	return d->reachable ? err : CSV_OK;
}

/* After a crash, the successor listens only when it serves the mount.  A mount of the first release never does. */
static enum csv_err check_mount(struct csv_call *c, struct daemon *mount)
{
	uint64_t deadline = csv_reload_deadline(c->timeout_ms < SUCCESSOR_MS ? c->timeout_ms : SUCCESSOR_MS);
	enum csv_err err;

	while (!(err = ask(c, mount, CSV_RELOAD_CHECK)) && !mount->reachable && csv_reload_pause(deadline))
		csv_why_init(&c->why);
	return err;
}

static enum csv_err check_all(struct csv_call *c, struct node *n)
{
	enum csv_err err = c->argc > 1 ? CSV_OK : check_migrations(c, n);

	for (unsigned i = 0; i < n->nmounts && !err; i++)
		err = check_mount(c, &n->mounts[i]);
	return err || !n->lockd_runs ? err : ask(c, &n->lockd, CSV_RELOAD_CHECK);
}

static enum csv_err wait_until_attached(struct csv_call *c, struct daemon *mount)
{
	uint64_t deadline = csv_reload_deadline(c->timeout_ms);
	enum csv_err err;

	while ((err = ask(c, mount, CSV_RELOAD_CHECK)) == CSV_BUSY && csv_reload_pause(deadline))
		csv_why_init(&c->why);
	return err;
}

static enum csv_err replace_all(struct csv_call *c, struct node *n)
{
	enum csv_err err = n->lockd.reachable ? ask(c, &n->lockd, CSV_RELOAD_REPLACE) : CSV_OK;

	for (unsigned i = 0; i < n->nmounts && !err; i++) {
		if (n->lockd.reloaded)
			err = wait_until_attached(c, &n->mounts[i]);
		if (!err)
			err = ask(c, &n->mounts[i], CSV_RELOAD_REPLACE);
	}
	return err;
}

/* ---- the result ---- */

static const char *result_of(const struct daemon *d, const char *if_unreachable)
{
	return d->reloaded ? "reloaded" : d->reachable ? "not reloaded" : if_unreachable;
}

static void report(struct csv_call *c, const struct node *n)
{
	json_t *list = json_array();

	c->result = json_object();
	csv_out_str(c->result, "csvlockd", n->lockd_runs ? result_of(&n->lockd, "needs restart") : NULL);
	if (n->lockd_runs && !n->lockd.reachable)
		csv_warning(c, "csvlockd is too old to reload and keeps running; restart it as UPGRADE.md describes");
	for (const struct daemon *d = n->mounts; d < n->mounts + n->nmounts; d++) {
		json_t *o = json_object();

		csv_out_str(o, "mount", d->title);
		csv_out_str(o, "result", result_of(d, "needs drain"));
		json_object_set_new(o, "pause_ms",
				    d->reloaded ? json_integer((d->pause_us + 999) / 1000) : json_null());
		json_array_append_new(list, o);
		if (!d->reachable)
			csv_warning(c,
				    "the csvfs of %s is too old to reload, or has died; drain the node, then unmount "
				    "the volume and mount it again",
				    d->title);
	}
	json_object_set_new(c->result, "volumes", list);
}

enum csv_err csv_cmd_node_reload(struct csv_call *c)
{
	struct node n = { .lockd = { .name = CSV_RELOAD_LOCKD, .title = "csvlockd" }, .lock = -1 };
	enum csv_err err = find_mounts(c, &n);
	int turn = -1;

	if (!err && c->argc == 1)
		err = csv_reload_take_turn(c->run_dir, c->timeout_ms, &turn, &c->why);
	if (!err)
		err = check_all(c, &n);
	if (!err) {
		err = replace_all(c, &n);
		report(c, &n);
	}
	if (n.lock >= 0)
		close(n.lock);
	if (turn >= 0)
		close(turn);
	free(n.mounts);
	return err;
}
