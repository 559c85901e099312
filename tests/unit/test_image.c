/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The request engine without FUSE.  The test is the front end of two nodes that share a volume, and plays csvlockd's
 * part in a handoff.
 */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>

#include "eventually.h"
#include "fake_lockd.h"
#include "fs/handoff/handoff.h"
#include "fs/image/image.h"
#include "fs/lease/vm.h"
#include "fs/lock/cache.h"
#include "fs/mount_open.h"
#include "fs/ops/bodies.h"
#include "fs/request/idle.h"
#include "fs/survive/reload.h"
#include "fs/view/view.h"
#include "lib/bdev/bdev_keep.h"
#include "migrate/core/handoff.h"
#include "tests/support/vhd_rig.h"
#include "vol.h"

#define BLOCK ((size_t)CSV_BLOCK_SIZE)
#define VOLUME_BLOCKS 16384u
#define assert_ok(expr) assert_int_equal((expr), CSV_OK)

struct node {
	struct csv_mount m;
	_Atomic unsigned answers[CSV_HO_EV_COUNT];
	_Atomic uint64_t epoch; /* of the image, as its commit has reported it */
};

static struct node nodes[2];
static struct node *const source = &nodes[0], *const destination = &nodes[1];
static struct fake_lockd *lockd;
static char lun[32];
static int lun_fd;

/* ---- two mounts ---- */

static enum csv_err to_lockd(struct csv_mount *m, const struct csv_msg *msg)
{
	struct node *n = csv_list_entry(m, struct node, m);

	if (msg->type == CSV_MSG_HO_FILE)
		n->epoch = msg->ho_file.epoch;
	if (msg->type == CSV_MSG_HO_ANSWER)
		n->answers[msg->ho.event]++;
	return CSV_OK;
}

/* order() finds them in the mount. */
static void set_handoffs(struct csv_mount *m, struct csv_handoffs *hs)
{
}

static bool is_alive(void *arg, uint32_t slot, uint32_t incarnation)
{
	return true;
}

static void set_leases(struct csv_mount *m, struct csv_leases_cfg *cfg)
{
	cfg->alive = is_alive;
}

static const struct csv_mount_kind kind = { .leases = set_leases, .send = to_lockd, .handoffs = set_handoffs };

/* A mount opens a file exclusively, so it is opened again for sharing. */
static enum csv_err join(struct csv_mount *m, void *arg, struct csv_why *why)
{
	m->kind = &kind;
	m->slot = m == &destination->m;
	m->nodeid = m->slot + 1;
	m->incarnation = 1;
	m->engine = fake_lockd_engine(lockd, m->slot);
	csv_bdev_close(m->dev);
	return csv_bdev_open_kept(lun, 0, CSV_KEEP_TOOL_BYTES, &m->dev, why);
}

static void format(void)
{
	struct csv_format f = { .name = "test",
				.cluster = "",
				.slots = 2,
				.blocks = VOLUME_BLOCKS,
				.ag_blocks = 8192,
				.journal_blocks = 512 };
	struct csv_bdev *dev;
	struct csv_super sb;

	lun_fd = memfd_create("lun", MFD_CLOEXEC);
	assert_int_equal(ftruncate(lun_fd, VOLUME_BLOCKS * BLOCK), 0);
	snprintf(lun, sizeof(lun), "/proc/self/fd/%d", lun_fd);
	assert_ok(csv_bdev_open(lun, 0, &dev, NULL));
	assert_ok(seeded_format(dev, &f, &sb, NULL));
	csv_bdev_close(dev);
}

static int setup(void **state)
{
	struct csv_mount_opts opts = { .lun = lun };
	struct csv_why why;

	format();
	memset(nodes, 0, sizeof(nodes));
	lockd = fake_lockd_new(2);
	for (unsigned i = 0; i < 2; i++) {
		csv_why_init(&why);
		snprintf(opts.node, sizeof(opts.node), "n%u", i + 1);
		assert_ok(csv_mount_resume(&nodes[i].m, &opts, &csv_keeper_ops, -1, join, NULL, &why));
		assert_ok(idle_start(&nodes[i].m));
		assert_ok(csv_vm_set(nodes[i].m.vms, (uint32_t)getpid(), "web1"));
	}
	return 0;
}

static int teardown(void **state)
{
	for (unsigned i = 0; i < 2; i++) {
		EVENTUALLY(nodes[i].m.ops == 0);
		assert_int_equal(csv_handle_count(nodes[i].m.handles), 0);
		idle_stop(&nodes[i].m);
	}
	for (unsigned i = 0; i < 2; i++)
		assert_ok(csv_mount_close(&nodes[i].m));
	fake_lockd_free(lockd);
	close(lun_fd);
	return 0;
}

/* ---- the front end ---- */

struct call {
	struct csv_freq r;
	enum csv_err err;
	_Atomic unsigned completions;
	_Atomic bool released;
	struct iovec iov[3];
};

static void complete(struct csv_freq *r, enum csv_err err)
{
	struct call *c = csv_list_entry(r, struct call, r);

	c->err = err;
	c->completions++;
}

static void release(struct csv_freq *r)
{
	csv_list_entry(r, struct call, r)->released = true;
}

static struct csv_freq *begin(struct call *c, struct node *n)
{
	static const struct freq_front front = { .complete = complete, .release = release };

	c->completions = 0;
	c->released = false;
	freq_init(&c->r, &n->m, &front);
	c->r.pid = (uint32_t)getpid();
	return &c->r;
}

static enum csv_err await(struct call *c)
{
	EVENTUALLY(c->released);
	assert_int_equal(c->completions, 1);
	return c->err;
}

struct disk {
	struct csv_iref file;
	const char *view; /* the name of its raw view; NULL: the file itself is the disk */
};

static struct csv_iref root(void)
{
	return (struct csv_iref){ source->m.fs.sb.root_inode, 0 };
}

static enum csv_err open_disk(struct node *n, const struct disk *d, struct csv_handle **h)
{
	uint32_t generation;
	uint64_t view = d->view ? view_node_get(&n->m, d->file, root(), d->view, &generation) : 0;
	struct call c;

	image_open(begin(&c, n), d->file, view, O_RDWR);
	await(&c);
	*h = c.r.handle;
	return c.err;
}

static void close_disk(struct node *n, struct csv_handle *h)
{
	struct call c;

	image_close(begin(&c, n), h);
	assert_ok(await(&c));
}

static void flush(struct node *n, struct csv_handle *h)
{
	struct call c;

	image_flush(begin(&c, n), h, true);
	assert_ok(await(&c));
}

/* ---- records of four blocks, which lie in memory in three pieces ---- */

#define RECORD (4 * BLOCK)

struct record {
	alignas(CSV_BLOCK_SIZE) uint8_t mem[RECORD];
};

static const struct iovec *pieces(struct call *c, struct record *rec)
{
	c->iov[0] = (struct iovec){ rec->mem + 3 * BLOCK, BLOCK };
	c->iov[1] = (struct iovec){ rec->mem + BLOCK, 2 * BLOCK };
	c->iov[2] = (struct iovec){ rec->mem, BLOCK };
	return c->iov;
}

/* Each block of a record differs from the others.  The record 0 is all zeros. */
static uint8_t byte_of(uint8_t number, size_t at)
{
	return number ? (uint8_t)(4 * number + at / BLOCK) : 0;
}

static void start_write(struct call *c, struct record *rec, struct node *n, struct csv_handle *h, uint64_t off,
			uint8_t number)
{
	const struct iovec *iov = pieces(c, rec);
	size_t at = 0;

	for (unsigned i = 0; i < 3; i++)
		for (size_t k = 0; k < iov[i].iov_len; k++)
			((uint8_t *)iov[i].iov_base)[k] = byte_of(number, at++);
	image_write(begin(c, n), h, iov, 3, off, 0);
}

static enum csv_err write_record(struct node *n, struct csv_handle *h, uint64_t off, uint8_t number)
{
	struct record rec;
	struct call c;

	start_write(&c, &rec, n, h, off, number);
	if (await(&c) == CSV_OK)
		assert_int_equal(c.r.u.io.result, RECORD);
	return c.err;
}

/* It reads into one buffer and into three, so that a write and a read cannot cancel each other's mistake. */
static void expect_record(struct node *n, struct csv_handle *h, uint64_t off, uint8_t number)
{
	struct record rec;
	struct call c;

	for (int niov = 1; niov <= 3; niov += 2) {
		const struct iovec *iov = niov == 1 ? &(struct iovec){ rec.mem, RECORD } : pieces(&c, &rec);
		size_t at = 0;

		memset(&rec, 0xff, sizeof(rec));
		image_read(begin(&c, n), h, iov, niov, off, 0);
		assert_ok(await(&c));
		assert_int_equal(c.r.u.io.result, RECORD);
		for (int i = 0; i < niov; i++)
			for (size_t k = 0; k < iov[i].iov_len; k++)
				assert_int_equal(((uint8_t *)iov[i].iov_base)[k], byte_of(number, at++));
	}
}

/* ---- disks ---- */

static struct csv_iref make_file(const char *name, const struct mem_image *content, uint64_t size)
{
	struct csv_handle *h;
	struct call c;

	begin(&c, source);
	assert_true(freq_names(&c.r, name, NULL));
	c.r.ref = root();
	c.r.u.open.flags = O_RDWR;
	c.r.u.open.what.mode = S_IFREG | 0600;
	create_start(&c.r);
	assert_ok(await(&c));
	h = c.r.handle;
	assert_true(h->image);
	for (uint64_t page = 0; content && page < content->npages; page++) {
		if (!content->pages[page])
			continue;
		c.iov[0] = (struct iovec){ content->pages[page], BLOCK };
		image_write(begin(&c, source), h, c.iov, 1, page * BLOCK, 0);
		assert_ok(await(&c));
	}
	begin(&c, source);
	freq_set_handle(&c.r, h);
	c.r.u.set.truncate = true;
	c.r.u.set.size = size;
	setattr_start(&c.r);
	assert_ok(await(&c));
	close_disk(source, h);
	return c.r.ref;
}

/* An empty disk of 8 MiB. */
static struct disk make_disk(enum csv_vhd_format format)
{
	struct rig_kind dynamic = { { format, CSV_VHD_DYNAMIC, 8 * MIB, MIB }, 1 };
	bool vhd = format == CSV_VHD_VHD;
	struct disk d = { 0 };
	struct rig *rig;

	if (format == CSV_VHD_RAW)
		return (struct disk){ make_file("disk.raw", NULL, 8 * MIB) };
	rig = vrig_new(&dynamic, test_seed(__func__));
	d.file = make_file(vhd ? "disk.vhd" : "disk.vhdx", &rig->files[0].now, rig->files[0].now.size);
	d.view = vhd ? "disk.vhd@raw" : "disk.vhdx@raw";
	vrig_free(rig);
	return d;
}

static void test_io(void **state)
{
	struct disk d = make_disk(*(enum csv_vhd_format *)*state);
	uint64_t border = MIB - 2 * BLOCK; /* this record spans two blocks of a container */
	struct csv_handle *h, *other;
	struct call c;

	assert_ok(open_disk(source, &d, &h));
	expect_record(source, h, 0, 0);
	for (uint8_t number = 1; number <= 2; number++) { /* the first round allocates */
		assert_ok(write_record(source, h, 0, number));
		assert_ok(write_record(source, h, border, number + 2));
		expect_record(source, h, 0, number);
		expect_record(source, h, border, number + 2);
	}
	image_fallocate(begin(&c, source), h, FALLOC_FL_ZERO_RANGE | FALLOC_FL_KEEP_SIZE, 0, RECORD);
	assert_ok(await(&c));
	flush(source, h); /* a VHDX then writes the pages of its log in place, and does not sync those */
	assert_ok(write_record(source, h, border, 5));
	flush(source, h);
	assert_true(csv_file_is_synced(source->m.data, h->file));
	assert_int_equal(open_disk(destination, &d, &other), CSV_LEASED);
	close_disk(source, h);

	assert_ok(open_disk(destination, &d, &other));
	expect_record(destination, other, 0, 0);
	expect_record(destination, other, border, 5);
	close_disk(destination, other);
}

/* ---- a handoff ---- */

static void order(struct node *n, const struct disk *d, enum csv_ho_verb verb, enum csv_ho_state state)
{
	struct csv_msg file = { .type = CSV_MSG_HO_FILE }, msg = { .type = CSV_MSG_HO_ORDER };

	file.ho_file = (struct csv_msg_ho_file){ .ino = d->file.ino, .gen = d->file.gen, .epoch = source->epoch };
	msg.ho = (struct csv_msg_ho){ .id = "handoff",
				      .vm = "web1",
				      .verb = verb,
				      .state = state,
				      .nfiles = 1,
				      .outcome = state >= CSV_HO_ACTIVATING ? CSV_HO_MOVED : CSV_HO_NONE,
				      .src_nodeid = 1,
				      .src_slot = 0,
				      .src_incarnation = 1,
				      .dst_nodeid = 2,
				      .dst_slot = 1,
				      .dst_incarnation = 1 };
	assert_true(csv_handoffs_record(n->m.handoffs, &file));
	assert_true(csv_handoffs_record(n->m.handoffs, &msg));
}

static bool has_parked_request(struct node *n)
{
	struct csv_locks_stats st;

	csv_locks_stats(n->m.locks, &st);
	return st.parked > 0;
}

static void test_handoff(void **state)
{
	struct disk d = make_disk(*(enum csv_vhd_format *)*state);
	struct csv_handle *old, *armed;
	struct call early, late;
	struct record rec[2];

	assert_ok(open_disk(source, &d, &old));
	assert_ok(write_record(source, old, 0, 1));
	order(source, &d, CSV_HO_WATCH, CSV_HO_PREPARING);
	order(destination, &d, CSV_HO_WATCH, CSV_HO_PREPARING);
	order(destination, &d, CSV_HO_ARM, CSV_HO_PREPARING);
	EVENTUALLY(destination->answers[CSV_HO_EV_ARMED]);

	/* The destination's write waits, while the source goes on without a flush. */
	assert_ok(open_disk(destination, &d, &armed));
	start_write(&early, &rec[0], destination, armed, 4 * MIB, 3);
	EVENTUALLY(has_parked_request(destination));
	assert_ok(write_record(source, old, 2 * MIB, 2));
	order(source, &d, CSV_HO_COMMIT, CSV_HO_COMMITTING);
	EVENTUALLY(source->answers[CSV_HO_EV_COMMITTED]);
	start_write(&late, &rec[1], source, old, 0, 9);
	EVENTUALLY(has_parked_request(source));
	assert_int_equal(early.completions + late.completions, 0);

	order(destination, &d, CSV_HO_ACTIVATE, CSV_HO_ACTIVATING);
	assert_ok(await(&early));
	order(source, &d, CSV_HO_REVOKE, CSV_HO_ACTIVE);
	assert_int_equal(await(&late), CSV_STALE); /* H5 */
	for (unsigned i = 0; i < 2; i++) {
		order(&nodes[i], &d, CSV_HO_DECIDED, CSV_HO_DONE);
		EVENTUALLY(csv_handoffs_are_idle(nodes[i].m.handoffs));
	}
	assert_int_equal(write_record(source, old, 0, 9), CSV_STALE);
	close_disk(source, old);
	expect_record(destination, armed, 0, 1);
	expect_record(destination, armed, 2 * MIB, 2);
	expect_record(destination, armed, 4 * MIB, 3);
	close_disk(destination, armed);
}

#define TEST(fn, format) { #fn "_" #format, fn, setup, teardown, &format }

int main(void)
{
	static enum csv_vhd_format raw = CSV_VHD_RAW, vhd = CSV_VHD_VHD, vhdx = CSV_VHD_VHDX;
	const struct CMUnitTest tests[] = {
		TEST(test_io, raw),	 TEST(test_io, vhd),	  TEST(test_io, vhdx),
		TEST(test_handoff, raw), TEST(test_handoff, vhd), TEST(test_handoff, vhdx),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
