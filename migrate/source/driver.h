/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The driver of a live migration on QEMU: csvadm migrate VM --to NODE.
 *
 *	connect_create     prepare: the destination arms, compares the definition, starts the incoming VM
 *	memory_copy        migrate, up to the pause of the guest (event STOP)
 *	final_copy         the last pages: from STOP to completed
 *	storage_handoff    from completed until the commit is answered (switchover.c)
 *	online             until the destination confirms that it has the guest (arrival.c)
 *	cleanup_announce   finish; QEMU's own announcements of the MAC address go out meanwhile
 *
 * Steps may overlap: each has the times that were measured.
 *
 * When something fails:
 *
 *	before the commit, or it said kept   abort, migrate_cancel; the guest runs on here
 *	the commit is not answered           nothing is touched: the guest stays paused until somebody knows (H4)
 *	after it, QEMU here still lives      the disks are taken back, if the destination has let no write through (H6),
 *	                                     and then the guest goes on here; else this QEMU has no disks and is paused
 *	after it, QEMU here is gone          nothing is taken back: there is no guest to bring the disks to
 *
 * What is reported is what csvlockd said last; "kept, the guest runs on here" only if QEMU confirms it.
 */
#ifndef CSV_MIGRATE_DRIVER_H
#define CSV_MIGRATE_DRIVER_H

#include <signal.h>

#include "lib/host/config.h"
#include "migrate/source/request.h"

enum csv_step_name {
	CSV_STEP_CONNECT_CREATE,
	CSV_STEP_MEMORY_COPY,
	CSV_STEP_FINAL_COPY,
	CSV_STEP_STORAGE_HANDOFF,
	CSV_STEP_ONLINE,
	CSV_STEP_CLEANUP_ANNOUNCE,
	CSV_STEP_COUNT,
};

struct csv_migrate_opts {
	const char *vm, *to;
	uint32_t pid;           /* attached: whose disks, if the VM has no name that csvlockd knows; 0: by name */
	const char *monitor;    /* QEMU's; NULL: RUN_DIR/vm/VM.qmp */
	const char *uri;        /* "tcp:IP"; NULL: as the destination is configured */
	const char *definition; /* NULL: as vm-launch has noted it */
	const char *run_dir;    /* NULL: CSV_RUN_DIR or /run/csvfs */
	int timeout_ms;         /* of one request to csvlockd */
	int memory_ms;          /* of the memory copy; 0: an hour */
	/*
	 * How long the guest may stand still, ms; 0: no limit.  A migration that is expected to take more of it, or has taken it
	 * before the disks move, ends with KEPT.  What follows the commit, a few messages, cannot be given up any more.
	 */
	uint32_t max_blackout_ms;
	struct csv_bandwidth bandwidth; /* overrides csvfs.conf */
	/*
	 * Not 0: the caller wants it to end.  Until the commit it does, and the guest runs on here; behind it, it is too late.
	 * NULL: nobody will.
	 */
	const volatile sig_atomic_t *stop;
	/* How much memory has been sent, and how much is left, in bytes; twice a second.  NULL: nobody looks. */
	void (*progress)(void *arg, uint64_t sent, uint64_t left);
	void *progress_arg;
	/* A reason why the call will take long.  NULL: nobody is told. */
	void (*warn)(void *arg, const char *text);
	void *warn_arg;
	/* Attached: the disks are looked up at the destination, which can open them now. NULL: nobody waits for that. */
	void (*prepared)(void *arg, const json_t *handoff);
	void *prepared_arg;
};

struct csv_migrate_report {
	double start[CSV_STEP_COUNT], end[CSV_STEP_COUNT]; /* ms since the driver's start; end 0: did not take place */
	double storage_step_ms; /* from the request to commit until the destination has the disks */
	double blackout_ms;     /* the guest's last write here to its first there; 0: not known */
	uint64_t bytes;         /* of RAM sent */
	enum csv_ho_outcome outcome; /* whose the disks are; NONE: not known here */
	struct csv_request_answer handoff;
};

/*
 * OK: moved, and QEMU says that the guest runs there.  KEPT: the guest runs on here, *why tells why.  UNREACH: csvlockd
 * did not answer: what became of the disks is not known.  IO and others: see outcome and *why.
 */
enum csv_err csv_migrate(struct csv_client *cl, const struct csv_migrate_opts *o, struct csv_migrate_report *r,
			 struct csv_why *why);
/*
 * The storage step alone: somebody else runs the migration, has QEMU's capability pause-before-switchover set, and starts
 * and ends the VMs.  Waits for QEMU to stand in pre-switchover, moves the disks and has it go on; the same driver, so the
 * same in all that can fail.  The monitor must be one that nobody else uses.
 */
enum csv_err csv_migrate_attach(struct csv_client *cl, const struct csv_migrate_opts *o, struct csv_migrate_report *r,
				struct csv_why *why);
/*
 * Tries all of it that moves nothing: QEMU here is asked whether it would migrate, the destination looks the disks up and
 * starts the incoming VM, then all is given up again.  *steps: what a migration would do, {step, text} each, for people;
 * the caller's to drop, also with an error (NULL: it did not get so far).  Errors as csv_migrate().
 */
enum csv_err csv_migrate_try(struct csv_client *cl, const struct csv_migrate_opts *o, json_t **steps,
			     struct csv_why *why);
/* What the VM's QEMU answers to query-jobs, the caller's to drop; NULL: its monitor is not there, or is somebody else's. */
json_t *csv_migrate_jobs(const struct csv_migrate_opts *o);
/* INVAL: the definition does not describe the disks that the VM's QEMU uses, and *why says how.  Other errors: not known. */
enum csv_err csv_migrate_check_disks(const struct csv_migrate_opts *o, struct csv_why *why);
/* Where the VM's definition lies: as the options say, else as vm-launch has noted it. NOENT: neither. */
enum csv_err csv_migrate_definition(const struct csv_migrate_opts *o, char definition[4096], struct csv_why *why);
/* The report as man/json-keys has it: one entry of migrations[]. */
json_t *csv_migrate_json(const struct csv_migrate_opts *o, const struct csv_migrate_report *r);

#endif
