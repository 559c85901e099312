/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The run directory, RUN_DIR in comments: it holds the daemons' sockets and the files that last until a reboot. */
#ifndef CSV_LIB_RUNDIR_H
#define CSV_LIB_RUNDIR_H

/* The value of CSV_RUN_DIR, or NULL if that is not set. */
const char *csv_run_dir_setting(void);
/* `given`, or CSV_RUN_DIR if `given` is NULL. If that is unset or empty, the result is /run/csvfs. */
const char *csv_run_dir(const char *given);

#endif
