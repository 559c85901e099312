/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Message: magic u32, version u8, kind u8, two bytes of zero, node u32, its askers's number u32, token u64; then, in an
 * ANSWER, the facts.  `node` is who is asked; only the one that asked takes the answer, by its token.  The other
 * kinds have only the first three fields, and then a body for paths.c, versions.c or query.c.
 */
#include <corosync/cpg.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>

#include "csv/types.h"
#include "lockd/daemon/paths.h"
#include "lockd/vm/facts.h"
#include "lockd/vm/query.h"
#include "lockd/vm/versions.h"

#define GROUP_NAME "csvfs-facts"
#define MAGIC 0x46565343u /* "CSVF" */
#define VERSION 1u
/* A node that is there answers within ms; a question that got lost with a ring is asked again by hand. */
#define ANSWER_MS 3000u
#define JOIN_MS 200u /* between two tries to get into the group */

struct header {
	csv_le32 magic;
	uint8_t version, kind;
	uint8_t zero[2];
	csv_le32 node, asker;
	csv_le64 token;
};
static_assert(sizeof(struct header) == 24, "24 bytes on the wire");

struct question {
	struct csv_list link;
	struct csv_daemon *d;
	uint64_t peer, seq, token;
	uint32_t node;
	qb_loop_timer_handle late;
};

static struct csv_list waiting = CSV_LIST_INIT(waiting);
static cpg_handle_t cpg;
static int cpg_fd = -1; /* -1: not in the group */
static qb_loop_timer_handle again;
static bool trying; /* `again` is set */
static uint64_t last_token;

static void forget(struct question *q)
{
	qb_loop_timer_del(q->d->loop, q->late);
	csv_list_del(&q->link);
	free(q);
}

/* A record a line. */
static void tell(struct csv_peer *p, uint64_t seq, char *text)
{
	struct csv_msg msg = { .type = CSV_MSG_FACT, .seq = seq },
		       done = { .type = CSV_MSG_DONE, .seq = seq, .last = 1 };

	for (char *line = strtok(text, "\n"); line; line = strtok(NULL, "\n")) {
		snprintf(msg.text, sizeof(msg.text), "%s", line);
		csv_peer_send(p, &msg);
	}
	csv_peer_send(p, &done);
}

static bool multicast(const struct header *h, const void *body, size_t len)
{
	struct iovec iov[2] = { { (void *)(uintptr_t)h, sizeof(*h) }, { (void *)(uintptr_t)body, len } };

	return cpg_fd >= 0 && cpg_mcast_joined(cpg, CPG_TYPE_AGREED, iov, 2) == CS_OK;
}

bool csv_facts_announce(enum csv_facts_kind kind, const void *body, size_t len)
{
	const struct header h = { .magic = csv_le32_of(MAGIC), .version = VERSION, .kind = kind };

	return multicast(&h, body, len);
}

/* ---- from the group ---- */

static void answer(struct csv_daemon *d, const struct header *ask)
{
	struct header h = *ask;
	char *text = malloc(CSV_FACTS_MAX);

	CSV_ASSERT(text);
	h.kind = CSV_FACTS_ANSWER;
	csv_facts_gather(d, text);
	multicast(&h, text, strlen(text)); /* not taken: the asker hears nothing, and says so */
	free(text);
}

static void take(const struct header *h, uint32_t sender, const char *from, size_t len)
{
	csv_list_each_safe(struct question, q, &waiting, link) {
		struct csv_peer *p = csv_peer_find(q->d, q->peer);
		char *text;

		if (q->token != csv_le64_get(h->token) || q->node != sender)
			continue;
		text = malloc(CSV_FACTS_MAX);
		CSV_ASSERT(text);
		csv_facts_accept(from, len, text);
		if (p)
			tell(p, q->seq, text);
		free(text);
		forget(q);
	}
}

static void on_deliver(cpg_handle_t handle, const struct cpg_name *name, uint32_t nodeid, uint32_t pid, void *msg,
		       size_t len)
{
	void *context = NULL;
	struct csv_daemon *d;
	struct header h;

	cpg_context_get(handle, &context);
	d = context;
	if (!d || len < sizeof(h))
		return;
	memcpy(&h, msg, sizeof(h));
	if (csv_le32_get(h.magic) != MAGIC || h.version != VERSION)
		return;
	if (h.kind == CSV_FACTS_ASK && csv_le32_get(h.node) == d->conf.machine.nodeid)
		answer(d, &h);
	else if (h.kind == CSV_FACTS_ANSWER && csv_le32_get(h.asker) == d->conf.machine.nodeid)
		take(&h, nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
	else if (h.kind == CSV_FACTS_PATH)
		csv_paths_take(d, nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
	else if (h.kind == CSV_FACTS_RESET_NOTICE)
		csv_paths_take_notice(d, nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
	else if (h.kind == CSV_FACTS_VERSION)
		csv_versions_take(nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
	else if (h.kind == CSV_FACTS_QUERY)
		csv_query_take(d, nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
	else if (h.kind == CSV_FACTS_REPLY)
		csv_query_take_reply(d, nodeid, (const char *)msg + sizeof(h), len - sizeof(h));
}

static void on_members(cpg_handle_t handle, const struct cpg_name *name, const struct cpg_address *members,
		       size_t nmembers, const struct cpg_address *left, size_t nleft, const struct cpg_address *joined,
		       size_t njoined)
{
	void *d = NULL;

	cpg_context_get(handle, &d);
	if (!d)
		return;
	for (size_t i = 0; i < nleft; i++) {
		csv_paths_left(d, left[i].nodeid);
		csv_versions_left(left[i].nodeid);
		csv_query_left(left[i].nodeid);
	}
	/* A node may also be back already: corosync can report its new csvlockd before the end of the old one. */
	csv_paths_repeat(d);
	csv_versions_repeat();
}

static int32_t on_readable(int32_t fd, int32_t revents, void *arg)
{
	cs_error_t rc = CS_ERR_LIBRARY;

	if (!(revents & (POLLHUP | POLLERR | POLLNVAL)))
		rc = cpg_dispatch(cpg, CS_DISPATCH_ALL);
	if (rc == CS_OK || rc == CS_ERR_TRY_AGAIN)
		return 0;
	/* The other group sees the same, and closes this one. */
	return -1;
}

static void on_again(void *arg)
{
	trying = false;
	csv_facts_open(arg);
}

static cs_error_t join(struct csv_daemon *d)
{
	struct cpg_name name = { .length = sizeof(GROUP_NAME) - 1, .value = GROUP_NAME };
	cpg_model_v1_data_t model = { .cpg_deliver_fn = on_deliver, .cpg_confchg_fn = on_members };
	cs_error_t rc = cpg_model_initialize(&cpg, CPG_MODEL_V1, (cpg_model_data_t *)&model, d);

	if (rc != CS_OK)
		return rc;
	rc = cpg_fd_get(cpg, &cpg_fd);
	if (rc == CS_OK)
		rc = cpg_join(cpg, &name);
	if (rc != CS_OK) {
		cpg_finalize(cpg);
		cpg_fd = -1;
	}
	return rc;
}

/* While the ring changes corosync lets nobody in; the loop does not wait for that. */
void csv_facts_open(struct csv_daemon *d)
{
	static bool told;
	cs_error_t rc;

	if (cpg_fd >= 0 || trying)
		return;
	rc = join(d);
	if (rc == CS_OK) {
		told = false;
		qb_loop_poll_add(d->loop, QB_LOOP_LOW, cpg_fd, POLLIN, d, on_readable);
		return;
	}
	if (rc != CS_ERR_TRY_AGAIN && !told) {
		csv_warn("no group for questions about nodes yet (CPG error %d)", (int)rc);
		told = true;
	}
	trying = !qb_loop_timer_add(d->loop, QB_LOOP_LOW, JOIN_MS * CSV_NS_PER_MS, d, on_again, &again);
}

void csv_facts_close(struct csv_daemon *d)
{
	csv_list_drain(struct question, q, &waiting, link) {
		struct csv_peer *p = csv_peer_find(d, q->peer);

		if (p)
			csv_peer_error(p, q->seq, CSV_NOCLUSTER, "this node has lost the cluster");
		forget(q);
	}
	csv_paths_forget();
	csv_versions_forget();
	csv_query_left(0);
	if (trying)
		qb_loop_timer_del(d->loop, again);
	trying = false;
	if (cpg_fd < 0)
		return;
	qb_loop_poll_del(d->loop, cpg_fd);
	cpg_finalize(cpg);
	cpg_fd = -1;
}

/* ---- from an administrator ---- */

static void on_late(void *arg)
{
	struct question *q = arg;
	struct csv_peer *p = csv_peer_find(q->d, q->peer);

	if (p)
		csv_peer_error(p, q->seq, CSV_TIMEOUT, "node %u has not answered within %u ms", q->node, ANSWER_MS);
	csv_list_del(&q->link);
	free(q);
}

void csv_facts_request(struct csv_peer *p, const struct csv_msg *msg)
{
	struct csv_daemon *d = p->daemon;
	struct header h = { .magic = csv_le32_of(MAGIC), .version = VERSION, .kind = CSV_FACTS_ASK };
	struct question *q;
	char *text;

	if (msg->node.nodeid == d->conf.machine.nodeid) {
		text = malloc(CSV_FACTS_MAX);
		CSV_ASSERT(text);
		csv_facts_gather(d, text);
		tell(p, msg->seq, text);
		free(text);
		return;
	}
	h.node = csv_le32_of(msg->node.nodeid);
	h.asker = csv_le32_of(d->conf.machine.nodeid);
	h.token = csv_le64_of(++last_token);
	if (!multicast(&h, "", 0)) {
		csv_peer_error(p, msg->seq, CSV_AGAIN, "corosync takes no message at the moment");
		return;
	}
	q = calloc(1, sizeof(*q));
	CSV_ASSERT(q);
	q->d = d;
	q->peer = p->id;
	q->seq = msg->seq;
	q->token = last_token;
	q->node = msg->node.nodeid;
	csv_list_push_back(&waiting, &q->link);
	qb_loop_timer_add(d->loop, QB_LOOP_MED, ANSWER_MS * CSV_NS_PER_MS, q, on_late, &q->late);
}

void csv_facts_gone(struct csv_peer *p)
{
	csv_query_gone(p);
	csv_list_each_safe(struct question, q, &waiting, link) {
		if (q->peer == p->id)
			forget(q);
	}
}
