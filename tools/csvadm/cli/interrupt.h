/* SPDX-License-Identifier: GPL-2.0-or-later */
#ifndef CSV_TOOLS_CLI_INTERRUPT_H
#define CSV_TOOLS_CLI_INTERRUPT_H

/*
 * Not even SIGKILL ends a process while it waits for an answer of csvfs, and csvfs has none while the LUN is away.  So
 * the command continues in a child, and the caller's process only passes on its output and its exit code.  A signal
 * ends that process at once, and the child follows as soon as csvfs has answered.  This returns only in the child.
 */
void csv_make_interruptible(void);

#endif
