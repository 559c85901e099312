/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A file of the test volume as a backend for lib/vhd.  It uses the same calls of fs/data as a raw view does. */
#ifndef CSV_TESTS_CRASH_CONTAINER_H
#define CSV_TESTS_CRASH_CONTAINER_H

#include "crash.h"
#include "lib/vhd/vhd.h"

struct crash_container {
	struct csv_vhd_file file;
	struct crash_node *node;
	struct csv_iref ref;
	struct csv_file *held;
	bool skip_next_sync; /* a deliberate bug */
};

/* The engine's close does nothing, so the file can be opened again until it is released. */
enum csv_err crash_container_hold(struct crash_container *f, struct crash_node *node, struct csv_iref ref);
void crash_container_release(struct crash_container *f);

#endif
