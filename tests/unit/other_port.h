/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A second port of the test's target (tgt.h), as another controller of an array has it: in a portal group of its own, so
 * that its sessions outlive logins at the first.  It can hang, and go on.  One connection.
 */
#ifndef CSV_TESTS_OTHER_PORT_H
#define CSV_TESTS_OTHER_PORT_H

#define BOTH_PORTS_LUN "iscsi://127.0.0.1:3261,127.0.0.1:3260/" TGT_IQN "/1"

void other_port_open(void);
/* It takes no new session.  From the next write on it reads, but executes nothing. */
void other_port_hang(void);
/* SCSI commands that it has read since. */
int other_port_waiting(void);
/* It executes them. Returns when the target has answered all, or ended the session; then the port is gone. */
void other_port_wake(void);

#endif
