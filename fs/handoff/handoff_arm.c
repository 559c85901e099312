/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Who gets the disks of a prepared handoff at the destination: one VM, as everywhere (H2).  Its processes open them
 * armed, and when the disks are here the lease is theirs.  The source knows by what name the VM goes there; here it may
 * have another one, if it has any.  So it is the VM of that name, or else who came first, for as long as it has one of
 * them open.
 */
#include <stdio.h>
#include <string.h>

#include "fs/handoff/handoff_int.h"

/* With the mutex. */
static struct ho_bundle *armed_bundle(struct csv_handoffs *hs, uint64_t ino)
{
	struct csv_list *pos;

	csv_list_for_each(pos, &hs->bundles) {
		struct ho_bundle *b = csv_list_entry(pos, struct ho_bundle, link);

		if (!b->armed || !csv_ho_has(b, ino))
			continue;
		b->needed_ns = csv_ho_now_ns(hs);
		return b;
	}
	return NULL;
}

bool csv_handoffs_may_arm(struct csv_handoffs *hs, uint64_t ino)
{
	bool may;

	pthread_mutex_lock(&hs->mutex);
	may = armed_bundle(hs, ino) != NULL;
	pthread_mutex_unlock(&hs->mutex);
	return may;
}

/* Without the mutex: the handles have one of their own. */
static bool has_disks(struct csv_handoffs *hs, const struct csv_iref *disk, unsigned n, const char *vm)
{
	for (unsigned i = 0; i < n; i++) {
		if (hs->cfg.opened(hs->cfg.arg, disk[i], vm))
			return true;
	}
	return false;
}

bool csv_ho_in_use(struct csv_handoffs *hs, struct ho_bundle *b)
{
	struct csv_iref disk[CSV_HO_FILES_MAX];
	char taker[sizeof(b->taker)];

	pthread_mutex_lock(&hs->mutex);
	memcpy(taker, b->taker, sizeof(taker));
	pthread_mutex_unlock(&hs->mutex);
	for (unsigned i = 0; i < b->nfiles; i++)
		disk[i] = b->file[i].ref;
	return *taker && has_disks(hs, disk, b->nfiles, taker);
}

/* With the mutex. old: who had them, and has nothing open any more; NULL: not known. */
static bool takes(struct ho_bundle *b, const char *vm, const char *old)
{
	bool may = !*b->taker || !strcmp(b->taker, vm) || !strcmp(b->vm, vm) || (old && !strcmp(b->taker, old));

	if (may) {
		snprintf(b->taker, sizeof(b->taker), "%s", vm);
		csv_ho_keep_taker(b);
	}
	return may;
}

/*
 * Between the look at the handles and the change another one of the old VM may have been opened: it gets no share in
 * the lease (csv_lease_share), so it never writes.
 */
enum csv_err csv_handoffs_arm(struct csv_handoffs *hs, uint64_t ino, const char *vm)
{
	struct csv_iref disk[CSV_HO_FILES_MAX];
	char taker[CSV_VMNAME_MAX + 1];
	enum csv_err err = CSV_NOENT;
	struct ho_bundle *b;
	unsigned n = 0;

	pthread_mutex_lock(&hs->mutex);
	b = armed_bundle(hs, ino);
	if (b)
		err = takes(b, vm, NULL) ? CSV_OK : CSV_LEASED;
	if (err == CSV_LEASED) {
		memcpy(taker, b->taker, sizeof(taker));
		for (n = 0; n < b->nfiles; n++)
			disk[n] = b->file[n].ref;
	}
	pthread_mutex_unlock(&hs->mutex);
	if (err != CSV_LEASED || has_disks(hs, disk, n, taker))
		return err;
	pthread_mutex_lock(&hs->mutex);
	b = armed_bundle(hs, ino);
	err = !b ? CSV_NOENT : takes(b, vm, taker) ? CSV_OK : CSV_LEASED;
	pthread_mutex_unlock(&hs->mutex);
	return err;
}

void csv_ho_name_taker(struct csv_handoffs *hs, const struct ho_bundle *b, struct csv_lease *l)
{
	pthread_mutex_lock(&hs->mutex);
	if (*b->taker)
		memcpy(l->vm, b->taker, sizeof(l->vm));
	pthread_mutex_unlock(&hs->mutex);
}
