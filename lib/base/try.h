/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_LIB_TRY_H
#define CSV_LIB_TRY_H

#include "csv/err.h"

/* Returns from the calling function if the call fails. */
#define TRY(call) \
	do { \
		enum csv_err try_err = (call); \
		if (try_err != CSV_OK) \
			return try_err; \
	} while (0)

#endif
