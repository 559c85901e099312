/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csvadm volume adopt gives a replica of a volume to another cluster.  The superblock is written last, so after an
 * interruption the new cluster cannot mount the volume until a run has finished.
 *
 * The replica also gets a new UUID.  csvlockd remembers the slots' incarnations by the UUID and refuses older ones,
 * which the replica of the next drill would have.
 */
#include <stdio.h>
#include <string.h>

#include "fs/meta/renew.h"
#include "lib/base/try.h"
#include "lib/bdev/bdev_keep.h"
#include "tools/csvadm/volume/claim.h"
#include "tools/csvadm/volume/ending.h"
#include "tools/csvadm/volume/seize.h"

static enum csv_err choose_cluster(struct csv_call *c, const char *given, char cluster[CSV_CLUSTER_MAX + 1])
{
	struct csv_msg_welcome node;
	bool in_cluster = !csv_client_welcome(c->run_dir, c->timeout_ms, &node, NULL) && *node.cluster;

	if (!given && !in_cluster)
		return csv_fail(&c->why, CSV_NOCLUSTER, "start corosync and csvlockd, or give the cluster's name",
				"cannot tell which cluster this node belongs to");
	if (given)
		TRY(csv_check_name(c, "cluster", given, CSV_CLUSTER_MAX));
	snprintf(cluster, CSV_CLUSTER_MAX + 1, "%.*s", (int)CSV_CLUSTER_MAX, given ? given : node.cluster);
	if (in_cluster && strcmp(node.cluster, cluster) != 0)
		csv_warning(c, "this node is in the cluster %s and cannot mount a volume of %s", node.cluster, cluster);
	return CSV_OK;
}

static enum csv_err hand_over(struct csv_call *c, struct csv_bdev *dev, const char cluster[CSV_CLUSTER_MAX + 1])
{
	struct csv_renewed done;
	struct csv_super sb, old;

	TRY(csv_super_read_writable(dev, &sb, &c->why));
	old = sb;
	memcpy(sb.cluster, cluster, sizeof(sb.cluster));
	TRY(csv_volume_renew(dev, csv_env_system(), &sb, &done, &c->why));
	c->result = json_object();
	csv_out_str(c->result, "volume", sb.name);
	csv_out_uuid(c->result, "uuid", sb.volume_uuid);
	csv_out_uuid(c->result, "old_uuid", old.volume_uuid);
	csv_out_str(c->result, "cluster", sb.cluster);
	csv_out_str(c->result, "old_cluster", old.cluster);
	csv_out_u64(c->result, "replayed", done.replayed);
	csv_out_u64(c->result, "leases_freed", done.leases);
	return CSV_OK;
}

static enum csv_err adopt(struct csv_call *c, struct csv_bdev *dev, const char *cluster, bool takeover)
{
	struct csv_seized held;
	struct csv_super sb;
	enum csv_err err;

	TRY(csv_super_read_writable(dev, &sb, &c->why));
	err = csv_seize(c, dev, &sb, takeover, &held);
	if (!err)
		err = hand_over(c, dev, cluster);
	csv_unclaim_repair(dev, held.key, held.lock);
	return err ? csv_fail(&c->why, err, *csv_err_mend(err) ? csv_err_mend(err) : "run the command again",
			      "the volume was not adopted: %s", csv_err_text(err))
		   : CSV_OK;
}

enum csv_err csv_cmd_volume_adopt(struct csv_call *c)
{
	char cluster[CSV_CLUSTER_MAX + 1] = "";
	struct csv_bdev *dev;
	enum csv_err err;

	c->what = c->argv[1];
	TRY(choose_cluster(c, c->argv[2], cluster));
	csv_wait_for_ending_csvfs(c->what, c->timeout_ms);
	TRY(csv_bdev_open_kept(c->what, CSV_BDEV_EXCLUSIVE, CSV_KEEP_TOOL_BYTES, &dev, &c->why));
	err = adopt(c, dev, cluster, csv_flag(c, "--takeover"));
	csv_bdev_close(dev);
	return err;
}
