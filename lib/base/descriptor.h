/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Checks a descriptor that has come from another process, without a call into its filesystem. */
#ifndef CSV_LIB_DESCRIPTOR_H
#define CSV_LIB_DESCRIPTOR_H

#define CSV_DESCRIPTOR_EVENTFD "anon_inode:[eventfd]"
#define CSV_DESCRIPTOR_EPOLL "anon_inode:[eventpoll]"
#define CSV_DESCRIPTOR_MEMFD "/memfd:"
#define CSV_DESCRIPTOR_SOCKET "socket:"

/* Whether its link in /proc starts with one of these kinds. */
bool csv_descriptor_is(int fd, const char *kind);

#endif
