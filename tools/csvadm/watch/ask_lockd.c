/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvlockd adds to a sample: the cluster, migrations, and volumes whose csvfs is dead or of an older version. */
#include <stdio.h>
#include <string.h>

#include "tools/csvadm/watch/sample.h"

static void on_status(void *arg, const struct csv_msg *msg)
{
	struct csv_sample *s = arg;

	if (msg->type == CSV_MSG_STATUS_VOLUME) {
		csv_sample_add(s, &msg->volume);
	} else if (msg->type == CSV_MSG_STATUS_NODE && msg->node.self) {
		s->quorate = msg->node.quorate;
		memcpy(s->version, msg->node.version, sizeof(s->version));
	}
}

static void on_node(void *arg, const struct csv_msg *msg)
{
	struct csv_sample *s = arg;

	if (msg->type != CSV_MSG_STATUS_NODE)
		return;
	s->drained += !!(msg->node.flags & CSV_NODE_DRAINED);
	s->is_drained |= msg->node.self && msg->node.flags & CSV_NODE_DRAINED;
	if (!strncmp(msg->node.state, "member", sizeof(msg->node.state)))
		s->members++;
	else if (!strncmp(msg->node.state, "recovering", sizeof(msg->node.state)))
		s->recovering++;
	else
		s->out++;
}

static bool has_disk(const struct csv_sample_volume *v, const struct csv_stats_disk *disk)
{
	for (size_t i = 0; i < v->ndisks; i++)
		if (v->disks[i].ino == disk->ino && !strncmp(v->disks[i].vm, disk->vm, sizeof(disk->vm)))
			return true;
	return false;
}

/* For a csvfs without statistics, csvlockd's registry still tells which VMs and disks there are. */
static void on_handle(void *arg, const struct csv_msg *msg)
{
	struct csv_stats_disk disk = { .ino = msg->handle.ino, .open = 1 };
	struct csv_sample *s = arg;

	if (msg->type != CSV_MSG_HANDLE)
		return;
	memcpy(disk.vm, msg->handle.vm, sizeof(disk.vm));
	memcpy(disk.path, msg->handle.path, sizeof(disk.path));
	for (size_t i = 0; i < s->nvolumes; i++) {
		struct csv_sample_volume *v = &s->volumes[i];

		if (!v->detailed && !strncmp(v->stats.status.name, msg->handle.volume, sizeof(msg->handle.volume)) &&
		    !has_disk(v, &disk))
			csv_sample_add_disk(v, &disk);
	}
}

static bool lacks_details(const struct csv_sample *s)
{
	for (size_t i = 0; i < s->nvolumes; i++)
		if (!s->volumes[i].detailed)
			return true;
	return false;
}

struct asking {
	struct csv_client *client;
	uint64_t until_ns;   /* for all requests together */
	struct csv_msg last; /* the record that ended the latest answer */
};

static bool ask(struct asking *a, enum csv_msg_type type, void (*fn)(void *arg, const struct csv_msg *msg), void *arg)
{
	uint64_t now = csv_mono_ns();
	struct csv_why why;

	csv_why_init(&why);
	a->last = (struct csv_msg){ .type = type };
	return now < a->until_ns &&
	       !csv_client_call(a->client, &a->last, (int)((a->until_ns - now) / 1000000), fn, arg, &why);
}

enum csv_err csv_sample_ask_lockd(struct csv_sample *s, const char *run_dir, int timeout_ms)
{
	struct asking a = { .until_ns = csv_mono_ns() + (uint64_t)timeout_ms * 1000000 };
	struct csv_msg_welcome welcome;
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_client_admin(run_dir, timeout_ms, &a.client, &welcome, &why);
	if (err)
		return err == CSV_ACCESS || err == CSV_PERM ? err : CSV_OK;
	s->lockd_up = true;
	s->quorate = welcome.quorate;
	snprintf(s->node, sizeof(s->node), "%s", welcome.node);
	snprintf(s->cluster, sizeof(s->cluster), "%s", welcome.cluster);
	/* csvlockd answers the first two at once. An older one refuses COUNTERS. */
	s->has_counters = ask(&a, CSV_MSG_COUNTERS, NULL, NULL) && a.last.type == CSV_MSG_COUNTERS;
	if (s->has_counters)
		memcpy(&s->counters, a.last.raw, sizeof(s->counters));
	s->has_nodes = ask(&a, CSV_MSG_NODE_LIST, on_node, s);
	ask(&a, CSV_MSG_STATUS, on_status, s);
	if (lacks_details(s))
		ask(&a, CSV_MSG_HANDLE_LIST, on_handle, s);
	csv_client_close(a.client);
	return CSV_OK;
}
