/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vhd/meter.h"

#include "lib/text/size.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/output/progress.h"

static bool step(void *arg, uint64_t done, uint64_t total)
{
	struct csv_meter *meter = arg;
	int percent = total ? (int)(done * 100 / total) : 100;
	char size[CSV_SIZE_TEXT_MAX];

	if (percent != meter->percent)
		csv_progress_line("%s: %d%% of %s", meter->activity, percent, csv_size_text(total, size));
	meter->percent = percent;
	return !*meter->stop;
}

void csv_meter_begin(struct csv_meter *meter, const char *activity)
{
	*meter = (struct csv_meter){ { step, meter }, activity, csv_mind_signals(), -1 };
}

enum csv_err csv_meter_end(enum csv_err err, const char *state, struct csv_why *why)
{
	csv_progress_clear();
	if (err != CSV_INTR)
		return err;
	csv_why_init(why);
	return csv_fail(why, err, "", "the command was interrupted, and %s", state);
}
