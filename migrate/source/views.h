/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Keeps a VM that runs on the view of a VHD or VHDX away from a destination that would give it the container. */
#ifndef CSV_MIGRATE_VIEWS_H
#define CSV_MIGRATE_VIEWS_H

#include "migrate/source/request.h"

/* The size of the disk inside a fixed VHD; 0 for any other file. */
uint64_t csv_fixed_vhd_size(const char *path);
/* csv_request_prepare().  If the destination is to start a VM that needs views, only one that has them agrees. */
enum csv_err csv_views_prepare(struct csv_client *cl, const struct csv_prepare *p, int timeout_ms,
			       struct csv_request_answer *a, struct csv_why *why);

#endif
