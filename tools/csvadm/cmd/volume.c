/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume info: superblock and slots, read from the LUN. */
#include <stdio.h>
#include <string.h>

#include "fs/disk/super.h"
#include "fs/meta/alloc.h"
#include "tools/csvadm/volume/volumes.h"

/* For a mounted volume, m->status says how it is doing, if csvlockd serves it. */
static enum csv_err find_lun(struct csv_call *c, const char *word, struct csv_mounted *m)
{
	enum csv_err err;

	if (csv_is_lun(word)) {
		if (snprintf(m->lun, sizeof(m->lun), "%s", word) >= (int)sizeof(m->lun))
			return csv_usage(c, "the LUN's name is too long");
		return CSV_OK;
	}
	err = csv_volume_find(c, word, m);
	if (!err && csv_volume_status(c, m))
		csv_why_init(&c->why);
	return err;
}

static json_t *slot_json(const struct csv_slot *s)
{
	static const char *const states[] = { "clean", "live", "fenced" };
	char key[24];
	json_t *o = json_object();

	csv_out_u64(o, "n", s->slot);
	csv_out_str(o, "state", s->state <= CSV_SLOT_FENCED ? states[s->state] : "?");
	csv_out_str(o, "node", s->node);
	csv_out_u64(o, "incarnation", s->incarnation);
	snprintf(key, sizeof(key), "0x%016llx", (unsigned long long)s->pr_key);
	csv_out_str(o, "pr_key", s->pr_key ? key : NULL);
	return o;
}

static void on_feature(void *arg, const char *name)
{
	json_array_append_new(arg, json_string(name));
}

static enum csv_err describe(struct csv_call *c, struct csv_bdev *dev, const struct csv_mounted *l)
{
	struct csv_fs fs = { 0 };
	uint64_t free_blocks = 0;
	json_t *slots, *features;
	enum csv_err err;

	err = csv_fs_open(&fs, dev, csv_env_system(), true, CSV_SLOT_NONE, 0, &c->why);
	if (err)
		return err;
	csv_fs_lock_shared(&fs);
	err = csv_alloc_free_blocks(&fs, &free_blocks);
	csv_fs_unlock(&fs);
	c->result = json_object();
	csv_out_str(c->result, "name", fs.sb.name);
	csv_out_uuid(c->result, "uuid", fs.sb.volume_uuid);
	csv_out_str(c->result, "cluster", fs.sb.cluster);
	csv_out_str(c->result, "lun", l->lun);
	csv_out_str(c->result, "state", l->served ? l->status.state : NULL);
	csv_out_str(c->result, "reason", l->served ? l->status.reason : NULL);
	csv_out_time(c->result, "since", l->status.since_sec);
	csv_out_u64(c->result, "size", fs.sb.blocks * CSV_BLOCK_SIZE);
	if (!err)
		csv_out_u64(c->result, "free", free_blocks * CSV_BLOCK_SIZE);
	else
		json_object_set_new(c->result, "free", json_null());
	features = json_array();
	csv_super_features(&fs.sb, on_feature, features);
	json_object_set_new(c->result, "features", features);
	csv_out_u64(c->result, "superblock_copy", fs.sb.copy_used);
	if (fs.sb.copy_used)
		csv_warning(c, "the first superblock is damaged, copy %u was used; run csvadm check", fs.sb.copy_used);
	slots = json_array();
	for (uint32_t n = 0; n < fs.sb.slots; n++) {
		struct csv_slot s;

		if (!csv_slot_read(dev, &fs.sb, n, &s, NULL))
			json_array_append_new(slots, slot_json(&s));
	}
	json_object_set_new(c->result, "slots", slots);
	csv_fs_close(&fs);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_info(struct csv_call *c)
{
	struct csv_mounted l = { 0 };
	struct csv_bdev *dev;
	enum csv_err err;

	c->what = c->argv[1];
	err = find_lun(c, c->what, &l);
	if (err)
		return err;
	err = csv_bdev_open(l.lun, CSV_BDEV_RDONLY, &dev, &c->why);
	if (err)
		return err;
	err = describe(c, dev, &l);
	csv_bdev_close(dev);
	return err;
}
