/* SPDX-License-Identifier: GPL-2.0-or-later */
/* Sparse files in memory that can fail and crash, and chains of VHD or VHDX containers in them. */
#ifndef CSV_TESTS_VHD_RIG_H
#define CSV_TESTS_VHD_RIG_H

#include "lib/base/env.h"
#include "lib/vhd/bytes.h"

#define RIG_FILES 4
#define RIG_WINDOWS 6
#define RIG_WINDOW (16 * KIB)

struct mem_image {
	uint8_t **pages; /* of 4 KiB; NULL is a hole */
	uint64_t npages, size;
};

struct mem_file {
	struct csv_vhd_file file;
	struct rig *rig;
	char name[64];
	struct mem_image now, durable; /* `durable` and `pending` are kept only while the rig has a hook */
	struct mem_change *pending;
	size_t npending;
};

/* Workloads write only into windows, which straddle the boundaries of blocks, table pages and chunks. */
struct rig_content {
	uint8_t window[RIG_WINDOWS][RIG_WINDOW];
};

struct rig {
	struct mem_file files[RIG_FILES]; /* the base is first */
	struct csv_vhd_file *stand_ins[RIG_FILES]; /* if set, the chain is opened on these instead */
	struct csv_vhd_spec spec;	  /* of the base */
	unsigned depth;
	uint64_t rng, windows[RIG_WINDOWS];
	struct rig_content model;
	struct csv_why why;

	uint64_t calls, changes;
	uint64_t fail_at; /* this call fails; with CSV_NOSPC, every call from this one on that needs new space */
	enum csv_err fail_with;
	bool failed, skip_next_sync;
	void (*hook)(struct rig *r); /* runs after each change and before each sync */
};

struct rig_kind {
	struct csv_vhd_spec spec;
	unsigned depth;
};
#define RIG_KINDS 8
extern const struct rig_kind vrig_kinds[RIG_KINDS];

/* Aborts with the engine's message. */
#define RIG_OK(r, call) vrig_expect(r, call, #call)
void vrig_expect(struct rig *r, enum csv_err err, const char *call);

void mem_read(const struct mem_image *m, void *buf, size_t len, uint64_t off);
void mem_write(struct mem_image *m, const void *buf, size_t len, uint64_t off);
void mem_resize(struct mem_image *m, uint64_t size);
struct rig *vrig_empty(void);
void vrig_free(struct rig *r);
/* Starts to track which changes are durable. */
void vrig_record(struct rig *r, void (*hook)(struct rig *r));
/* A copy.  With `rng` it is what a crash could leave: unsynced changes are kept, lost or torn, in any order. */
struct rig *vrig_copy(struct rig *r, uint64_t *rng);

/* Creates a chain, and writes random data into each parent. */
struct rig *vrig_new(const struct rig_kind *kind, uint64_t seed);
/* Puts a new layer on top of the open chain, and closes that. */
void vrig_add_child(struct rig *r, struct csv_vhd *parent);
/* Opens a file with its parents.  The cache is tiny, so that pages are evicted all the time. */
enum csv_err vrig_open_file(struct rig *r, unsigned file, enum csv_vhd_mode mode, bool parents, struct csv_vhd **d);
struct csv_vhd *vrig_open(struct rig *r, enum csv_vhd_mode mode);

struct rig_op {
	enum { RIG_WRITE, RIG_ZERO, RIG_DISCARD } what;
	uint64_t off, len;
	uint8_t data[RIG_WINDOW];
};
/* Chooses a change, and applies it to the model. */
void vrig_choose(struct rig *r, struct rig_op *op);
enum csv_err vrig_apply(struct rig *r, struct csv_vhd *d, const struct rig_op *op);
void vrig_work(struct rig *r, struct csv_vhd *d, unsigned count);
/* Reads the windows.  False if that fails, if a layer has errors, or if the map calls their data zeros. */
bool vrig_read(struct rig *r, struct csv_vhd *d, struct rig_content *content);
bool vrig_matches(struct rig *r, struct csv_vhd *d);

#endif
