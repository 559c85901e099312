/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm check: verifies a volume that nobody has mounted, and mends it with --repair; or with --online one that is in
 * use. Exit codes as fsck(8).
 */
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <uuid/uuid.h>

#include "fs/disk/keys.h"
#include "lib/base/bug.h"
#include "lib/base/try.h"
#include "lib/bdev/bdev_keep.h"
#include "lib/client/client.h"
#include "lib/text/json.h"
#include "lib/text/number.h"
#include "tools/check/online.h"
#include "tools/csvadm/output/progress.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/foreign.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"
#include "tools/repair/find.h"
#include "tools/repair/gate.h"
#include "tools/repair/paths.h"
#include "tools/repair/repair.h"

/* fsck(8). */
#define FSCK_CLEAN 0
#define FSCK_CORRECTED 1
#define FSCK_ERRORS_LEFT 4
#define FSCK_OPERATIONAL 8
#define FSCK_USAGE 16

#define FD_MAX 65535u

/* Findings of one code that are shown; the rest is counted. */
#define SHOWN_PER_CODE 100u

/* Things that a repair could not keep. */
#define LOST_SHOWN 1000u

struct lists {
	json_t *findings, *notes;
	json_t *left;	/* what a repair has left: findings, by code, block and inode */
	json_t *lost;	/* what it could not keep, in words */
	uint64_t nlost; /* all of that, shown or not */
	bool no_super;	/* the repair began by making one */
	struct csv_call *call;
};

static json_t *to_json(const struct csv_finding *f)
{
	json_t *o = json_object();

	csv_out_str(o, "code", f->code);
	json_object_set_new(o, "block", f->block == UINT64_MAX ? json_null() : json_integer((json_int_t)f->block));
	json_object_set_new(o, "inode", f->inode ? json_integer((json_int_t)f->inode) : json_null());
	csv_out_message(o, "text", f->text);
	return o;
}

static void on_finding(void *arg, const struct csv_finding *f)
{
	struct lists *l = arg;
	json_t *o = to_json(f);

	if (!f->note)
		json_object_set_new(o, "repaired", json_false());
	json_array_append_new(f->note ? l->notes : l->findings, o);
}

/* What damage hid from the check before the repair, the one behind it has seen. */
static void on_before(void *arg, const struct csv_finding *f)
{
	const struct lists *l = arg;
	const struct csv_finding lost = { .id = CSV_CHECK_SUPER_PRIMARY,
					  .code = csv_check_code_name(CSV_CHECK_SUPER_PRIMARY),
					  .block = CSV_SB_BLOCK,
					  .text = "all three superblocks are lost" };

	if (f->id != CSV_CHECK_INCOMPLETE)
		on_finding(arg, f->id == CSV_CHECK_REPAIR_CUT && l->no_super ? &lost : f);
}

static void on_left(void *arg, const struct csv_finding *f)
{
	if (!f->note)
		json_array_append_new(((struct lists *)arg)->left, to_json(f));
	else if (f->id == CSV_CHECK_INCOMPLETE)
		on_finding(arg, f);
}

static void on_lost(void *arg, uint64_t inode, const char *text)
{
	struct lists *l = arg;
	struct csv_finding f = { .code = "repair", .block = UINT64_MAX, .inode = inode };

	snprintf(f.text, sizeof(f.text), "%s", text);
	if (l->nlost++ < LOST_SHOWN)
		json_array_append_new(l->lost, to_json(&f));
}

static void on_warning(void *arg, const char *text)
{
	csv_warning(((struct lists *)arg)->call, "%s", text);
}

static void tell_lost_rest(struct lists *l)
{
	struct csv_finding f = { .code = "repair", .block = UINT64_MAX };
	json_t *o;

	if (l->nlost <= LOST_SHOWN)
		return;
	snprintf(f.text, sizeof(f.text), "%" PRIu64 " more of these are not shown", l->nlost - LOST_SHOWN);
	o = to_json(&f);
	json_object_set_new(o, "path", json_null());
	json_array_append_new(l->lost, o);
}

/* Says for each code how many more there are than shown. */
static void tell_rest(const struct csv_check_summary *sum, struct lists *l)
{
	for (int i = 0; i < CSV_CHECK_CODE_COUNT; i++) {
		struct csv_finding f = { .id = (enum csv_check_code)i, .block = UINT64_MAX, .note = true };

		if (sum->per_code[i] <= SHOWN_PER_CODE)
			continue;
		f.code = csv_check_code_name(f.id);
		snprintf(f.text, sizeof(f.text), "%" PRIu64 " more of these are not shown",
			 sum->per_code[i] - SHOWN_PER_CODE);
		on_finding(l, &f);
	}
}

/* For people: what the exit code says to programs. */
static void advise(struct csv_call *c, bool repaired, bool done)
{
	if (!done)
		return; /* no superblock: the finding says why */
	if (repaired)
		csv_warning(c, "some errors could not be repaired; run the repair again, and if errors remain, copy "
			       "the files elsewhere and format the LUN");
	else
		csv_warning(c, "the volume is damaged: unmount it everywhere and run csvadm check --repair");
}

/* A csvfs volume it is, but no copy of its superblock is good: damage, and all that can be said. */
static enum csv_err no_superblock(struct csv_call *c, struct lists *l, struct csv_check_summary *sum)
{
	struct csv_finding f = { .id = CSV_CHECK_SUPER_PRIMARY, .block = c->why.block };

	f.code = csv_check_code_name(f.id);
	snprintf(f.text, sizeof(f.text), "no superblock can be used: %.180s", c->why.text);
	on_finding(l, &f);
	sum->findings++;
	csv_why_init(&c->why);
	return CSV_OK;
}

static bool same_place(const json_t *a, const json_t *b)
{
	static const char *const keys[] = { "code", "block", "inode" };

	for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
		if (!json_equal(json_object_get(a, keys[i]), json_object_get(b, keys[i])))
			return false;
	return true;
}

/* A finding is repaired if the check behind the repair does not have it. What is left and new is told as well. */
static void compare(struct lists *l)
{
	size_t was = json_array_size(l->findings), n = json_array_size(l->left);
	json_t *o, *left;
	size_t i, k;

	json_array_foreach(l->findings, i, o)
	{
		for (k = 0; k < n && !same_place(o, json_array_get(l->left, k)); k++)
			;
		json_object_set_new(o, "repaired", json_boolean(k == n));
	}
	json_array_foreach(l->left, k, left)
	{
		for (i = 0; i < was && !same_place(json_array_get(l->findings, i), left); i++)
			;
		if (i < was)
			continue;
		json_object_set_new(left, "repaired", json_false());
		json_array_append(l->findings, left);
	}
}

/* An inode's number tells nobody which file has lost something. */
static void name_lost(struct csv_bdev *dev, const struct lists *l)
{
	size_t n = json_array_size(l->lost), i;
	struct csv_path *list = calloc(n + 1, sizeof(*list));
	json_t *o;

	json_array_foreach(l->lost, i, o)
	{
		if (list)
			list[i].ino = (uint64_t)csv_json_int(o, "inode");
	}
	if (list)
		csv_paths_find(dev, csv_env_system(), list, n);
	json_array_foreach(l->lost, i, o)
	{
		csv_out_str(o, "path", list ? list[i].path : NULL);
		if (list)
			free(list[i].path);
	}
	free(list);
}

/* What the command line asks for. */
struct wish {
	bool online, repair, force;
	bool has_uuid;
	uint8_t uuid[16];
	int fd; /* for progress; -1: none */
};

static enum csv_err look(struct csv_call *c, struct csv_bdev *dev, bool online, struct csv_progress *p, struct lists *l,
			 struct csv_check_summary *sum)
{
	const struct csv_check_opts opts = { .max_per_code = SHOWN_PER_CODE,
					     .progress = csv_progress_step,
					     .progress_arg = p };
	struct csv_bdev *gate;
	struct csv_super sb;
	enum csv_err err;

	if (online)
		return csv_check_online(dev, csv_env_system(), &opts, CSV_ONLINE_PAUSE_MS, on_finding, l, sum, &c->why);
	/* A superblock that cannot be read is for the check to report; whoever has the volume shows all the same. */
	err = csv_super_read_unrepaired(dev, &sb, NULL);
	err = csv_keys_refuse(dev, err ? NULL : &sb, 0, &c->why);
	if (!err)
		err = csv_gate_open(dev, false, &gate);
	if (err)
		return err;
	err = csv_check_run(gate, csv_env_system(), &opts, on_finding, l, sum, &c->why);
	csv_gate_report(gate, on_finding, l, sum);
	csv_bdev_close(gate);
	return err;
}

/* A repair overwrites whatever has taken the volume's place, and that may be in use. */
static enum csv_err find_super(struct csv_call *c, struct csv_bdev *dev, const struct wish *w, struct csv_progress *p,
			       struct csv_found *found)
{
	struct csv_msg_welcome node;
	struct csv_find_opts opts = {
		.uuid = w->has_uuid ? w->uuid : NULL, .cluster = "", .progress = csv_progress_step, .progress_arg = p
	};

	csv_why_init(&c->why);
	if (!w->force)
		TRY(csv_foreign(c->what, dev,
				"if that has overwritten a csvfs volume and may be destroyed, add --force", &c->why));
	TRY(csv_keys_refuse(dev, NULL, 0, &c->why));
	if (!csv_client_welcome(c->run_dir, c->timeout_ms, &node, NULL))
		opts.cluster = node.cluster;
	csv_warning(c, "no superblock was found, so the LUN is searched for a volume. That can take as long as reading "
		       "all of it. The search writes nothing, and Ctrl-C stops it");
	return csv_super_find(dev, csv_env_system(), &opts, found, &c->why);
}

/* The notice comes at once, because the next run would not know if this one is interrupted. */
static enum csv_err restore_super(struct csv_call *c, struct csv_bdev *dev, struct csv_super *sb, bool anonymous)
{
	enum csv_err err = csv_super_write(dev, sb);

	if (err)
		return csv_fail(&c->why, err, "run it again", "the superblock cannot be written: %s",
				csv_err_text(err));
	if (anonymous)
		csv_warning(
		    c,
		    "all superblocks were lost, so the volume is now named %s and belongs to %s%s; rename it with "
		    "csvadm volume label",
		    sb->name, *sb->cluster ? "cluster " : "no cluster", sb->cluster);
	else
		csv_warning(c, "all superblocks were lost, and the newest copy gave the name %s", sb->name);
	CSV_STOP("REPAIR", "restored");
	return CSV_OK;
}

/* *sum has the findings of the check before, and else what is there now; *left counts what the one after has found. */
static enum csv_err repair(struct csv_call *c, struct csv_bdev *dev, const struct wish *w, struct csv_progress *p,
			   struct lists *l, struct csv_check_summary *sum, uint64_t *left)
{
	struct csv_repair_opts opts = { .max_per_code = SHOWN_PER_CODE,
					.progress = csv_progress_step,
					.progress_arg = p,
					.before = on_before,
					.after = on_left,
					.lost = on_lost,
					.warn = on_warning,
					.arg = l };
	struct csv_repair_result res;
	struct csv_found found = { 0 };
	uint64_t key = 0;
	int lock = -1;
	enum csv_err err = csv_super_read_unrepaired(dev, &found.sb, &c->why);

	/* A primary that asks for more than we know may be outvoted by its copies: the repair will see. */
	if (err == CSV_FEATURE && csv_super_read_copy(dev, CSV_SB_COPY_BLOCK, &found.sb, NULL) == CSV_OK)
		err = CSV_OK;
	l->no_super = err == CSV_NOTCSV || err == CSV_CHECKSUM || err == CSV_IDENTITY;
	if (l->no_super)
		err = find_super(c, dev, w, p, &found);
	if (err)
		return err;
	if (w->has_uuid && memcmp(w->uuid, found.sb.uuid, 16) != 0 && memcmp(w->uuid, found.sb.volume_uuid, 16) != 0)
		return csv_fail(&c->why, CSV_FOREIGN, "check the LUN, and leave --uuid out to repair that one",
				"the LUN has the superblock of another volume, %s", found.sb.name);
	csv_why_init(&c->why);
	err = csv_claim_repair(c, dev, &found.sb, &key, &lock);
	if (!err && l->no_super)
		err = restore_super(c, dev, &found.sb, found.anonymous);
	opts.clones_assumed = found.clones_assumed;
	if (!err)
		err = csv_repair_run(dev, csv_env_system(), &opts, &res, &c->why);
	if (!err && !res.after.findings)
		name_lost(dev, l);
	csv_unclaim_repair(dev, key, lock);
	if (err)
		return err;
	*left = res.after.findings;
	*sum = res.after;
	sum->findings = res.before.findings;
	memcpy(sum->per_code, res.before.per_code, sizeof(sum->per_code));
	if (res.wrote)
		compare(l);
	return CSV_OK;
}

static void show(struct csv_call *c, const struct lists *l, const struct csv_check_summary *sum, bool clean)
{
	c->result = json_object();
	csv_out_str(c->result, "volume", sum->name);
	json_object_set_new(c->result, "clean", json_boolean(clean));
	csv_out_u64(c->result, "inodes", sum->inodes);
	csv_out_u64(c->result, "directories", sum->directories);
	csv_out_u64(c->result, "images", sum->images);
	csv_out_u64(c->result, "used", sum->blocks_used * CSV_BLOCK_SIZE);
	csv_out_u64(c->result, "findings_total", sum->findings);
	json_object_set(c->result, "findings", l->findings);
	json_object_set(c->result, "notes", l->notes);
}

static enum csv_err check(struct csv_call *c, struct csv_bdev *dev, struct csv_progress *p, const struct wish *w)
{
	struct lists l = { json_array(), json_array(), json_array(), json_array(), .call = c };
	struct csv_check_summary sum = { 0 };
	uint64_t left = 0;
	enum csv_err err = w->repair ? repair(c, dev, w, p, &l, &sum, &left) : look(c, dev, w->online, p, &l, &sum);

	csv_progress_end(p);
	if (err == CSV_NOTCSV && !w->repair)
		snprintf(c->why.hint, sizeof(c->why.hint), "if the LUN had a volume, --repair can search for it");
	tell_rest(&sum, &l);
	tell_lost_rest(&l);
	if (err == CSV_DAMAGED || err == CSV_CHECKSUM || err == CSV_IDENTITY)
		err = no_superblock(c, &l, &sum);
	if (!w->repair || !sum.done)
		left = sum.findings;
	if (!err) {
		show(c, &l, &sum, left == 0);
		if (w->repair)
			json_object_set(c->result, "lost", l.lost);
		if (left)
			advise(c, w->repair, sum.done);
		c->exit_code = left ? FSCK_ERRORS_LEFT : sum.findings ? FSCK_CORRECTED : FSCK_CLEAN;
	}
	json_decref(l.findings);
	json_decref(l.notes);
	json_decref(l.left);
	json_decref(l.lost);
	return err;
}

static enum csv_err parse(struct csv_call *c, struct wish *w)
{
	uint64_t n;

	*w = (struct wish){ .fd = -1, .online = csv_flag(c, "--online"), .repair = csv_flag(c, "--repair") };
	w->force = csv_flag(c, "--force");
	w->has_uuid = csv_value(c, "--uuid") != NULL;
	csv_given_each(c, g) {
		if (g->option->key == 'U' && uuid_parse(g->value, w->uuid) != 0)
			return csv_usage(c, "--uuid %.40s: not a UUID", g->value);
		if (g->option->key != 'C')
			continue;
		if (!csv_number(g->value, 1, FD_MAX, &n) || fcntl((int)n, F_GETFD) < 0)
			return csv_usage(c, "--progress-fd %.40s: not an open file descriptor", g->value);
		w->fd = (int)n;
	}
	if (w->online && w->repair)
		return csv_usage(
		    c, "--repair and --online cannot be combined, because a repair needs the volume unmounted");
	if ((w->force || w->has_uuid) && !w->repair)
		return csv_usage(c, "--force and --uuid need --repair");
	c->what = c->argv[1];
	return CSV_OK;
}

/* If c->what means a mounted volume, --online gets its LUN there. Anything else is left to be opened as a LUN. */
static enum csv_err find_lun(struct csv_call *c, bool online)
{
	static struct csv_mounted m; /* c->what points into it after the command has returned */
	const char *word = c->what;
	char path[PATH_MAX];
	struct stat st;
	bool exists = !stat(word, &st), name = !exists && !strchr(word, '/');
	enum csv_err err;

	snprintf(path, sizeof(path), "%s%s", strchr(word, '/') ? "" : "./", word);
	/* A csvfs of release 0.2.0 leaves an old name in its mount's file, so csvlockd is asked first. */
	if (online && name && !csv_volume_find(c, word, &m)) {
		c->what = m.lun;
		return CSV_OK;
	}
	if (c->why.err == CSV_INVAL)
		return CSV_INVAL;
	csv_why_init(&c->why);
	if (online && csv_mount_lun(c->run_dir, word, m.lun, sizeof(m.lun))) {
		c->what = m.lun;
		return CSV_OK;
	}
	if (!name && (online ? csv_is_lun(path) : !exists || !S_ISDIR(st.st_mode)))
		return CSV_OK;
	err = csv_volume_find(c, name ? word : path, &m);
	if (online) {
		c->what = err ? word : m.lun;
		return err;
	}
	csv_why_init(&c->why);
	return err ? CSV_OK
		   : csv_fail(&c->why, CSV_BUSY, "use --online, or unmount it on all nodes and give its LUN",
			      "the volume is mounted on %.200s", m.dir);
}

enum csv_err csv_cmd_check(struct csv_call *c)
{
	struct csv_progress progress;
	struct csv_bdev *dev;
	enum csv_err err;
	unsigned flags;
	struct wish w;

	c->exit_code = FSCK_USAGE;
	err = parse(c, &w);
	if (err)
		return err;
	c->exit_code = FSCK_OPERATIONAL;
	/* Each further arena takes 64 MiB of addresses, which RLIMIT_AS counts: as much as a check of a small volume
	 * may. */
	mallopt(M_ARENA_MAX, 1);
	err = find_lun(c, w.online);
	if (err)
		return err;
	flags = (w.repair ? 0 : CSV_BDEV_RDONLY) | (w.online ? 0 : CSV_BDEV_EXCLUSIVE);
	csv_wait_for_ending_csvfs(c->what, c->timeout_ms);
	err = csv_bdev_open_kept(c->what, flags, CSV_KEEP_TOOL_BYTES, &dev, &c->why);
	if (err) {
		if (err == CSV_USAGE)
			c->exit_code = FSCK_USAGE;
		return err;
	}
	csv_progress_begin(&progress, w.fd, c->what);
	err = check(c, dev, &progress, &w);
	csv_bdev_close(dev);
	return err;
}
