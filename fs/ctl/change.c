/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The superblock changed while the volume is mounted.  We have the volume for ourselves; the others read it again when
 * they take volume.0 back (csv_fs_refresh), before they do anything.
 */
#include <stdio.h>
#include <string.h>

#include "fs/ctl/state.h"
#include "fs/ctl/volops.h"
#include "fs/disk/super.h"
#include "fs/journal/journal.h"
#include "fs/meta/slots.h"
#include "lib/base/bug.h"
#include "lib/base/log.h"
#include "lib/base/try.h"

typedef enum csv_err (*change_fn)(struct csv_mount *m, struct csv_super *sb, const struct csv_ioctl_volume *io,
				  struct csv_why *why);

static enum csv_err begin(struct csv_volops *v, struct csv_sole *sole, struct csv_why *why)
{
	if (v->freeze.frozen)
		return csv_fail(why, CSV_BUSY, "thaw it first", "this node has frozen the volume");
	return csv_sole_take(v->m, sole, why);
}

/* What is on the LUN counts, also after a failure half-way. */
static enum csv_err change(struct csv_volops *v, change_fn fn, const struct csv_ioctl_volume *io, struct csv_why *why)
{
	struct csv_mount *m = v->m;
	struct csv_sole sole;
	struct csv_super sb;
	enum csv_err err = begin(v, &sole, why), taken;

	if (err != CSV_OK)
		return err;
	sb = m->fs.sb;
	err = fn(m, &sb, io, why);
	taken = err == CSV_OK ? csv_fs_take_super(&m->fs, &sb) : csv_sole_look(m);
	csv_sole_give(m, &sole);
	if (err == CSV_OK && taken != CSV_OK)
		return csv_fail(why, taken, "run csvadm node rejoin, or mount it again",
				"this node cannot use the volume: %s", csv_err_text(taken));
	return err;
}

static enum csv_err grow(struct csv_mount *m, struct csv_super *sb, const struct csv_ioctl_volume *io,
			 struct csv_why *why)
{
	return csv_volume_grow(m->dev, sb, why);
}

enum csv_err csv_change_size(struct csv_volops *v, struct csv_volume_ask *ask, struct csv_why *why)
{
	struct csv_ioctl_volume *io = &ask->io;
	struct csv_mount *m = v->m;
	enum csv_err err = csv_bdev_look_size(m->dev);

	if (err != CSV_OK)
		return csv_fail(why, err, "", "the size of the LUN cannot be read: %s", csv_err_text(err));
	if (!ask->note->old_size)
		ask->note->old_size = m->fs.sb.blocks * CSV_BLOCK_SIZE;
	io->old_size = ask->note->old_size;
	err = change(v, grow, io, why);
	io->size = m->fs.sb.blocks * CSV_BLOCK_SIZE;
	if (err == CSV_INVAL && ask->repeated && io->size > io->old_size) { /* the crashed process has finished it */
		csv_why_init(why);
		err = CSV_OK;
	}
	if (err == CSV_OK)
		csv_info("volume %s: grown from %llu to %llu bytes", m->fs.sb.name, (unsigned long long)io->old_size,
			 (unsigned long long)io->size);
	return err;
}

static enum csv_err label(struct csv_mount *m, struct csv_super *sb, const struct csv_ioctl_volume *io,
			  struct csv_why *why)
{
	enum csv_err err;

	memset(sb->name, 0, sizeof(sb->name));
	snprintf(sb->name, sizeof(sb->name), "%s", io->volume);
	err = csv_super_write(m->dev, sb);
	return err == CSV_OK
		   ? err
		   : csv_fail(why, err, "run it again", "the superblock cannot be written: %s", csv_err_text(err));
}

/* As csvadm has it, which is not the only one who can ask. */
static bool is_name(const char *name)
{
	static const char allowed[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";

	return name[0] && name[0] != '-' && name[0] != '.' && !name[strspn(name, allowed)];
}

enum csv_err csv_change_name(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why)
{
	char old[CSV_VOLNAME_MAX + 1];
	enum csv_err err;

	if (!is_name(io->volume))
		return csv_fail(why, CSV_USAGE, "use 1 to 63 letters, digits, dots, underscores and dashes",
				"that is not a valid volume name");
	snprintf(old, sizeof(old), "%s", v->m->fs.sb.name);
	err = change(v, label, io, why);
	csv_health_named(v->m);
	if (err == CSV_OK)
		csv_info("volume %s: its name is %s from now on", old, io->volume);
	return err;
}

/* ---- features --------------------------------------------------------------------------------- */

/* Each mount declares in its journal's head what it supports, at the latest before it gives volume.0 up. */
static enum csv_err upgrade(struct csv_mount *m, struct csv_super *sb, const struct csv_ioctl_volume *io,
			    struct csv_why *why)
{
	for (uint32_t n = 0; n < sb->slots && !csv_super_has_clones(sb); n++) {
		uint64_t known;
		struct csv_slot s;

		TRY(csv_slot_read(m->dev, sb, n, &s, why));
		if (n == m->slot || s.state == CSV_SLOT_CLEAN)
			continue;
		TRY(csv_journal_features(m->dev, sb, n, s.incarnation, &known, why));
		if (!(known & CSV_INCOMPAT_CLONES))
			return csv_fail(
			    why, CSV_BUSY, "upgrade csvfs there, and run csvadm node reload or mount it again",
			    "node %s has the volume mounted with a release that does not support clones", s.node);
	}
	return csv_volume_enable_clones(m->dev, sb, why);
}

enum csv_err csv_change_features(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why)
{
	TRY(change(v, upgrade, io, why));
	v->m->scan.wanted = true; /* it records which disks are fixed */
	csv_info("volume %s: it has the feature clones", v->m->fs.sb.name);
	return CSV_OK;
}

/* ---- one slot more --------------------------------------------------------------------------- */

struct taking {
	struct csv_fs *fs;
	uint32_t ag, slot;
	uint64_t *start;
};

/* volume.0 is held already, by the one who waits for this: it comes before ag.N. */
static enum csv_err take_body(struct csv_op *op, void *arg)
{
	const struct taking *t = arg;
	enum csv_err err = csv_hold(op, csv_res(CSV_RES_AG, t->ag), CSV_EX);

	return err == CSV_OK ? csv_journal_take(t->fs, t->ag, t->slot, t->start) : err;
}

static enum csv_err take_journal(void *arg, struct csv_fs *fs, uint32_t ag, uint32_t slot, uint64_t *start)
{
	struct csv_mount *m = arg;
	struct taking t = { &m->fs, ag, slot, start };

	return csv_run(m->locks, take_body, &t, UINT64_MAX);
}

enum csv_err csv_change_slots(struct csv_volops *v, struct csv_ioctl_volume *io, struct csv_why *why)
{
	struct csv_mount *m = v->m;
	struct csv_sole sole;
	enum csv_err err = begin(v, &sole, why);

	if (err != CSV_OK)
		return err;
	/* Nobody else's operation can begin, on this node neither. */
	csv_journal_resume(&m->fs);
	err = csv_volume_add_slot(&m->fs, take_journal, m, why);
	if (err != CSV_OK)
		csv_sole_look(m);
	CSV_STOP("SLOT", "added");
	io->slots = m->fs.sb.slots;
	csv_sole_give(m, &sole);
	if (err == CSV_OK)
		csv_info("volume %s: it has %u slots from now on", m->fs.sb.name, io->slots);
	return err;
}
