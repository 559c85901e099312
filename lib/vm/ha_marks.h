/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A fence takes a guest's disks but not its network, and Pacemaker starts a second copy with the same addresses. The
 * node's own Pacemaker cannot be left to end the first one, because it exits when it hears of its fence.
 */
#ifndef CSV_LIB_HA_MARKS_H
#define CSV_LIB_HA_MARKS_H

#include <stdint.h>
#include <sys/types.h>

/*
 * A4: kills the highly available VMs that use a volume which this node has lost, and logs each with the volume's name.
 * It takes no lock and does not touch the volume. run_dir NULL: CSV_RUN_DIR or /run/csvfs.
 */
void csv_ha_end_vms(const char *run_dir, const uint8_t uuid[16], const char *name);
/*
 * The same for every QEMU with a writable disk on the dead mount with this device number, if csvfs.conf has
 * kill_lost_vms.  The kernel gives that number to another filesystem when the mount is gone.  So the caller either
 * keeps a file of the mount open and passes -1, or passes the mount's /dev/fuse as `connection`.
 */
void csv_end_lost_vms(dev_t device, int connection, const char *name);

#endif
