/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/repair/paths.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/disk/buf.h"
#include "fs/meta/namei.h"

#define CACHE_BLOCKS 1024u

/* Directories that are still to be looked at. */
struct place {
	struct place *next;
	struct csv_iref ref;
	char path[];
};

struct search {
	struct csv_path *list;
	size_t n, left;
	struct place *todo;
	const struct place *here;
	bool nomem;
};

static struct place *place_of(const char *dir, const char *name, struct csv_iref ref)
{
	size_t size = strlen(dir) + strlen(name) + 2;
	struct place *p = malloc(sizeof(*p) + size);

	if (p) {
		*p = (struct place){ .ref = ref };
		snprintf(p->path, size, "%s/%s", dir, name);
	}
	return p;
}

static bool on_entry(void *arg, const char *name, struct csv_iref ref, uint8_t type, uint64_t cookie)
{
	struct search *s = arg;
	struct place *p = NULL;

	if (!strcmp(name, ".") || !strcmp(name, ".."))
		return true;
	for (size_t i = 0; i < s->n; i++) {
		if (s->list[i].ino != ref.ino || s->list[i].path)
			continue;
		p = p ? p : place_of(s->here->path, name, ref);
		s->list[i].path = p ? strdup(p->path) : NULL;
		s->nomem |= !s->list[i].path;
		s->left--;
	}
	if (type == DT_DIR && !s->nomem) {
		p = p ? p : place_of(s->here->path, name, ref);
		s->nomem |= !p;
		if (p) {
			p->next = s->todo;
			s->todo = p;
			p = NULL;
		}
	}
	free(p);
	return s->left && !s->nomem;
}

static enum csv_err search(struct search *s, struct csv_fs *fs)
{
	struct csv_ctx ctx = { .fs = fs };
	enum csv_err err = CSV_OK;

	s->todo = place_of("", "", (struct csv_iref){ fs->sb.root_inode, 0 });
	if (!s->todo)
		return CSV_NOMEM;
	s->todo->path[0] = 0; /* names follow a slash */
	while (s->todo) {
		struct place *p = s->todo;

		s->todo = p->next;
		s->here = p;
		if (err == CSV_OK && s->left)
			err = csv_readdir(&ctx, p->ref, 0, on_entry, s);
		if (s->nomem)
			err = CSV_NOMEM;
		free(p);
	}
	return err;
}

enum csv_err csv_paths_find(struct csv_bdev *dev, struct csv_env *env, struct csv_path *list, size_t n)
{
	struct search s = { .list = list, .n = n, .left = n };
	struct csv_fs fs;
	enum csv_err err = n ? csv_fs_open(&fs, dev, env, true, CSV_SLOT_NONE, 0, NULL) : CSV_OK;

	if (err != CSV_OK || !n)
		return err;
	csv_cache_set_limit(&fs, CACHE_BLOCKS);
	for (size_t i = 0; i < n; i++) {
		list[i].path = list[i].ino == fs.sb.root_inode ? strdup("/") : NULL;
		s.left -= list[i].path != NULL;
	}
	err = search(&s, &fs);
	csv_fs_close(&fs);
	return err;
}
