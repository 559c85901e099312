/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Reports why a direct disk cannot go on.  QEMU cannot be told, so the guest is paused (D4).  Any thread may call these. */
#ifndef CSV_VM_DIRECT_TROUBLE_H
#define CSV_VM_DIRECT_TROUBLE_H

enum trouble {
	TROUBLE_PAUSES = 1, /* the guest is to be paused */
	TROUBLE_PASSES = 2, /* the disk can go on when the cause is removed */
};

/* record: see vm/launch/helpers.py, or -1.  domain: libvirt's UUID, or empty. */
void trouble_init(const char *disk, int record, const char *domain);

void trouble_report(unsigned flags, const char *format, ...) __attribute__((format(printf, 2, 3)));
void trouble_clear(void);
bool trouble_pauses(void);
/* QEMU waits meanwhile, so no guest that is resumed can be paused for an old reason. */
void trouble_note_rings_stopped(void);
void trouble_note_flushed(void);

/* These end the process with one line on standard output, which is the error or empty. */
[[noreturn]] void quit(void);
[[noreturn]] void give_up(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Returns `result`, unless it is negative. */
int must(long result, const char *action);

#endif
