/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Whether guests really run under KVM on this node. */
#ifndef CSV_TOOLS_VM_KVM_H
#define CSV_TOOLS_VM_KVM_H

#include "csv/err.h"

/* Boots a small guest, which takes a fraction of a second where KVM works. False: *why has the reason. */
bool csv_kvm_works(struct csv_why *why);

#endif
