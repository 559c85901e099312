/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * Parts of the device that keeps unflushed writes (bdev_keep.h):
 *
 *   bdev_keep.c   open, close, and the operations that are only passed on
 *   keep_io.c     requests, and the thread that sends copies again
 *   keep_store.c  the copies
 *   keep_budget.c how much memory they may take
 */
#ifndef CSV_LIB_KEEP_IMPL_H
#define CSV_LIB_KEEP_IMPL_H

#include "lib/bdev/bdev_impl.h"
#include "lib/bdev/bdev_keep.h"
#include "lib/bdev/keep_budget.h"
#include "lib/bdev/keep_store.h"

#define KEEP_ZONES 2048u
#define KEEP_ZONE_BYTES 65536u

struct keep_dev;

struct keep_req {
	struct csv_list link; /* waiting, or writing */
	struct keep_dev *k;
	struct csv_io *user;  /* NULL: the device's own flush */
	struct csv_io io;     /* what the device below sees */
	size_t pages;         /* write: the room that its copy may need */
	struct keep_share *share; /* where `pages` are reserved while it is in flight */
	bool over_share;      /* write: it waits because its owner had used up its share */
	bool must_copy;       /* unstable write: it is sent from its copy even if that is not kept */
	struct csv_list staged; /* write: the pages of its copy.  Room for their vector follows this struct */
	_Atomic unsigned parts; /* of those that have not ended: the request below, and the filling of `staged` */
	enum csv_err result;  /* of the request below */
	uint64_t covers;      /* flush: keep_dev.seq when it was sent */
	uint64_t sent_ns, written; /* flush: the time and keep_dev.written then */
	bool dropped;         /* flush or FUA: the device below may drop it, because the LUN had no cache */
	unsigned tries;       /* flush: how often a cache loss has made it worthless */
	enum csv_err err;     /* of a waiting request that is to fail without being sent */
};

struct keep_dev {
	struct csv_bdev dev;
	struct csv_bdev_ops ops; /* has only the operations that the device below has */
	struct csv_bdev *below;
	pthread_t thread;
	size_t largest;          /* pages of the largest write that is copied */
	bool nonvolatile;        /* csv_keep_config */

	pthread_mutex_t lock;    /* covers everything below; never held while a request is sent or answered */
	pthread_cond_t wake;     /* for the thread */
	struct keep_store store;
	struct keep_budget budget;
	uint64_t written;        /* pages of all copies so far */
	size_t reserved;         /* pages promised to writes in flight */
	struct csv_list waiting; /* requests that could not be sent at once, in their order */
	struct csv_list writing; /* writes and discards in flight */
	unsigned writing_in[KEEP_ZONES]; /* how many of them touch each zone of the LUN, modulo the number of zones */
	unsigned inflight;       /* requests of any kind, except reads that need no copy */
	uint64_t seq;            /* number of acknowledged writes */
	_Atomic uint64_t generation; /* of the device below, when the copies were last sent */
	bool behind;             /* the target may lack copies even in that generation: sending or flushing them failed */
	bool inherited;          /* a predecessor's copies wait for keep_take_over() */
	bool resending;          /* no request is sent */
	struct keep_req own_flush;
	bool own_flushing, want_flush;

	bool write_through;      /* the LUN said WCE=0 when it last answered, or is `nonvolatile` */
	bool unsure;             /* it has not answered since: writes are kept meanwhile */
	uint64_t unkept;         /* seq of the last write that has no copy because of that */
	uint64_t confirmed;      /* writes without a copy are known to be durable up to this seq */
	bool suspect;            /* a possible loss has met unconfirmed writes; the next answer decides */

	uint64_t resent;         /* these three: see csv_keep_status */
	bool had_error;
	_Atomic bool lost;
	bool closing;
};

/* ---- keep_io.c ---- */
void keep_submit(struct csv_bdev *dev, struct csv_io *io);
void *keep_thread(void *arg);
/* Asks the LUN and waits, without the lock.  A cache that cannot be lost counts as off. */
enum csv_cache_mode keep_cache_mode(const struct keep_dev *k);
/* Before the thread starts: the store holds what a predecessor has left. */
void keep_inherit(struct keep_dev *k);
void keep_take_over(struct csv_bdev *dev);

#endif
