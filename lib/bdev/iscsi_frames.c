/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Tests whether a path carries frames of the full size, in both directions.
 *
 * A switch port with too small an MTU passes logins, pings and perhaps small reads, and stops the connection at the
 * first large frame.  The test must not write, because the session has no key yet.  So it sends many pings with data in
 * one piece, and then a large read.  TCP delivers in order, so the read's answer proves both directions.
 */
#include <sys/socket.h>

#include "lib/bdev/iscsi_impl.h"

#define TEST_BYTES 16384 /* more than a jumbo frame */
#define PING_BYTES 512	 /* every target accepts so much in one PDU (RFC 7143 13.12) */

static void ignore_echo(struct iscsi_context *ctx, int status, void *data, void *arg)
{
}

/* An orderly close would wait behind the frames that do not pass, and the target would keep the session. */
static void set_abort_on_close(struct iscsi_dev *d, int on)
{
	const struct linger linger = { .l_onoff = on };

	(void)setsockopt(iscsi_get_fd(d->ctx), SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
}

enum iscsi_frames csv_iscsi_test_frames(struct iscsi_dev *d)
{
	uint8_t data[TEST_BYTES] = { 0 };

	d->fell_silent = false;
	set_abort_on_close(d, 1);
	for (unsigned sent = 0; sent < TEST_BYTES; sent += PING_BYTES)
		(void)iscsi_nop_out_async(d->ctx, ignore_echo, data, PING_BYTES, NULL);
	csv_iscsi_pump(d, 0); /* it joins the pings into full frames */
	if (csv_iscsi_read(d, 0, data, sizeof(data)) == CSV_UNREACH)
		return d->fell_silent ? ISCSI_FRAMES_DROPPED : ISCSI_FRAMES_UNKNOWN;
	set_abort_on_close(d, 0);
	return ISCSI_FRAMES_PASS;
}
