/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the files of fs/survive share. */
#ifndef CSV_RELOAD_PARTS_H
#define CSV_RELOAD_PARTS_H

#include <limits.h>
#include <sys/types.h>

#include "fs/fuse/locks.h"
#include "fs/fuse/queues.h"
#include "fs/image/image.h"
#include "fs/survive/reload.h"
#include "lib/base/log.h"
#include "lib/shm/state.h"

#define RELOAD_VARIABLE "CSV_RELOAD"	 /* "ROLE FD PID": who this process is, its state, and the old program's keeper */
#define RELOAD_WHY_VARIABLE "CSV_RELOAD_WHY" /* for RELOAD_FALLBACK: why the new program gave up */

#define RELOAD_OLD_GOES_ON "the old csvfs goes on; see its log"

enum reload_role {
	RELOAD_SUCCESSOR, /* the new program, in the old process */
	RELOAD_FALLBACK,  /* the old program again, in the old process */
};

/* The descriptors that cross the exec of a reload, or that a keeper holds.  The numbers are part of the saved state. */
enum reload_fd {
	RELOAD_FD_FUSE,
	RELOAD_FD_LUN,
	RELOAD_FD_HOST_LOCK,
	RELOAD_FD_LOCKD,
	RELOAD_FD_SYNC_FUSE,
	RELOAD_FD_SYNC_MOUNT,
	RELOAD_FD_CLIENT, /* csvadm */
	RELOAD_FD_OLD_PROGRAM,
	RELOAD_FD_PROCESS, /* for a keeper: a pidfd of its csvfs */
	RELOAD_FD_TOKEN,   /* an eventfd that can be read once; until then the old program's state is true (R2) */
	RELOAD_FD_MEMORY,  /* for a keeper: lib/shm/shm.h */
	RELOAD_FDS
};

/* What a process needs to know before it opens anything. */
struct reload_head {
	struct csv_mount_opts opts; /* its strings point to the next three */
	char lun[PATH_MAX], run_dir[PATH_MAX], log[PATH_MAX];
	char device[32]; /* of the mount, "MAJOR:MINOR" */
	uint8_t uuid[16];
	char lun_id[CSV_LUN_ID_SIZE], initiator[CSV_INITIATOR_SIZE]; /* empty: the predecessor did not say */
	uint32_t isid;
	uint64_t paused_ns;
	int32_t fd[RELOAD_FDS]; /* 0: none */
	bool crashed;		/* it is the description of a dead process's mount; never saved */
};

struct csv_reload {
	struct csv_mount *m;
	struct reload_head head;
	int listener, wake;
	pthread_t thread;
	bool started;
	_Atomic bool due; /* the request below is for the main thread to carry out */
	bool path_paused;	/* the last check has failed because a path is paused, here or on another node */
	int client, program;
	pthread_mutex_t lock; /* covers `closing`, and changes of `due` */
	pthread_cond_t done;
	bool closing;
	/* In a successor, until it serves: */
	bool resumed;
	struct csv_state state;
	struct csv_why outcome;
};

/* ---- control.c ---- */
extern char **reload_argv;
enum csv_err reload_new(struct csv_mount *m, struct csv_reload **r);

/* ---- pause.c ---- */
/* Whether the mount could be reloaded now.  It changes nothing. */
enum csv_err reload_check(struct csv_mount *m, struct csv_why *why);
/* No request is being read, and the timers stand.  Returns only if the mount has to go on here; *why says why. */
void reload_replace(struct csv_reload *r, struct csv_why *why);
/* Our environment with one or two more strings.  The caller frees the array.  NULL: no memory. */
char **reload_environment(char *first, char *second);
/* Executes a program in this process.  Returns an errno. */
int reload_exec(int program, enum reload_role role, int state, pid_t keeper, const char *why);

/* ---- resume.c ---- */
/* The last step, when requests can be served. */
void reload_finish(struct csv_reload *r);

/* ---- crash.c ---- */
/* The same after a crash. */
void crash_finish(struct csv_reload *r);

/* ---- files.c ---- */
/* What is held from files_restore() to files_settle(). */
struct restored_files {
	struct csv_mount *m;
	struct csv_lease_ref **shares;
	struct csv_view **views;
	unsigned nshares, nviews;
};
/* For a reload, with the mount at rest. */
void files_save(struct csv_mount *m, struct csv_state *saved);
/* Before files_restore(), which then does not restore this handle of the mount m. */
void crash_files_leave_out(void *m, uint64_t handle);
/* No lock can be had or go down yet.  It sends nothing.  `saved` is NULL after a crash. */
enum csv_err files_restore(struct restored_files *f, struct csv_state *saved);
/* Locks can be had, but no request is served yet. */
void files_settle(struct restored_files *f);
/* Frees the orphans that the dead process had not come to, in the background. */
void crash_files_reap(struct csv_mount *m);

/*
 * ---- the parts ----
 * save needs a mount at rest.  restore reads and sends nothing but to the LUN, and need not clean up after a failure.
 */

/* mount.c */
/* Sets the names of the LUN and the initiator, which the head of an older release lacks. */
void reload_head_identify(const struct csv_mount *m, struct reload_head *head);
void reload_head_save(const struct reload_head *head, struct csv_state *s);
enum csv_err reload_head_restore(struct reload_head *head, struct csv_state *s);
/* Whether this program can open the volume.  It writes nothing. */
enum csv_err reload_probe(const struct reload_head *head, struct csv_why *why);
/* The part of reload_mount_save() that a crash needs too.  The mount need not be at rest. */
void reload_mount_describe(struct csv_mount *m, struct csv_state *s);
void reload_mount_save(struct csv_mount *m, struct csv_state *s);
enum csv_err reload_mount_restore(struct csv_mount *m, const struct reload_head *head, struct csv_state *s);
/* Tells csvlockd of the crash (crash.c).  `m` needs only its slot and incarnation. */
void crash_announce(const struct reload_head *head, const struct csv_mount *m);

/* A request that waits for a byte-range lock or serves a queue is saved as the kernel sent it, and served again. */
void reload_waiters_save(struct csv_state *s);
enum csv_err reload_waiters_restore(struct csv_state *s);

/* views.c */
bool reload_views_are_changing(struct csv_mount *m);
/* Flushes all tables. */
enum csv_err reload_views_quiet(struct csv_mount *m, uint64_t until_ns);

/* counters.c */
void reload_counters_save(struct csv_mount *m, struct csv_state *s);
enum csv_err reload_counters_restore(struct csv_mount *m, struct csv_state *s);

#endif
