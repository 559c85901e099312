/* SPDX-License-Identifier: GPL-2.0-or-later */
/* One thread waits for all idle queues, so that they need no threads of their own. */
#ifndef CSV_DIRECT_PARKING_H
#define CSV_DIRECT_PARKING_H

struct parked {
	int fd;
	void *(*run)(void *arg);
	void *arg;
};

/*
 * When `fd` is readable, a new thread calls run(), once.  *p has to stay valid until then.  False: the host lacks the
 * resources, and the caller has to wait by itself.
 */
bool parking_add(struct parked *p);

#endif
