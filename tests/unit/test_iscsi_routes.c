/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Fences and late writes at a real tgtd, after a node has lost a session or changed its route (F1, F7). */
#include <netinet/in.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>

#include "lib/base/files.h"
#include "lib/base/bug.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/scsi/pr.h"
#include "lib/shm/shm.h"
#include "tests/unit/iscsi_rig.h"
#include "tests/unit/other_port.h"

#define TYPE CSV_PR_WRITE_EXCLUSIVE_ALL_REG
#define PATH_MS 30000
#define OWN_PORT 3262 /* a portal that only one node uses */
#define OWN_LUN "iscsi://127.0.0.1:3262/" TGT_IQN "/1"
#define HANGING_LUN "iscsi://127.0.0.1:3261/" TGT_IQN "/1"
#define DATA 500 /* a block */

static struct csv_relay_server *server;
static struct csv_relay relay = { .node = "relay" };

static unsigned portals(void *arg, char list[CSV_RELAY_PORTALS][CSV_TCP_ADDRESS_SIZE])
{
	csv_tcp_address("127.0.0.1", 3260, list[0]);
	return 1;
}

static void report(void *arg, const char *client, const char *portal)
{
}

static int setup(void **state)
{
	const struct csv_relay_owner owner = { .portals = portals, .report = report };
	unsigned port = 0;

	assert_true(rig_possible);
	rig_setup(state);
	tgt_portal(OWN_PORT, true);
	assert_int_equal(csv_relay_start("127.0.0.1", &port, &owner, &server), 0);
	csv_relay_new_secret(server, relay.secret);
	csv_tcp_address("127.0.0.1", port, relay.address);
	return 0;
}

static int teardown(void **state)
{
	csv_relay_stop(server);
	return rig_teardown(state);
}

static void allow_relay(struct node *n)
{
	n->relay = &relay;
	node_guard(n, PATH_MS);
}

static void break_connection(void)
{
	for (int fd = 0; fd < 256; fd++) {
		struct sockaddr_in peer = { 0 };

		if (!getpeername(fd, (struct sockaddr *)&peer, &(socklen_t){ sizeof(peer) }) &&
		    peer.sin_family == AF_INET && ntohs(peer.sin_port) == OWN_PORT)
			shutdown(fd, SHUT_RDWR);
	}
}

/* The node at OWN_LUN logs in again with the same ISID. */
static void reconnect(struct node *n)
{
	int online = n->online;

	break_connection();
	wait_until(&n->online, online + 1, PATH_MS);
}

static void redirect(struct node *n)
{
	allow_relay(n);
	tgt_portal(OWN_PORT, false);
	break_connection();
	wait_until(&n->redirected, 1, PATH_MS);
}

static enum csv_err write_letter(struct csv_bdev *dev, char c)
{
	char buf[BLOCK];

	memset(buf, c, BLOCK);
	return csv_bdev_write(dev, DATA * BLOCK, buf, BLOCK, 0);
}

static char letter_on_lun(void)
{
	int fd = tgt_image();
	char c;

	assert_int_equal(pread(fd, &c, 1, DATA * BLOCK), 1);
	close(fd);
	return c;
}

/* The reservation is whole: it has its type and these keys, and a host without a key reads but does not write. */
static void expect_reserved(struct node *a, struct node *b)
{
	struct csv_bdev *outsider = open_lun(TGT_LUN);
	struct csv_pr_status st;

	assert_int_equal(outsider->ops->pr_status(outsider, &st), CSV_OK);
	assert_int_equal(st.type, TYPE);
	assert_true(st.nkeys == 2 && has_key(&st, a->key) && has_key(&st, b->key));
	assert_int_equal(write_letter(a->dev, 'a'), CSV_OK);
	assert_int_equal(write_letter(b->dev, 'b'), CSV_OK);
	assert_int_not_equal(write_letter(outsider, 'x'), CSV_OK);
	assert_int_equal(letter_on_lun(), 'b');
	csv_bdev_close(outsider);
}

/* ---- fences ---- */

static void fence_and_close(struct node *recoverer, struct node *victim, struct node *bystander)
{
	mark_slot(recoverer->dev, victim->key, FENCED);
	assert_int_equal(recoverer->dev->ops->pr_preempt(recoverer->dev, recoverer->key, victim->key, TYPE, NULL),
			 CSV_OK);
	assert_int_equal(write_letter(victim->dev, 'v'), CSV_FENCED);
	expect_reserved(recoverer, bystander);
	node_close(victim);
	node_close(bystander);
	node_close(recoverer);
}

/* The node that loses its session has made the reservation, so tgtd remembers the lost registration. */
static void fence_after(void (*lose_session)(struct node *), bool recoverer)
{
	struct node a, b, c;

	node_open_at(&a, OWN_LUN, 0xa, PATH_MS);
	node_open(&b, 0xb, PATH_MS);
	node_open(&c, 0xc, PATH_MS);
	lose_session(&a);
	fence_and_close(recoverer ? &a : &b, recoverer ? &b : &a, &c);
}

/* Safety rules: F1 */
static void test_recoverer_has_reconnected(void **state)
{
	fence_after(reconnect, true);
}

static void test_victim_has_reconnected(void **state)
{
	fence_after(reconnect, false);
}

/* Safety rules: F1 */
static void test_recoverer_is_redirected(void **state)
{
	fence_after(redirect, true);
}

/* Safety rules: F7 */
static void test_victim_is_redirected(void **state)
{
	fence_after(redirect, false);
}

/* ---- a node that is fenced in the middle of removing its lost sessions ---- */

static struct {
	struct csv_lent_port lent;
	enum csv_err (*command)(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd);
	struct node *recoverer;
	int commands_left;
	bool dies;
} stall;

static void fence_stalled_node(void)
{
	struct csv_bdev *dev = stall.recoverer->dev;

	assert_int_equal(dev->ops->pr_preempt(dev, stall.recoverer->key, 0xa, TYPE, NULL), CSV_OK);
}

static enum csv_err stalling_command(struct csv_scsi_port *port, struct csv_scsi_cmd *cmd)
{
	if (stall.commands_left-- == 0)
		fence_stalled_node();
	return stall.dies && stall.commands_left < 0 ? CSV_UNREACH : stall.command(port, cmd);
}

/* Returns false if the node had finished before so many commands. */
static bool fence_after_commands(int commands, bool dies, struct node *b, struct node *c)
{
	struct csv_bdev *lost = open_lun(TGT_LUN), *dev = open_lun(TGT_LUN);
	struct csv_pr_status st;
	bool stalled;

	assert_int_equal(lost->ops->pr_register(lost, 0xa), CSV_OK);
	csv_iscsi_lend_port(lost, &stall.lent);
	assert_int_equal(csv_pr_become_holder(&stall.lent.port, TYPE, 0xa), CSV_SCSI_GOOD);
	csv_bdev_close(lost);
	assert_int_equal(dev->ops->pr_register(dev, 0xa), CSV_OK);
	csv_iscsi_lend_port(dev, &stall.lent);
	stall.command = stall.lent.port.command;
	stall.lent.port.command = stalling_command;
	stall.recoverer = b;
	stall.commands_left = commands;
	stall.dies = dies;
	csv_pr_tgtd_remove_lost(&stall.lent.port, TYPE, 0xa);
	stalled = stall.commands_left < 0;
	if (!stalled)
		fence_stalled_node();
	if (!dies)
		assert_int_not_equal(write_letter(dev, 'v'), CSV_OK);
	csv_bdev_close(dev);
	/* A node that has died may leave its spare key.  The next mount removes that in the same way. */
	assert_int_equal(c->dev->ops->pr_status(c->dev, &st), CSV_OK);
	assert_false(has_key(&st, 0xa));
	for (unsigned i = 0; dies && i < st.nkeys; i++)
		if (st.keys[i] != b->key && st.keys[i] != c->key)
			assert_int_equal(c->dev->ops->pr_preempt(c->dev, c->key, st.keys[i], TYPE, NULL), CSV_OK);
	expect_reserved(b, c);
	return stalled;
}

/* Safety rules: F1 */
static void test_fenced_at_every_step(void **state)
{
	struct node b, c;
	int commands = 0;

	node_open(&b, 0xb, PATH_MS);
	node_open(&c, 0xc, PATH_MS);
	while (fence_after_commands(commands, false, &b, &c) && fence_after_commands(commands, true, &b, &c))
		commands++;
	assert_true(commands >= 6);
	node_close(&b);
	node_close(&c);
}

/* ---- late writes ---- */

/* The direct path hangs with a write.  The node sends it again through the relay, and then overwrites it. */
static char letter_after_late_write(void)
{
	struct node a;

	other_port_open();
	node_open_at(&a, HANGING_LUN, 0xa, PATH_MS);
	allow_relay(&a);
	other_port_hang();
	assert_int_equal(write_letter(a.dev, 'o'), CSV_OK);
	wait_until(&a.redirected, 1, PATH_MS);
	assert_int_equal(write_letter(a.dev, 'n'), CSV_OK);
	assert_int_equal(other_port_waiting(), 1);
	other_port_wake();
	node_close(&a);
	return letter_on_lun();
}

/* Safety rules: F7 */
static void test_late_write_is_refused(void **state)
{
	assert_int_equal(letter_after_late_write(), 'n');
}

#ifdef CSV_BUGS
static void test_old_session_is_found(void **state)
{
	char letter;

	csv_bug_on(CSV_BUG_F7_OLD_SESSION_STAYS);
	letter = letter_after_late_write();
	csv_bug_off();
	assert_int_equal(letter, 'o');
}
#endif

/* ---- a crash of the process (C4) ---- */

static void take_over_at(struct node *n, const char *lun)
{
	csv_bdev_inherit((struct csv_bdev_access){ .crashed = true });
	node_open_at(n, lun, 0xa, PATH_MS);
	csv_bdev_inherit((struct csv_bdev_access){ 0 });
	assert_int_equal(csv_bdev_take_over(n->dev), CSV_OK);
}

#ifdef __SANITIZE_THREAD__
const char *__tsan_default_options(void);
const char *__tsan_default_options(void)
{
	return "die_after_fork=0"; /* the children start threads */
}
#endif

static int child_ready[2];

static bool another_thread_runs(void)
{
	bool runs = false;
	char state;

	csv_dir_each(e, "/proc/self/task")
		csv_line_each(l, "/proc/self/task/%s/status", e.name)
			if (sscanf(l.text, "State: %c", &state) == 1 && *e.name != '.' &&
			    strtol(e.name, NULL, 10) != gettid())
				runs |= state != 'S';
	return runs;
}

/* Starts a process that runs `life` until it is killed, and returns when that has called tell_parent(). */
static pid_t start_child(void (*life)(void))
{
	pid_t pid;
	char c;

	assert_int_equal(pipe(child_ready), 0);
	/* A thread that has just started may hold a lock of ASan's allocator, which the child would never get. */
	while (another_thread_runs())
		usleep(1000);
	pid = fork();
	if (pid == 0) {
		prctl(PR_SET_PDEATHSIG, SIGKILL);
		life();
		for (;;)
			pause();
	}
	close(child_ready[1]);
	assert_int_equal(read(child_ready[0], &c, 1), 1);
	close(child_ready[0]);
	return pid;
}

static void tell_parent(void)
{
	assert_int_equal(write(child_ready[1], "", 1), 1);
}

static void kill_child(pid_t pid)
{
	kill(pid, SIGKILL);
	assert_int_equal(waitpid(pid, NULL, 0), pid);
}

static void write_when_continued(void)
{
	static struct node a;

	node_open_at(&a, HANGING_LUN, 0xa, PATH_MS);
	tell_parent();
	raise(SIGSTOP);
	write_letter(a.dev, 'o');
}

static char letter_after_crash(void)
{
	struct node a, b;
	pid_t pid;

	node_open(&b, 0xb, PATH_MS);
	assert_int_equal(csv_shm_create(), CSV_OK);
	other_port_open();
	pid = start_child(write_when_continued);
	assert_int_equal(waitpid(pid, NULL, WUNTRACED), pid);
	other_port_hang();
	kill(pid, SIGCONT);
	while (!other_port_waiting())
		usleep(1000);
	kill_child(pid);
	take_over_at(&a, TGT_LUN);
	assert_int_equal(write_letter(a.dev, 'n'), CSV_OK);
	other_port_wake();
	node_close(&a);
	node_close(&b);
	return letter_on_lun();
}

/* Safety rules: C4 */
static void test_write_of_a_crashed_process_is_refused(void **state)
{
	assert_int_equal(letter_after_crash(), 'n');
}

#ifdef CSV_BUGS
static void test_crashed_session_is_found(void **state)
{
	char letter;

	csv_bug_on(CSV_BUG_C4_SESSION_STAYS);
	letter = letter_after_crash();
	csv_bug_off();
	assert_int_equal(letter, 'o');
}
#endif

static void live_redirected(void)
{
	static struct node a;

	node_open_at(&a, OWN_LUN, 0xa, PATH_MS);
	redirect(&a);
	tell_parent();
}

static void succeed(void)
{
	static struct node a;

	take_over_at(&a, OWN_LUN);
	tell_parent();
}

/* The direct path stays down.  No registration is left over, and tgtd's reservation stays whole. */
/* Safety rules: C4 */
static void test_redirected_node_crashes(void **state)
{
	struct node a, b;

	node_open(&b, 0xb, PATH_MS);
	assert_int_equal(csv_shm_create(), CSV_OK);
	kill_child(start_child(live_redirected));
	kill_child(start_child(succeed));
	take_over_at(&a, OWN_LUN);
	assert_int_equal(a.redirected, 1);
	expect_reserved(&a, &b);
	node_close(&a);
	node_close(&b);
}

#define WITH_RELAY(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		WITH_RELAY(test_recoverer_has_reconnected),
		WITH_RELAY(test_victim_has_reconnected),
		WITH_RELAY(test_recoverer_is_redirected),
		WITH_RELAY(test_victim_is_redirected),
		WITH_RELAY(test_fenced_at_every_step),
		WITH_RELAY(test_late_write_is_refused),
		WITH_RELAY(test_write_of_a_crashed_process_is_refused),
		WITH_RELAY(test_redirected_node_crashes),
#ifdef CSV_BUGS
		WITH_RELAY(test_old_session_is_found),
		WITH_RELAY(test_crashed_session_is_found),
#endif
	};

	/* tgtd then overwrites what it frees at once, and not only when it happens to use that memory again. */
	setenv("GLIBC_TUNABLES", "glibc.malloc.tcache_count=0:glibc.malloc.perturb=3", 1);
	return RIG_RUN(tests);
}
