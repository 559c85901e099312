/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * What the files of the engine share.  Each layer of a chain is one struct csv_vhd.
 *
 * The locks, in the order in which they are taken:
 *   state         shared by reads, writes and flushes; exclusive for all that changes the head.  That of layer 0 also
 *                 covers reading its parents
 *   a range       of the disk, while layer 0 is merged; then come the locks of its parent, in this order
 *   allocating    held while a block gets its place in the file, but not while its data is written
 *   committing    held while changed pages go to the file
 *   cache->mutex  covers all pages, and is never held during I/O
 */
#ifndef CSV_LIB_VHD_IMPL_H
#define CSV_LIB_VHD_IMPL_H

#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>

#include "lib/base/list.h"
#include "lib/base/try.h"
#include "lib/vhd/bytes.h"

#define VHD_SECTOR 512u
#define VHD_PAGE 4096u
#define VHD_AREAS_MAX 32u
#define VHD_FILE_MAX (128ull << 40) /* twice the largest disk; it bounds the memory of a scan */
#define VHD_HINT_DAMAGED "restore the file from a backup"

/* A part of the file that holds no block. */
struct vhd_area {
	uint64_t off, len;
	const char *name;
};

/* One change from a VHDX log that is not in the file yet. */
struct vhd_redo {
	uint64_t off, len;
	const uint8_t *page; /* NULL for zeros */
};

/* All that the headers say.  Loading fills it anew. */
struct vhd_head {
	enum csv_vhd_type type;
	uint64_t size;
	uint32_t block_size; /* 0: the disk is the start of the file, and there is no table */
	uint32_t sector_size, physical_sector_size;
	struct csv_vhd_id id, disk_id;
	struct csv_vhd_link link;
	char creator[64];
	const char *bad_copy; /* names a redundant header that is damaged or out of date */

	uint64_t table_off, table_len; /* table_len is a multiple of 512, and may exceed what the entries need */
	uint64_t entries;
	struct vhd_area areas[VHD_AREAS_MAX];
	unsigned nareas;

	/* Blocks lie below `end`.  While writing, [next, end) reads as zeros.  `allocating` covers their changes. */
	_Atomic uint64_t end;
	uint64_t next;
	uint64_t reserve; /* blocks that the file last grew by */

	struct {
		uint8_t footer[VHD_SECTOR], header[2 * VHD_SECTOR];
		uint32_t bitmap_len; /* in front of each block */
		uint64_t paths_end;  /* of the room that is reserved for the parent's paths */

		bool needs_batmap;	    /* Xen looks for one */
		uint64_t map_len;	    /* bytes; 0 if the file has no batmap */
		uint8_t batmap[VHD_SECTOR]; /* its header */
	} vhd;
	struct {
		uint8_t header[VHD_PAGE]; /* the current one */
		unsigned slot;		  /* where it lies: 0 or 1 */
		uint64_t regions_off;	  /* of the region table in use */
		uint64_t meta_off, meta_len;
		uint64_t size_off; /* of the metadata item */
		uint64_t ratio;	   /* blocks for each sector bitmap */
		uint64_t log_off, log_len;
		/* A writer on another node can overwrite the log at any time, so a reader keeps the changes in memory. */
		struct vhd_redo *redo;
		uint8_t *redo_pages;
		size_t nredo, redo_bytes;
		uint64_t short_size; /* the file's length if replay will extend it, or 0 */
		/* `committing` covers the rest, and `header` while writing. */
		struct csv_vhd_id log_id; /* of the entries that we write; zeros before the first */
		uint64_t log_sequence;
		unsigned log_half;
		_Atomic bool log_allocated;
	} vhdx;
};

struct csv_vhd {
	struct csv_vhd_file *file;
	char *path;
	struct csv_vhd *parent;
	unsigned layer;
	enum csv_vhd_format named, format;
	const struct vhd_driver *driver;
	struct vhd_cache *cache; /* layer 0 owns it */

	pthread_rwlock_t state;
	pthread_mutex_t allocating, committing;
	bool writable;
	_Atomic bool loaded; /* the head is valid */
	bool verified;	     /* no table entry is damaged */
	uint64_t kept_end;   /* with `verified`: a trimmed block may return to its old place if that lies below */
	bool writing;	     /* vhd_begin() has run, and vhd_settle() has not */
	_Atomic int failure; /* an error after which the state of the file is unknown */
	struct vhd_head h;

	uint64_t epoch; /* pages of another epoch are not this layer's */
	struct csv_list dirty;
	_Atomic size_t ndirty;
	struct vhd_batch *batch; /* taken from the dirty pages, and not yet written completely */
	struct vhd_merge *merge; /* layer 0 only: a layer of the chain is being merged; `state` covers the pointer */
};

/* ---- cache.c ---- */

struct vhd_page {
	struct vhd_page *next; /* in its hash bucket */
	struct csv_list list;  /* in its layer's dirty list, or in the LRU list unless it is loading or in a batch */
	uint64_t epoch, off;
	uint32_t len;
	bool loading, dirty, in_batch;
	bool allocated; /* the file has space for it, so writing it cannot fail for lack of space */
	bool bitmap;
	void *shadow_id; /* these two: struct csv_vhd_shadow, while the page is dirty or in a batch */
	uint8_t *shadow;
	uint8_t data[];
};

/* Copies of dirty pages from one instant.  Any prefix of them may become durable without the rest. */
struct vhd_batch {
	size_t count, done;
	struct vhd_update {
		struct vhd_page *page;
		uint8_t data[VHD_PAGE];
	} updates[];
};

struct vhd_cache *vhd_cache_new(size_t bytes);
void vhd_cache_free(struct vhd_cache *c);
void vhd_cache_lock(struct csv_vhd *d);
void vhd_cache_unlock(struct csv_vhd *d);
/* Disowns all the layer's pages, dirty or not. */
void vhd_cache_forget(struct csv_vhd *d);

enum vhd_access {
	VHD_CACHED, /* CSV_AGAIN instead of I/O */
	VHD_LOAD,
	VHD_UPDATE, /* also makes the page dirty; the caller changes it before unlocking */
};
/* Needs the cache's lock, and may drop it for a while.  *page is valid until the next call or the unlock. */
enum csv_err vhd_page_get(struct csv_vhd *d, uint64_t off, uint32_t len, enum vhd_access access, struct vhd_page **page,
			  struct csv_why *why);
/* Under the cache's lock.  A change that a guest's write depends on stands between these two, which keep its shadow. */
enum csv_err vhd_page_shadow(struct csv_vhd *d, struct vhd_page *p, struct csv_why *why);
void vhd_page_changed(struct vhd_page *p, size_t at, size_t len);
/* Lays the dirty pages over bytes that were read from the file.  Needs the state lock exclusively. */
void vhd_cache_overlay(struct csv_vhd *d, uint8_t *buf, size_t len, uint64_t off);
/* Moves the dirty pages into d->batch, which stays NULL if there are none. */
enum csv_err vhd_batch_take(struct csv_vhd *d, struct csv_why *why);
void vhd_batch_release(struct csv_vhd *d);

/* ---- file.c: the calls of the layer's file, with messages ---- */

enum csv_err vhd_fail(const struct csv_vhd *d, struct csv_why *why, enum csv_err err, const char *hint, const char *fmt,
		      ...) __attribute__((format(printf, 5, 6)));
#define vhd_damaged(d, why, ...) vhd_fail(d, why, CSV_DAMAGED, VHD_HINT_DAMAGED, __VA_ARGS__)
enum csv_err vhd_no_memory(struct csv_why *why);
/* Shows the changes of a log that was replayed in memory. */
enum csv_err vhd_pread(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why);
/* Whether the file itself holds what vhd_pread() shows for the range. */
bool vhd_is_in_file(const struct csv_vhd *d, uint64_t off, uint64_t len);
enum csv_err vhd_pwrite(struct csv_vhd *d, const void *buf, size_t len, uint64_t off, struct csv_why *why);
enum csv_err vhd_sync(struct csv_vhd *d, struct csv_why *why);
enum csv_err vhd_file_size(struct csv_vhd *d, uint64_t *size, struct csv_why *why);
enum csv_err vhd_set_size(struct csv_vhd *d, uint64_t size, struct csv_why *why);
/* These three work on a backend that lacks the call.  vhd_seek_data() then reports data everywhere. */
enum csv_err vhd_allocate(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why);
enum csv_err vhd_zero(struct csv_vhd *d, uint64_t off, uint64_t len, bool punch, struct csv_why *why);
void vhd_seek_data(struct csv_vhd *d, uint64_t off, uint64_t *start, uint64_t *end);

/* ---- open.c, parent.c ---- */

/* A layer with an empty head.  It shares the cache of `child`, or gets its own.  NULL if memory is short. */
struct csv_vhd *vhd_layer_new(struct csv_vhd_file *f, const char *path, struct csv_vhd *child, size_t cache_bytes);
/* Frees one layer, and leaves its file open. */
void vhd_layer_free(struct csv_vhd *d);
void vhd_set_format(struct csv_vhd *d, enum csv_vhd_format format);
enum csv_err vhd_load(struct csv_vhd *d, struct csv_why *why);
/* Records an area.  It must lie below h.end, and apart from the others. */
enum csv_err vhd_add_area(struct csv_vhd *d, uint64_t off, uint64_t len, const char *name, struct csv_why *why);
/* The name of an area that overlaps the range, or NULL. */
const char *vhd_area_at(const struct csv_vhd *d, uint64_t off, uint64_t len);
bool vhd_is_loaded(const struct csv_vhd *d);
/* Loads the heads that were dropped.  Needs the state lock exclusively. */
enum csv_err vhd_reload(struct csv_vhd *d, struct csv_why *why);
/* Takes the state lock with a loaded head.  On failure the lock is not held. */
enum csv_err vhd_enter(struct csv_vhd *d, bool exclusive, struct csv_why *why);
void vhd_leave(struct csv_vhd *d);
enum csv_err vhd_layer_at(struct csv_vhd *d, unsigned layer, struct csv_vhd **found, struct csv_why *why);

/* Sets child->parent, where `child` is the last layer of the chain `top`. */
enum csv_err vhd_open_parent(struct csv_vhd *top, struct csv_vhd *child, const struct csv_vhd_finder *finder,
			     bool writable, struct csv_why *why);
bool vhd_link_accepts(const struct csv_vhd_link *link, const struct csv_vhd_id *id);
bool vhd_chain_has(const struct csv_vhd *d, const struct csv_vhd_file *f);
/* Fills the paths of a link in the notation of Windows. */
enum csv_err vhd_link_paths(struct csv_vhd_link *link, const char *relative, const char *absolute, struct csv_why *why);

/* ---- table.c ---- */

enum vhd_state {
	VHD_ABSENT, /* the parent decides, or zeros if there is none */
	VHD_ZERO,
	VHD_FULL,
	VHD_PARTIAL, /* a bitmap says which sectors are here.  Every allocated block of a VHD has one */
};

struct vhd_block {
	enum vhd_state state;
	uint64_t data, bitmap; /* file offsets */
};

/* Bytes of the disk that one layer treats alike.  The state is not VHD_PARTIAL. */
struct vhd_run {
	enum vhd_state state;
	uint64_t len, file_off;
};

#define VHD_ENTRY_FREE UINT32_MAX
#define VHDX_ENTRY_OLD_UNMAPPED 5u /* from version 0.95 of the specification */
#define VHDX_ENTRY_FULL 6u /* also a sector bitmap that is present */
#define VHDX_ENTRY_PARTIAL 7u
#define VHDX_BITMAP_SECTORS (1ull << 23)

uint64_t vhd_blocks(const struct csv_vhd *d, uint64_t size);
uint64_t vhd_entries_for(const struct csv_vhd *d, uint64_t size);
unsigned vhd_entry_size(const struct csv_vhd *d);
uint64_t vhd_entry_of_block(const struct csv_vhd *d, uint64_t block);
/* VHDX: the entry of the sector bitmap for the same chunk as entry `index`. */
uint64_t vhd_bitmap_entry(const struct csv_vhd *d, uint64_t index);
bool vhd_is_bitmap_entry(const struct csv_vhd *d, uint64_t index);
uint64_t vhd_entry_get(const struct csv_vhd *d, const uint8_t *p);
void vhd_entry_put(const struct csv_vhd *d, uint8_t *p, uint64_t value);
/* CSV_DAMAGED if the entry has a wrong state, or points beyond the file or into an area. */
enum csv_err vhd_entry_decode(const struct csv_vhd *d, uint64_t index, uint64_t value, struct vhd_block *b,
			      struct csv_why *why);
enum csv_err vhd_entry_read(struct csv_vhd *d, uint64_t index, struct vhd_block *b, struct csv_why *why);
enum csv_err vhd_entry_set(struct csv_vhd *d, uint64_t index, uint64_t value, struct csv_why *why);
/* The file offset of a VHDX block's bits, given that of its chunk's sector bitmap. */
uint64_t vhd_bitmap_of_block(const struct csv_vhd *d, uint64_t chunk_bitmap, uint64_t block);
enum csv_err vhd_block_get(struct csv_vhd *d, uint64_t block, struct vhd_block *b, struct csv_why *why);
enum csv_err vhd_lookup(struct csv_vhd *d, uint64_t off, uint64_t len, enum vhd_access access, struct vhd_run *run,
			struct csv_why *why);

/* ---- bitmap.c: sectors are counted within their block ---- */

/* How many of the sectors have the same bit as the first; it may stop short.  Needs the cache's lock. */
enum csv_err vhd_bitmap_run(struct csv_vhd *d, uint64_t bitmap, uint64_t first, uint64_t *count, bool *present,
			    enum vhd_access access, struct csv_why *why);
enum csv_err vhd_bitmap_set(struct csv_vhd *d, uint64_t bitmap, uint64_t first, uint64_t count, bool present,
			    struct csv_why *why);

/* ---- read.c: under the state lock ---- */

enum csv_err vhd_check_range(const struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why);
enum csv_err vhd_resolve(struct csv_vhd *d, uint64_t off, uint64_t len, enum vhd_access access, struct csv_vhd_extent *e,
			 struct csv_why *why);
/* Shortens an extent to one hole or one piece of data in its file. */
void vhd_find_holes(struct csv_vhd *d, struct csv_vhd_extent *e);
enum csv_err vhd_read(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why);
/* The same with one read for each block of each layer, however many extents it has.  `scratch` has `len` bytes too. */
enum csv_err vhd_read_scattered(struct csv_vhd *d, uint8_t *buf, uint8_t *scratch, size_t len, uint64_t off,
				struct csv_why *why);

/* ---- space.c ---- */

/* Takes `len` bytes of zeros at the end of the file.  Needs the state lock exclusively. */
enum csv_err vhd_claim(struct csv_vhd *d, uint64_t len, uint64_t *off, struct csv_why *why);
/* Gives a block a place if it has none.  What the disk reads does not change. */
enum csv_err vhd_block_allocate(struct csv_vhd *d, uint64_t block, struct csv_why *why);
/* Copies a block of a VHD to a new place.  The old one is free after the next commit.  See csv_vhd_tidy(). */
enum csv_err vhd_block_move(struct csv_vhd *d, uint64_t block, const struct vhd_block *old, struct csv_why *why);
/* Cuts the file at h.next.  A VHDX log must be empty. */
enum csv_err vhd_trim(struct csv_vhd *d, struct csv_why *why);
/*
 * Writes the table for a disk of `size` at `to`, which is the table's own place or reads as zeros.  Entries for blocks
 * beyond h.size are free, or point to consecutive blocks from `data` if that is not 0.
 */
enum csv_err vhd_table_extend(struct csv_vhd *d, uint64_t size, uint64_t to, uint64_t data, struct csv_why *why);

/* ---- commit.c, check.c ---- */

/* These two need the state lock exclusively.  `id` becomes the DataWriteGuid of a VHDX; NULL means a new one. */
enum csv_err vhd_begin(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why);
enum csv_err vhd_settle(struct csv_vhd *d, struct csv_why *why);
enum csv_err vhd_check_writable(const struct csv_vhd *d, struct csv_why *why);
/* Refuses to write a misnamed container whose h.end is or will be `end`. */
enum csv_err vhd_check_name(const struct csv_vhd *d, uint64_t end, struct csv_why *why);
enum csv_err vhd_commit(struct csv_vhd *d, struct csv_why *why);
/* Commits if too many pages are dirty. */
enum csv_err vhd_throttle(struct csv_vhd *d, struct csv_why *why);
/* Fails at the first damaged entry.  Nothing refers to the file beyond *used_end. */
enum csv_err vhd_verify(struct csv_vhd *d, uint64_t *used_end, struct csv_why *why);

/* ---- create.c, change.c ---- */

/* Creates a container with the geometry, identity and link of d->h.  A VHD keeps a footer that is there already. */
enum csv_err vhd_create(struct csv_vhd *d, struct csv_why *why);
/* csv_vhd_create() that does not settle the parent. */
enum csv_err vhd_create_from(struct csv_vhd_file *f, const struct csv_vhd_spec *spec, struct csv_why *why);
/* These two need the state lock exclusively, and leave the layer settled and unloaded. */
enum csv_err vhd_grow(struct csv_vhd *d, uint64_t size, const struct csv_vhd_id *id, struct csv_why *why);
enum csv_err vhd_set_link(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why);
enum csv_err vhd_check_grow(const struct csv_vhd *d, uint64_t size, struct csv_why *why);
enum csv_err vhd_check_size(enum csv_vhd_format format, uint64_t size, uint32_t block_size, uint32_t sector_size,
			    struct csv_why *why);

/* ---- write.c, copy.c, merge.c, stack.c ---- */

enum vhd_change { VHD_DATA, VHD_ZEROES, VHD_DISCARD };

/* Zeros take no space in `to`, unless it is fixed. */
enum csv_err vhd_copy_data(struct csv_vhd *to, const uint8_t *buf, size_t len, uint64_t off, struct csv_why *why);
enum csv_err vhd_copy_zeros(struct csv_vhd *to, uint64_t off, uint64_t len, struct csv_why *why);
enum csv_err vhd_report_progress(const struct csv_vhd_progress *p, uint64_t done, uint64_t total, struct csv_why *why);

struct vhd_range {
	struct csv_list link;
	uint64_t start, end;
};

/* Whether layer 0 is being merged, so that its parent needs each write too.  These calls need the state lock. */
bool vhd_is_mirrored(const struct csv_vhd *d);
/* A mirrored write stands between these two.  `result` is that of the write to layer 0. */
void vhd_mirror_begin(struct csv_vhd *d, struct vhd_range *range, uint64_t off, uint64_t len);
void vhd_mirror_end(struct csv_vhd *d, struct vhd_range *range, enum csv_err result, enum vhd_change change,
		    const void *buf, uint64_t len, uint64_t off);
/* Makes a merge fail, if there is one. */
void vhd_merge_spoil(struct csv_vhd *d, enum csv_err err, const char *cause);
/* Closes a layer of the chain `top`.  Its parent takes its place and its path.  Returns the chain's new layer 0. */
struct csv_vhd *vhd_layer_remove(struct csv_vhd *top, struct csv_vhd *l);

/* What differs between VHD and VHDX. */
struct vhd_driver {
	enum csv_err (*load)(struct csv_vhd *d, uint64_t file_size, struct csv_why *why);
	enum csv_err (*create)(struct csv_vhd *d, struct csv_why *why);
	/* Prepares the headers for writing. */
	enum csv_err (*begin)(struct csv_vhd *d, const struct csv_vhd_id *id, struct csv_why *why);
	/* Makes some of the batch durable, and advances its `done`.  The file has just been synced. */
	enum csv_err (*commit)(struct csv_vhd *d, struct vhd_batch *b, struct csv_why *why);
	enum csv_err (*grow)(struct csv_vhd *d, uint64_t size, struct csv_why *why);
	enum csv_err (*set_link)(struct csv_vhd *d, const struct csv_vhd_link *link, struct csv_why *why);
};

#endif
