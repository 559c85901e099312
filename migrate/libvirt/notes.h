/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The files in which the lock manager notes a guest's state, for csvlockd and the watcher (lib/vm/vmfile.h). */
#ifndef CSV_LIBVIRT_NOTES_H
#define CSV_LIBVIRT_NOTES_H

#include "lib/vm/vmfile.h"
#include "migrate/libvirt/domain.h"

bool csv_domain_note_path(const struct csv_domain *dom, const char *kind, char path[CSV_VM_PATH_MAX]);
/* Creates or removes an empty file. */
void csv_domain_note(const struct csv_domain *dom, const char *kind, bool holds);
/* Ends the present run, and waits briefly until libvirt has queued the next one's id (vm/libvirt_hook/runs.py). */
void csv_domain_note_resume(const struct csv_domain *dom);
/* Keeps libvirt's present status file for the watcher (vm/libvirt_hook/domain_switches.py).  False if it cannot. */
bool csv_domain_keep_status(const struct csv_domain *dom);
/* Keeps it too, and waits until the hook has marked the files that the domain's disks have left. */
void csv_domain_note_detach(const struct csv_domain *dom);
/* The disk that a revert has left without an overlay, or NULL. */
const char *csv_domain_bare_base(const struct csv_domain *dom);

#endif
