/* SPDX-License-Identifier: GPL-2.0-or-later */
/* VMs of another manager than vm-launch, libvirt's say: the hook vm-migrate has that one move them. */
#ifndef CSV_MIGRATE_FOREIGN_H
#define CSV_MIGRATE_FOREIGN_H

#include "migrate/source/request.h"

/* Whether no QEMU has its monitor where vm-launch puts that of this VM.  run_dir NULL: the default. */
bool csv_vm_is_foreign(const char *run_dir, const char *vm);
/*
 * Runs the hook for a VM of node `from`, this one, and waits for as long as it takes.  *outcome, also with an error, is
 * what csvlockd says of the disks afterwards, whatever the hook says; NONE: not known yet.  OK: moved, and the hook is
 * content.  NOENT: no hook; IO: it has failed, or has moved nothing; UNREACH: csvlockd does not answer.
 */
enum csv_err csv_migrate_foreign(struct csv_client *cl, const char *vm, const char *from, const char *to,
				 enum csv_ho_outcome *outcome, struct csv_why *why);

#endif
