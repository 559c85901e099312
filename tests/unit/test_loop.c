/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The run-to-completion loop.  Each byte in a pipe is a request, and its I/O is a read of a semaphore. */
#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <pthread.h>
#include <semaphore.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <cmocka.h>

#include "lib/base/list.h"
#include "lib/base/loop.h"
#include "tests/unit/eventually.h"

enum request { IO = 'i', BLOCK = 'b', LEAVE_AND_BLOCK = 'l' };

static struct rig {
	int requests[2], device;
	pthread_t thread;
	sem_t unblock;
	_Atomic unsigned submitted, refused, completed, blocked, led_after_leaving;
	_Atomic bool returned;
} rig;

struct read_op {
	struct csv_loop_io io;
	uint64_t value;
};

static void prepare(struct csv_loop_io *io, struct io_uring_sqe *sqe)
{
	io_uring_prep_read(sqe, rig.device, &csv_list_entry(io, struct read_op, io)->value, sizeof(uint64_t), 0);
}

static void done(struct csv_loop_io *io, int result)
{
	free(csv_list_entry(io, struct read_op, io));
	rig.completed += result == sizeof(uint64_t);
}

static bool submit(void)
{
	struct read_op *op = calloc(1, sizeof(*op));

	op->io = (struct csv_loop_io){ prepare, done };
	if (csv_loop_submit(&op->io))
		return true;
	free(op);
	return false;
}

static enum csv_loop_result serve(void *arg)
{
	char request;
	ssize_t n = read(rig.requests[0], &request, 1);

	if (n <= 0)
		return n == 0 ? CSV_LOOP_ENDED : CSV_LOOP_EMPTY;
	if (request == IO) {
		++*(submit() ? &rig.submitted : &rig.refused);
		return CSV_LOOP_SERVED;
	}
	if (request == LEAVE_AND_BLOCK) {
		csv_loop_leave();
		rig.led_after_leaving += submit();
	}
	rig.blocked++;
	while (sem_wait(&rig.unblock))
		;
	return CSV_LOOP_SERVED;
}

static void *run(void *arg)
{
	const struct csv_loop_source source = {
		.fd = rig.requests[0], .wake_fd = -1, .threads = CSV_LOOP_THREADS, .serve = serve
	};

	rig.returned = csv_loop_run(&source) == CSV_OK;
	return NULL;
}

static int start(void **state)
{
	rig = (struct rig){ .device = eventfd(0, EFD_SEMAPHORE) };
	sem_init(&rig.unblock, 0, 0);
	return pipe2(rig.requests, O_NONBLOCK) || pthread_create(&rig.thread, NULL, run, NULL);
}

static int stop(void **state)
{
	if (rig.requests[1] >= 0)
		close(rig.requests[1]);
	pthread_join(rig.thread, NULL);
	close(rig.requests[0]);
	close(rig.device);
	sem_destroy(&rig.unblock);
	return !rig.returned;
}

static void send_requests(char request, unsigned count)
{
	while (count-- > 0)
		assert_int_equal(write(rig.requests[1], &request, 1), 1);
}

/* A busy machine can cost a leader the lead at any moment.  Its I/O is then refused, so this tries again. */
static void start_io(unsigned count)
{
	unsigned goal = rig.submitted + count;

	while (rig.submitted < goal) {
		unsigned before = rig.submitted + rig.refused;

		send_requests(IO, 1);
		EVENTUALLY(rig.submitted + rig.refused > before);
	}
}

static void finish_io(unsigned count)
{
	unsigned goal = rig.completed + count;

	assert_int_equal(eventfd_write(rig.device, count), 0);
	EVENTUALLY(rig.completed == goal);
}

static void unblock(unsigned count)
{
	while (count-- > 0)
		sem_post(&rig.unblock);
}

static void test_receives_while_io_is_in_flight(void **state)
{
	start_io(20);
	assert_int_equal(rig.completed, 0);
	finish_io(20);
	assert_false(submit()); /* this thread leads no loop */
}

/* Safety rules: U2 */
static void test_blocked_leader_is_replaced(void **state)
{
	start_io(1);
	send_requests(BLOCK, 1);
	send_requests(LEAVE_AND_BLOCK, 1);
	EVENTUALLY(rig.blocked == 2);
	assert_int_equal(rig.led_after_leaving, 0);
	start_io(1);
	finish_io(2);
	unblock(2);
}

/* Safety rules: U2 */
static void test_io_completes_while_every_request_blocks(void **state)
{
	start_io(3);
	send_requests(BLOCK, 2 * CSV_LOOP_THREADS);
	EVENTUALLY(rig.blocked == CSV_LOOP_THREADS - 1);
	finish_io(3);
	assert_int_equal(rig.blocked, CSV_LOOP_THREADS - 1);
	unblock(1);
	EVENTUALLY(rig.blocked == CSV_LOOP_THREADS);
	unblock(2 * CSV_LOOP_THREADS - 1);
	EVENTUALLY(rig.blocked == 2 * CSV_LOOP_THREADS);
}

static void test_full_ring_refuses(void **state)
{
	send_requests(IO, 1000);
	EVENTUALLY(rig.submitted + rig.refused == 1000);
	assert_in_range(rig.submitted, 1, 256);
	finish_io(rig.submitted);
}

static void test_end_waits_for_io(void **state)
{
	start_io(2);
	close(rig.requests[1]);
	rig.requests[1] = -1;
	finish_io(1);
	assert_false(rig.returned);
	finish_io(1);
	EVENTUALLY(rig.returned);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_receives_while_io_is_in_flight, start, stop),
		cmocka_unit_test_setup_teardown(test_blocked_leader_is_replaced, start, stop),
		cmocka_unit_test_setup_teardown(test_io_completes_while_every_request_blocks, start, stop),
		cmocka_unit_test_setup_teardown(test_full_ring_refuses, start, stop),
		cmocka_unit_test_setup_teardown(test_end_waits_for_io, start, stop),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
