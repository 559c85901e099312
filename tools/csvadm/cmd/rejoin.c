/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm node rejoin: volumes that are out on this node (fenced, or given up by it) come back under a new life, without
 * a reboot.  Their csvfs writes nothing any more, and makes way for a new mount only when nothing holds the old one
 * (fs/ctl/mend.c).  This command kills it at once, and csvlockd mounts the volume again as after any death of a csvfs.
 */
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "lib/base/clock.h"
#include "lib/host/mountfile.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/csvadm.h"

#define LOOK_MS 200

struct volume {
	char dir[256];
	uint32_t slot, incarnation; /* when it was out */
	struct csv_msg_volume now;
	bool seen;
};

struct rejoin {
	const char *run_dir;
	struct volume v[64];
	unsigned n;
	bool first;	       /* this status tells which are out */
	char rolled_back[256]; /* the mount point of a volume that must stay out; empty: none */
};

static bool in_state(const struct csv_msg_volume *v, const char *state)
{
	return !strncmp(v->state, state, sizeof(v->state));
}

static bool is_out(const struct csv_msg_volume *v)
{
	return in_state(v, "fenced") || in_state(v, "failed") || in_state(v, "down");
}

/* csvlockd's attempt is under way: the mount's file still names the csvfs that has ended. */
static bool is_coming_back(const struct rejoin *r, const struct csv_msg_volume *v)
{
	struct csv_mountfile f;

	return in_state(v, "recovering") && csv_mountfile_read(r->run_dir, v->mount, &f) == CSV_OK &&
	       !csv_mountfile_served(&f);
}

static void note_volume(struct rejoin *r, const struct csv_msg_volume *now)
{
	if (r->first && !strncmp(now->reason, CSV_ROLLED_BACK, sizeof(now->reason))) {
		memcpy(r->rolled_back, now->mount, sizeof(r->rolled_back));
	} else if (r->first && (is_out(now) || is_coming_back(r, now)) && r->n < sizeof(r->v) / sizeof(r->v[0])) {
		struct volume *v = &r->v[r->n++];

		*v = (struct volume){ .slot = now->slot, .incarnation = now->incarnation };
		if (!is_out(now))
			v->incarnation = 0; /* no life has it */
		memcpy(v->dir, now->mount, sizeof(v->dir));
	}
	for (unsigned i = 0; i < r->n; i++) {
		if (strcmp(r->v[i].dir, now->mount))
			continue;
		r->v[i].now = *now;
		r->v[i].seen = true;
	}
}

/* A csvfs that does not answer is told of as such; what the others say counts. */
static enum csv_err look(struct csv_call *c, struct rejoin *r)
{
	CSV_ANSWER(a);
	enum csv_err err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), &c->why);

	if (!a.client)
		return err;
	for (unsigned i = 0; i < r->n; i++)
		r->v[i].seen = false;
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
		note_volume(r, &m->volume);
	if (err != CSV_TIMEOUT)
		return err;
	csv_why_init(&c->why);
	return CSV_OK;
}

/* Its process is meant, not another one that has got its number. */
static enum csv_err end_csvfs(struct csv_call *c, const struct volume *v)
{
	struct csv_mountfile f;
	int fd, bad;

	if (in_state(&v->now, "down") || !is_out(&v->now))
		return CSV_OK;
	if (csv_mountfile_read(c->run_dir, v->dir, &f))
		return csv_fail(&c->why, CSV_NOENT, "run csvadm umount, then mount it again",
				"csvlockd has no record of the mount on %s, so it cannot mount it again", v->dir);
	if (f.slot != v->slot || f.incarnation != v->incarnation)
		return CSV_OK; /* the volume has been mounted again meanwhile */
	fd = (int)syscall(SYS_pidfd_open, f.pid, 0);
	bad = fd >= 0 && csv_mountfile_served(&f) ? (int)syscall(SYS_pidfd_send_signal, fd, SIGKILL, NULL, 0) : 0;
	if (bad && errno != ESRCH)
		csv_fail(&c->why, csv_err_from_errno(errno), "", "csvfs (process %d) of %s: %s", (int)f.pid, v->dir,
			 strerror(errno));
	if (fd >= 0)
		close(fd);
	return c->why.err;
}

static bool is_back(const struct volume *v)
{
	return v->seen && in_state(&v->now, "online") &&
	       (v->now.slot != v->slot || v->now.incarnation != v->incarnation);
}

static enum csv_err wait_back(struct csv_call *c, struct rejoin *r)
{
	int64_t now, end = 0;

	for (;;) {
		const struct volume *away = NULL;
		enum csv_err err = look(c, r);

		if (err)
			return err;
		for (unsigned i = 0; i < r->n; i++) {
			if (!is_back(&r->v[i]))
				away = &r->v[i];
		}
		if (!away)
			return CSV_OK;
		now = (int64_t)csv_mono_ms();
		end = end ? end : now + c->timeout_ms;
		if (now >= end)
			return csv_fail(&c->why, CSV_TIMEOUT, "csvlockd tries again by itself; see its log",
					"%s is not online again after %d s: %.32s: %.100s", away->dir,
					c->timeout_ms / 1000, away->seen ? away->now.state : "down",
					away->seen ? away->now.reason : "");
		poll(NULL, 0, LOOK_MS);
	}
}

static json_t *volume_json(const struct volume *v)
{
	json_t *o = json_object();

	csv_out_str(o, "name", v->now.name);
	csv_out_str(o, "mount", v->dir);
	csv_out_u64(o, "slot", v->now.slot);
	csv_out_u64(o, "incarnation", v->now.incarnation);
	return o;
}

enum csv_err csv_cmd_node_rejoin(struct csv_call *c)
{
	static struct rejoin r;
	enum csv_err err;
	json_t *list;

	r = (struct rejoin){ .run_dir = c->run_dir, .first = true };
	err = look(c, &r);
	r.first = false;
	for (unsigned i = 0; i < r.n && !err; i++) {
		c->what = r.v[i].dir;
		err = end_csvfs(c, &r.v[i]);
	}
	if (!err)
		err = wait_back(c, &r);
	if (!err && *r.rolled_back) {
		c->what = r.rolled_back;
		err = csv_fail(&c->why, CSV_IO, NULL, "%s", CSV_ROLLED_BACK);
	}
	if (err)
		return err;
	c->result = json_object();
	list = json_array();
	for (unsigned i = 0; i < r.n; i++)
		json_array_append_new(list, volume_json(&r.v[i]));
	json_object_set_new(c->result, "volumes", list);
	return CSV_OK;
}
