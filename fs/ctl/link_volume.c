/* SPDX-License-Identifier: GPL-2.0-or-later */
/* volume.0 on its way between csvlockd and the lock cache: it is ours before there is a cache. */
#include "fs/ctl/link.h"
#include "fs/lock/volume.h"

void csv_link_note_volume_bast(struct csv_link *l, enum csv_mode wanted)
{
	if (l->has_volume_lock)
		l->volume_bast = csv_mode_join(l->volume_bast, wanted);
}

bool csv_link_hand_volume_over(struct csv_link *l)
{
	enum csv_mode bast;
	bool had;

	pthread_mutex_lock(&l->lock);
	had = l->has_volume_lock;
	l->has_volume_lock = false;
	bast = l->volume_bast;
	pthread_mutex_unlock(&l->lock);
	if (!had)
		return false;
	l->engine.up.granted(l->engine.up.arg, CSV_VOLUME_RES, CSV_PR);
	if (bast != CSV_NL)
		l->engine.up.bast(l->engine.up.arg, CSV_VOLUME_RES, bast);
	return true;
}
