/* SPDX-License-Identifier: GPL-2.0-or-later */
/* A mount's part in redirected I/O (F7): it runs a relay for the other nodes, and knows theirs. */
#ifndef CSV_CTL_REDIRECT_H
#define CSV_CTL_REDIRECT_H

#include "fs/ctl/link.h"

struct csv_redirect *csv_redirect_new(struct csv_link *l);
/* After the device's guard has been removed, and csvlockd's connection closed. */
void csv_redirect_free(struct csv_redirect *r);
/* Tells csvlockd the state of the path: when the mount is open, and after it has attached again. */
void csv_redirect_announce(struct csv_redirect *r);
/* This and csv_redirect_relay() accept NULL, which stands for a mount without a cluster. */
void csv_redirect_set_state(struct csv_redirect *r, enum csv_route state);
/* PATH from csvlockd. */
void csv_redirect_record(struct csv_redirect *r, const struct csv_msg *msg);
/* csvlockd is lost in the middle of a list, perhaps.  The relays that are known stay. */
void csv_redirect_lost(struct csv_redirect *r);
/* As csv_bdev_guard.relay. */
unsigned csv_redirect_relay(struct csv_redirect *r, unsigned index, struct csv_relay *relay);
/* As csv_bdev_guard.notice.  Accepts NULL. */
bool csv_redirect_notice(struct csv_redirect *r, bool send);
/* Whether any other mount of the volume reaches the LUN, as far as this node knows. */
bool csv_redirect_others_have_path(struct csv_redirect *r);
/* Whether another node of the volume has lost its own path, and so may depend on this relay: *user.  Accepts NULL. */
bool csv_redirect_in_use(struct csv_redirect *r, struct csv_msg_path *user);

#endif
