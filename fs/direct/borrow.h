/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Copies the descriptors that CSV_IOC_QUEUE names from its caller.  A successor does the same, so no keeper holds them. */
#ifndef CSV_DIRECT_BORROW_H
#define CSV_DIRECT_BORROW_H

#include "fs/direct/guest.h"

/* A pidfd of the thread's process, or -1. */
int borrow_process(uint32_t thread);
/* The caller frees the guest, and closes *fd unless it is -1, also after an error. */
enum csv_err borrow_memory(int process, const struct csv_ioctl_queue *ask, struct guest *g);
enum csv_err borrow_eventfd(int process, int number, int *fd);
/* An eventfd or an epoll. */
enum csv_err borrow_stop(int process, int number, int *fd);
/* The rings of a call with or without CSV_QUEUE_SET. */
enum csv_err borrow_rings(int process, const struct csv_ioctl_queue *ask,
			  struct csv_queue_ring rings[static CSV_QUEUE_SET_MAX], unsigned *count);

#endif
