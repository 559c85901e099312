/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Open directories (U4).  They are opened far more often than removed, so an open takes no lock of its own: who removes a
 * directory needs its inode.I in EX, for which this node gives up the one that it has.  Before it does, it takes open.I in
 * PR and keeps it until the last close; so the remover finds the directory in use, as he would a file.
 *
 * Not so where this node itself turns its PR into EX, by way of NL, and has not heard that another one wants the lock: it
 * would cost a message for each directory that is listed and then changed.  Who gets in between and removes the directory
 * takes it from under those who have it open; they are told ESTALE.
 *
 * Plain files are counted in the same way, but without that exception.  Images pin open.I at once, because a checkpoint tests
 * for it without inode.I, and a handoff should not wait for it.
 *
 * Every open needs inode.I.  So once a node knows that no other node has an inode open, this stays true for as long as it
 * keeps inode.I in EX.  It knows that when it has created the inode, or was granted open.I in EX while it had inode.I.  An
 * operation that holds inode.I then gets open.I in EX without a message.
 */
#ifndef CSV_LOCK_OPENDIR_H
#define CSV_LOCK_OPENDIR_H

#include "fs/lock/hold.h"

/*
 * One more open of directory `ino`, whose inode.I the operation holds.  From now on csv_hold_noqueue(open.I, EX) is BUSY on
 * every node until csv_dir_close(); whether the directory is still there is to be looked at after this.  CSV_WAIT: this node
 * is just freeing it; park and run again. NOMEM, and as csv_hold().
 */
enum csv_err csv_dir_open(struct csv_op *op, uint64_t ino);
/* Any thread. After the last one somebody must look whether the directory has lost its name meanwhile. */
void csv_dir_close(struct csv_locks *locks, uint64_t ino);
/*
 * The directory has lost its name here, inode.I is held EX: it counts as open until this node's kernel forgets it, which it does
 * at once unless somebody has it open or works in it.  False: no; it is to be freed as usual.
 */
bool csv_dir_keep(struct csv_locks *locks, uint64_t ino);
/* The kernel has forgotten an inode. True: it was kept for that, and this was as csv_dir_close(). */
bool csv_dir_forget(struct csv_locks *locks, uint64_t ino);
/* All opens of this node are over: the session has ended. Returns how many directories were still open. */
unsigned csv_dirs_close(struct csv_locks *locks);

/* csv_dir_open() and csv_dir_close() for a plain file. */
enum csv_err csv_plain_open(struct csv_op *op, uint64_t ino);
void csv_plain_close(struct csv_locks *locks, uint64_t ino);
/* The file becomes an image: if it is open here, open.I is requested now. */
void csv_plain_publish(struct csv_locks *locks, uint64_t ino);
/* The calling operation has just created the inode, and holds inode.I in EX. */
void csv_inode_created(struct csv_locks *locks, uint64_t ino);
/* The caller holds inode.I in EX. Asks in the background whether another node has the file open, unless that is known. */
void csv_open_probe(struct csv_locks *locks, uint64_t ino);
/* Whether it is known that no other node has the inode open. */
bool csv_inode_is_only_here(struct csv_locks *locks, uint64_t ino);

#endif
