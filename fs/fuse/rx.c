/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Receives the FUSE requests in a run-to-completion loop (lib/base/loop.h), each into a slot. */
#include "fs/fuse/rx.h"

#include <errno.h>
#include <fuse_lowlevel.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <string.h>
#include <unistd.h>

#include "fs/fuse/wire.h"
#include "fs/request/request.h"
#include "lib/base/log.h"
#include "lib/base/loop.h"

#define NO_MEMORY_PAUSE_US 10000

struct receiver {
	struct fuse_session *se;
	const _Atomic bool *stop;
	_Atomic int error;
};

static __thread struct fuse_slot *current; /* of the request that this thread decodes; NULL: the request has kept it */

struct fuse_slot *rx_keep_slot(void)
{
	struct fuse_slot *slot = current;

	CSV_ASSERT(slot);
	current = NULL;
	return slot;
}

void rx_serve(struct fuse_session *se, struct fuse_slot *slot)
{
	uint64_t outer = freq_note_running(slot_message(slot)->unique);

	current = slot;
	wire_decode(se, slot_message(slot));
	freq_running = outer;
	slot_put(current);
	current = NULL;
}

static enum csv_loop_result serve(void *arg)
{
	struct receiver *rx = arg;
	struct fuse_buf buf = { 0 };
	struct fuse_slot *slot;
	int res;

	if (fuse_session_exited(rx->se) || rx->error || (rx->stop && *rx->stop))
		return CSV_LOOP_ENDED;
	slot = slot_get();
	if (!slot) {
		csv_warn("no memory to receive a request");
		usleep(NO_MEMORY_PAUSE_US);
		return CSV_LOOP_EMPTY;
	}
	buf.mem = slot_message(slot);
	res = fuse_session_receive_buf(rx->se, &buf);
	if (res > 0)
		rx_serve(rx->se, slot_received(slot));
	else
		slot_put(slot);
	if (res > 0 || res == -EINTR)
		return CSV_LOOP_SERVED;
	if (res == -EAGAIN)
		return CSV_LOOP_EMPTY;
	if (res < 0 && res != -ENODEV)
		rx->error = -res;
	return CSV_LOOP_ENDED;
}

enum csv_err rx_run(struct fuse_session *se, const _Atomic bool *stop, int wake_fd)
{
	struct receiver rx = { .se = se, .stop = stop };
	const struct csv_loop_source source = {
		.fd = fuse_session_fd(se), .wake_fd = wake_fd, .threads = CSV_LOOP_THREADS, .serve = serve, .arg = &rx
	};

	if (fcntl(source.fd, F_SETFL, O_NONBLOCK))
		rx.error = errno;
	else if (csv_loop_run(&source) != CSV_OK)
		return CSV_NOMEM;
	if (rx.error)
		csv_error("receiving FUSE requests failed: %s", strerror(rx.error));
	return rx.error ? CSV_IO : CSV_OK;
}
