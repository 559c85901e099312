/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume freeze, thaw: nobody writes to the LUN, while the array makes a snapshot of it. */
#include <string.h>

#include "lib/base/try.h"
#include "tools/csvadm/volume/onvolume.h"

#define FREEZE_S 60u

static enum csv_err run(struct csv_call *c, const char *name, struct csv_ioctl_volume *io, char dir[512])
{
	enum csv_err err;

	c->what = name;
	err = csv_volume_place(c, name, dir);
	if (!err)
		err = csv_volume_do(c, dir, io);
	if (err)
		return err;
	c->result = json_object();
	csv_out_str(c->result, "volume", io->volume);
	csv_out_str(c->result, "mount", dir);
	csv_out_time(c->result, "frozen_since", (int64_t)io->since);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_freeze(struct csv_call *c)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_FREEZE };
	uint64_t seconds = FREEZE_S;
	char dir[512] = "";

	TRY(csv_number_option(c, "--timeout", 1, CSV_FREEZE_MAX_S, &seconds));
	io.seconds = (uint32_t)seconds;
	TRY(run(c, c->argv[1], &io, dir));
	csv_out_u64(c->result, "timeout_s", io.seconds);
	return CSV_OK;
}

enum csv_err csv_cmd_volume_thaw(struct csv_call *c)
{
	struct csv_ioctl_volume io = { .op = CSV_VOLUME_THAW };
	char dir[512] = "";
	enum csv_err err;

	err = run(c, c->argv[1], &io, dir);
	if (!err)
		csv_out_u64(c->result, "frozen_ms", io.frozen_ms);
	return err;
}
