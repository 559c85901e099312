/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The operations, a file per group; session.c has the table. */
#ifndef CSV_FUSE_OPS_H
#define CSV_FUSE_OPS_H

#include "fs/fuse/req.h"
#include "lib/try.h"

/* namei.c */
void op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void op_forget(fuse_req_t req, fuse_ino_t node, uint64_t nlookup);
void op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets);
void op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t rdev);
void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode);
void op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name);
void op_readlink(fuse_req_t req, fuse_ino_t node);
void op_link(fuse_req_t req, fuse_ino_t node, fuse_ino_t parent, const char *name);
void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name);
void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name);
void op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent, const char *newname,
	       unsigned flags);

/* Locks of a csv_create() in r->ref. */
enum csv_err create_hold(struct csv_freq *r, const struct csv_new *what);
/* create_hold() and csv_create() of r->name; r->attr is the new inode. */
enum csv_err create_named(struct csv_freq *r, const struct csv_new *what);

/*
 * reap.c: calls remove(), which takes a name from `victim` (ino 0: none) in one operation of the core.  If the orphan list
 * cannot grow and nobody has the victim open, it calls remove() again with ctx.victim_unused.
 */
typedef enum csv_err (*reap_remover)(struct csv_freq *r, void *arg);
enum csv_err reap_remove_name(struct csv_freq *r, struct csv_iref victim, reap_remover remove, void *arg);
/* reap.c, the end of a body: the request has succeeded; before it is answered, frees the inode if nobody has it open. */
enum csv_err reap_then_reply(struct csv_freq *r, struct csv_iref victim);
/*
 * lease.I in EX, for a request that holds inode.I.  After a handoff a node can have the lease without open.I, and it needs
 * inode.I to give the lease back.  So the request lets go of its locks once a second.
 */
enum csv_err reap_hold_lease(struct csv_freq *r, uint64_t ino);

/* attr.c */
void op_getattr(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
void op_setattr(fuse_req_t req, fuse_ino_t node, struct stat *st, int to_set, struct fuse_file_info *fi);
void op_statfs(fuse_req_t req, fuse_ino_t node);
/* The end of a body that truncates r->ref to r->u.set.size; the inode and groups are held EX. */
enum csv_err truncate_start(struct csv_freq *r);

/* xattr.c */
void op_getxattr(fuse_req_t req, fuse_ino_t node, const char *name, size_t size);
void op_listxattr(fuse_req_t req, fuse_ino_t node, size_t size);
void op_setxattr(fuse_req_t req, fuse_ino_t node, const char *name, const char *value, size_t size, int flags);
void op_removexattr(fuse_req_t req, fuse_ino_t node, const char *name);

/* dir.c */
void op_opendir(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
void op_releasedir(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
/* The kernel has forgotten an inode: if it is a directory that was removed here, it is freed. */
void dir_forgotten(struct csv_mount *m, fuse_ino_t node);
void op_readdir(fuse_req_t req, fuse_ino_t node, size_t size, off_t off, struct fuse_file_info *fi);
void op_fsyncdir(fuse_req_t req, fuse_ino_t node, int datasync, struct fuse_file_info *fi);

/* open.c */
void op_open(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, struct fuse_file_info *fi);
void op_flush(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
void op_release(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi);
/* For a link to r->ref, which is held EX: whether it comes from O_TMPFILE and has no name. WAIT: run again. */
enum csv_err tmpfile_hold_unnamed(struct csv_freq *r, bool *unnamed);
/* A body: r->ref has been closed; the last one to close an inode without links frees it. */
enum csv_err closed_body(struct csv_freq *r);

/* data.c */
void op_read(fuse_req_t req, fuse_ino_t node, size_t size, off_t off, struct fuse_file_info *fi);
void op_write(fuse_req_t req, fuse_ino_t node, const char *buf, size_t size, off_t off, struct fuse_file_info *fi);
void op_fsync(fuse_req_t req, fuse_ino_t node, int datasync, struct fuse_file_info *fi);
/* The body of a read of r->data through r->handle; r->data.done is called at its end. */
enum csv_err read_body(struct csv_freq *r);
/* The body of a write of r->data through r->handle, and its answer. */
enum csv_err write_body(struct csv_freq *r);
void reply_write(struct csv_freq *r);

/* copy.c */
void op_copy_file_range(fuse_req_t req, fuse_ino_t node_in, off_t off_in, struct fuse_file_info *fi_in,
			fuse_ino_t node_out, off_t off_out, struct fuse_file_info *fi_out, size_t len, int flags);

/*
 * suid.c: what a change of r->ref's data takes away from it; `others`: its set-id bits too, as the caller is not privileged to
 * keep them.  lost: whether there is anything; inode PR.  drop: takes it away; inode and groups EX, in a worker.  The kernel
 * does so itself before a truncation or fallocate, but by what it knows, which may have changed on another node since.
 */
enum csv_err privs_lost(struct csv_freq *r, bool others, bool *lost);
enum csv_err privs_drop(struct csv_freq *r, bool others);
/*
 * The same for a change of owner: those of the mode's bits that go, whoever the caller is.  The inode is held EX and has
 * its old owner.
 */
enum csv_err privs_of_chown(struct csv_freq *r, uint32_t *mode, uint32_t *bits);

/* space.c */
/* The body of an fallocate of r->data.file. */
enum csv_err falloc_body(struct csv_freq *r);
void op_fallocate(fuse_req_t req, fuse_ino_t node, int mode, off_t off, off_t len, struct fuse_file_info *fi);
void op_lseek(fuse_req_t req, fuse_ino_t node, off_t off, int whence, struct fuse_file_info *fi);

/* trim.c: ioctl FITRIM */
void trim_start(fuse_req_t req, const void *in, size_t in_size, size_t out_size);

/* image.c */
struct csv_lease;
/* What the lease of the image in r->attr says, whoever has it; the inode is held. WAIT: run again. */
enum csv_err image_lease_now(struct csv_freq *r, struct csv_lease *l);
void op_ioctl(fuse_req_t req, fuse_ino_t node, unsigned cmd, void *arg, struct fuse_file_info *fi, unsigned flags,
	      const void *in, size_t in_size, size_t out_size);

/* volume.c */
void op_ioctl_volume(fuse_req_t req, const void *in, size_t in_size, size_t out_size);

/* remount.c */
void op_ioctl_remount(fuse_req_t req, const void *in, size_t in_size, size_t out_size);

/* locks.c */
void op_getlk(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, struct flock *lock);
void op_setlk(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, struct flock *lock, int sleep);
void op_flock(fuse_req_t req, fuse_ino_t node, struct fuse_file_info *fi, int op);
/* FLUSH: the POSIX locks of one owner on one file. RELEASE: whatever came through the handle. */
void locks_drop_owner(struct csv_mount *m, uint64_t handle, uint64_t owner);
void locks_drop_handle(struct csv_mount *m, struct csv_handle *h);
/* For a reload: ends the waits for locks without answering them.  Call it until m->ops is 0.  resume starts them again. */
struct fuse_in_header;
void locks_suspend_waiters(struct csv_mount *m);
void locks_each_suspended(void (*fn)(void *arg, const struct fuse_in_header *request), void *arg);
void locks_resume_waiters(struct csv_mount *m);

/* times.c: journals the pending mtime of a file, into its lease or the inode; a body names its locks by it. Worker. */
enum csv_err times_flush(struct csv_freq *r, struct csv_file *f);
/* A request of our own, not yet started, that calls times_flush(). It takes over the hold on f. NULL: no memory. */
struct csv_freq *times_request(struct csv_mount *m, struct csv_file *f);
/* Once a second. */
void times_tick(struct csv_mount *m);

#endif
