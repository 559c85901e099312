/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "lockd/vm/query.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "csv/types.h"
#include "lib/host/program.h"
#include "lib/host/protect.h"
#include "lockd/daemon/helper.h"
#include "lockd/vm/facts.h"

#define RUN_MS 50000u /* less than csvadm's default timeout */
#define RUNS_MAX 32u  /* at once: a program that waits for a volume may outlive its SIGKILL */
#define TOPIC_SIZE 16
#define OUTPUT_SIZE 65536u

/* A query is this and the topic.  A reply repeats it, and adds the program's output. */
struct address {
	csv_le64 token;
	csv_le32 node; /* that is to take the message */
	csv_le32 err;  /* in a reply: enum csv_err */
};
static_assert(sizeof(struct address) == 16, "16 bytes on the wire");

struct query {
	struct address to;
	char topic[TOPIC_SIZE];
};

/* A client of this node that waits for a reply. */
struct asker {
	struct csv_list link;
	struct csv_peer *peer;
	uint64_t seq, token;
	uint32_t node;
};

/* A csvadm that answers a query to this node. */
struct run {
	struct csv_helper helper;
	struct {
		struct address to;
		char text[OUTPUT_SIZE];
	} reply;
};

static struct csv_list askers = CSV_LIST_INIT(askers);
static unsigned nruns;

/* ---- the node that is asked ---- */

/* If corosync does not take the reply, the client runs into its time limit. */
static void send_reply(struct run *run, enum csv_err err)
{
	run->reply.to.err = csv_le32_of(err);
	csv_facts_announce(CSV_FACTS_REPLY, &run->reply, sizeof(run->reply.to) + (err ? 0 : run->helper.len));
	free(run);
	nruns--;
}

/* csvadm prints its own errors as JSON too. */
static void on_ended(void *arg, int status)
{
	struct run *run = arg;
	bool cut = run->helper.len == sizeof(run->reply.text) - 1;

	send_reply(run, !WIFEXITED(status) ? CSV_TIMEOUT : cut || !run->helper.len ? CSV_IO : CSV_OK);
}

[[noreturn]] static void run_csvadm(const struct csv_daemon *d, int out, const char *topic)
{
	int null = open("/dev/null", O_RDWR | O_CLOEXEC);
	char program[PATH_MAX];

	dup2(null, 0);
	dup2(out, 1);
	dup2(null, 2);
	if (*d->conf.run_dir)
		setenv("CSV_RUN_DIR", d->conf.run_dir, 1);
	csv_unprotect_self();
	csv_find_program("csvadm", program);
	execlp(program, "csvadm", "--json", "node", "answer", topic, (char *)NULL);
	_exit(1);
}

static bool is_topic(const char *text)
{
	size_t len = strnlen(text, TOPIC_SIZE);

	return len && len < TOPIC_SIZE && strspn(text, "abcdefghijklmnopqrstuvwxyz") == len;
}

void csv_query_take(struct csv_daemon *d, uint32_t sender, const char *body, size_t len)
{
	struct query query;
	struct run *run;
	pid_t pid;

	if (len < sizeof(query))
		return;
	memcpy(&query, body, sizeof(query));
	if (csv_le32_get(query.to.node) != d->conf.machine.nodeid || !is_topic(query.topic))
		return;
	run = calloc(1, sizeof(*run));
	CSV_ASSERT(run);
	run->reply.to = (struct address){ .token = query.to.token, .node = csv_le32_of(sender) };
	run->helper = (struct csv_helper){ .loop = d->loop,
					   .ended = on_ended,
					   .arg = run,
					   .text = run->reply.text,
					   .size = sizeof(run->reply.text),
					   .leads = true };
	pid = ++nruns > RUNS_MAX ? -1 : csv_helper_fork(&run->helper, RUN_MS);
	if (!pid)
		run_csvadm(d, run->helper.fd, query.topic);
	if (pid < 0)
		send_reply(run, CSV_AGAIN);
}

/* ---- the node that asks ---- */

static void forget(struct asker *a)
{
	csv_list_del(&a->link);
	free(a);
}

static void pass_on(const struct asker *a, const char *text, size_t len)
{
	struct csv_msg piece = { .type = CSV_MSG_FACT, .seq = a->seq };

	for (size_t at = 0; at < len; at += sizeof(piece.text) - 1) {
		size_t size = len - at < sizeof(piece.text) ? len - at : sizeof(piece.text) - 1;

		memcpy(piece.text, text + at, size);
		piece.text[size] = 0;
		csv_peer_send(a->peer, &piece);
	}
	csv_peer_send(a->peer, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = a->seq, .last = 1 });
}

void csv_query_take_reply(struct csv_daemon *d, uint32_t sender, const char *body, size_t len)
{
	struct address to;
	uint32_t err;

	if (len < sizeof(to) || len > sizeof(to) + OUTPUT_SIZE)
		return;
	memcpy(&to, body, sizeof(to));
	err = csv_le32_get(to.err) < CSV_ERR_COUNT ? csv_le32_get(to.err) : CSV_IO;
	csv_list_each_safe(struct asker, a, &askers, link) {
		if (csv_le32_get(to.node) != d->conf.machine.nodeid || a->token != csv_le64_get(to.token) ||
		    a->node != sender)
			continue;
		if (err)
			csv_peer_error(a->peer, a->seq, err, "its csvadm has given no answer (%s)", csv_err_text(err));
		else
			pass_on(a, body + sizeof(to), len - sizeof(to));
		forget(a);
	}
}

void csv_query_request(struct csv_peer *p, const struct csv_msg *msg)
{
	struct query query = { .to.node = csv_le32_of(msg->node.nodeid) };
	struct asker *a;
	uint64_t token;

	if (!is_topic(msg->node.name)) {
		csv_peer_error(p, msg->seq, CSV_INVAL, "NODE_QUERY needs a topic");
		return;
	}
	/* A counter would start again after a reload, while a reply to the predecessor may still come. */
	arc4random_buf(&token, sizeof(token));
	query.to.token = csv_le64_of(token);
	memcpy(query.topic, msg->node.name, strlen(msg->node.name));
	if (!csv_facts_announce(CSV_FACTS_QUERY, &query, sizeof(query))) {
		csv_peer_error(p, msg->seq, CSV_AGAIN, "corosync takes no message at the moment");
		return;
	}
	a = malloc(sizeof(*a));
	CSV_ASSERT(a);
	*a = (struct asker){ .peer = p, .seq = msg->seq, .token = token, .node = msg->node.nodeid };
	csv_list_push_back(&askers, &a->link);
}

void csv_query_left(uint32_t nodeid)
{
	csv_list_each_safe(struct asker, a, &askers, link) {
		if (nodeid && a->node != nodeid)
			continue;
		csv_peer_error(a->peer, a->seq, CSV_UNREACH, "the connection to its csvlockd has ended");
		forget(a);
	}
}

void csv_query_gone(const struct csv_peer *p)
{
	csv_list_each_safe(struct asker, a, &askers, link) {
		if (a->peer == p)
			forget(a);
	}
}
