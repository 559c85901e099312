/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm format: everything is checked before the first byte is written. */
#include <string.h>

#include "lib/base/try.h"
#include "lib/bdev/bdev_keep.h"
#include "lib/host/lun_record.h"
#include "lib/text/size.h"
#include "tools/csvadm/cmd/lun.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/foreign.h"
#include "tools/csvadm/volume/volumes.h"
#include "tools/csvadm/node/older.h"

struct wish {
	const char *lun;
	struct csv_format f;
	bool force, takeover, no_check;
};

static enum csv_err parse_journal(struct csv_call *c, const char *text, uint32_t *blocks)
{
	uint64_t bytes;

	if (!csv_size(text, &bytes) || bytes % CSV_BLOCK_SIZE || bytes / CSV_BLOCK_SIZE < CSV_JOURNAL_BLOCKS_MIN ||
	    bytes > 4ull << 30)
		return csv_usage(c, "--journal %.40s: not a multiple of 4K from 512K to 4G", text);
	*blocks = (uint32_t)(bytes / CSV_BLOCK_SIZE);
	return CSV_OK;
}

static enum csv_err parse(struct csv_call *c, struct wish *w)
{
	uint64_t slots = w->f.slots;

	csv_given_each(c, g) {
		if (g->option->key == 's')
			TRY(csv_given_number(c, g, 1, CSV_SLOTS_MAX, &slots));
		else if (g->option->key == 'j')
			TRY(parse_journal(c, g->value, &w->f.journal_blocks));
	}
	w->f.slots = (uint32_t)slots;
	w->f.name = csv_value(c, "--name");
	w->f.cluster = csv_value(c, "--cluster") ?: "";
	w->f.clones = !csv_flag(c, "--no-clones");
	w->force = csv_flag(c, "--force");
	w->takeover = csv_flag(c, "--takeover");
	w->no_check = csv_flag(c, "--no-check");
	c->what = w->lun = c->argv[1];
	if (!w->f.name)
		return csv_missing(c, "--name");
	TRY(csv_check_name(c, "volume", w->f.name, CSV_VOLNAME_MAX));
	return *w->f.cluster ? csv_check_name(c, "cluster", w->f.cluster, CSV_CLUSTER_MAX) : CSV_OK;
}

/* Without --force: there is nothing that anybody knows. `super`, `why`: what csv_super_read() said. */
static enum csv_err refuse_foreign(struct csv_call *c, struct csv_bdev *dev, const struct wish *w, enum csv_err super,
				   const struct csv_super *sb, const struct csv_why *why)
{
	switch ((int)super) {
	case CSV_OK:
		return csv_fail(&c->why, CSV_FOREIGN, "use --force to overwrite it",
				"the LUN holds csvfs volume %s of cluster %s", sb->name,
				*sb->cluster ? sb->cluster : "(none)");
	case CSV_FEATURE:
	case CSV_DAMAGED:
	case CSV_CHECKSUM:
	case CSV_IDENTITY:
		return csv_fail(&c->why, CSV_FOREIGN, "use --force to overwrite it",
				"the LUN holds a csvfs volume that cannot be used: %.150s", why->text);
	case CSV_NOTCSV:
		return csv_foreign(w->lun, dev, "use --force to overwrite it", &c->why);
	default:
		return csv_fail(&c->why, super, "", "%.200s", why->text);
	}
}

static enum csv_err format(struct csv_call *c, struct csv_bdev *dev, const struct wish *w, struct csv_super *sb)
{
	struct csv_super old;
	struct csv_why why;
	enum csv_err super, err;
	uint64_t key;

	csv_why_init(&why);
	super = csv_super_read(dev, &old, &why);
	err = csv_claim(c, dev, super ? NULL : &old, w->takeover, &key);
	if (!err && !w->force)
		err = refuse_foreign(c, dev, w, super, &old, &why);
	if (!err)
		err = csv_format_write(dev, csv_env_system(), &w->f, sb, &c->why);
	csv_unclaim(dev, key);
	return err;
}

static void warn_of_other_cluster(struct csv_call *c, const char *cluster)
{
	struct csv_msg_welcome node;

	if (*cluster && !csv_client_welcome(c->run_dir, c->timeout_ms, &node, NULL) && *node.cluster &&
	    strcmp(node.cluster, cluster) != 0)
		csv_warning(
		    c,
		    "this node is in the cluster %s and cannot mount a volume of %s; if that is a mistake, format "
		    "again with --force",
		    node.cluster, cluster);
}

enum csv_err csv_cmd_format(struct csv_call *c)
{
	struct wish w = { .f = { .slots = CSV_SLOTS_DEFAULT, .journal_blocks = CSV_JOURNAL_BLOCKS_DEFAULT } };
	char older[CSV_NODENAME_MAX + 1] = "";
	struct csv_bdev *dev;
	struct csv_super sb;
	bool checked = true;
	enum csv_err err;

	err = parse(c, &w);
	if (!err && *w.f.cluster && !w.no_check)
		err = csv_lun_check_for_format(c, w.lun, w.force, &checked);
	if (err)
		return err;
	if (w.f.clones && *w.f.cluster)
		csv_find_older_node(c, true, older);
	w.f.clones &= !*older;
	csv_wait_for_ending_csvfs(w.lun, c->timeout_ms);
	err = csv_bdev_open_kept(w.lun, CSV_BDEV_EXCLUSIVE, CSV_KEEP_TOOL_BYTES, &dev, &c->why);
	if (err)
		return err;
	err = format(c, dev, &w, &sb);
	csv_bdev_close(dev);
	if (err)
		return err;
	csv_lun_record_forget(w.lun);
	if (!checked)
		csv_warning(c, "the LUN had reservation keys, so it was not tested; run csvadm lun check now");
	if (*older)
		csv_warning(c,
			    "the volume has no clones, because %s is absent or runs an older release; enable them "
			    "later with csvadm volume upgrade",
			    older);
	warn_of_other_cluster(c, sb.cluster);
	csv_volume_warn_of_namesake(c, sb.name, sb.volume_uuid, NULL);
	c->result = json_object();
	csv_out_str(c->result, "volume", sb.name);
	csv_out_uuid(c->result, "uuid", sb.volume_uuid);
	csv_out_u64(c->result, "size", sb.blocks * CSV_BLOCK_SIZE);
	csv_out_u64(c->result, "slots", sb.slots);
	csv_out_str(c->result, "cluster", sb.cluster);
	return CSV_OK;
}
