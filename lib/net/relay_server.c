/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The relay.  One thread accepts connections, and each connection has a thread for each direction. */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "lib/base/env.h"
#include "lib/base/list.h"
#include "lib/base/thread.h"
#include "lib/net/relay.h"

#define STRANGERS_MAX 16u		/* connections in their handshake; one more ends the oldest */
#define CLIENTS_MAX (4 * CSV_NODES_MAX) /* all connections */
#define PIPE_BYTES (1 << 20)
#define IDLE_S 10 /* a connection whose other end has vanished is closed after about three times as long */
#define ACCEPT_PAUSE_MS 100

struct csv_relay_server {
	struct csv_relay_owner owner;
	int fd;
	pthread_t thread;
	pthread_mutex_t lock;	 /* covers all below, and each client's link, target and stranger */
	pthread_cond_t ended;	 /* a client has gone */
	struct csv_list clients; /* oldest first */
	uint8_t secret[CSV_RELAY_SECRET];
	bool stopping;
};

struct client {
	struct csv_list link;
	struct csv_relay_server *server;
	int fd, target; /* target: -1 until it is connected */
	bool stranger;
};

/* ---- copying ---- */

static void set_option(int fd, int level, int name, int value)
{
	(void)setsockopt(fd, level, name, &value, sizeof(value));
}

static void prepare(int fd)
{
	(void)fcntl(fd, F_SETFL, 0);
	set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
	set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
	set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, IDLE_S);
	set_option(fd, IPPROTO_TCP, TCP_KEEPINTVL, IDLE_S);
	set_option(fd, IPPROTO_TCP, TCP_USER_TIMEOUT, 3 * IDLE_S * 1000);
}

static bool copy_once(int from, const int pipe_fds[2], int to)
{
	ssize_t left = splice(from, NULL, pipe_fds[1], NULL, PIPE_BYTES, 0);

	if (left <= 0)
		return left < 0 && errno == EINTR;
	while (left > 0) {
		ssize_t n = splice(pipe_fds[0], NULL, to, NULL, (size_t)left, 0);

		if (n > 0)
			left -= n;
		else if (n == 0 || errno != EINTR)
			return false;
	}
	return true;
}

/* The end of either direction ends the other.  A target that uses Nagle's algorithm needs quick acknowledgements. */
static void copy(int from, int to, bool acknowledge)
{
	int pipe_fds[2];

	if (!pipe2(pipe_fds, O_CLOEXEC)) {
		(void)fcntl(pipe_fds[0], F_SETPIPE_SZ, PIPE_BYTES);
		while (copy_once(from, pipe_fds, to))
			if (acknowledge)
				set_option(from, IPPROTO_TCP, TCP_QUICKACK, 1);
		close(pipe_fds[0]);
		close(pipe_fds[1]);
	}
	shutdown(from, SHUT_RDWR);
	shutdown(to, SHUT_RDWR);
}

static void *copy_answers(void *arg)
{
	const struct client *c = arg;

	copy(c->target, c->fd, true);
	return NULL;
}

/* ---- one client ---- */

/* On success, `proof` is the relay's own. */
static bool admit(struct client *c, unsigned *choice, uint8_t proof[CSV_RELAY_PROOF])
{
	struct csv_relay_server *s = c->server;
	struct csv_relay_transcript t;
	bool member;

	csv_env_system()->random(NULL, t.nonce, sizeof(t.nonce));
	if (!csv_tcp_receive(c->fd, &t.hello, sizeof(t.hello), 2 * CSV_RELAY_STEP_MS) ||
	    memcmp(t.hello.magic, CSV_RELAY_MAGIC, sizeof(t.hello.magic)) != 0 ||
	    !csv_tcp_send(c->fd, t.nonce, sizeof(t.nonce)) ||
	    !csv_tcp_receive(c->fd, proof, CSV_RELAY_PROOF, 2 * CSV_RELAY_STEP_MS))
		return false;
	*choice = t.hello.choice;
	pthread_mutex_lock(&s->lock);
	member = csv_relay_check(s->secret, &t, 'C', proof);
	if (member) {
		c->stranger = false;
		csv_relay_prove(s->secret, &t, 'R', proof);
	}
	pthread_mutex_unlock(&s->lock);
	return member;
}

static void serve(struct client *c)
{
	struct csv_relay_server *s = c->server;
	char portals[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE], name[CSV_TCP_ADDRESS_SIZE];
	uint8_t answer[1 + CSV_RELAY_PROOF];
	pthread_t answers;
	unsigned choice, n;
	int target;

	csv_tcp_peer(c->fd, name);
	if (!admit(c, &choice, answer + 1)) {
		s->owner.report(s->owner.arg, name, NULL);
		return;
	}
	n = s->owner.portals(s->owner.arg, portals);
	target = n ? csv_tcp_connect(portals[choice % n], CSV_RELAY_STEP_MS) : -1;
	pthread_mutex_lock(&s->lock);
	c->target = target;
	pthread_mutex_unlock(&s->lock);
	answer[0] = target < 0 ? CSV_RELAY_NO_PORTAL : CSV_RELAY_CONNECTED;
	if (!csv_tcp_send(c->fd, answer, sizeof(answer)) || target < 0)
		return;
	s->owner.report(s->owner.arg, name, portals[choice % n]);
	prepare(c->fd);
	prepare(target);
	if (csv_thread_start(&answers, copy_answers, c))
		return;
	copy(c->fd, target, false);
	pthread_join(answers, NULL);
}

/* With the lock. */
static void forget(struct client *c)
{
	csv_list_del(&c->link);
	pthread_cond_broadcast(&c->server->ended);
	close(c->fd);
	if (c->target >= 0)
		close(c->target);
	free(c);
}

static void *client_thread(void *arg)
{
	struct client *c = arg;
	struct csv_relay_server *s = c->server;

	serve(c);
	pthread_mutex_lock(&s->lock);
	forget(c);
	pthread_mutex_unlock(&s->lock);
	return NULL;
}

/* ---- accepting ---- */

/* Strangers that stay silent must not keep a member out.  False: there are too many connections.  With the lock. */
static bool make_room(struct csv_relay_server *s)
{
	struct client *oldest = NULL;
	unsigned all = 0, strangers = 0;

	csv_list_each(struct client, c, &s->clients, link) {
		all++;
		if (c->stranger && !strangers++)
			oldest = c;
	}
	if (strangers >= STRANGERS_MAX) {
		oldest->stranger = false;
		shutdown(oldest->fd, SHUT_RDWR);
	}
	return all < CLIENTS_MAX;
}

/* With the lock. */
static void add_client(struct csv_relay_server *s, int fd)
{
	struct client *c = !s->stopping && make_room(s) ? malloc(sizeof(*c)) : NULL;
	pthread_t thread;

	if (!c) {
		close(fd);
		return;
	}
	*c = (struct client){ .server = s, .fd = fd, .target = -1, .stranger = true };
	csv_list_push_back(&s->clients, &c->link);
	if (csv_thread_start(&thread, client_thread, c))
		forget(c);
	else
		pthread_detach(thread);
}

static void *accept_thread(void *arg)
{
	struct csv_relay_server *s = arg;

	pthread_setname_np(pthread_self(), "csvfs-relay"); /* the clients' threads inherit it */
	for (bool stopping = false; !stopping;) {
		int fd = accept4(s->fd, NULL, NULL, SOCK_CLOEXEC);

		pthread_mutex_lock(&s->lock);
		stopping = s->stopping;
		if (fd >= 0)
			add_client(s, fd);
		pthread_mutex_unlock(&s->lock);
		if (fd < 0 && !stopping)
			poll(NULL, 0, ACCEPT_PAUSE_MS);
	}
	return NULL;
}

static void destroy(struct csv_relay_server *s)
{
	if (s->fd >= 0)
		close(s->fd);
	pthread_cond_destroy(&s->ended);
	pthread_mutex_destroy(&s->lock);
	free(s);
}

void csv_relay_new_secret(struct csv_relay_server *s, uint8_t secret[CSV_RELAY_SECRET])
{
	csv_env_system()->random(NULL, secret, CSV_RELAY_SECRET);
	pthread_mutex_lock(&s->lock);
	memcpy(s->secret, secret, sizeof(s->secret));
	pthread_mutex_unlock(&s->lock);
}

int csv_relay_start(const char *host, unsigned *port, const struct csv_relay_owner *owner,
		    struct csv_relay_server **server)
{
	struct csv_relay_server *s = calloc(1, sizeof(*s));
	int err;

	if (!s)
		return ENOMEM;
	s->owner = *owner;
	pthread_mutex_init(&s->lock, NULL);
	pthread_cond_init(&s->ended, NULL);
	csv_list_init(&s->clients);
	csv_env_system()->random(NULL, s->secret, sizeof(s->secret));
	s->fd = csv_tcp_listen(host, port);
	err = s->fd < 0 ? errno : csv_thread_start(&s->thread, accept_thread, s);
	if (err)
		destroy(s);
	else
		*server = s;
	return err;
}

void csv_relay_stop(struct csv_relay_server *s)
{
	if (!s)
		return;
	pthread_mutex_lock(&s->lock);
	s->stopping = true;
	shutdown(s->fd, SHUT_RDWR);
	csv_list_each(const struct client, c, &s->clients, link) {
		shutdown(c->fd, SHUT_RDWR);
		if (c->target >= 0)
			shutdown(c->target, SHUT_RDWR);
	}
	while (!csv_list_empty(&s->clients))
		pthread_cond_wait(&s->ended, &s->lock);
	pthread_mutex_unlock(&s->lock);
	pthread_join(s->thread, NULL);
	destroy(s);
}
