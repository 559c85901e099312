/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_MIGRATE_ALLOCATE_H
#define CSV_MIGRATE_ALLOCATE_H

#include <sys/types.h>

#include "csv/err.h"

/* Writes the state file of a running swtpm again, without changing a byte. */
enum csv_err csv_allocate_tpm(pid_t swtpm, struct csv_why *why);

#endif
