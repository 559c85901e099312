/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/corosync.h"

#include <corosync/cfg.h>
#include <corosync/cmap.h>
#include <corosync/quorum.h>
#include <corosync/votequorum.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lib/base/clock.h"
#include "lib/base/thread.h"

#define RETRIES 100
#define RETRY_MS 100

/* corosync answers TRY_AGAIN while its membership changes. */
static bool try_again(cs_error_t result, int *tries)
{
	if (result != CS_ERR_TRY_AGAIN || ++*tries > RETRIES)
		return false;
	poll(NULL, 0, RETRY_MS);
	return true;
}

/* A string or an unsigned number as text. */
static bool get_text(cmap_handle_t map, const char *key, char *text, size_t size)
{
	union {
		char text[256];
		uint8_t u8;
		uint32_t u32;
		uint64_t u64;
	} value;
	size_t length = sizeof(value);
	cmap_value_types_t type;

	if (cmap_get(map, key, &value, &length, &type) != CS_OK)
		return false;
	if (type == CMAP_VALUETYPE_STRING)
		snprintf(text, size, "%s", value.text);
	else if (type == CMAP_VALUETYPE_UINT8)
		snprintf(text, size, "%u", value.u8);
	else if (type == CMAP_VALUETYPE_UINT32)
		snprintf(text, size, "%" PRIu32, value.u32);
	else if (type == CMAP_VALUETYPE_UINT64)
		snprintf(text, size, "%" PRIu64, value.u64);
	else
		return false;
	return true;
}

static void take_key(struct csv_coroconf *conf, const char *key, const char *value)
{
	static const char prefix[] = "nodelist.node.";
	unsigned long index;
	char *end;

	if (strncmp(key, prefix, strlen(prefix)) != 0) {
		csv_coroconf_set(conf, key, value);
		return;
	}
	index = strtoul(key + strlen(prefix), &end, 10);
	if (index >= CSV_CORO_NODES || *end != '.')
		return;
	if (index >= conf->count)
		conf->count = (unsigned)index + 1;
	csv_coroconf_set_node(&conf->node[index], end + 1, value);
}

static void read_keys(cmap_handle_t map, const char *prefix, struct csv_coroconf *conf)
{
	char key[CMAP_KEYNAME_MAXLEN + 1], value[256];
	cmap_iter_handle_t iter;

	if (cmap_iter_init(map, prefix, &iter) != CS_OK)
		return;
	while (cmap_iter_next(map, iter, key, NULL, NULL) == CS_OK)
		if (get_text(map, key, value, sizeof(value)))
			take_key(conf, key, value);
	cmap_iter_finalize(map, iter);
}

static bool has_quorum(void)
{
	quorum_callbacks_t none = { 0 };
	quorum_handle_t quorum;
	int quorate = 0, tries = 0;
	cs_error_t result;
	uint32_t type;

	do
		result = quorum_initialize(&quorum, &none, &type);
	while (try_again(result, &tries));
	if (result != CS_OK)
		return false;
	while (try_again(quorum_getquorate(quorum, &quorate), &tries))
		;
	quorum_finalize(quorum);
	return quorate;
}

struct question {
	struct csv_flag done;
	void (*ask)(struct question *q);
	cs_error_t result;
	cmap_handle_t map;
	struct csv_votes votes;
};

static void *ask_in_thread(void *arg)
{
	struct question *q = arg;

	q->ask(q);
	csv_flag_raise(&q->done);
	return NULL;
}

/* corosync's libraries wait forever for a corosync that hangs. After a timeout the thread stays behind, with its
 * memory. */
static cs_error_t ask_within(unsigned seconds, void (*ask)(struct question *q), struct question *answer)
{
	struct question *q = calloc(1, sizeof(*q));
	pthread_t thread;

	if (!q)
		return CS_ERR_NO_MEMORY;
	q->ask = ask;
	q->result = CS_ERR_NO_MEMORY;
	csv_flag_init(&q->done);
	if (!csv_thread_start(&thread, ask_in_thread, q)) {
		if (!csv_flag_wait(&q->done, csv_mono_ns() + seconds * 1000000000ull)) {
			pthread_detach(thread);
			return CS_ERR_TIMEOUT;
		}
		pthread_join(thread, NULL);
	}
	csv_flag_destroy(&q->done);
	*answer = *q;
	free(q);
	return answer->result;
}

static void connect_cmap(struct question *q)
{
	q->result = cmap_initialize(&q->map);
}

const char *const csv_witness_states[CSV_WITNESS_STATES] = { NULL, "stopped", "no vote", "voting" };

static void count_votes(struct question *q)
{
	struct csv_votes *v = &q->votes;
	struct votequorum_info info;
	votequorum_handle_t handle;
	char model[32];

	connect_cmap(q);
	if (q->result != CS_OK)
		return;
	if (get_text(q->map, "quorum.device.model", model, sizeof(model)))
		v->witness = CSV_WITNESS_STOPPED;
	get_text(q->map, "quorum.device.net.host", v->host, sizeof(v->host));
	cmap_finalize(q->map);
	q->result = votequorum_initialize(&handle, NULL);
	if (q->result != CS_OK)
		return;
	q->result = votequorum_getinfo(handle, 0, &info);
	votequorum_finalize(handle);
	if (q->result != CS_OK)
		return;
	v->total = info.total_votes;
	v->expected = info.highest_expected;
	v->needed = info.quorum;
	if (info.flags & VOTEQUORUM_INFO_QDEVICE_REGISTERED)
		v->witness =
		    info.flags & VOTEQUORUM_INFO_QDEVICE_CAST_VOTE && info.flags & VOTEQUORUM_INFO_QDEVICE_ALIVE
			? CSV_WITNESS_VOTING
			: CSV_WITNESS_NO_VOTE;
}

bool csv_corosync_votes(struct csv_votes *votes)
{
	struct question answer;
	bool known = ask_within(1, count_votes, &answer) == CS_OK;

	*votes = known ? answer.votes : (struct csv_votes){ 0 };
	return known;
}

void csv_corosync_query(struct csv_corosync *state)
{
	char key[64], value[256];
	struct question answer = { 0 };
	cmap_handle_t map;
	cs_error_t result;
	int tries = 0;

	memset(state, 0, sizeof(*state));
	do
		result = ask_within(CSV_COROSYNC_ANSWER_S, connect_cmap, &answer);
	while (try_again(result, &tries));
	state->silent = result == CS_ERR_TIMEOUT || result == CS_ERR_TRY_AGAIN;
	if (result != CS_OK)
		return;
	map = answer.map;
	state->running = true;
	read_keys(map, "totem.", &state->conf);
	read_keys(map, "quorum.", &state->conf);
	read_keys(map, "nodelist.node.", &state->conf);
	if (cmap_get_uint32(map, "nodelist.local_node_pos", &state->self) != CS_OK || state->self > state->conf.count)
		state->self = state->conf.count;
	for (unsigned i = 0; i < state->conf.count; i++) {
		snprintf(key, sizeof(key), "runtime.members.%" PRIu32 ".status", state->conf.node[i].id);
		state->member[i] = get_text(map, key, value, sizeof(value)) && !strcmp(value, "joined");
	}
	cmap_finalize(map);
	state->quorate = has_quorum();
}

enum csv_err csv_corosync_reload(struct csv_why *why)
{
	corosync_cfg_handle_t cfg;
	cs_error_t result;
	int tries = 0;

	do
		result = corosync_cfg_initialize(&cfg, NULL);
	while (try_again(result, &tries));
	if (result == CS_OK) {
		do
			result = corosync_cfg_reload_config(cfg);
		while (try_again(result, &tries));
		corosync_cfg_finalize(cfg);
	}
	if (result != CS_OK)
		return csv_fail(why, CSV_NOCLUSTER, "see journalctl -u corosync, and run the command again",
				"corosync did not load its new configuration (error %d)", (int)result);
	return CSV_OK;
}
