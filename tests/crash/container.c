/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "container.h"

#include <fcntl.h>
#include <semaphore.h>
#include <string.h>

enum verb { READ, WRITE, SYNC };

struct request {
	struct csv_data_req req;
	sem_t done;
	enum csv_err err;
};

static struct crash_container *container_of_file(struct csv_vhd_file *file)
{
	return csv_list_entry(file, struct crash_container, file);
}

static void on_done(struct csv_data_req *req, enum csv_err err)
{
	struct request *r = csv_list_entry(req, struct request, req);

	r->err = err;
	sem_post(&r->done);
}

static enum csv_err call(struct crash_container *f, enum verb verb, void *buf, size_t len, uint64_t off, size_t *result)
{
	struct request r = { .req = { .ctx = f->node->ctx, .file = f->held, .off = off, .done = on_done } };

	csv_data_set_buffer(&r.req, buf, len);
	sem_init(&r.done, 0, 0);
	if (verb == SYNC)
		csv_data_sync(f->node->data, &r.req, true);
	else
		(verb == READ ? csv_data_read : csv_data_write)(f->node->data, &r.req);
	while (sem_wait(&r.done))
		;
	sem_destroy(&r.done);
	f->node->ctx.need = r.req.ctx.need;
	*result = r.req.result;
	return r.err;
}

static enum csv_err file_read(struct csv_vhd_file *file, void *buf, size_t len, uint64_t off)
{
	size_t got;
	enum csv_err err = call(container_of_file(file), READ, buf, len, off, &got);

	if (!err)
		memset((char *)buf + got, 0, len - got);
	return err;
}

static enum csv_err file_write(struct csv_vhd_file *file, const void *buf, size_t len, uint64_t off)
{
	struct crash_container *f = container_of_file(file);
	enum csv_err err = CSV_OK;

	for (size_t done = 0, n; !err && done < len; done += n)
		err = CRASH_RUN(f->node, call(f, WRITE, (char *)(uintptr_t)buf + done, len - done, off + done, &n));
	return err;
}

static enum csv_err file_sync(struct csv_vhd_file *file)
{
	struct crash_container *f = container_of_file(file);
	bool skip = f->skip_next_sync;
	size_t unused;

	f->skip_next_sync = false;
	return skip ? CSV_OK : call(f, SYNC, NULL, 0, 0, &unused);
}

static enum csv_err file_size(struct csv_vhd_file *file, uint64_t *size)
{
	struct crash_container *f = container_of_file(file);
	struct csv_attr attr = { 0 };
	enum csv_err err = csv_getattr(&f->node->ctx, f->ref, &attr);

	*size = attr.size;
	return err;
}

static enum csv_err file_set_size(struct csv_vhd_file *file, uint64_t size)
{
	struct crash_container *f = container_of_file(file);
	struct csv_attr attr;
	uint64_t tid = 0;
	enum csv_err err = CRASH_RUN(f->node, csv_truncate(&f->node->ctx, f->ref, size, &attr, &tid));

	csv_file_note_tid(f->held, tid);
	return err;
}

static enum csv_err change_space(struct csv_vhd_file *file, int mode, uint64_t off, uint64_t len)
{
	struct crash_container *f = container_of_file(file);
	uint64_t tid = 0;
	enum csv_err err =
	    CRASH_RUN(f->node, csv_fallocate(&f->node->ctx, f->ref, mode | FALLOC_FL_KEEP_SIZE, off, len, &tid));

	csv_file_note_tid(f->held, tid);
	return err;
}

static enum csv_err file_allocate(struct csv_vhd_file *file, uint64_t off, uint64_t len)
{
	return change_space(file, 0, off, len);
}

static enum csv_err file_zero(struct csv_vhd_file *file, uint64_t off, uint64_t len, bool punch)
{
	return change_space(file, punch ? FALLOC_FL_PUNCH_HOLE : FALLOC_FL_ZERO_RANGE, off, len);
}

static enum csv_err file_seek_data(struct csv_vhd_file *file, uint64_t off, uint64_t *start, uint64_t *end)
{
	struct crash_container *f = container_of_file(file);
	enum csv_err err = csv_map_seek(&f->node->fs, f->ref, off, true, start);

	if (err != CSV_NOENT)
		return err ? err : csv_map_seek(&f->node->fs, f->ref, *start, false, end);
	*start = *end = UINT64_MAX;
	return CSV_OK;
}

static void file_close(struct csv_vhd_file *file)
{
}

enum csv_err crash_container_hold(struct crash_container *f, struct crash_node *node, struct csv_iref ref)
{
	static const struct csv_vhd_file_ops ops = { file_read, file_write,	file_sync,
						     file_size, file_set_size,	file_allocate,
						     file_zero, file_seek_data, file_close };

	*f = (struct crash_container){ .file = { &ops, 1, ref.ino }, .node = node, .ref = ref };
	return csv_file_get(node->data, ref, &f->held);
}

void crash_container_release(struct crash_container *f)
{
	if (f->held)
		csv_file_put(f->node->data, f->held);
	f->held = NULL;
}
