/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/peers.h"

#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <poll.h>
#include <unistd.h>

#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/address.h"
#include "tools/csvadm/setup/etc.h"

#define RELOAD_WAIT_MS 10000
#define POLL_MS 100
#define SHELL_NOT_FOUND 127
#define SSH_FAILED 255
/* With any PREFIX, mount(8)'s helper is a link to csvadm. Root's login shell need not be a POSIX shell. */
#define RUN_PEER "sh -c 'exec \"$(command -v csvadm || readlink -e /sbin/mount.csvfs || echo csvadm)\" cluster peer'"

/* ---- one session ---- */

static enum csv_err start_ssh(struct csv_peer *peer, struct csv_why *why)
{
	const char *words[] = {
		"ssh",	  "-T", "-oConnectTimeout=20", "-oServerAliveInterval=20", "-lroot", "--", peer->host,
		RUN_PEER, NULL
	};
	enum csv_err err;
	int pair[2];

	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair))
		return csv_fail(why, CSV_NOMEM, "", "cannot run ssh: %m");
	/* ssh asks for a password on the terminal, and reports its own errors. */
	err = csv_child_start(words, (const int[]){ pair[1], pair[1], CSV_CHILD_INHERIT }, &peer->ssh, why);
	close(pair[1]);
	peer->stream = err ? NULL : fdopen(pair[0], "r");
	if (peer->stream)
		return CSV_OK;
	close(pair[0]);
	snprintf(why->hint, sizeof(why->hint), "install openssh-client");
	return err ? err : CSV_NOMEM;
}

/* Returns ssh's exit code. The other side ends, and gives up its lock, when its input ends. */
static int end_ssh(struct csv_peer *peer)
{
	int status = 0;

	peer->id = 0;
	if (!peer->stream)
		return 0;
	shutdown(fileno(peer->stream), SHUT_WR);
	waitpid(peer->ssh, &status, 0);
	fclose(peer->stream);
	peer->stream = NULL;
	return WIFEXITED(status) ? WEXITSTATUS(status) : SSH_FAILED;
}

static enum csv_err session_lost(struct csv_peer *peer, struct csv_why *why)
{
	int code = end_ssh(peer);
	char hint[160];

	peer->reached = code != SSH_FAILED;
	if (peer->reached)
		return csv_fail(why, CSV_UNREACH, "install the same version of csvfs there", "%s %s", peer->host,
				code == SHELL_NOT_FOUND ? "has neither csvadm in root's PATH nor /sbin/mount.csvfs"
							: "did not answer csvadm cluster peer");
	snprintf(hint, sizeof(hint), "make `ssh root@%.46s` work from this node", peer->host);
	return csv_fail(why, CSV_UNREACH, hint, "cannot reach %s by ssh", peer->host);
}

/* A login script may print lines of its own, so other lines than JSON objects are skipped. */
static json_t *read_answer(FILE *stream)
{
	json_t *answer = NULL;
	char *line = NULL;
	size_t size = 0;

	while (!answer && getline(&line, &size, stream) > 0)
		answer = *line == '{' ? json_loads(line, 0, NULL) : NULL;
	free(line);
	return answer;
}

const char *csv_peer_text(const struct csv_peer *peer, const char *key)
{
	return csv_json_text(peer->state, key);
}

/* Every request is answered with the node's state or an error. */
enum csv_err csv_peer_send(struct csv_peer *peer, json_t *message, struct csv_why *why)
{
	char *line = json_dumps(message, JSON_COMPACT);
	int fd = fileno(peer->stream);
	bool sent = line && send(fd, line, strlen(line), MSG_NOSIGNAL) == (ssize_t)strlen(line) &&
		    send(fd, "\n", 1, MSG_NOSIGNAL) == 1;
	json_int_t code;

	free(line);
	json_decref(message);
	json_decref(peer->state);
	peer->state = sent ? read_answer(peer->stream) : NULL;
	if (!peer->state)
		return session_lost(peer, why);
	code = csv_json_int(peer->state, "code");
	if (!code)
		return CSV_OK;
	return csv_fail(why, code > 0 && code < CSV_ERR_COUNT ? (enum csv_err)code : CSV_PROTO,
			csv_peer_text(peer, "hint"), "on %.46s: %s", peer->host, csv_peer_text(peer, "error"));
}

static enum csv_err request(struct csv_peer *peer, const char *verb, const char *text, struct csv_why *why)
{
	return csv_peer_send(peer, json_pack("{ss ss*}", "request", verb, "conf", text), why);
}

static uint64_t number_of(const struct csv_peer *peer, const char *key)
{
	return (uint64_t)csv_json_int(peer->state, key);
}

/* ---- all nodes ---- */

enum csv_err csv_peers_open(struct csv_call *c, struct csv_peers **peers)
{
	struct csv_peers *p = *peers = calloc(1, sizeof(*p));

	if (!p)
		return CSV_NOMEM;
	p->call = c;
	p->local_lock = -1;
	return csv_setup_load(&p->local, &c->why);
}

void csv_peers_close(struct csv_peers *p)
{
	if (!p)
		return;
	if (p->local_lock >= 0)
		close(p->local_lock);
	for (unsigned i = 0; i < p->count; i++) {
		end_ssh(&p->peer[i]);
		json_decref(p->peer[i].state);
	}
	free(p->local.text);
	free(p->text);
	free(p);
}

enum csv_err csv_peers_connect(struct csv_peers *p, const char *host, struct csv_peer **peer)
{
	enum csv_err err;

	if (p->count == sizeof(p->peer) / sizeof(p->peer[0]))
		return csv_fail(&p->call->why, CSV_AGAIN, "run the command again", "the node list keeps changing");
	*peer = &p->peer[p->count++];
	csv_address_unbracket(host, (*peer)->host);
	err = start_ssh(*peer, &p->call->why);
	if (!err)
		err = request(*peer, "state", NULL, &p->call->why);
	if (!err)
		(*peer)->id = (uint32_t)number_of(*peer, "id");
	return err;
}

enum csv_err csv_peers_consider(struct csv_peers *p, const char *text, const char *key)
{
	struct csv_coroconf conf;
	enum csv_err err = csv_setup_check_utf8(text, &p->call->why);

	if (err)
		return err;
	if (!csv_coroconf_parse(text, &conf) || !conf.count)
		return csv_fail(&p->call->why, CSV_INVAL, "fix it",
				"the cluster's corosync.conf has no valid node list");
	if (!*p->key)
		snprintf(p->key, sizeof(p->key), "%s", key);
	if (p->text && conf.version <= p->conf.version)
		return CSV_OK;
	free(p->text);
	p->text = strdup(text);
	p->conf = conf;
	return p->text ? CSV_OK : CSV_NOMEM;
}

static enum csv_err lock_local(struct csv_peers *p)
{
	enum csv_err err = csv_etc_lock(&p->local_lock, &p->call->why);

	if (!err)
		err = csv_setup_load(&p->local, &p->call->why);
	if (err || p->local.kind != CSV_SETUP_MANAGED)
		return err;
	if (strcmp(p->local.file.cluster, p->conf.cluster) != 0 ||
	    (*p->local.keys.corosync && strcmp(p->local.keys.corosync, p->key) != 0))
		return csv_fail(&p->call->why, CSV_OTHERCLUSTER, "run csvadm cluster leave first",
				"this node belongs to another cluster, named %s", p->local.file.cluster);
	return csv_peers_consider(p, p->local.text, p->local.keys.corosync);
}

static bool is_online(struct csv_peers *p, const char *name)
{
	const struct csv_coro_node *node = csv_coroconf_find(&p->local.live.conf, name);

	return node && p->local.live.member[node - p->local.live.conf.node];
}

static enum csv_err lock_remote(struct csv_peers *p, const struct csv_coro_node *node)
{
	struct csv_why *why = &p->call->why;
	struct csv_peer *peer = NULL;
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; i < p->count; i++)
		if (p->peer[i].id == node->id)
			peer = &p->peer[i];
	if (!peer)
		err = csv_peers_connect(p, node->address[0], &peer);
	if (err == CSV_UNREACH && !peer->reached && !is_online(p, node->name))
		snprintf(why->hint + strlen(why->hint), sizeof(why->hint) - strlen(why->hint),
			 ", or run csvadm cluster remove %s on a member if it is gone for good", node->name);
	if (!err)
		err = request(peer, "lock", NULL, why);
	if (err)
		return err;
	if (number_of(peer, "id") != node->id || strcmp(csv_peer_text(peer, "cluster"), p->conf.cluster) != 0 ||
	    (*p->key && strcmp(csv_peer_text(peer, "corosync_key"), p->key) != 0))
		return csv_fail(why, CSV_OTHERCLUSTER,
				"run csvadm cluster join there, or remove it with csvadm cluster remove",
				"node %s is in the node list, but is not set up for this cluster", node->name);
	return csv_peers_consider(p, csv_peer_text(peer, "conf"), csv_peer_text(peer, "corosync_key"));
}

/* The node with the lowest id above `id`, or NULL. */
static const struct csv_coro_node *node_after(const struct csv_coroconf *conf, uint32_t id)
{
	const struct csv_coro_node *next = NULL;

	for (unsigned i = 0; i < conf->count; i++)
		if (conf->node[i].id > id && (!next || conf->node[i].id < next->id))
			next = &conf->node[i];
	return next;
}

static bool is_named(const char *name, char *const names[])
{
	while (names && *names && strcmp(*names, name) != 0)
		names++;
	return names && *names;
}

/* Ends the sessions with nodes that are not, or no longer, another node of the list. */
static void drop_unlisted(struct csv_peers *p)
{
	for (unsigned i = 0; i < p->count; i++) {
		const struct csv_coro_node *node = p->peer[i].id ? node_after(&p->conf, p->peer[i].id - 1) : NULL;

		if (!node || node->id != p->peer[i].id || csv_address_is_local(node->address[0], NULL))
			end_ssh(&p->peer[i]);
	}
}

/* corosync refuses to start with an older config_version than the others have, so the files are brought up to date. */
static enum csv_err refuse_stopped(struct csv_peers *p)
{
	for (unsigned i = 0; i < p->count; i++) {
		if (!p->peer[i].id || number_of(&p->peer[i], "running_version"))
			continue;
		csv_fail(&p->call->why, CSV_NOCLUSTER, "start it there, or remove that node with csvadm cluster remove",
			 "corosync does not run on %s", p->peer[i].host);
		csv_peers_write(p);
		return CSV_NOCLUSTER;
	}
	return CSV_OK;
}

enum csv_err csv_peers_lock(struct csv_peers *p, char *const absent[])
{
	const struct csv_coro_node *next;
	struct csv_coro_node node = { 0 }; /* a copy, because a newer list may replace p->conf */
	enum csv_err err = CSV_OK;

	while (!err && (next = node_after(&p->conf, node.id))) {
		node = *next;
		if (p->local_lock < 0 && csv_address_is_local(node.address[0], NULL))
			err = lock_local(p);
		else if (!is_named(node.name, absent))
			err = lock_remote(p, &node);
	}
	if (!err && p->local_lock < 0)
		err = lock_local(p);
	drop_unlisted(p);
	return err ? err : refuse_stopped(p);
}

enum csv_err csv_peers_change(struct csv_peers *p, const struct csv_coro_node *added)
{
	char *text = csv_coroconf_change(p->text, &p->conf, added);
	enum csv_err err = text ? csv_peers_consider(p, text, p->key) : CSV_NOMEM;

	free(text);
	return err;
}

static enum csv_err request_all(struct csv_peers *p, const char *verb, const char *text)
{
	enum csv_err err = CSV_OK;

	for (unsigned i = 0; !err && i < p->count; i++)
		if (p->peer[i].id)
			err = request(&p->peer[i], verb, text, &p->call->why);
	return err;
}

enum csv_err csv_peers_ask(struct csv_peers *p, const char *verb)
{
	return request_all(p, verb, NULL);
}

enum csv_err csv_peers_write(struct csv_peers *p)
{
	return request_all(p, "write", p->text);
}

static enum csv_err wait_for_version(struct csv_peers *p, struct csv_peer *peer)
{
	enum csv_err err = CSV_OK;

	for (int waited_ms = 0; !err && number_of(peer, "running_version") != p->conf.version; waited_ms += POLL_MS) {
		if (waited_ms >= RELOAD_WAIT_MS)
			return csv_fail(&p->call->why, CSV_NOCLUSTER,
					"see journalctl -u corosync there, and run the command again",
					"corosync on %s has not loaded the new node list", peer->host);
		poll(NULL, 0, waited_ms ? POLL_MS : 0);
		err = request(peer, "state", NULL, &p->call->why);
	}
	return err;
}

enum csv_err csv_peers_reload(struct csv_peers *p)
{
	enum csv_err err = CSV_OK;
	bool reloaded = false;

	for (unsigned i = 0; !err && i < p->count; i++) {
		if (!p->peer[i].id)
			continue;
		if (!reloaded)
			err = request(&p->peer[i], "reload", NULL, &p->call->why);
		reloaded = true;
		if (!err)
			err = wait_for_version(p, &p->peer[i]);
	}
	if (reloaded)
		return err;
	csv_corosync_query(&p->local.live);
	return p->local.live.running && !csv_coroconf_is_sample(&p->local.live.conf)
		   ? csv_corosync_reload(&p->call->why)
		   : CSV_OK;
}
