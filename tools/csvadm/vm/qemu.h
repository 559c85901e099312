/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The monitor of a VM that vm-launch has started on this node. run_dir NULL: CSV_RUN_DIR or /run/csvfs. */
#ifndef CSV_TOOLS_VM_QEMU_H
#define CSV_TOOLS_VM_QEMU_H

#include "migrate/qemu/qmp.h"

#define CSV_VM_MONITOR_MS 2000
#define CSV_VM_STATUS_SIZE 32

/*
 * Connects to the monitor and reads the guest's run state, such as "running", "paused" or "io-error". The caller closes
 * the result. NULL: the monitor is gone or has another client.
 */
struct csv_qmp *csv_vm_monitor(const char *run_dir, const char *vm, char status[CSV_VM_STATUS_SIZE]);

#endif
