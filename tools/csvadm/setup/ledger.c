/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/ledger.h"

#include <stdlib.h>
#include <string.h>

#include "lib/base/try.h"
#include "lib/host/statedir.h"
#include "lib/text/json.h"
#include "tools/csvadm/setup/etc.h"

#define FILE_NAME "open-iscsi.json"

enum csv_err csv_ledger_open(struct csv_call *c, struct csv_ledger *l)
{
	char path[CSV_STATE_PATH_MAX], *text;

	*l = (struct csv_ledger){ .call = c };
	TRY(csv_etc_read(csv_state_path(FILE_NAME, path), &text, NULL, &c->why));
	l->root = text ? json_loads(text, 0, NULL) : json_pack("{s[] s[]}", "volumes", "changes");
	free(text);
	l->volumes = json_object_get(l->root, "volumes");
	l->changes = json_object_get(l->root, "changes");
	if (json_is_array(l->volumes) && json_is_array(l->changes))
		return CSV_OK;
	return csv_fail(&c->why, CSV_INVAL, "restore it, or delete it and undo the logins with iscsiadm",
			"%.200s is damaged", path);
}

void csv_ledger_close(struct csv_ledger *l)
{
	json_decref(l->root);
}

enum csv_err csv_ledger_save(struct csv_ledger *l)
{
	char path[CSV_STATE_PATH_MAX], *text;
	enum csv_err err;

	csv_state_path(FILE_NAME, path);
	if (!json_array_size(l->volumes) && !json_array_size(l->changes))
		return csv_etc_remove(path, &l->call->why);
	text = json_dumps(l->root, JSON_INDENT(2));
	err = text ? csv_etc_write(path, text, strlen(text), 0600, &l->call->why) : CSV_NOMEM;
	free(text);
	return err;
}

static enum csv_err add_once(struct csv_ledger *l, json_t *list, json_t *item)
{
	if (!item)
		return csv_fail(&l->call->why, CSV_INVAL, "use other characters", "a name or a setting is not UTF-8");
	for (size_t i = 0; i < json_array_size(list); i++) {
		if (json_equal(json_array_get(list, i), item)) {
			json_decref(item);
			return CSV_OK;
		}
	}
	return json_array_append_new(list, item) ? CSV_NOMEM : csv_ledger_save(l);
}

enum csv_err csv_ledger_need(struct csv_ledger *l, const char *name)
{
	return add_once(l, json_object_get(l->volume, "needs"), json_string(name));
}

enum csv_err csv_ledger_note(struct csv_ledger *l, json_t *change)
{
	return add_once(l, l->changes, change);
}

bool csv_ledger_is_needed(const struct csv_ledger *l, const json_t *change)
{
	for (size_t v = 0; v < json_array_size(l->volumes); v++) {
		const json_t *needs = json_object_get(json_array_get(l->volumes, v), "needs");

		for (size_t n = 0; n < json_array_size(needs); n++)
			if (json_equal(json_array_get(needs, n), json_object_get(change, "serves")))
				return true;
	}
	return false;
}

enum csv_err csv_ledger_ask(struct csv_ledger *l, const char *what)
{
	if (l->yes || csv_confirm("%s. Continue?", what))
		return CSV_OK;
	return csv_fail(&l->call->why, CSV_USAGE, CSV_LEDGER_NEEDS_YES, "%s", what);
}
