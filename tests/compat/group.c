/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * group VERSION: plays a fixed story on three machines that speak this version of the group protocol, and prints each
 * message that they exchange: sender, kind, bytes.  test_protocols.py links it with each release and with this tree,
 * and all must print golden/group-VERSION.txt.  It may therefore use only what all of them have.
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "lockd/core/core.h"
#include "migrate/core/wire.h"
#include "tests/unit/machine_rig.h"

#define INODE(n) csv_res(CSV_RES_INODE, n)
#define KIND_OFFSET 5

static struct rig rig;
static bool printing;
static uint8_t version;

static void print_bytes(const char *label, unsigned sender, const uint8_t *data, size_t len)
{
	printf("%u %s ", sender, label);
	for (size_t i = 0; i < len; i++)
		printf("%02x", data[i]);
	putchar('\n');
}

static const char *kind_name(unsigned kind)
{
#define KIND_NAME(n, name, text) [n] = #name,
	static const char *const names[UINT8_MAX + 1] = { CSV_GROUP_LIST(KIND_NAME) };

	return names[kind] ? names[kind] : "?";
}

/* The linker's --wrap sends the rig's calls of csv_machine_step() here. */
void real_step(struct csv_machine *m, const struct csv_event *ev,
	       struct csv_actions *out) __asm__("__real_csv_machine_step");
void printing_step(struct csv_machine *m, const struct csv_event *ev,
		   struct csv_actions *out) __asm__("__wrap_csv_machine_step");

void printing_step(struct csv_machine *m, const struct csv_event *ev, struct csv_actions *out)
{
	const uint8_t *data = ev->data;

	if (printing && ev->type == CSV_EV_MSG && m == rig.m[ev->sender - 1])
		print_bytes(kind_name(data[KIND_OFFSET]), ev->sender, data, ev->len);
	real_step(m, ev, out);
}

static void regroup(unsigned mask, bool down)
{
	rig_group(&rig, mask, down);
	rig_settle(&rig);
}

static void begin(const char *story, bool beating, enum csv_lock_engine engine)
{
	printf("# %s\n", story);
	printing = false;
	(beating ? rig_open_beating : rig_open)(&rig, 3);
	for (unsigned node = 1; node <= 3; node++) {
		rig.versions[node - 1][0] = rig.versions[node - 1][1] = version;
		rig.lu[node - 1] = "naa.6001405";
		rig_restart(&rig, node);
	}
	rig.engine = engine;
	printing = true;
	regroup(7, false);
	rig_mount_all(&rig);
}

static void slot_record(unsigned node, enum csv_msg_type type, uint32_t slot)
{
	struct csv_msg msg = { .type = type, .slot = { .slot = slot, .incarnation = 1, .pr_key = 101 + slot } };

	snprintf(msg.slot.node, sizeof(msg.slot.node), "n%u", slot + 1);
	rig_record(&rig, node, &msg);
}

static uint64_t range(unsigned node, enum csv_msg_type type, enum csv_brl_waiting wait, bool declare)
{
	struct csv_msg msg = { .type = type };

	msg.brl = (struct csv_msg_brl){ .ino = 77,
					.gen = 2,
					.type = F_WRLCK,
					.handle = 40 + node,
					.owner = 50 + node,
					.start = 100,
					.end = 199,
					.pid = 60 + node,
					.wait = wait,
					.declare = declare };
	return rig_record(&rig, node, &msg);
}

/* The node's csvlockd restarts and receives the state; its csvfs declares a lock and a byte range. */
static void restart_and_declare(unsigned node)
{
	rig_restart(&rig, node);
	regroup(7 & ~(1u << (node - 1)), false);
	regroup(7, false);
	rig.again = true;
	rig_hello(&rig, node);
	rig.again = false;
	slot_record(node, CSV_MSG_REATTACH, node - 1);
	rig_lock(&rig, node, INODE(5), CSV_EX, CSV_LOCKF_DECLARE);
	range(node, CSV_MSG_BRL_SET, CSV_BRL_NOWAIT, true);
	rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DECLARED });
}

static void handoff(unsigned node, const struct csv_ho_msg *msg)
{
	struct csv_actions acts = { 0 };

	csv_machine_handoff(rig.m[node - 1], msg, &acts);
	for (size_t i = 0; i < acts.n; i++) {
		if (acts.list[i].type == CSV_ACT_SEND)
			rig_send_raw(&rig, node, acts.list[i].data, acts.list[i].len);
	}
	csv_actions_free(&acts);
}

/* One message of each kind. The handoff stays prepared, so that the next snapshot contains it. */
static void handoff_messages(void)
{
	static struct csv_ho_msg msg = {
		.kind = CSV_HO_MSG_PREPARE,
		.id = "handoff",
		.token = 9,
		.uuid = "rig",
		.slot = 1,
		.incarnation = 1,
		.plan = { .id = "handoff",
			  .uuid = "rig",
			  .volume = "rig",
			  .vm = "web1",
			  .whole = true,
			  .src.nodeid = 1,
			  .dst.nodeid = 2,
			  .definition = "web1.ini",
			  .definition_size = 120,
			  .definition_sha256 = "sum",
			  .launch = true,
			  .uri = "tcp:10.0.0.2:0",
			  .nfiles = 1,
			  .file = { { .ino = 88, .gen = 3, .epoch = 4, .size = 1 << 20, .path = "web1.raw" } } },
	};

	handoff(1, &msg);
	msg.kind = CSV_HO_MSG_ANSWER;
	msg.event = CSV_HO_EV_ARMED;
	msg.times =
	    (struct csv_ho_times){ .drain = 1, .journal = 2, .home = 3, .silence = 4, .activate = 5, .first = 6 };
	handoff(2, &msg);
	msg.kind = CSV_HO_MSG_REQUEST;
	msg.req = CSV_HO_REQ_FINISH;
	handoff(1, &msg);
	msg.kind = CSV_HO_MSG_WANT;
	msg.req = CSV_HO_REQ_COMMIT;
	handoff(2, &msg);
}

static void locks_and_restart(void)
{
	uint64_t waiting;

	begin("locks, byte ranges, a handoff, and a csvlockd that restarts", false, CSV_ENGINE_CPG);
	rig_lock(&rig, 3, INODE(5), CSV_EX, 0);
	rig_lock(&rig, 1, INODE(5), CSV_PR, CSV_LOCKF_NOQUEUE);
	rig_lock(&rig, 2, INODE(5), CSV_PR, 0);
	range(3, CSV_MSG_BRL_SET, CSV_BRL_NOWAIT, false);
	range(1, CSV_MSG_BRL_TEST, CSV_BRL_NOWAIT, false);
	waiting = range(2, CSV_MSG_BRL_SET, CSV_BRL_WAIT_PROCESS, false);
	handoff_messages();
	restart_and_declare(3);
	rig_record(&rig, 2, &(struct csv_msg){ .type = CSV_MSG_BRL_CANCEL, .seq = waiting });
	range(3, CSV_MSG_BRL_DROP, CSV_BRL_NOWAIT, false);
	rig_unlock(&rig, 3, INODE(5), CSV_NL);
	rig_record(&rig, 3, &(struct csv_msg){ .type = CSV_MSG_DETACH });
	rig_gone(&rig, 3);
	rig_close(&rig);
}

static void obey_all(enum csv_err err)
{
	while (rig_obey(&rig, 1, err) + rig_obey(&rig, 2, err))
		;
}

static void recoveries(void)
{
	begin("a node dies, a fence fails once, dirty slots, node fence", false, CSV_ENGINE_CPG);
	regroup(3, true);
	obey_all(CSV_IO);
	rig_timers(&rig, 1);
	obey_all(CSV_OK);
	slot_record(1, CSV_MSG_DIRTY, 7);
	obey_all(CSV_OK);
	slot_record(1, CSV_MSG_OVER, 1);
	rig_expel(&rig, 1, 2);
	obey_all(CSV_OK);
	rig_close(&rig);
}

static void merge(void)
{
	begin("all nodes are separated and meet again", false, CSV_ENGINE_CPG);
	for (unsigned n = 0; n < 3; n++)
		regroup(1u << n, true);
	regroup(7, false);
	rig_timers(&rig, 1);
	for (unsigned node = 1; node <= 3; node++) {
		const struct csv_msg *order = rig_take(&rig, node, CSV_MSG_DIRTY);

		if (order)
			rig_record(&rig, node, &(struct csv_msg){ .type = CSV_MSG_DONE, .seq = order->seq });
	}
	rig_close(&rig);
}

static void eviction(void)
{
	begin("the DLM engine, and a csvlockd that hangs", true, CSV_ENGINE_DLM);
	rig_record(&rig, 1,
		   &(struct csv_msg){ .type = CSV_MSG_IN_USE,
				      .lock = { .res_type = CSV_RES_INODE, .res_id = 5, .mode = CSV_EX } });
	rig_hang(&rig, 3);
	for (unsigned beat = 0; beat <= RIG_SILENT; beat++) {
		rig_timers(&rig, 1);
		rig_timers(&rig, 2);
	}
	rig_close(&rig);
}

#if CSV_GROUP_VERSION >= 9
static void bundle_and_turn(void)
{
	struct csv_msg turn = { .type = CSV_MSG_BRL_SET };

	begin("several locks at once, and a delegation while another node waits", false, CSV_ENGINE_CPG);
	rig_record(
	    &rig, 1,
	    &(struct csv_msg){ .type = CSV_MSG_LOCK_INODES, .inodes = { .mode = CSV_EX, .n = 3, .id = { 5, 6, 7 } } });
	range(1, CSV_MSG_BRL_SET, CSV_BRL_NOWAIT, false);
	range(2, CSV_MSG_BRL_SET, CSV_BRL_WAIT, false);
	turn.brl = (struct csv_msg_brl){ .ino = 77,
					 .gen = 2,
					 .type = F_WRLCK,
					 .end = UINT64_MAX,
					 .space = CSV_BRL_DELEGATION,
					 .wait = CSV_BRL_WAIT };
	rig_record(&rig, 1, &turn);
	restart_and_declare(3);
	rig_close(&rig);
}

static void claims(void)
{
	begin("a mount returns, and a snapshot is sent before the DLM has confirmed its locks", false, CSV_ENGINE_DLM);
	restart_and_declare(3);
	restart_and_declare(2);
	for (unsigned node = 2; node <= 3; node++)
		rig_said(&rig, node, CSV_DLM_SAID_CLAIMED, (struct csv_res){ 0 }, CSV_NL, rig.client[node - 1]);
	rig_close(&rig);
}
#endif

int main(int argc, char **argv)
{
	if (argc != 2)
		return 2;
	version = (uint8_t)strtoul(argv[1], NULL, 10);
	locks_and_restart();
	recoveries();
	merge();
	eviction();
#if CSV_GROUP_VERSION >= 9
	if (version >= 9) {
		bundle_and_turn();
		claims();
	}
#endif
	return 0;
}
