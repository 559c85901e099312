/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Shows on a terminal how far long work on a disk is, and stops the work at Ctrl-C, SIGTERM or SIGHUP. */
#ifndef CSV_TOOLS_VHD_METER_H
#define CSV_TOOLS_VHD_METER_H

#include <signal.h>

#include "lib/vhd/vhd.h"

struct csv_meter {
	struct csv_vhd_progress progress; /* for the library */
	const char *activity;		  /* "converting" */
	const volatile sig_atomic_t *stop;
	int percent; /* as last shown; -1: not yet */
};

void csv_meter_begin(struct csv_meter *meter, const char *activity);
/* Wipes the line away and returns `err`. After an interruption, `why` gets `state`, which says how things stand. */
enum csv_err csv_meter_end(enum csv_err err, const char *state, struct csv_why *why);

#endif
