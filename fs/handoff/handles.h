/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What a mount's handles have to do with handoffs. All but open and close do nothing where there is no cluster. */
#ifndef CSV_FS_HANDOFF_H
#define CSV_FS_HANDOFF_H

#include "fs/mount.h"

struct csv_handle;

/* After leases and handles are there / before they go. */
enum csv_err csv_mount_handoffs_open(struct csv_mount *m);
void csv_mount_handoffs_close(struct csv_mount *m);

/*
 * csvlockd's registry hears of a handle of an image: opened or changed; closed; all, after a re-attachment.
 * The first needs the table's lock, so that its report cannot arrive after a handoff's newer one.
 */
void csv_mount_handle_tell(struct csv_mount *m, const struct csv_handle *h);
/*
 * A handoff may bring the image at any moment, or take it away, and does what that means to the handles that there are.  One that
 * was added just now came too late for it: if it was opened armed it takes its share, if its lease has gone it is revoked.
 * One that is being closed gets no share any more.  The first I/O after a handoff is told, also of a handle that was not
 * open then.
 */
void csv_mount_handle_join(struct csv_mount *m, struct csv_handle *h);
void csv_mount_handle_closes(struct csv_mount *m, struct csv_handle *h);
void csv_mount_handle_gone(struct csv_mount *m, const struct csv_handle *h);
void csv_mount_handles_tell(struct csv_mount *m);

/*
 * Whether the image's lease came here by a handoff of this VM.  Its QEMU may have it open for reading alone as long as the guest has
 * not run, and that must be enough to keep the lease.
 */
bool csv_mount_brought(struct csv_mount *m, struct csv_iref image, const char *vm);
/* Whether this process has the image open for writing, be the handle revoked or not. */
bool csv_mount_is_writer(struct csv_mount *m, struct csv_iref image, uint32_t pid);

/* The first I/O of this handle after a handoff has completed just now. */
void csv_mount_first_io(struct csv_mount *m, const struct csv_handle *h);

#endif
