/* SPDX-License-Identifier: GPL-2.0-or-later */
/* What the files of the view share. */
#ifndef CSV_VIEW_INT_H
#define CSV_VIEW_INT_H

#include "fs/image/steps.h"
#include "fs/relation/parents.h"
#include "fs/relation/relation.h"
#include "fs/view/view.h"
#include "lib/base/omap.h"
#include "lib/base/thread.h"
#include "lib/shm/shm_rows.h"
#include "lib/vhd/vhd.h"

/* A reader that races with a writer of another node can find half of a change.  It then reads the headers again. */
#define VIEW_READ_TRIES 4u

#define VIEWS_MAX 65536u
#define VIEW_FOLDERS_MAX 128u

struct csv_views {
	pthread_mutex_t lock; /* covers the rest, and each view's link, ref, successor and refs */
	struct csv_list views;
	unsigned count;
	struct csv_rows *node_rows, *chain_rows, *switch_rows;
	struct csv_omap nodes_by_id, nodes_by_container;
	uint32_t last_node;

	pthread_mutex_t shadows_lock; /* taken last */
	struct csv_shm_pool *shadows; /* NULL: no successor will come */
	struct csv_shm_page **inherited; /* a predecessor's, until csv_views_take_over() */
	_Atomic size_t ninherited;
	struct csv_flag taken_over;
};

/* The disk of one container, shared by all handles of its view on this node. */
struct csv_view {
	struct csv_list link;
	struct csv_mount *m;
	struct csv_iref ref; /* the container */
	/* The file that a checkpoint is about to make the container.  Nobody else gets a view of it.  ino 0: none. */
	struct csv_iref successor;
	unsigned refs;
	uint32_t row;		   /* in chain_rows */
	unsigned leaving;	   /* the layer that a merge may have unlinked, although the row lists it; 0: none */
	_Atomic bool changing;	   /* a checkpoint is being created or deleted; only that changes ref, disk and top */
	_Atomic unsigned permille; /* how far its merge is */

	pthread_mutex_t lock; /* covers these six */
	pthread_cond_t changed;
	unsigned entered; /* requests that may have I/O in flight */
	bool paused;
	struct csv_list waiters; /* requests that wait for the end of the pause */
	unsigned changers;	 /* of the entered requests, those that may change tables */
	bool pins_volume;	 /* so that no freeze takes hold while tables have changes in memory */

	pthread_mutex_t loading; /* held across I/O; covers changes to the rest */
	struct csv_vhd *disk;	 /* NULL until the first open has succeeded */
	struct chain_file *top;
	/*
	 * V6: this node has the lease, and nobody else has written the container since its headers were read.  Only an
	 * owned view has changes in memory or writes the container.  Ownership ends only during a pause.
	 */
	_Atomic bool owned;
	_Atomic bool lost; /* changes had to be dropped, so every later write and flush fails */
	_Atomic bool unreadable;   /* and every read too */
	struct csv_shm_page *loss; /* tells a successor of these two */
	/* Not owned: the tables are valid while these two are equal.  `doubts` grows whenever a writer may have come.
	 */
	_Atomic uint64_t doubts, valid_at;
	bool undisturbed; /* no write at all can have come while they are equal (owner.c) */
	_Atomic uint64_t size;
	_Atomic bool translates;       /* it is no fixed VHD */
	_Atomic bool fixed;	       /* valid while it is owned */
	_Atomic uint64_t size_handoff; /* the handoff during which `size` was known, or 0 */
	_Atomic bool ticking;	       /* view_tick() has a flush under way */
};

static inline bool view_is_valid(const struct csv_view *v)
{
	return v->owned || v->valid_at == v->doubts;
}

/* ---- node.c ---- */

struct view_node {
	struct csv_omap_node by_id, by_container;
	uint64_t id;
	uint32_t generation, row;
	uint64_t lookups;
	struct csv_iref container, folder;
	char name[CSV_NAME_MAX + 1]; /* of the container */
};

/* Where the container of a node was looked up. */
enum csv_err view_node_place(struct csv_mount *m, uint64_t node, struct csv_iref *folder,
			     char name[CSV_NAME_MAX + 1]);
/* The container with this inode number, and its folder.  STALE: the kernel knows no view of it. */
enum csv_err view_node_find(struct csv_mount *m, uint64_t ino, struct csv_iref *container, struct csv_iref *folder);
/* Under the lock of the views: `to` replaces the container `from`, which has just got the name `old_name`. */
void view_nodes_move(struct csv_views *views, struct csv_iref from, struct csv_iref to, const char *old_name);
enum csv_err view_nodes_init(struct csv_views *views);
/* For a successor.  save needs a mount at rest.  `saved` is NULL after a crash. */
void view_nodes_save(struct csv_views *views, struct csv_state *saved);
enum csv_err view_nodes_inherit(struct csv_views *views, struct csv_state *saved);
void view_nodes_free(struct csv_views *views);

/* ---- chain_rows.c ---- */

enum csv_err view_chains_open(struct csv_views *views);
/* Writes the view's row, when its chain has changed.  Without a row, its handles do not survive a crash (K4). */
void view_remember(struct csv_view *v);
/* For a reload, when no view is owned.  As in a handoff, no state of the format moves. */
void view_chains_save(struct csv_views *views, struct csv_state *saved);
/*
 * Returns an array of the predecessor's views, each held.  Their files are pinned if this node has the locks.  `saved` is
 * NULL after a crash.
 */
enum csv_err view_chains_inherit(struct csv_mount *m, struct csv_state *saved, struct csv_view ***views,
				 unsigned *count);
/* Finds out whether the layer `leaving` has left.  It blocks. */
void view_settle_chain(struct csv_view *v);
/* Gets the other pins, which a merge had given up.  It blocks.  If that fails, so does the view (V7). */
void view_protect_parents(struct csv_view *v);

/* ---- switch_rows.c ---- */

/* How a checkpoint gives one view another container. */
struct view_switch {
	uint32_t row;	     /* of its chain */
	bool pushes;	     /* `to` is a new child of `from`, and not the parent into which it is merged */
	struct csv_iref from, to, folder;
	char name[CSV_NAME_MAX + 1], other[CSV_NAME_MAX + 1]; /* of `from` and of `to`, before the switch */
};

enum csv_err view_switches_open(struct csv_views *views);
/* From the first call until the second, a successor completes the switch of these disks. */
uint32_t view_switch_begin(struct csv_views *views, const struct view_switch *disks, unsigned n);
void view_switch_end(struct csv_views *views, uint32_t number);
/* The successor's steps, in order: after the nodes, for each chain's row, for each handle, and when it may block. */
void view_switches_inherit(struct csv_views *views);
bool view_switch_of_chain(struct csv_views *views, uint32_t row, struct view_switch *found);
void view_switch_redirect(struct csv_mount *m, struct csv_handle *h);
void view_switches_finish(struct csv_mount *m);

/* ---- open.c ---- */

/* The last step of an open: opens the disk for r->handle, or abandons the handle. */
enum csv_err view_attach(struct csv_freq *r);
/*
 * Before a write handle of the view gives up its share in the lease, and at each close(2): brings all changes into the
 * container.  It then runs r->body again, with r->view.stopped set and the result in r->view.err.
 */
enum csv_err view_stop_writing(struct csv_freq *r, struct csv_view *v);

/* ---- io.c: I/O through r->handle, if view_comes_first() ---- */

enum csv_err view_read(struct csv_freq *r);
enum csv_err view_write(struct csv_freq *r);
/* CSV_OK: a sync of the container is all that is left to do. */
enum csv_err view_flush(struct csv_freq *r);
enum csv_err view_fallocate(struct csv_freq *r);
enum csv_err view_seek(struct csv_freq *r);

/* ---- view.c ---- */

/* Returns a held view.  NULL: there is none and `create` is false, or memory is short. */
struct csv_view *view_get(struct csv_mount *m, struct csv_iref container, bool create);
/* Counts the request until view_leave(), and gives it the container.  WAIT: the view is paused. */
enum csv_err view_enter(struct csv_freq *r, struct csv_view *v);
/* For a request that has entered: job_offload() for a job that may change tables.  It waits out a freeze. */
enum csv_err view_offload_change(struct csv_freq *r, freq_body job);
/* Lets a freeze take hold, unless a change is under way.  Without `force`, the tables must also be in the file. */
void view_unpin_volume(struct csv_view *v, bool force);
/* Keeps new requests out, and waits for those that have entered.  For a job that has not entered. */
void view_pause(struct csv_view *v);
void view_resume(struct csv_view *v);
/* Records the chain of an open view, whose container has this name.  It blocks. */
void view_record_chain(struct csv_view *v, struct csv_iref folder, const char *name, enum relation_mode mode);
/* Logs the cause of an error, which errno cannot carry, and returns the error. */
enum csv_err view_report(struct csv_iref container, const char *what, enum csv_err err, const struct csv_why *why);

/* ---- owner.c; all but the first two block ---- */

/* Whether a handoff of the container has begun and is not finished. */
bool view_is_moving(struct csv_mount *m, struct csv_iref container);
/* Whether v->size is right without a look at the container.  A handoff keeps the disk from growing. */
bool view_knows_size(struct csv_view *v);
/* The caller has a write handle with the lease, and has either passed the handoff's gate or paused the view. */
enum csv_err view_own(struct csv_view *v, struct csv_why *why);
/* Before a view that is not owned is read: drops what is cached, if another writer may have changed it. */
enum csv_err view_refresh(struct csv_view *v, struct csv_why *why);
/* The view is paused.  Unless `force` is set, a failed flush leaves it owned. */
enum csv_err view_disown(struct csv_view *v, bool settle, bool force, struct csv_why *why);
/* Takes the size from the engine; `loading` is held. */
enum csv_err view_note_size(struct csv_view *v, struct csv_why *why);

/* ---- shadow.c ---- */

enum csv_err view_shadows_open(struct csv_views *views);
void view_shadows_close(struct csv_views *views);
/* For struct csv_vhd_file_ops. */
enum csv_err view_shadow_make(struct csv_vhd_file *base, const void *page, struct csv_vhd_shadow *shadow);
void view_shadow_drop(struct csv_vhd_file *base, void *id);
/* Sets v->lost, also for a successor.  The view is paused. */
void view_lose(struct csv_view *v, bool unreadable);
/* After csv_views_take_over(), and before unused leases go: flushes the view if no handle may write it.  It blocks. */
void view_flush_if_left(struct csv_view *v);
/* The view is being freed. */
void view_forget_loss(struct csv_view *v);

#endif
