/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Bits and values that local protocol 7 has gained since its first release, which ignores or never sends them. */
#ifndef CSV_MIGRATE_ITEM_H
#define CSV_MIGRATE_ITEM_H

/* csv_msg_ho.launch in an HO_ITEM.  A csvlockd that sets none of these commits only on request. */
#define CSV_HO_ITEM_EXPECTS 1u	/* csvlockd understands enum csv_ho_ask; another would take any of them for a commit */
#define CSV_HO_ITEM_LOCKED 2u	/* the source's QEMU holds write locks, so csvlockd will see the guest move */
#define CSV_HO_ITEM_REPORTED 4u /* the destination has reported its files, so it will answer about the guest too */
#define CSV_HO_ITEM_WAITS 8u	/* its csvfs has CSV_HELLO_WAITS */
#define CSV_HO_ITEM_ARRIVED 16u /* the disks have moved, and the destination's QEMU holds write locks */

/* csv_msg_ho.launch in an HO_REQUEST to commit. */
enum csv_ho_ask {
	CSV_HO_ASK_COMMIT,
	CSV_HO_ASK_EXPECT, /* the guest is about to move */
	CSV_HO_ASK_LOADED, /* has the destination's QEMU loaded the guest? */
	CSV_HO_ASK_RUNS,   /* does the guest run there?  It is resumed if QEMU has paused it */
};

#endif
