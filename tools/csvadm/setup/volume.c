/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm volume add and volume remove: a mount together with its line in /etc/fstab. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "lib/base/files.h"
#include "lib/base/try.h"
#include "lib/host/mountfile.h"
#include "lib/text/json.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/fstab.h"
#include "tools/csvadm/setup/lun.h"
#include "tools/csvadm/setup/open_iscsi.h"
#include "tools/csvadm/setup/services.h"
#include "tools/csvadm/setup/spread.h"
#include "tools/csvadm/volume/mounts.h"
#include "tools/csvadm/volume/volumes.h"

/* Only csvfs's mount points are resolved: another entry may belong to a network filesystem that hangs. */
static bool is_entry_for(const struct csv_fstab_entry *entry, const char *dir)
{
	char real[PATH_MAX];

	return !strcmp(entry->dir, dir) || (entry->csvfs && realpath(entry->dir, real) && !strcmp(real, dir));
}

/* systemd makes its mount units from the file. */
static enum csv_err write_fstab(const char *text, struct csv_why *why)
{
	enum csv_err err = text ? csv_etc_write(CSV_FSTAB, text, strlen(text), CSV_ETC_KEEP_MODE, why) : CSV_NOMEM;

	if (err || !csv_has_systemd())
		return err;
	return csv_child_check((const char *[]){ "systemctl", "daemon-reload", NULL }, "run the command again", why);
}

static enum csv_err run_command(struct csv_call *c, const char *const words[])
{
	struct csv_call sub;
	enum csv_err err = csv_run(c, &sub, words);

	json_decref(sub.result);
	if (err)
		c->why = sub.why;
	return err;
}

/* ---- volume add ---- */

struct addition {
	struct csv_fstab_entry entry, old; /* old.line is NULL if the directory has no entry yet */
	const char *options;		   /* from the command line, or NULL */
	bool open_iscsi, local, yes;
	const char *chap_text; /* from another node, or NULL */
	struct csv_super sb;
	char *fstab;
	bool mounted;
	char elsewhere[PATH_MAX]; /* another directory on which the volume is mounted */
};

static enum csv_err check_cluster(struct csv_call *c, const struct addition *a)
{
	struct csv_msg_welcome w;
	bool connected = !csv_client_welcome(c->run_dir, c->timeout_ms, &w, NULL);

	csv_why_init(&c->why);
	if (!*a->sb.cluster && connected && w.nodeid)
		csv_warning(c, "volume %s was formatted without --cluster, so only one node can mount it", a->sb.name);
	if (!*a->sb.cluster || csv_has_word(a->entry.options, "lock=local"))
		return CSV_OK;
	if (!connected || !w.nodeid)
		return csv_fail(&c->why, CSV_NOCLUSTER,
				"run csvadm cluster init or cluster join first, or see csvadm doctor",
				"volume %s belongs to the cluster %s, and %s is not running", a->sb.name, a->sb.cluster,
				connected ? "corosync" : "csvlockd");
	if (strcmp(w.cluster, a->sb.cluster) != 0)
		return csv_fail(
		    &c->why, CSV_OTHERCLUSTER,
		    "check the LUN's name; if it is a replica for this cluster, run csvadm volume adopt on it",
		    "volume %s belongs to the cluster %s, and this node to %s", a->sb.name, a->sb.cluster, w.cluster);
	if (!w.quorate)
		return csv_fail(&c->why, CSV_NOQUORUM, "start the other nodes, and run the command again",
				"this node has no quorum");
	return CSV_OK;
}

static enum csv_err make_directory(struct csv_call *c, const char *dir, char real[PATH_MAX])
{
	char path[PATH_MAX];
	struct stat st;

	snprintf(path, sizeof(path), "%s/", dir);
	for (char *slash = path; (slash = strchr(slash + 1, '/')); *slash = '/') {
		*slash = 0;
		if (mkdir(path, 0755) && errno != EEXIST)
			return csv_fail(&c->why, csv_err_from_errno(errno), "", "cannot create %.200s: %m", path);
	}
	if (!realpath(dir, real) || stat(real, &st))
		return csv_fail(&c->why, csv_err_from_errno(errno), "", "%.200s: %m", dir);
	return S_ISDIR(st.st_mode) ? CSV_OK : csv_fail(&c->why, CSV_NOTDIR, "", "%.200s is not a directory", dir);
}

static bool is_unused(const char *dir)
{
	unsigned names = 0;
	struct statx st;

	csv_dir_each(e, "%s", dir)
		if (++names > 2)
			return false;
	return !statx(AT_FDCWD, dir, 0, 0, &st) && !(st.stx_attributes & STATX_ATTR_MOUNT_ROOT);
}

static void note_mount(void *arg, const struct csv_mountfile *f)
{
	struct addition *a = arg;

	if (!memcmp(f->uuid, a->sb.volume_uuid, sizeof(f->uuid)) && strcmp(f->dir, a->entry.dir) != 0)
		snprintf(a->elsewhere, sizeof(a->elsewhere), "%s", f->dir);
}

static enum csv_err check_mounts(struct csv_call *c, struct addition *a)
{
	const char *dir = a->entry.dir;
	char lun[PATH_MAX];

	csv_mountfile_each(c->run_dir, note_mount, a);
	if (*a->elsewhere)
		return csv_fail(&c->why, CSV_BUSY, "use that directory, or run csvadm volume remove first",
				"volume %s is already mounted on %.150s", a->sb.name, a->elsewhere);
	a->mounted = csv_mount_lun(c->run_dir, dir, lun, sizeof(lun));
	if (a->mounted && !csv_lun_same(lun, a->entry.source))
		return csv_fail(&c->why, CSV_BUSY, "choose another directory, or run csvadm volume remove first",
				"%.100s is already mounted on %.100s", lun, dir);
	if (!a->mounted && !is_unused(dir))
		return csv_fail(&c->why, CSV_NOTEMPTY, "choose an empty or new directory",
				"%.180s is not empty, or is a mount point", dir);
	return CSV_OK;
}

/* Without -o, an existing entry keeps its options. */
static enum csv_err check_fstab(struct csv_call *c, struct addition *a)
{
	const char *hint = "run csvadm volume remove for it, or edit the file";
	enum csv_err err = csv_etc_read(CSV_FSTAB, &a->fstab, NULL, &c->why);
	struct csv_fstab_entry found;

	for (const char *rest = a->fstab; !err && csv_fstab_next(&rest, &found);) {
		bool same_dir = is_entry_for(&found, a->entry.dir);
		bool same_lun = found.csvfs && csv_lun_same(found.source, a->entry.source);

		if (same_dir != same_lun)
			err = csv_fail(&c->why, CSV_EXIST, hint, CSV_FSTAB " already mounts %.110s on %.80s",
				       found.source, found.dir);
		else if (same_dir)
			a->old = found;
	}
	if (!err && !csv_fstab_set_options(&a->entry, a->options ? a->options : a->old.options))
		return csv_usage(c, "the mount options are too long");
	return err;
}

/* Starting the mount unit instead would hide the errors: it retries for as long as the mount fails. */
static enum csv_err mount_now(struct csv_call *c, const struct addition *a)
{
	const struct csv_fstab_entry *entry = &a->entry;
	const char *once = a->options && csv_has_word(a->options, "takeover") ? "wait=10,takeover" : "wait=10";

	return run_command(c, CSV_WORDS("mount", "-o", entry->options, "-o", once, "--", entry->source, entry->dir));
}

static enum csv_err add(struct csv_call *c, struct addition *a, const char *lun, const char *dir)
{
	enum csv_err err = csv_lun_stable_name(lun, a->entry.source, &c->why);
	char *text;

	if (!err)
		err = csv_lun_read_super(a->entry.source, &a->sb, &c->why);
	if (!err)
		err = make_directory(c, dir, a->entry.dir);
	if (!err)
		err = check_fstab(c, a);
	if (!err)
		err = check_mounts(c, a);
	if (!err && !a->mounted)
		err = check_cluster(c, a);
	if (err)
		return err;
	if (a->mounted && a->options && strcmp(a->entry.options, a->old.options) != 0)
		csv_warning(c, "the volume is already mounted, so the options take effect at the next mount");
	if (!a->old.line)
		csv_lun_record_remove(a->entry.dir); /* of a line that was deleted by hand */
	text = csv_fstab_replace(a->fstab, a->old.line ? &a->old : NULL, &a->entry);
	err = write_fstab(text, &c->why);
	free(text);
	if (!err && !a->mounted)
		err = mount_now(c, a);
	else if (!err) /* no new mount records the LUN */
		err = run_command(c, CSV_WORDS("volume", "accept", "--", a->entry.dir));
	if (err)
		write_fstab(a->fstab ? a->fstab : "", NULL);
	return err;
}

/* If the volume is new to this node, a failure undoes the login too. */
static enum csv_err log_in_and_add(struct csv_call *c, struct addition *a, const char *url, const char *dir)
{
	char real[PATH_MAX], disk[PATH_MAX];
	struct csv_ledger l;
	enum csv_err err = csv_ledger_open(c, &l);
	bool known = false;

	l.yes = a->yes;
	if (!err)
		err = make_directory(c, dir, real);
	if (!err) {
		known = json_is_true(json_object_get(csv_json_find(l.volumes, "dir", real), "added"));
		err = csv_open_iscsi_attach(&l, url, real, a->chap_text, disk);
	}
	if (!err)
		err = add(c, a, disk, real);
	if (!err) {
		json_object_set_new(l.volume, "added", json_true());
		if (*a->sb.cluster && !csv_has_word(a->entry.options, "lock=local") && !a->local)
			json_object_set_new(l.volume, "options", json_string(a->entry.options));
		err = csv_ledger_save(&l);
	} else if (l.volume && !known) {
		struct csv_why why = c->why;

		csv_why_init(&c->why);
		if (csv_open_iscsi_detach(&l, l.volume))
			csv_warning(c, "%s; run csvadm volume remove %s to undo the login", c->why.text, real);
		c->why = why;
	}
	csv_ledger_close(&l);
	return err;
}

static enum csv_err add_here(struct csv_call *c, struct addition *a, const char *lun, const char *dir)
{
	enum csv_err err;
	int lock;

	TRY(csv_etc_lock(&lock, &c->why));
	err = a->open_iscsi ? log_in_and_add(c, a, lun, dir) : add(c, a, lun, dir);
	close(lock);
	free(a->fstab);
	return err;
}

enum csv_err csv_volume_receive(struct csv_call *c, const json_t *volume)
{
	struct addition a = { .options = csv_json_string(volume, "options"),
			      .open_iscsi = true,
			      .chap_text = csv_json_string(volume, "chap"),
			      .yes = json_is_true(json_object_get(volume, "yes")) };

	return add_here(c, &a, csv_json_text(volume, "url"), csv_json_text(volume, "dir"));
}

/* No node holds its lock while it waits for another, so the command can run on several nodes at once. */
static enum csv_err add_everywhere(struct csv_call *c, struct addition *a, const char *url, const char *dir)
{
	struct csv_peers *p;
	enum csv_err err = csv_peers_open(c, &p);

	if (!err)
		err = csv_spread_check(p, url);
	if (!err)
		err = add_here(c, a, url, dir);
	if (!err)
		err = csv_spread_add(p, a->entry.dir, a->yes);
	csv_peers_close(p);
	return err;
}

enum csv_err csv_cmd_volume_add(struct csv_call *c)
{
	struct addition a = { .options = csv_value(c, "--options"),
			      .open_iscsi = csv_flag(c, "--open-iscsi"),
			      .local = csv_flag(c, "--local"),
			      .yes = csv_flag(c, "--yes") };

	if (a.options && csv_has_word(a.options, "foreground"))
		return csv_usage(c, "the option foreground would block this command and the boot");
	if (!*c->argv[2])
		return csv_usage(c, "the directory's name is empty");
	if (a.open_iscsi)
		TRY(csv_open_iscsi_check(c->argv[1], &c->why));
	TRY((a.open_iscsi && !a.local ? add_everywhere : add_here)(c, &a, c->argv[1], c->argv[2]));
	c->result = json_object();
	csv_out_str(c->result, "volume", a.sb.name);
	csv_out_str(c->result, "mount", a.entry.dir);
	csv_out_str(c->result, "lun", a.entry.source);
	csv_out_str(c->result, "options", a.entry.options);
	return CSV_OK;
}

/* ---- volume remove ---- */

struct removal {
	const char *name; /* a directory, a LUN, or the name of a mounted volume */
	char dir[PATH_MAX];
	bool mounted, unknown;
};

static void match_mount(void *arg, const struct csv_mountfile *f)
{
	struct removal *r = arg;

	if (r->mounted ||
	    (strcmp(f->dir, r->dir) != 0 && strcmp(f->volume, r->name) != 0 && !csv_lun_same(f->lun, r->name)))
		return;
	snprintf(r->dir, sizeof(r->dir), "%s", f->dir);
	r->mounted = true;
}

static bool find_entry(const char *fstab, const struct removal *r, struct csv_fstab_entry *entry)
{
	while (csv_fstab_next(&fstab, entry))
		if (entry->csvfs && (is_entry_for(entry, r->dir) || csv_lun_same(entry->source, r->name)))
			return true;
	return false;
}

/* The unmount comes first, so a volume that is in use keeps its entry. */
static enum csv_err remove_volume(struct csv_call *c, struct removal *r, const char *fstab)
{
	struct csv_fstab_entry entry;
	enum csv_err err = CSV_OK;
	char lun[PATH_MAX], *text;
	struct csv_mounted inside;
	bool listed;

	if (!realpath(r->name, r->dir))
		snprintf(r->dir, sizeof(r->dir), "%s", r->name);
	csv_mountfile_each(c->run_dir, match_mount, r);
	listed = find_entry(fstab, r, &entry);
	if (listed && !r->mounted)
		memcpy(r->dir, entry.dir, sizeof(r->dir));
	r->mounted = r->mounted || csv_mount_lun(c->run_dir, r->dir, lun, sizeof(lun));
	if (!listed && !r->mounted) {
		if (csv_volume_find_to_unmount(c, r->name, &inside)) {
			csv_why_init(&c->why);
			csv_fail(&c->why, CSV_NOENT, "give the volume's mount point",
				 "%.150s is neither mounted nor a volume in " CSV_FSTAB, r->name);
			csv_suggest(c, CSV_NAMES_VOLUME, r->name);
			r->unknown = true;
			return CSV_NOENT;
		}
		snprintf(r->dir, sizeof(r->dir), "%s", inside.dir);
		r->mounted = true;
		listed = find_entry(fstab, r, &entry);
	}
	if (r->mounted)
		err = run_command(c, CSV_WORDS("umount", "--", r->dir));
	else if (csv_has_systemd()) /* the mount of the last boot may still wait for quorum or for the LUN */
		csv_child_check((const char *[]){ "systemctl", "stop", "--", r->dir, NULL }, "", NULL);
	if (err || !listed)
		return err;
	text = csv_fstab_replace(fstab, &entry, NULL);
	err = write_fstab(text, &c->why);
	free(text);
	if (!err)
		csv_lun_record_remove(r->dir);
	return err;
}

/* A volume that only the ledger knows is left from an interrupted command, or its line was deleted by hand. */
static enum csv_err remove_and_log_out(struct csv_call *c, struct removal *r, const char *fstab)
{
	struct csv_ledger l;
	enum csv_err err = csv_ledger_open(c, &l);
	json_t *volume = csv_json_find(l.volumes, "url", r->name);

	if (volume)
		r->name = csv_json_text(volume, "dir");
	if (!err)
		err = remove_volume(c, r, fstab);
	volume = csv_json_find(l.volumes, "dir", r->dir);
	if (volume && (!err || r->unknown)) {
		csv_why_init(&c->why);
		err = csv_open_iscsi_detach(&l, volume);
	}
	csv_ledger_close(&l);
	return err;
}

enum csv_err csv_cmd_volume_remove(struct csv_call *c)
{
	struct removal r = { .name = c->argv[1] };
	char *fstab = NULL;
	enum csv_err err;
	int lock;

	err = csv_etc_lock(&lock, &c->why);
	if (err)
		return err;
	err = csv_etc_read(CSV_FSTAB, &fstab, NULL, &c->why);
	if (!err)
		err = remove_and_log_out(c, &r, fstab);
	close(lock);
	free(fstab);
	if (!err) {
		c->result = json_object();
		csv_out_str(c->result, "removed", r.dir);
	}
	return err;
}
