/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Runs csvfs's hook for the events that libvirt reports only to the lock manager (vm/libvirt_hook/domain_hook.py). */
#ifndef CSV_LIBVIRT_HOOK_H
#define CSV_LIBVIRT_HOOK_H

#include "migrate/libvirt/domain.h"

#define CSV_HOOK_MESSAGE_MAX 4096

/* For the domain's first disk.  False: `message` says why.  A hook that is not installed succeeds, as in libvirt. */
bool csv_domain_run_hook(const struct csv_domain *dom, const char *operation, const char *phase,
			 char message[CSV_HOOK_MESSAGE_MAX]);

#endif
