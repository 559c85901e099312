/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * To look at a disk that another node writes, this node has to wait for that node's journal, and the writer soon takes
 * the lock back.  So each file is visited once, and several at a time.
 */
#include "tools/csvadm/clone/survey.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "lib/base/thread.h"
#include "lib/vm/image.h"
#include "tools/csvadm/volume/clones.h"
#include "vm/resolve.h"

#define THREADS 15
#define MARK_MAX 400

/* ---- the names ---- */

static enum csv_err add(struct csv_survey *s, const char *path, int error)
{
	if (s->count == s->room) {
		void *larger = reallocarray(s->files, s->room = 2 * s->room + 16, sizeof(*s->files));

		if (!larger)
			return CSV_NOMEM;
		s->files = larger;
	}
	s->files[s->count] = (struct csv_surveyed){ .path = strdup(path), .error = error };
	return s->files[s->count++].path ? CSV_OK : CSV_NOMEM;
}

static int is_child(const struct dirent *e)
{
	return strcmp(e->d_name, ".") != 0 && strcmp(e->d_name, "..") != 0;
}

static int by_name(const struct dirent **a, const struct dirent **b)
{
	return strcmp((*a)->d_name, (*b)->d_name);
}

static enum csv_err list(struct csv_survey *s, const char *dir, dev_t volume)
{
	struct dirent **names;
	int count = scandir(dir, &names, is_child, by_name);
	enum csv_err err = CSV_OK;

	if (count < 0)
		return add(s, dir, errno);
	for (int i = 0; i < count; i++) {
		char *path = NULL;
		struct stat st;

		if (err || asprintf(&path, "%s/%s", dir, names[i]->d_name) < 0)
			err = CSV_NOMEM;
		else if (names[i]->d_type == DT_REG || lstat(path, &st) || S_ISREG(st.st_mode))
			err = add(s, path, 0);
		else if (S_ISDIR(st.st_mode) && st.st_dev == volume)
			err = list(s, path, volume);
		free(path);
		free(names[i]);
	}
	free((void *)names);
	return err;
}

/* ---- the files ---- */

static enum csv_err count_blocks(struct csv_blocks *b, const struct csv_extents *map)
{
	for (const struct csv_ioctl_extent *e = map->at; e < map->at + map->count; e++) {
		if (e->refs < 2) {
			b->plain += e->len;
			continue;
		}
		if (!b->edges)
			b->edges = calloc(2 * map->count, sizeof(*b->edges));
		if (!b->edges)
			return CSV_NOMEM;
		b->edges[b->count++] = (struct csv_edge){ e->phys, e->refs };
		b->edges[b->count++] = (struct csv_edge){ e->phys + e->len, 0 };
	}
	return CSV_OK;
}

static void keep(struct csv_surveyed *f, char **place, const char *text, ssize_t len)
{
	if (len <= 0)
		return;
	*place = strndup(text, (size_t)len);
	if (!*place)
		f->err = CSV_NOMEM;
}

static void examine_open(struct csv_surveyed *f, int fd)
{
	struct csv_ioctl_image image;
	struct csv_extents map;
	char mark[MARK_MAX];

	f->err = csv_extents_read(fd, CSV_EXTENTS_COUNTED, &map);
	f->err = f->err ?: count_blocks(&f->blocks, &map);
	free(map.at);
	keep(f, &f->snapshot, mark, fgetxattr(fd, CSV_XATTR_SNAPSHOT, mark, sizeof(mark)));
	if (!csv_image_look(fd, &image, NULL) && image.lease_alive)
		keep(f, &f->holder, image.lease_vm, (ssize_t)strnlen(image.lease_vm, sizeof(image.lease_vm)));
}

static void examine(struct csv_surveyed *f)
{
	char mark[MARK_MAX];
	struct stat st;
	int fd;

	if (lstat(f->path, &st)) {
		f->error = errno;
		return;
	}
	if (csv_vhd_format_of_name(strrchr(f->path, '/') + 1) != CSV_VHD_RAW)
		keep(f, &f->chain, mark, lgetxattr(f->path, CSV_XATTR_CHECKPOINT, mark, sizeof(mark)));
	if (f->err || !S_ISREG(st.st_mode) || !st.st_blocks)
		return;
	fd = open(f->path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
	if (fd < 0) {
		f->error = errno;
		return;
	}
	f->has_blocks = true;
	f->linked = st.st_nlink > 1 ? st.st_ino : 0;
	examine_open(f, fd);
	close(fd);
}

static void *examine_all(void *survey)
{
	struct csv_survey *s = survey;

	for (size_t i = s->next++; i < s->count; i = s->next++)
		if (!s->files[i].error)
			examine(&s->files[i]);
	return NULL;
}

enum csv_err csv_survey_take(const char *root, struct csv_survey *s)
{
	pthread_t threads[THREADS];
	unsigned started = 0;
	enum csv_err err;
	struct stat st;

	*s = (struct csv_survey){ 0 };
	err = stat(root, &st) ? add(s, root, errno) : list(s, root, st.st_dev);
	if (err)
		return err;
	while (started < THREADS && !csv_thread_start(&threads[started], examine_all, s))
		started++;
	examine_all(s);
	while (started)
		pthread_join(threads[--started], NULL);
	return CSV_OK;
}

void csv_survey_free(struct csv_survey *s)
{
	for (size_t i = 0; i < s->count; i++) {
		struct csv_surveyed *f = &s->files[i];

		free(f->path);
		free(f->chain);
		free(f->snapshot);
		free(f->holder);
		free(f->blocks.edges);
	}
	free(s->files);
}
