/* SPDX-License-Identifier: GPL-2.0-or-later */
/* tests/cluster/fault_proxy.py in front of the test's tgtd (tgt.h), with two portals. */
#ifndef CSV_TESTS_PROXY_H
#define CSV_TESTS_PROXY_H

#define PROXY_A 4001
#define PROXY_B 4002
#define PROXY_LUN "iscsi://127.0.0.1:4001,127.0.0.1:4002/" TGT_IQN "/1"
#define PROXY_A_LUN "iscsi://127.0.0.1:4001/" TGT_IQN "/1"

/* Returns when it listens.  The current directory must be the root of the source tree. */
void proxy_start(void);
void proxy_stop(void);
/* Sends one of its commands, and returns the answer. */
__attribute__((format(printf, 1, 2))) int proxy(const char *fmt, ...);

#endif
