/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What csv_msg_ho.launch says in an HO_ITEM.  A csvlockd that sets none of these bits commits only on request, and would
 * take an announcement (csv_request_expect()) for the commit itself.
 */
#ifndef CSV_MIGRATE_ITEM_H
#define CSV_MIGRATE_ITEM_H

#define CSV_HO_ITEM_EXPECTS 1u /* csvlockd understands the announcement of a commit */
#define CSV_HO_ITEM_LOCKED 2u  /* the source's QEMU holds write locks, so csvlockd will see the guest move */

#endif
