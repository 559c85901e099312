/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_BASE_RESERVE_H
#define CSV_LIB_BASE_RESERVE_H

#include <stdint.h>

/*
 * fallocate(2) with the mode 0 or FALLOC_FL_KEEP_SIZE, for commands.  That call takes all free space before it fails,
 * which pauses every guest that writes to a thin disk meanwhile.  This one fails with ENOSPC and takes nothing if the
 * range clearly does not fit on a volume.  It may wait for as long as df lags behind other nodes, or until a signal.
 */
int csv_reserve(int fd, int mode, uint64_t off, uint64_t len);
/* That check alone, before another program reserves `len` bytes in the file. */
bool csv_may_fit(int fd, uint64_t len);

#endif
