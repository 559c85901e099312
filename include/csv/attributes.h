/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The names of all extended attributes of csvfs.  They are a disk format: docs/internals/FORMAT.md, "Attributes of
 * csvfs", has their values and what becomes of them in a copy.  A name that ends in a dot is followed by more.
 */
#ifndef CSV_ATTRIBUTES_H
#define CSV_ATTRIBUTES_H

/* ---- disks ---- */

#define CSV_XATTR_THIN "user.csvfs.thin"
#define CSV_XATTR_RAW "trusted.csvfs.raw"
#define CSV_XATTR_IMMUTABLE "trusted.csvfs.immutable"
#define CSV_XATTR_GUEST_SIZE "trusted.csvfs.guest-size"
#define CSV_XATTR_LUN "trusted.csvfs.lun"
#define CSV_XATTR_LUN_PATHS "trusted.csvfs.lun.paths"
#define CSV_XATTR_DEVICE "trusted.csvfs.device"

/* ---- parents and children ---- */

#define CSV_XATTR_CHAIN "trusted.csvfs.chain."
#define CSV_XATTR_PARENT "user.csvfs.parent"
#define CSV_XATTR_CHILDREN "user.csvfs.children"
#define CSV_XATTR_OVERLAYS "user.csvfs.overlays"
#define CSV_XATTR_HISTORY "user.csvfs.history"
#define CSV_XATTR_TEMPLATE "trusted.csvfs.template"
#define CSV_XATTR_MERGED "user.csvfs.merged"
#define CSV_XATTR_MERGING "user.csvfs.merging"

/* ---- checkpoints and backups ---- */

#define CSV_XATTR_SNAPSHOT "user.csvfs.snapshot"
#define CSV_XATTR_SNAPSHOT_SIZE "user.csvfs.snapshot-size"
#define CSV_XATTR_SNAPSHOT_RECORD "user.csvfs.snapshot."
#define CSV_XATTR_CHECKPOINT "user.csvfs.checkpoint"
#define CSV_XATTR_CHECKPOINT_VM "user.csvfs.checkpoint-vm"
#define CSV_XATTR_DELETING "user.csvfs.deleting"
#define CSV_XATTR_DROPPED "user.csvfs.dropped"
#define CSV_XATTR_MADE "trusted.csvfs.made."
#define CSV_XATTR_SERIES "trusted.csvfs.series."
#define CSV_XATTR_BACKUP "trusted.csvfs.backup."
#define CSV_XATTR_IDENTITY "trusted.csvfs.identity"

/* ---- VMs ---- */

#define CSV_XATTR_OWNER "trusted.csvfs.owner"
#define CSV_XATTR_AUTOSTART "trusted.csvfs.autostart"
#define CSV_XATTR_AUTOSTART_BOOTS "trusted.csvfs.autostart-boots"
#define CSV_XATTR_GENERATION "trusted.csvfs.generation"
#define CSV_XATTR_RUN "trusted.csvfs.run"
#define CSV_XATTR_REPLACED "trusted.csvfs.replaced"
#define CSV_XATTR_REPLACES "trusted.csvfs.replaces"
#define CSV_XATTR_RUINED "trusted.csvfs.ruined"
#define CSV_XATTR_REFUSED "trusted.csvfs.refused"
#define CSV_XATTR_EJECTED "trusted.csvfs.ejected"
#define CSV_XATTR_COPY "trusted.csvfs.copy"
#define CSV_XATTR_NEEDED_ALL "trusted.csvfs.needed"
#define CSV_XATTR_NEEDED_FILE "trusted.csvfs.needed."

/* ---- on the host's own filesystem ---- */

#define CSV_XATTR_LOCKED "trusted.csvfs.locked"

#endif
