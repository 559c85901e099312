/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/open_iscsi.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "lib/base/try.h"
#include "lib/bdev/iscsi_impl.h"
#include "lib/text/json.h"
#include "tools/csvadm/node/child.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/iscsi_renew.h"
#include "tools/csvadm/setup/multipath.h"
#include "tools/csvadm/setup/services.h"

static enum csv_err parse(const char *url, struct iscsi_lun_name *name, struct csv_why *why)
{
	if (!strncmp(url, "iscsi://", strlen("iscsi://")))
		return csv_iscsi_parse(url, name, why);
	return csv_fail(why, CSV_USAGE, "give iscsi://host[:port][,host2]/IQN/LUN[?chap=NAME]",
			"--open-iscsi needs the LUN's URL");
}

static enum csv_err check_enabled(const char *unit, struct csv_why *why)
{
	char hint[80];

	if (csv_unit_is_enabled(unit))
		return CSV_OK;
	snprintf(hint, sizeof(hint), "run systemctl enable %s", unit);
	return csv_fail(why, CSV_NOTSUP, hint, "%s.service is not enabled, so the LUN would be missing after a boot",
			unit);
}

enum csv_err csv_open_iscsi_check(const char *url, struct csv_why *why)
{
	struct iscsi_lun_name name;

	TRY(parse(url, &name, why));
	TRY(csv_service_check_package("iscsiadm", "open-iscsi", why));
	TRY(csv_service_check_module("iscsi_tcp", why));
	if (!csv_has_systemd())
		return csv_fail(why, CSV_NOTSUP, "log in with iscsiadm, and give the disk instead of the URL",
				"--open-iscsi needs systemd");
	TRY(check_enabled("open-iscsi", why));
	if (name.nportals == 1)
		return CSV_OK;
	TRY(csv_service_check_package("multipathd", "multipath-tools", why));
	TRY(csv_service_check_module("dm_multipath", why));
	return check_enabled("multipathd", why);
}

/* ---- CHAP ---- */

static const char *chap_path(const struct iscsi_lun_name *name, char path[PATH_MAX])
{
	snprintf(path, PATH_MAX, "%s/%s", getenv("CSV_CHAP_DIR") ?: "/etc/csvfs/chap", name->chap);
	return path;
}

enum csv_err csv_open_iscsi_chap_text(const char *url, char **text, struct csv_why *why)
{
	struct iscsi_lun_name name;
	char path[PATH_MAX];

	*text = NULL;
	TRY(parse(url, &name, why));
	return *name.chap ? csv_etc_read(chap_path(&name, path), text, NULL, why) : CSV_OK;
}

/* A copy that nobody has edited follows its original. */
static bool is_own_copy(const struct csv_ledger *l, const char *path)
{
	for (size_t i = 0; i < json_array_size(l->changes); i++) {
		const json_t *change = json_array_get(l->changes, i);
		const char *text = csv_json_text(change, "text");

		if (csv_json_is(change, "serves", path) && csv_etc_has_content(path, text, strlen(text)))
			return true;
	}
	return false;
}

static enum csv_err read_chap(struct csv_ledger *l, const struct iscsi_lun_name *name, const char *text,
			      struct iscsi_chap *chap)
{
	struct csv_why *why = &l->call->why;
	char path[PATH_MAX];

	TRY(csv_ledger_need(l, chap_path(name, path)));
	if (text && (access(path, F_OK) || is_own_copy(l, path))) {
		TRY(csv_ledger_note(l, json_pack("{ss ss ss}", "kind", "chap", "serves", path, "text", text)));
		TRY(csv_etc_write(path, text, strlen(text), 0600, why));
	}
	TRY(csv_iscsi_chap_read(name->chap, chap, why));
	if (chap->n > 1)
		return csv_fail(why, CSV_INVAL,
				"write the lines user = USER and secret = SECRET, without quotes or comments",
				"%.150s can be read in several ways, and open-iscsi takes only one account", path);
	return CSV_OK;
}

/* The file stays if it has been edited, or if a volume that csvfs logs in to by itself may name it. */
static enum csv_err remove_chap(struct csv_call *c, const json_t *change)
{
	const char *path = csv_json_text(change, "serves"), *text = csv_json_text(change, "text");
	char option[80], *fstab;
	bool named;

	TRY(csv_etc_read("/etc/fstab", &fstab, NULL, &c->why));
	snprintf(option, sizeof(option), "?chap=%s", basename(path));
	named = fstab && strstr(fstab, option);
	free(fstab);
	return !named && csv_etc_has_content(path, text, strlen(text)) ? csv_etc_remove(path, &c->why) : CSV_OK;
}

static struct csv_accounts accounts_of(const struct iscsi_chap *chap)
{
	return (struct csv_accounts){ chap->account[0].user, chap->account[0].secret, chap->target.user,
				      chap->target.secret };
}

enum csv_err csv_open_iscsi_inspect(const char *url, csv_portal_report *report, void *arg, struct csv_why *why)
{
	struct iscsi_chap chap = { 0 };
	const struct csv_accounts accounts = accounts_of(&chap);
	struct iscsi_lun_name name;
	struct csv_portal p;
	enum csv_err err;

	TRY(parse(url, &name, why));
	err = *name.chap ? csv_iscsi_chap_read(name.chap, &chap, why) : CSV_OK;
	for (int i = 0; !err && i < name.nportals; i++) {
		err = csv_portal_resolve(name.target, name.portal[i], &p, why);
		if (!err)
			report(arg, &(struct csv_portal_state){ p.host, csv_iscsi_is_logged_in(&p),
								!csv_iscsi_record_has(&p, &accounts),
								csv_iscsi_has_old_session(&p, &accounts) });
	}
	explicit_bzero(&chap, sizeof(chap));
	return err;
}

/* ---- attach and detach ---- */

static enum csv_err enter(struct csv_ledger *l, const char *url, const char *dir)
{
	json_t *volume = csv_json_find(l->volumes, "dir", dir);

	if (volume && !csv_json_is(volume, "url", url))
		return csv_fail(&l->call->why, CSV_EXIST, "run csvadm volume remove for it first",
				"%.80s was added with %.130s", dir, csv_json_text(volume, "url"));
	l->volume = volume ?: json_pack("{ss ss s[]}", "dir", dir, "url", url, "needs");
	if (!l->volume)
		return csv_fail(&l->call->why, CSV_INVAL, "use other characters",
				"the directory or the URL is not UTF-8");
	return !volume && json_array_append_new(l->volumes, l->volume) ? CSV_NOMEM : CSV_OK;
}

static enum csv_err log_in(struct csv_ledger *l, const struct iscsi_lun_name *name, const struct iscsi_chap *chap,
			   char disk[PATH_MAX])
{
	const struct csv_accounts accounts = accounts_of(chap);
	char disks[ISCSI_PORTALS][CSV_DISK_NAME_SIZE];
	struct csv_portal portals[ISCSI_PORTALS];
	struct csv_why *why = &l->call->why;

	for (int i = 0; i < name->nportals; i++)
		TRY(csv_portal_resolve(name->target, name->portal[i], &portals[i], why));
	TRY(csv_child_check((const char *[]){ "systemctl", "start", "iscsid", NULL }, "see journalctl -u iscsid", why));
	for (int i = 0; i < name->nportals; i++)
		TRY(csv_iscsi_log_in(l, &portals[i], &accounts, name->lun, disks[i]));
	/* That unit logs out at shutdown. It has not started at boot if the node had no records then. */
	csv_child_check((const char *[]){ "systemctl", "--no-block", "start", "open-iscsi", NULL }, "", NULL);
	csv_udev_settle();
	if (name->nportals > 1 || csv_multipath_claims(disks[0]))
		return csv_multipath_add(l, disks, name->nportals, disk);
	snprintf(disk, PATH_MAX, "/dev/%s", disks[0]);
	return CSV_OK;
}

enum csv_err csv_open_iscsi_attach(struct csv_ledger *l, const char *url, const char *dir, const char *chap_text,
				   char disk[PATH_MAX])
{
	struct iscsi_chap chap = { 0 };
	struct iscsi_lun_name name;
	enum csv_err err;

	TRY(parse(url, &name, &l->call->why));
	TRY(enter(l, url, dir));
	err = *name.chap ? read_chap(l, &name, chap_text, &chap) : CSV_OK;
	if (!err)
		err = log_in(l, &name, &chap, disk);
	explicit_bzero(&chap, sizeof(chap));
	return err;
}

static const struct {
	const char *kind;
	enum csv_err (*undo)(struct csv_call *c, const json_t *change);
} kinds[] = {
	{ "chap", remove_chap },
	{ "record", csv_iscsi_record_delete },
	{ "setting", csv_iscsi_record_restore },
	{ "session", csv_iscsi_log_out },
	{ "multipath-conf", csv_multipath_remove_conf },
	{ "map", csv_multipath_remove_map },
};

static enum csv_err undo(struct csv_call *c, const json_t *change)
{
	for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++)
		if (csv_json_is(change, "kind", kinds[i].kind))
			return kinds[i].undo(c, change);
	return csv_fail(&c->why, CSV_BUSY, "", "a change of the kind %.40s stays, because a later release has made it",
			csv_json_text(change, "kind"));
}

/* If a change stays, so do the older ones that serve the same thing. A later removal tries them again. */
static enum csv_err undo_unneeded(struct csv_ledger *l)
{
	struct csv_call *c = l->call;
	json_t *kept = json_array();
	enum csv_err err = CSV_OK;

	for (size_t i = json_array_size(l->changes); !err && i-- > 0;) {
		json_t *change = json_array_get(l->changes, i);

		if (csv_ledger_is_needed(l, change) || csv_json_find(kept, "serves", csv_json_text(change, "serves")))
			continue;
		err = undo(c, change);
		if (err == CSV_BUSY) {
			csv_warning(c, "%s", c->why.text);
			csv_why_init(&c->why);
			err = json_array_append(kept, change) ? CSV_NOMEM : CSV_OK;
		} else if (!err) {
			json_array_remove(l->changes, i);
			err = csv_ledger_save(l);
		}
	}
	json_decref(kept);
	return err;
}

/* The volume stays in the ledger until the end, so that an interrupted removal can be run again. */
enum csv_err csv_open_iscsi_detach(struct csv_ledger *l, json_t *volume)
{
	json_array_clear(json_object_get(volume, "needs"));
	json_object_del(volume, "options");
	TRY(undo_unneeded(l));
	for (size_t i = json_array_size(l->volumes); i-- > 0;)
		if (json_array_get(l->volumes, i) == volume)
			json_array_remove(l->volumes, i);
	return csv_ledger_save(l);
}
