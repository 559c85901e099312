/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/vm/waiting.h"

#include <string.h>

#include "lib/text/size.h"
#include "tools/csvadm/watch/sample.h"
#include "lib/vm/helpers.h"

#define ANSWER_MS 2000

struct helpers {
	struct csv_call *c;
	unsigned alive;
};

static void check_helper(void *arg, const struct csv_disk_helper *helper)
{
	struct helpers *h = arg;

	h->alive += helper->process >= 0;
	if (*helper->problem)
		csv_warning(h->c, "%s", helper->problem);
	else if (helper->process < 0)
		csv_warning(h->c, "%s has lost its process, so the guest waits for it; migrate or restart the VM",
			    helper->disk);
}

static void report(struct csv_call *c, const struct csv_msg_volume *volume, const struct csv_stats_disk *disk)
{
	const char *name = *disk->path ? disk->path : "of this VM";
	char space[CSV_SIZE_TEXT_MAX];

	if (!strcmp(volume->state, "fenced") || !strcmp(volume->state, "failed"))
		csv_warning(c, "the disk %s waits, because the state of volume %s is \"%s\"; see csvadm status", name,
			    volume->name, volume->state);
	else
		csv_warning(c,
			    "the disk %s waits for a request that keeps failing, and volume %s has %s free; "
			    "make space there, or see csvfs's log for another cause",
			    name, volume->name, csv_size_text(volume->free, space));
}

void csv_vm_warn_of_waiting_disks(struct csv_call *c, const char *vm)
{
	struct helpers helpers = { .c = c };
	struct csv_sample sample = { 0 };

	csv_disk_helpers_each(c->run_dir, vm, check_helper, &helpers);
	if (!helpers.alive)
		return;
	csv_sample_ask_csvfs(&sample, c->run_dir, ANSWER_MS);
	for (size_t i = 0; i < sample.nvolumes; i++) {
		const struct csv_sample_volume *v = &sample.volumes[i];

		for (size_t j = 0; j < v->ndisks; j++)
			if (!strcmp(v->disks[j].vm, vm) && v->disks[j].waiting)
				report(c, &v->stats.status, &v->disks[j]);
	}
	csv_sample_free(&sample);
}
