/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The open-iscsi sessions below a disk of the kernel.  No function here sends a SCSI command or waits for the target. */
#ifndef CSV_LIB_DISK_SESSION_H
#define CSV_LIB_DISK_SESSION_H

#include <sys/types.h>

#include "lib/net/relay.h"

#define DISK_SESSIONS CSV_RELAY_PORTALS

struct iscsi_login;

struct disk_session {
	unsigned id;
	int lun; /* the disk's number in this session */
};

enum disk_session_state {
	DISK_SESSION_UP,
	DISK_SESSION_BLOCKED, /* the connection is lost, and the kernel holds requests until its timeout */
	DISK_SESSION_DOWN,    /* the kernel fails requests at once */
};

/* Those of a disk, or of the paths of a multipath device; returns their count. */
unsigned csv_disk_sessions(dev_t rdev, struct disk_session list[DISK_SESSIONS]);
/* Whether the kernel has a session with this ISID, to any target. */
bool csv_disk_has_session(uint64_t isid);
enum disk_session_state csv_disk_session_state(const struct disk_session *s);
bool csv_disk_session_portal(const struct disk_session *s, char portal[CSV_TCP_ADDRESS_SIZE]);
/* The local port of its connection; 0: it is not logged in. */
unsigned csv_disk_session_port(const struct disk_session *s);
/* The target, the LUN, the initiator name and the CHAP accounts.  The caller erases *login. */
bool csv_disk_session_login(const struct disk_session *s, struct iscsi_login *login);
/* open-iscsi's replacement_timeout, s; 0: not known. */
unsigned csv_disk_session_timeout(const struct disk_session *s);
/* Sets open-iscsi's replacement_timeout to 1 s.  That works only while the session is up. */
void csv_disk_session_shorten_timeout(const struct disk_session *s);
/* Undoes that, whichever csvfs of this host has done it, if the session is up. */
void csv_disk_session_restore_timeout(const struct disk_session *s);
/* Aborts the TCP connection, so that the kernel need not wait for its ping to time out. */
void csv_disk_session_disconnect(const struct disk_session *s);
/* Whether anything but csvfs uses a disk of the session, or that cannot be found out. */
bool csv_disk_session_is_shared(const struct disk_session *s);

#endif
