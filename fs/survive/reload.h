/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Continues a mount in another program or after a crash (docs/internals/SURVIVE.md).
 *
 *	control.c  takes csvadm's request, and gives the new program a trial run
 *	pause.c    brings the mount to rest, saves it, and executes the new program
 *	resume.c   restores it there, or falls back to the old program
 *	keeper.c   the process that outlives csvfs; keeping.c starts it
 *	crash.c    restores the mount after a crash
 *	files.c    saves and restores the open files, for both
 */
#ifndef CSV_RELOAD_H
#define CSV_RELOAD_H

#include "fs/mount.h"

/* First thing in main(): remembers the arguments, which the parser changes. */
void csv_reload_init(int argc, char **argv);

/* The trial run, with the mount's description on standard input.  Returns the exit code. */
int csv_reload_trial(void);

/* Whether this process is to continue a mount.  In a keeper, the second one does not return. */
bool csv_reload_is_successor(void);
bool csv_crash_is_successor(void);
/* These take the place of csv_mount_open() and csv_session_open().  They return only if the mount is restored. */
void csv_reload_resume(struct csv_mount *m, void (*open_log)(const struct csv_mount_opts *opts));
void csv_crash_resume(struct csv_mount *m, void (*open_log)(const struct csv_mount_opts *opts));

/* For a new mount.  The first makes the shared memory, before csv_mount_open().  The second follows csv_reload_open(). */
enum csv_err csv_keeper_prepare(void);
void csv_keeper_start(struct csv_mount *m);
extern const struct csv_keeper_ops csv_keeper_ops;

/* For a new mount: sets m->reload.  Call it before the working directory changes.  A failure is only logged. */
void csv_reload_open(struct csv_mount *m);
/* Serves FUSE requests until the mount ends, and reloads when asked.  tick() stops and starts the mount's timers. */
enum csv_err csv_reload_serve(struct csv_mount *m, void (*tick)(void *arg, bool on), void *arg);
/* After csv_reload_serve(). */
void csv_reload_close(struct csv_mount *m);

#endif
