/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm as the helper that mount(8) and umount(8) call. Both functions return the exit codes of mount(8). */
#ifndef CSV_TOOLS_MOUNT_HELPER_H
#define CSV_TOOLS_MOUNT_HELPER_H

/* mount.csvfs LUN DIR [-sfnv] [-o OPTIONS] [-t TYPE] [-N NAMESPACE] */
int csv_mount_helper(int argc, char **argv);
/* umount.fuse.csvfs DIR [-flnrv] [-t TYPE] [-N NAMESPACE] */
int csv_umount_helper(int argc, char **argv);

#endif
