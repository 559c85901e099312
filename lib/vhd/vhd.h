/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The VHD and VHDX formats: fixed, dynamic and differencing.  docs/internals/VHD.md gives the write orders and limits.
 *
 * A container is the file, and the disk is what a guest sees.  A chain is a container with its parents; its layers are
 * numbered from 0, the container that was opened.  All offsets and lengths are in bytes and need no alignment.
 *
 * Several threads may use one open disk.  A writer must keep other writers away from every file of the chain.  A reader
 * may race with a writer of layer 0.  It then gets data that is no older than the last flush before its headers were
 * loaded, or CSV_DAMAGED or CSV_CHECKSUM, after which it should call csv_vhd_forget() and try again.
 *
 * Each function that can fail fills `why` (which may be NULL) with the cause.  The text names a parent if the fault
 * lies there, but not the container itself.  It can quote paths from a container, so escape it for a terminal.
 *
 *   CSV_FOREIGN    the file is neither a VHD nor a VHDX
 *   CSV_CHECKSUM   a header has a wrong checksum, and no copy is good
 *   CSV_DAMAGED    any other damage, or a loop of parents
 *   CSV_FEATURE    an unknown version or required feature, or a chain, log or table beyond the limits below
 *   CSV_NOENT      the parent is missing
 *   CSV_IDENTITY   a file has the parent's name, but it is another disk or has been written since
 *   CSV_NOSPC      no space; the container is sound, and the call can be repeated
 *   CSV_ROFS       the disk was opened for reading
 *   CSV_INVAL      a bad argument, such as a range beyond the disk's end
 *
 * After a failed sync of the file, every write and flush fails, because earlier writes may have been lost.
 */
#ifndef CSV_LIB_VHD_H
#define CSV_LIB_VHD_H

#include <stddef.h>
#include <stdint.h>

#include "csv/err.h"

#define CSV_VHD_SIZE_MAX (64ull << 40)		/* a VHDX, or a fixed VHD */
#define CSV_VHD_SPARSE_SIZE_MAX (2040ull << 30) /* a dynamic or differencing VHD; Windows' limit for every VHD */
#define CSV_VHD_BLOCKS_MAX (1u << 22)		/* blocks of a VHD: 2040 GiB in blocks of 512 KiB fit */
#define CSV_VHD_LOG_MAX (32u << 20)		/* bytes of a VHDX log that needs replay, and of all pages to replay in a chain */
#define CSV_VHD_DEPTH_MAX 64u			/* layers of a chain */
#define CSV_VHD_PATH_MAX 4096u			/* bytes of a path, with its NUL */
#define CSV_VHD_CACHE_DEFAULT (16u << 20)	/* bytes of cached tables and bitmaps for a whole chain */

/* ---- Files ---- */

/* The engine does all its I/O through this.  A backend embeds it in its own struct. */
struct csv_vhd_file {
	const struct csv_vhd_file_ops *ops;
	uint64_t device, inode; /* two files are the same if both numbers are equal */
};

/* A copy of a changed page of a table or bitmap, in memory that survives a crash of the process. */
struct csv_vhd_shadow {
	void *id;      /* the backend's; NULL: there is no copy */
	uint8_t *data; /* aligned to 8 bytes */
	uint64_t off;  /* in the file */
	uint32_t len;
	bool bitmap;
};

/*
 * The calls block, and may come from several threads.  Buffers and ranges have any alignment.  After a crash, each
 * 512-byte sector of a write that no sync covered is old or new.  Space that was never written reads as zeros.
 */
struct csv_vhd_file_ops {
	/* Fills all of buf, with zeros beyond the end of the file. */
	enum csv_err (*read)(struct csv_vhd_file *f, void *buf, size_t len, uint64_t off);
	/* Writes all or fails.  If one sector extends the file, a crash must not keep the new size without the data. */
	enum csv_err (*write)(struct csv_vhd_file *f, const void *buf, size_t len, uint64_t off);
	/* Makes all completed calls durable, including changes of size. */
	enum csv_err (*sync)(struct csv_vhd_file *f);
	enum csv_err (*size)(struct csv_vhd_file *f, uint64_t *size);
	enum csv_err (*set_size)(struct csv_vhd_file *f, uint64_t size);
	/* Reserves space, and changes neither content nor size.  May return CSV_NOTSUP. */
	enum csv_err (*allocate)(struct csv_vhd_file *f, uint64_t off, uint64_t len);
	/* Makes a range inside the file read as zeros, and frees its space if `punch`.  May return CSV_NOTSUP. */
	enum csv_err (*zero)(struct csv_vhd_file *f, uint64_t off, uint64_t len, bool punch);
	/* Finds the first data [*start, *end) at or after off.  Both are UINT64_MAX if none.  May return CSV_NOTSUP. */
	enum csv_err (*seek_data)(struct csv_vhd_file *f, uint64_t off, uint64_t *start, uint64_t *end);
	void (*close)(struct csv_vhd_file *f);
	/*
	 * Optional, and these two do not block.  The first copies a page before its first change, and sets `id` and `data`
	 * unless it keeps no copies.  The engine makes each change in the copy too, and drops it when the file has them all.
	 */
	enum csv_err (*shadow_make)(struct csv_vhd_file *f, const void *page, struct csv_vhd_shadow *shadow);
	void (*shadow_drop)(struct csv_vhd_file *f, void *id);
};

/* A file on a descriptor without O_DIRECT.  It owns fd from now on, and closes it on failure too. */
enum csv_err csv_vhd_file_from_fd(int fd, struct csv_vhd_file **f, struct csv_why *why);
/* The descriptor of such a file, for locks and ioctls. */
int csv_vhd_file_fd(const struct csv_vhd_file *f);

/* ---- Formats ---- */

enum csv_vhd_format { CSV_VHD_RAW, CSV_VHD_VHD, CSV_VHD_VHDX };
enum csv_vhd_type { CSV_VHD_FIXED, CSV_VHD_DYNAMIC, CSV_VHD_DIFFERENCING };

/* "raw", "vhd", "vhdx"; "fixed", "dynamic", "differencing". */
const char *csv_vhd_format_name(enum csv_vhd_format format);
const char *csv_vhd_type_name(enum csv_vhd_type type);

/* VHD for .vhd and .avhd, VHDX for .vhdx and .avhdx, in any letter case.  Every other name is RAW. */
enum csv_vhd_format csv_vhd_format_of_name(const char *path);

/*
 * What the signatures in a file suggest; RAW if there are none.  A guest can forge them in a raw disk, so use the answer
 * only for reports and warnings, and never to decide how to open a disk for a guest.  `named` is as in the options.
 */
enum csv_err csv_vhd_probe(struct csv_vhd_file *f, enum csv_vhd_format named, enum csv_vhd_format *found,
			   struct csv_why *why);

/* A GUID, with its bytes in the order of its text form. */
struct csv_vhd_id {
	uint8_t bytes[16];
};
#define CSV_VHD_ID_TEXT 37
/* Writes "ff34003b-11ed-4cf8-a166-b2be05e20b80" and returns text. */
const char *csv_vhd_id_text(const struct csv_vhd_id *id, char text[CSV_VHD_ID_TEXT]);

/* ---- Parents ---- */

/* What a differencing disk records about its parent.  Paths are UTF-8, as Windows wrote them, and "" if absent. */
struct csv_vhd_link {
	struct csv_vhd_id id;		 /* the parent's csv_vhd_info.id */
	struct csv_vhd_id id2;		 /* VHDX: parent_linkage2, which is accepted too; zeros if absent */
	char relative[CSV_VHD_PATH_MAX]; /* ..\Templates\base.vhdx */
	char absolute[CSV_VHD_PATH_MAX]; /* C:\Templates\base.vhdx */
	char other[CSV_VHD_PATH_MAX];	 /* VHDX: \\?\Volume{...}\Templates\base.vhdx.  VHD: the header's parent name */
};

/*
 * Lists the places where the parent may be, best first and with forward slashes: the relative path, the recorded file
 * names in the child's folder, and then each tail of the absolute paths below the volume's root (`from_root`).  It stops
 * when `each` returns true.  It does no I/O.
 */
void csv_vhd_candidates(const struct csv_vhd_link *link, bool (*each)(void *arg, const char *path, bool from_root),
			void *arg);

/*
 * How the engine reaches parents.  It joins each candidate to the child's folder or to `root`, and lists folders to
 * match names in another letter case.  The paths come from the container and may hold "..", so `open` must refuse files
 * outside the volume and files that the user may not read.
 */
struct csv_vhd_finder {
	/* CSV_NOENT means that there is no such file.  Another error is reported if no later candidate fits. */
	enum csv_err (*open)(void *arg, const char *path, bool writable, struct csv_vhd_file **f, struct csv_why *why);
	/* Calls `each` for every name in a folder, or not at all if it cannot be read. */
	void (*list)(void *arg, const char *folder, void (*each)(void *ctx, const char *name), void *ctx);
	void *arg;
	const char *root; /* the volume's mount point; NULL leaves out the candidates below it */
	/* The path below `root`, with its first slash, on the volume's record.  It is tried first.  May be NULL. */
	bool (*recorded)(void *arg, struct csv_vhd_file *child, const struct csv_vhd_link *link,
			 char path[CSV_VHD_PATH_MAX]);
	/* Whether a VHD that is not on that record has changed since it had the child with this ID.  May be NULL. */
	bool (*outdated)(void *arg, struct csv_vhd_file *parent, const struct csv_vhd_id *child);
};

/* A finder on open(2) that accepts only regular files on the same filesystem as `child`, which must outlive it. */
struct csv_vhd_finder csv_vhd_fd_finder(struct csv_vhd_file *child, const char *root);

/* ---- Opening ---- */

enum csv_vhd_mode {
	CSV_VHD_READ,  /* never writes; a VHDX log is replayed in memory */
	CSV_VHD_WRITE, /* replays a VHDX log into the file, and otherwise changes nothing before the first write */
	CSV_VHD_MERGE, /* as WRITE, and opens the first parent for writing too, for csv_vhd_merge() */
};

struct csv_vhd_options {
	/*
	 * What the name or the administrator says: normally csv_vhd_format_of_name(path).  RAW is opened as raw, and its
	 * content is never examined.  With VHD or VHDX the content decides between these two, and a file that is neither
	 * is refused instead of being opened as raw.  A misnamed container is refused for writing if a guest could
	 * otherwise make it look like the other format: a VHDX named VHD, or a fixed VHD named VHDX whose file is a whole
	 * number of MiB.
	 */
	enum csv_vhd_format named;
	enum csv_vhd_mode mode;
	const char *path;		     /* of the container; its parents are found from there */
	const struct csv_vhd_finder *finder; /* used only during the call; NULL opens no parent, so I/O needing it fails */
	size_t cache_bytes;		     /* 0: CSV_VHD_CACHE_DEFAULT */
	bool first_parent_only;		     /* the parents of that one are not opened */
};

struct csv_vhd;

/* Opens a container and its parents, and reads no table.  The disk owns `f` from now on; a failure closes it. */
enum csv_err csv_vhd_open(struct csv_vhd_file *f, const struct csv_vhd_options *o, struct csv_vhd **d,
			  struct csv_why *why);
/* Calls csv_vhd_settle(), then closes all files and frees the disk, even if that failed.  Accepts NULL. */
enum csv_err csv_vhd_close(struct csv_vhd *d, struct csv_why *why);

struct csv_vhd_info {
	enum csv_vhd_format format;
	enum csv_vhd_type type; /* FIXED for raw */
	uint64_t size;		/* of the disk.  For a VHD this is the footer's current size, as in Hyper-V */
	uint64_t file_size;
	uint32_t block_size; /* 0 for raw and a fixed VHD */
	uint32_t sector_size, physical_sector_size;
	struct csv_vhd_id id;	   /* what children record: a VHD's unique ID, or a VHDX's DataWriteGuid */
	struct csv_vhd_id disk_id; /* a VHD's unique ID, or the virtual disk ID of a VHDX */
	uint16_t cylinders;	   /* these three: VHD only */
	uint8_t heads, sectors_per_track;
	char creator[64];
	bool needs_replay;	   /* the log of a VHDX has been replayed only in memory */
	const char *path;	   /* where the layer was found; valid until the disk is closed */
	struct csv_vhd_file *file; /* the same lifetime */
	struct csv_vhd_link link;  /* of a differencing disk */
};

/* The number of open layers. */
unsigned csv_vhd_depth(const struct csv_vhd *d);
/* How an open layer was opened.  Unlike csv_vhd_info(), this reads nothing. */
struct csv_vhd_layer {
	struct csv_vhd_file *file;
	const char *path;
	enum csv_vhd_format named, format;
};
struct csv_vhd_layer csv_vhd_layer(const struct csv_vhd *d, unsigned layer);
/*
 * Continues a chain that another process had open, with the container first.  It reads nothing, and the disk is as after
 * csv_vhd_forget(d, false).  On success the disk owns the files.
 */
enum csv_err csv_vhd_adopt(const struct csv_vhd_layer *layers, unsigned depth, struct csv_vhd **d);
/* Fails only for a layer that is not open, or if it must reload after csv_vhd_forget() and cannot. */
enum csv_err csv_vhd_info(struct csv_vhd *d, unsigned layer, struct csv_vhd_info *info, struct csv_why *why);

/* ---- Reading and writing ---- */

enum csv_err csv_vhd_read(struct csv_vhd *d, void *buf, size_t len, uint64_t off, struct csv_why *why);
/*
 * The first write, zero or discard scans the table, refuses a damaged container, and gives a VHDX new write GUIDs.
 * Changes to tables stay in memory until a flush, or until there are too many.  After an error, each sector of the range
 * is old or new.
 */
enum csv_err csv_vhd_write(struct csv_vhd *d, const void *buf, size_t len, uint64_t off, struct csv_why *why);
/* After both, the range reads as zeros, in a differencing disk too.  Discard also frees the space in the file. */
enum csv_err csv_vhd_write_zeroes(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why);
enum csv_err csv_vhd_discard(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_why *why);
/* Makes all completed writes durable, including those that the caller sent itself after csv_vhd_try_map(). */
enum csv_err csv_vhd_flush(struct csv_vhd *d, struct csv_why *why);
/* True if no table has changes in memory, so that a sync of the file is a whole flush.  It never waits. */
bool csv_vhd_is_clean(struct csv_vhd *d);
/* Fails as the first write would for a damaged or misnamed container, and writes nothing. */
enum csv_err csv_vhd_may_write(struct csv_vhd *d, struct csv_why *why);

struct csv_vhd_extent {
	uint64_t len;	/* at least 1, and at most what was asked for; the next extent may be of the same kind */
	bool data;	/* false: reads as zeros */
	unsigned layer; /* the layer that decides the content; the last layer if none holds anything there */
	struct csv_vhd_file *file; /* these two: where the data is */
	uint64_t file_off;
};

/* Describes the start of [off, off + len), with len > 0.  Holes in the files count as zeros. */
enum csv_err csv_vhd_map(struct csv_vhd *d, uint64_t off, uint64_t len, struct csv_vhd_extent *e, struct csv_why *why);

/*
 * The same from cached tables alone, without I/O or waiting, so that the caller can do the I/O itself.  Holes in the
 * files count as data.  With `write` it succeeds only for data in layer 0 that may be overwritten in place.  If it returns
 * false, use csv_vhd_read() or csv_vhd_write() in a thread that may block.  Data never moves while a disk is open, but the
 * caller must finish its own I/O before it calls csv_vhd_settle(), csv_vhd_forget() or csv_vhd_close().
 */
bool csv_vhd_try_map(struct csv_vhd *d, uint64_t off, uint64_t len, bool write, struct csv_vhd_extent *e);

/* Flushes, empties the log and cuts off reserved space, so that any program can open the file.  Writing may go on. */
enum csv_err csv_vhd_settle(struct csv_vhd *d, struct csv_why *why);

/*
 * Drops all that is cached of layer 0, including unflushed changes, because another node has written the file or will.
 * It does no I/O, and its time does not depend on the disk's size.  The next call reloads the headers, and fails with
 * CSV_STALE if the format or the parent has changed.  `writable` is the new mode; the file must allow it.
 */
void csv_vhd_forget(struct csv_vhd *d, bool writable);
/* Makes a reader the writer, and keeps its cache.  Nobody may have written the file since csv_vhd_forget(d, false). */
void csv_vhd_allow_writes(struct csv_vhd *d);

/*
 * Takes a shadow that a crashed writer has left as a change of layer 0, and owns it after a success.  It writes nothing.
 * The disk is writable, and has not been written since its headers were read.
 */
enum csv_err csv_vhd_inherit(struct csv_vhd *d, const struct csv_vhd_shadow *shadow, struct csv_why *why);

/* ---- Administration ---- */

struct csv_vhd_spec {
	enum csv_vhd_format format; /* RAW makes a plain file: preallocated if FIXED, sparse if DYNAMIC */
	enum csv_vhd_type type;
	uint64_t size;	      /* a multiple of the sector size; 0 for a differencing disk, which has its parent's */
	uint32_t block_size;  /* a power of two up to 256 MiB, from 512 (VHD) or 1 MiB (VHDX); 0: Hyper-V's default */
	uint32_t sector_size; /* 512, or 4096 for a VHDX; 0: 512, or the parent's */
	uint32_t physical_sector_size; /* VHDX: 512 or 4096; 0: 4096, or the parent's */
	/* A differencing disk only: */
	struct csv_vhd *parent;	     /* open, and of the same format */
	const char *parent_relative; /* from the child's folder, with forward slashes */
	const char *parent_absolute; /* may be NULL */
};

/* Returns the CSV_INVAL that csv_vhd_create() would, so that a caller can refuse before it makes a file. */
enum csv_err csv_vhd_spec_check(const struct csv_vhd_spec *spec, struct csv_why *why);
/* Writes a new container into an empty file, and syncs it.  The signature comes last.  The caller keeps `f`. */
enum csv_err csv_vhd_create(struct csv_vhd_file *f, const struct csv_vhd_spec *spec, struct csv_why *why);

enum csv_vhd_severity {
	CSV_VHD_NOTE,  /* harmless, such as what a crash leaves: a log to replay, unused space, one bad copy of a header */
	CSV_VHD_ERROR, /* data may be wrong, and writing is refused */
};

struct csv_vhd_report {
	void (*finding)(void *arg, enum csv_vhd_severity severity, const char *text); /* may be NULL; must not call in */
	void *arg;
	/* Results.  Only the first 100 errors reach `finding`. */
	uint64_t errors, notes;
	uint64_t blocks, allocated_blocks;
	uint64_t unused_bytes; /* of the file's length, that nothing refers to */
};

/* Reads one layer's whole table, and never writes.  It returns CSV_OK if it could finish, whatever it found. */
enum csv_err csv_vhd_check(struct csv_vhd *d, unsigned layer, struct csv_vhd_report *report, struct csv_why *why);

/* Enlarges the disk, also while other threads use it.  After a crash it has the old size or the new one. */
enum csv_err csv_vhd_grow(struct csv_vhd *d, uint64_t size, struct csv_why *why);

/*
 * Puts the headers of a VHD that Xen has made before its blocks again, and leaves other disks alone.  It may move blocks,
 * so no guest may use the disk.  Call it after csv_vhd_grow(); csv_vhd_set_parent() and csv_vhd_merge() do so themselves.
 */
enum csv_err csv_vhd_tidy(struct csv_vhd *d, struct csv_why *why);

/*
 * Records another parent in a differencing disk that was opened for writing without a finder.  It fails with
 * CSV_IDENTITY if `parent` is not the recorded disk, unless `force` is set, and with CSV_INVAL if `parent` is or depends
 * on `d`.  A crash leaves the old record or the new one.  The paths are as in csv_vhd_spec.
 */
enum csv_err csv_vhd_set_parent(struct csv_vhd *d, struct csv_vhd *parent, const char *relative, const char *absolute,
				bool force, struct csv_why *why);

/* Long work reports its position in the disk.  If `step` returns false, the work ends with CSV_INTR.  May be NULL. */
struct csv_vhd_progress {
	bool (*step)(void *arg, uint64_t done, uint64_t total);
	void *arg;
	/*
	 * Only a merge uses these two.  It calls `reached` now and then, and when it is interrupted: the parent durably
	 * has all that lies below `done`.  If neither file has been written since, the next merge may start `from`
	 * there.
	 */
	void (*reached)(void *arg, uint64_t done);
	uint64_t from;
};

/* Makes the start of `to` read like all of `from`, and flushes it.  Zeros take no space in `to`. */
enum csv_err csv_vhd_copy(struct csv_vhd *from, struct csv_vhd *to, const struct csv_vhd_progress *p,
			  struct csv_why *why);

/*
 * Writes a copy of a dynamic or differencing layer 0 into the empty file `out`, without unused space and needless blocks
 * of zeros.  The copy has the same identity and parent, so children stay valid when the caller renames it over the
 * original.  `d` may be read-only, and needs its parents.  The caller keeps `out`.
 */
enum csv_err csv_vhd_compact(struct csv_vhd *d, struct csv_vhd_file *out, const struct csv_vhd_progress *p,
			     struct csv_why *why);

/*
 * Writes layer 0 into its parent; `d` was opened with CSV_VHD_MERGE, and nothing else writes it meanwhile.  The child
 * stays valid and reads the same at every moment, so an interrupted merge can be run again.  Afterwards the caller may
 * delete the child.  Other children of the parent become invalid.  Those of a VHDX are then refused; a VHD has no way to
 * tell.  A VHDX parent ends with the child's identity, so the child's own children need no `force` to move to it.
 */
enum csv_err csv_vhd_merge(struct csv_vhd *d, const struct csv_vhd_progress *p, struct csv_why *why);

/* ---- Changing a chain that is in use ---- */

/*
 * A checkpoint takes three calls.  The first writes an empty child of `d` into the empty file `f`, and makes it ready for
 * writing.  The child's parent is called `name`, in the same folder.  *child owns `f`; a failure closes it.
 */
enum csv_err csv_vhd_prepare_child(struct csv_vhd *d, struct csv_vhd_file *f, const char *name, struct csv_vhd **child,
				   struct csv_why *why);
/* Flushes `d`.  CSV_AGAIN: its identity or size has changed since the child was prepared, so prepare another. */
enum csv_err csv_vhd_flush_for_child(struct csv_vhd *d, struct csv_vhd *child, struct csv_why *why);
/*
 * Makes `child` layer 0 of the chain, without I/O; use it instead of `d` from now on.  The two exchange their paths.
 * Nobody else may use the disk from csv_vhd_flush_for_child() until this returns.
 */
void csv_vhd_push(struct csv_vhd *d, struct csv_vhd *child);
/* Settles the layer that was pushed down, and makes it read-only.  Other threads may use the disk. */
enum csv_err csv_vhd_seal_parent(struct csv_vhd *d, struct csv_why *why);

/*
 * Merges a layer into its parent while other threads use the disk: begin, copy, finish, and always end.  The caller lets
 * the files of both be written, and for a VHD also that of the layer above.  The chain reads the same after a crash or an
 * error at any point, but the parent by itself does not.
 *
 * While layer 0 is merged, each write goes to its parent too, and csv_vhd_try_map() refuses writes.  The caller must
 * finish its own writes from earlier mappings between begin and copy.  An error in the parent fails only the merge.
 */
enum csv_err csv_vhd_merge_begin(struct csv_vhd *d, unsigned layer, struct csv_why *why);
/* Optional, before begin: finds damage without a change, and spares begin the scan, during which all I/O would wait. */
enum csv_err csv_vhd_merge_check(struct csv_vhd *d, unsigned layer, struct csv_why *why);
enum csv_err csv_vhd_merge_copy(struct csv_vhd *d, const struct csv_vhd_progress *p, struct csv_why *why);
/*
 * Afterwards the caller gives the parent's file the name of the merged file.  A lower layer has left the chain and is
 * closed; its child finds the parent before and after that rename.  For layer 0 this only flushes the parent, and nobody
 * else may use the disk until csv_vhd_pop().
 */
enum csv_err csv_vhd_merge_finish(struct csv_vhd *d, struct csv_why *why);
/* After csv_vhd_adopt(), if a crash has interrupted that for a lower layer: the layer leaves if it is unlinked already.
 */
enum csv_err csv_vhd_merge_recover(struct csv_vhd *d, unsigned layer, struct csv_why *why);
/* Ends a finished merge of layer 0 without I/O, and closes that layer.  Use the result instead of `d` from now on. */
struct csv_vhd *csv_vhd_pop(struct csv_vhd *d);
/* Settles the layers that were written.  It does nothing if no merge has begun, or after csv_vhd_pop(). */
enum csv_err csv_vhd_merge_end(struct csv_vhd *d, struct csv_why *why);

#endif
