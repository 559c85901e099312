/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Takes a volume out of use after an error.  Every layer may call this, so it calls none of them. */
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>

#include "fs/fs.h"

void csv_fs_withdraw(struct csv_fs *fs, enum csv_err err, const char *fmt, ...)
{
	int nobody = 0;
	va_list ap;

	if (!atomic_compare_exchange_strong(&fs->withdraw_claim, &nobody, 1))
		return;
	va_start(ap, fmt);
	vsnprintf(fs->withdraw_reason, sizeof(fs->withdraw_reason), fmt, ap);
	va_end(ap);
	/* The reason is whole before anybody can see that there is one. */
	atomic_store(&fs->withdrawn, err == CSV_OK ? CSV_WITHDRAWN : (int)err);
	if (fs->on_withdraw)
		fs->on_withdraw(fs->on_withdraw_arg, err, fs->withdraw_reason);
}

enum csv_err csv_fs_state(struct csv_fs *fs)
{
	int err = atomic_load(&fs->withdrawn);

	if (err == CSV_OK)
		return CSV_OK;
	return err == CSV_FENCED ? CSV_FENCED : CSV_WITHDRAWN;
}
