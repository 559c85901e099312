/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A4: a mount must notice its fence before it can end the highly available VMs (lib/vm/ha_marks.h). */
#include "fs/ctl/ha.h"

#include <stdlib.h>
#include <unistd.h>

#include "fs/disk/super.h"
#include "lib/base/log.h"
#include "lib/vm/vmfile.h"

struct slot_check {
	struct csv_work work;
	struct csv_link *link;
};

static void check_slot(struct csv_work *work)
{
	struct slot_check *check = csv_list_entry(work, struct slot_check, work);
	struct csv_mount *m = check->link->m;
	struct csv_slot slot;

	if (!csv_slot_read(m->dev, &m->sb, m->slot, &slot, NULL) &&
	    (slot.state != CSV_SLOT_LIVE || slot.incarnation != m->incarnation))
		csv_fenced_order(check->link);
	free(check);
}

void csv_ha_check_slot(struct csv_link *l)
{
	char directory[CSV_VM_PATH_MAX];

	if (access(csv_ha_directory(NULL, directory), F_OK))
		return;
	pthread_mutex_lock(&l->lock); /* An unmount frees the adopter once it has set `leaving`. */
	if (!l->leaving && csv_workq_is_idle(l->adopter)) {
		struct slot_check *check = calloc(1, sizeof(*check));

		CSV_ASSERT(check);
		check->link = l;
		check->work.fn = check_slot;
		csv_list_init(&check->work.link);
		csv_workq_add(l->adopter, &check->work);
	}
	pthread_mutex_unlock(&l->lock);
}
