/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The files of vhd_rig.h. */
#include <pthread.h>
#include <stdlib.h>

#include "lib/base/log.h"
#include "tests/support/vhd_rig.h"

#define PAGE 4096u
#define FILE_MAX (16ull << 30)

struct mem_change {
	enum { WRITE, ZERO, RESIZE } what;
	uint64_t off, len;
	uint8_t *data;
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static uint8_t *page_at(const struct mem_image *m, uint64_t off)
{
	return off / PAGE < m->npages ? m->pages[off / PAGE] : NULL;
}

void mem_read(const struct mem_image *m, void *buf, size_t len, uint64_t off)
{
	for (size_t done = 0, n; done < len; done += n, off += n) {
		n = MIN(len - done, PAGE - off % PAGE);
		if (page_at(m, off))
			memcpy((char *)buf + done, page_at(m, off) + off % PAGE, n);
		else
			memset((char *)buf + done, 0, n);
	}
}

void mem_write(struct mem_image *m, const void *buf, size_t len, uint64_t off)
{
	uint64_t need = howmany(off + len, PAGE);

	if (need > m->npages) {
		need += need / 4; /* ASan copies the table at each realloc() */
		m->pages = reallocarray(m->pages, need, sizeof(*m->pages));
		memset(m->pages + m->npages, 0, (need - m->npages) * sizeof(*m->pages));
		m->npages = need;
	}
	m->size = MAX(m->size, off + len);
	for (size_t done = 0, n; done < len; done += n, off += n) {
		n = MIN(len - done, PAGE - off % PAGE);
		if (!m->pages[off / PAGE])
			m->pages[off / PAGE] = calloc(1, PAGE);
		memcpy(m->pages[off / PAGE] + off % PAGE, (const char *)buf + done, n);
	}
}

static void mem_zero(struct mem_image *m, uint64_t off, uint64_t end)
{
	for (uint64_t n; off < MIN(end, m->npages * PAGE); off += n) {
		n = MIN(end - off, PAGE - off % PAGE);
		if (!m->pages[off / PAGE])
			continue;
		memset(m->pages[off / PAGE] + off % PAGE, 0, n);
		if (n == PAGE) {
			free(m->pages[off / PAGE]);
			m->pages[off / PAGE] = NULL;
		}
	}
}

void mem_resize(struct mem_image *m, uint64_t size)
{
	mem_zero(m, size, UINT64_MAX);
	m->size = size;
}

static void mem_copy(struct mem_image *to, const struct mem_image *from)
{
	for (uint64_t i = from->npages; i-- > 0;)
		if (from->pages[i])
			mem_write(to, from->pages[i], PAGE, i * PAGE);
	to->size = from->size;
}

/* With `rng`, each sector or page is kept or lost by itself. */
static void apply(struct mem_image *m, const struct mem_change *c, uint64_t *rng)
{
	uint64_t grain = c->what == WRITE ? 512 : PAGE, end = c->off + c->len;

	if (c->what == RESIZE)
		mem_resize(m, c->off);
	for (uint64_t off = c->off, n; off < end; off += n) {
		n = rng ? MIN(end - off, grain - off % grain) : c->len;
		if (rng && csv_rng_next(rng) % 2)
			continue;
		if (c->what == WRITE)
			mem_write(m, c->data + (off - c->off), n, off);
		else
			mem_zero(m, off, off + n);
	}
}

static bool needs_space(const struct mem_image *m, uint64_t off, uint64_t len)
{
	for (uint64_t at = off - off % PAGE; at < off + len; at += PAGE)
		if (!page_at(m, at))
			return true;
	return false;
}

static enum csv_err inject(struct rig *r, bool new_space)
{
	r->calls++;
	if (!r->fail_at || (r->fail_with == CSV_NOSPC ? r->calls < r->fail_at || !new_space : r->calls != r->fail_at))
		return CSV_OK;
	r->failed = true;
	return r->fail_with;
}

static void add_pending(struct mem_file *f, struct mem_change c)
{
	if (c.what == WRITE) {
		c.data = malloc(c.len);
		mem_read(&f->now, c.data, c.len, c.off);
	}
	f->pending = reallocarray(f->pending, f->npending + 1, sizeof(c));
	f->pending[f->npending++] = c;
}

/* A disk stores whole sectors, so a change to a part of one carries the rest of it as it is now. */
static void record(struct mem_file *f, struct mem_change c)
{
	uint64_t end = c.off + c.len, from = align_up(c.off, 512), to = end - end % 512;

	if (c.what == RESIZE) {
		add_pending(f, c);
		return;
	}
	if (c.off < from)
		add_pending(f, (struct mem_change){ WRITE, from - 512, 512 });
	if (from < to)
		add_pending(f, (struct mem_change){ c.what, from, to - from });
	if (from <= to && to < end)
		add_pending(f, (struct mem_change){ WRITE, to, 512 });
}

static enum csv_err change(struct csv_vhd_file *file, struct mem_change c, const void *data)
{
	struct mem_file *f = (struct mem_file *)file;
	enum csv_err err;

	if (c.what == WRITE && c.off + c.len > FILE_MAX)
		return CSV_NOSPC;
	pthread_mutex_lock(&mutex);
	c.data = data ? memcpy(malloc(c.len), data, c.len) : NULL;
	err = inject(f->rig, c.what == WRITE && needs_space(&f->now, c.off, c.len));
	if (!err) {
		apply(&f->now, &c, NULL);
		f->rig->changes++;
	}
	pthread_mutex_unlock(&mutex);
	free(c.data);
	if (err || !f->rig->hook)
		return err;
	record(f, c);
	f->rig->hook(f->rig);
	return CSV_OK;
}

static enum csv_err file_read(struct csv_vhd_file *file, void *buf, size_t len, uint64_t off)
{
	struct mem_file *f = (struct mem_file *)file;
	enum csv_err err;

	pthread_mutex_lock(&mutex);
	err = inject(f->rig, false);
	if (!err)
		mem_read(&f->now, buf, len, off);
	pthread_mutex_unlock(&mutex);
	return err;
}

static enum csv_err file_write(struct csv_vhd_file *f, const void *buf, size_t len, uint64_t off)
{
	return change(f, (struct mem_change){ WRITE, off, len }, buf);
}

static enum csv_err file_zero(struct csv_vhd_file *f, uint64_t off, uint64_t len, bool punch)
{
	return punch ? change(f, (struct mem_change){ ZERO, off, len }, NULL) : CSV_NOTSUP;
}

static enum csv_err file_set_size(struct csv_vhd_file *f, uint64_t size)
{
	return change(f, (struct mem_change){ RESIZE, size }, NULL);
}

static enum csv_err count_call(struct rig *r, bool new_space)
{
	enum csv_err err;

	pthread_mutex_lock(&mutex);
	err = inject(r, new_space);
	pthread_mutex_unlock(&mutex);
	return err;
}

/* It reserves nothing, so a full volume can still fail a commit, as a thin LUN does. */
static enum csv_err file_allocate(struct csv_vhd_file *f, uint64_t off, uint64_t len)
{
	return count_call(((struct mem_file *)f)->rig, true);
}

static enum csv_err file_sync(struct csv_vhd_file *file)
{
	struct mem_file *f = (struct mem_file *)file;
	enum csv_err err = count_call(f->rig, false);

	if (err || !f->rig->hook)
		return err;
	f->rig->hook(f->rig);
	if (f->rig->skip_next_sync) {
		f->rig->skip_next_sync = false;
		return CSV_OK;
	}
	for (size_t i = 0; i < f->npending; i++) {
		apply(&f->durable, &f->pending[i], NULL);
		free(f->pending[i].data);
	}
	f->npending = 0;
	return CSV_OK;
}

static enum csv_err file_size(struct csv_vhd_file *f, uint64_t *size)
{
	pthread_mutex_lock(&mutex);
	*size = ((struct mem_file *)f)->now.size;
	pthread_mutex_unlock(&mutex);
	return CSV_OK;
}

static enum csv_err file_seek_data(struct csv_vhd_file *f, uint64_t off, uint64_t *start, uint64_t *end)
{
	const struct mem_image *m = &((struct mem_file *)f)->now;
	uint64_t page = off / PAGE;

	pthread_mutex_lock(&mutex);
	while (page < m->npages && !m->pages[page])
		page++;
	*start = page < m->npages ? MAX(off, page * PAGE) : UINT64_MAX;
	while (page < m->npages && m->pages[page])
		page++;
	*end = *start == UINT64_MAX ? UINT64_MAX : page * PAGE;
	pthread_mutex_unlock(&mutex);
	return CSV_OK;
}

static void file_close(struct csv_vhd_file *f)
{
}

struct rig *vrig_empty(void)
{
	static const struct csv_vhd_file_ops ops = { file_read, file_write,	file_sync,
						     file_size, file_set_size,	file_allocate,
						     file_zero, file_seek_data, file_close };
	struct rig *r = calloc(1, sizeof(*r));

	CSV_ASSERT(r);
	for (unsigned i = 0; i < RIG_FILES; i++)
		r->files[i] = (struct mem_file){ .file = { &ops, 1, i }, .rig = r };
	csv_why_init(&r->why);
	return r;
}

void vrig_free(struct rig *r)
{
	for (struct mem_file *f = r->files; f < r->files + RIG_FILES; f++) {
		mem_resize(&f->now, 0);
		mem_resize(&f->durable, 0);
		while (f->npending)
			free(f->pending[--f->npending].data);
		free(f->now.pages);
		free(f->durable.pages);
		free(f->pending);
	}
	free(r);
}

void vrig_record(struct rig *r, void (*hook)(struct rig *r))
{
	for (unsigned i = 0; i < RIG_FILES; i++)
		mem_copy(&r->files[i].durable, &r->files[i].now);
	r->hook = hook;
}

static void crash(struct mem_image *to, const struct mem_file *f, uint64_t *rng)
{
	size_t *order = calloc(f->npending + 1, sizeof(*order));

	mem_copy(to, &f->durable);
	for (size_t i = 0; i < f->npending; i++) {
		size_t k = csv_rng_next(rng) % (i + 1);

		order[i] = order[k];
		order[k] = i;
	}
	for (size_t i = 0; i < f->npending; i++) {
		unsigned fate = csv_rng_next(rng) % 5;

		if (fate >= 2)
			apply(to, &f->pending[order[i]], fate == 2 ? rng : NULL);
	}
	free(order);
}

struct rig *vrig_copy(struct rig *r, uint64_t *rng)
{
	struct rig *copy = vrig_empty();

	copy->spec = r->spec;
	copy->depth = r->depth;
	copy->rng = r->rng;
	copy->model = r->model;
	memcpy(copy->windows, r->windows, sizeof(r->windows));
	for (unsigned i = 0; i < RIG_FILES; i++) {
		memcpy(copy->files[i].name, r->files[i].name, sizeof(r->files[i].name));
		if (rng)
			crash(&copy->files[i].now, &r->files[i], rng);
		else
			mem_copy(&copy->files[i].now, &r->files[i].now);
	}
	return copy;
}
