/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What csvlockd adds to a sample: the cluster, migrations, and volumes whose csvfs is dead or of an older version. */
#include <stdio.h>
#include <string.h>

#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/sample/sample.h"

static void count_node(struct csv_sample *s, const struct csv_msg_node *node)
{
	s->drained += !!(node->flags & CSV_NODE_DRAINED);
	s->is_drained |= node->self && node->flags & CSV_NODE_DRAINED;
	if (!strncmp(node->state, "member", sizeof(node->state)))
		s->members++;
	else if (!strncmp(node->state, "recovering", sizeof(node->state)))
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
static void add_handle(struct csv_sample *s, const struct csv_msg_handle *handle)
{
	struct csv_stats_disk disk = { .ino = handle->ino, .open = 1 };

	memcpy(disk.vm, handle->vm, sizeof(disk.vm));
	memcpy(disk.path, handle->path, sizeof(disk.path));
	for (size_t i = 0; i < s->nvolumes; i++) {
		struct csv_sample_volume *v = &s->volumes[i];

		if (!v->detailed && !strncmp(v->stats.status.name, handle->volume, sizeof(handle->volume)) &&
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

/* All requests share one deadline. Each replaces the records of the one before. */
static bool ask(struct csv_answer *a, struct csv_msg *request, uint64_t until_ns)
{
	uint64_t now = csv_mono_ns();

	a->count = 0;
	return now < until_ns &&
	       !csv_client_call(a->client, request, (int)((until_ns - now) / 1000000), csv_answer_add, a, NULL);
}

enum csv_err csv_sample_ask_lockd(struct csv_sample *s, const char *run_dir, int timeout_ms)
{
	uint64_t until_ns = csv_mono_ns() + (uint64_t)timeout_ms * 1000000;
	struct csv_msg counters = { .type = CSV_MSG_COUNTERS };
	CSV_ANSWER(a);
	enum csv_err err = csv_client_admin(run_dir, timeout_ms, &a.client, &a.welcome, NULL);

	if (err)
		return err == CSV_ACCESS || err == CSV_PERM ? err : CSV_OK;
	s->lockd_up = true;
	s->quorate = a.welcome.quorate;
	snprintf(s->node, sizeof(s->node), "%s", a.welcome.node);
	snprintf(s->cluster, sizeof(s->cluster), "%s", a.welcome.cluster);
	/* csvlockd answers the first two at once. An older one refuses COUNTERS. */
	s->has_counters = ask(&a, &counters, until_ns) && counters.type == CSV_MSG_COUNTERS;
	if (s->has_counters)
		memcpy(&s->counters, counters.raw, sizeof(s->counters));
	s->has_nodes = ask(&a, CSV_REQUEST(CSV_MSG_NODE_LIST), until_ns);
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m)
		count_node(s, &m->node);
	ask(&a, CSV_REQUEST(CSV_MSG_STATUS), until_ns);
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
		csv_sample_add(s, &m->volume);
	csv_answer_each(&a, CSV_MSG_STATUS_NODE, m) {
		if (!m->node.self)
			continue;
		s->quorate = m->node.quorate;
		memcpy(s->version, m->node.version, sizeof(s->version));
	}
	if (lacks_details(s))
		ask(&a, CSV_REQUEST(CSV_MSG_HANDLE_LIST), until_ns);
	csv_answer_each(&a, CSV_MSG_HANDLE, m)
		add_handle(s, &m->handle);
	return CSV_OK;
}
