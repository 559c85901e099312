/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/volume/volumes.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "fs/disk/super.h"
#include "lib/host/mount_table.h"
#include "lib/host/mountfile.h"
#include "lib/text/path.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/cli/suggest.h"

#define LUN_BYTES_MIN (1 << 20) /* no smaller file holds a volume */

static void take_mount(struct csv_mounted *m, const struct csv_mount_entry *entry)
{
	snprintf(m->dir, sizeof(m->dir), "%s", entry->dir);
	snprintf(m->lun, sizeof(m->lun), "%s", entry->source);
}

enum csv_err csv_lun_read_super(const char *lun, struct csv_super *sb, struct csv_why *why)
{
	struct csv_bdev *dev;
	struct csv_why here;
	enum csv_err err = csv_bdev_open(lun, CSV_BDEV_RDONLY, &dev, why);

	if (err)
		return err;
	csv_why_init(&here);
	err = csv_super_read(dev, sb, &here);
	csv_bdev_close(dev);
	if (err == CSV_NOTCSV)
		return csv_fail(why, err, "check the LUN's name, or create a volume with csvadm format",
				"the LUN holds no csvfs volume");
	return err ? csv_fail(why, err, here.hint, "%s", here.text) : CSV_OK;
}

/* ---- by path ---- */

/* Finds the innermost mount above a path. Returns 0, EINVAL if that is not csvfs, or why the path cannot be followed.
 */
static int mount_above(const char *path, struct csv_mounted *m)
{
	char real[PATH_MAX];
	size_t longest = 0;
	bool ours = false;

	/* A fenced or dead mount answers no lookup, but an absolute path still says where it is. */
	if (!realpath(path, real)) {
		if ((errno != EIO && errno != ENOTCONN) || *path != '/' || strstr(path, "/.."))
			return errno;
		snprintf(real, sizeof(real), "%s", path);
	}
	csv_mount_each(entry, 0) {
		if (!csv_path_is_below(real, entry->dir) || strlen(entry->dir) < longest)
			continue;
		longest = strlen(entry->dir);
		ours = entry->csvfs;
		take_mount(m, entry);
	}
	return !ours ? EINVAL : longest >= sizeof(m->dir) ? ENAMETOOLONG : 0;
}

static enum csv_err by_path(struct csv_call *c, const char *path, struct csv_mounted *m)
{
	int error = mount_above(path, m);

	if (error == EINVAL)
		return csv_fail(&c->why, CSV_INVAL, "give the name of a mounted volume, or a path inside it",
				"this path is not on a csvfs volume");
	return error ? csv_fail(&c->why, csv_err_from_errno(error), "", "%s", strerror(error)) : CSV_OK;
}

bool csv_is_lun(const char *word)
{
	struct csv_mounted m;
	struct csv_super sb;
	struct stat st;

	if (!strchr(word, '/'))
		return false;
	if (stat(word, &st))
		return mount_above(word, &m) != 0;
	if (S_ISDIR(st.st_mode))
		return false;
	if (S_ISBLK(st.st_mode) || mount_above(word, &m))
		return true;
	return S_ISREG(st.st_mode) && st.st_size >= LUN_BYTES_MIN && csv_lun_read_super(word, &sb, NULL) != CSV_NOTCSV;
}

/* ---- by name ---- */

struct search {
	const char *name; /* NULL: look for m's mount point or LUN */
	struct csv_mounted *m;
	json_t *names; /* of the volumes that were seen */
	json_t *luns;  /* of those that csvlockd serves */
	bool several;  /* different volumes have the name */
};

static void note_volume(struct search *s, const struct csv_msg_volume *v)
{
	json_object_set_new(s->names, v->name, json_true());
	json_object_set_new(s->luns, v->lun, json_true());
	if (s->name ? strcmp(v->name, s->name) != 0
		    : strcmp(v->mount, s->m->dir) != 0 && strcmp(v->lun, s->m->lun) != 0)
		return;
	s->several |= s->m->served && memcmp(s->m->status.uuid, v->uuid, sizeof(v->uuid)) != 0;
	s->m->served = true;
	s->m->status = *v;
	if (s->name) {
		snprintf(s->m->dir, sizeof(s->m->dir), "%s", v->mount);
		snprintf(s->m->lun, sizeof(s->m->lun), "%s", v->lun);
	}
}

static enum csv_err ask_lockd(struct csv_call *c, struct search *s)
{
	CSV_ANSWER(a);
	enum csv_err err = csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), &c->why);

	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
		note_volume(s, &m->volume);
	return err;
}

static void note_cluster_lun(void *luns, const struct csv_mountfile *f)
{
	json_object_set_new(luns, f->lun, json_true());
}

/*
 * csvlockd does not know the volumes that are mounted with lock=local. Returns how many have the name, of those whose
 * LUN is a URL or of the others.
 */
static unsigned search_mount_table(struct search *s, bool urls)
{
	struct csv_super sb;
	unsigned found = 0;

	csv_mount_each(entry, 0) {
		if (!entry->csvfs || !strcmp(entry->source, s->m->lun))
			continue;
		if (urls ? !strstr(entry->source, "://") || json_object_get(s->luns, entry->source)
			 : *entry->source != '/')
			continue;
		if (csv_lun_read_super(entry->source, &sb, NULL))
			continue;
		json_object_set_new(s->names, sb.name, json_true());
		if (!strcmp(sb.name, s->name) && !found++)
			take_mount(s->m, entry);
	}
	return found;
}

static enum csv_err by_name(struct csv_call *c, struct search *s)
{
	enum csv_err err = ask_lockd(c, s);
	unsigned found;

	if (err ? err != CSV_NOCLUSTER : *s->m->dir && !s->several)
		return err;
	found = search_mount_table(s, false);
	if (!found && !s->m->served) { /* A login can take long, so it comes last, and spares the cluster's LUNs. */
		csv_mountfile_each(c->run_dir, note_cluster_lun, s->luns);
		found = search_mount_table(s, true);
	}
	if (found > 1 || s->several) {
		csv_why_init(&c->why);
		return csv_fail(&c->why, CSV_INVAL, "give its mount point", "several mounted volumes have this name");
	}
	if (found || (!s->m->served && !mount_above(s->name, s->m))) {
		csv_why_init(&c->why);
		return CSV_OK;
	}
	err = err ? err : CSV_NOENT;
	csv_fail(&c->why, err, "see csvadm volume list", "no volume with this name is mounted on this node");
	if (!access(s->name, F_OK))
		snprintf(c->why.hint, sizeof(c->why.hint), "if you mean the file, write ./%.100s", s->name);
	csv_suggest_among(c, s->names, s->name);
	return err;
}

enum csv_err csv_volume_find(struct csv_call *c, const char *word, struct csv_mounted *m)
{
	struct search s = { .name = word, .m = m };
	enum csv_err err;

	*m = (struct csv_mounted){ 0 };
	if (strchr(word, '/') || !strcmp(word, ".") || !strcmp(word, ".."))
		return by_path(c, word, m);
	s.names = json_object();
	s.luns = json_object();
	err = by_name(c, &s);
	json_decref(s.names);
	json_decref(s.luns);
	return err;
}

void csv_volume_warn_of_namesake(struct csv_call *c, const char *name, const uint8_t *uuid, const char *dir)
{
	const char *found = "";
	CSV_ANSWER(a);

	csv_ask(c, &a, CSV_REQUEST(CSV_MSG_STATUS), NULL);
	csv_answer_each(&a, CSV_MSG_STATUS_VOLUME, m)
		if (!strcmp(m->volume.name, name) &&
		    (uuid ? memcmp(m->volume.uuid, uuid, sizeof(m->volume.uuid)) : strcmp(m->volume.mount, dir)))
			found = m->volume.mount;
	if (*found)
		csv_warning(c, "the volume on %s is also named %s; rename one of them with csvadm volume label", found,
			    name);
}

/* A path that cannot be examined, as on a fenced volume, may be a directory too. */
static bool may_be_inner_directory(const char *word, const struct csv_mounted *m)
{
	struct csv_mounted above;
	char real[PATH_MAX];
	const char *rest;
	struct stat st;

	if (mount_above(word, &above) || strcmp(above.dir, m->dir) != 0)
		return false;
	rest = realpath(word, real) ? real : word;
	rest += strnlen(rest, strlen(m->dir));
	return rest[strspn(rest, "/")] && (stat(word, &st) || S_ISDIR(st.st_mode));
}

enum csv_err csv_volume_find_to_unmount(struct csv_call *c, const char *word, struct csv_mounted *m)
{
	enum csv_err err = csv_volume_find(c, word, m);

	if (err || !may_be_inner_directory(word, m))
		return err;
	csv_fail(&c->why, CSV_NOENT, "", "no csvfs volume is mounted there");
	snprintf(c->why.hint, sizeof(c->why.hint), "for the volume that contains it, give %.100s", m->dir);
	return CSV_NOENT;
}

enum csv_err csv_volume_status(struct csv_call *c, struct csv_mounted *m)
{
	struct search s = { .m = m };
	enum csv_err err = m->served ? CSV_OK : ask_lockd(c, &s);

	if (!err && !m->served)
		return csv_fail(&c->why, CSV_NOENT, "", "csvlockd does not serve this volume, which has lock=local");
	return err;
}

enum csv_err csv_volume_name(struct csv_call *c, const char *word, char name[CSV_VOLNAME_MAX + 1])
{
	struct csv_mounted m;
	enum csv_err err;

	/* A plain name needs no answer from csvfs, which may be stuck on the very locks that are asked about. */
	if (!strchr(word, '/') && strlen(word) <= CSV_VOLNAME_MAX && access(word, F_OK)) {
		snprintf(name, CSV_VOLNAME_MAX + 1, "%s", word);
		return CSV_OK;
	}
	err = csv_volume_find(c, word, &m);
	if (!err)
		err = csv_volume_status(c, &m);
	if (!err)
		snprintf(name, CSV_VOLNAME_MAX + 1, "%s", m.status.name);
	return err;
}
