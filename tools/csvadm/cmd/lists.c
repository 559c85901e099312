/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm lock list, handle list. */
#include <stdio.h>
#include <string.h>

#include "lib/base/try.h"
#include "lib/lock/lock_use.h"
#include "lib/text/json.h"
#include "tools/csvadm/cli/ask.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/volume/volumes.h"

struct locks {
	json_t *list;
	uint64_t inode; /* only what concerns it; 0: all */
};

static bool wanted(const struct locks *to, const struct csv_msg_lock *l)
{
	if (!to->inode)
		return true;
	return l->res_id % CSV_RES_USE_BIT == to->inode &&
	       (l->res_type == CSV_RES_INODE || l->res_type == CSV_RES_OPEN || l->res_type == CSV_RES_LEASE);
}

/* What concerns one resource comes together. */
static json_t *resource(json_t *list, const struct csv_msg_lock *l)
{
	json_t *o = json_array_get(list, json_array_size(list) - 1);
	char name[64];

	csv_res_to_text(csv_res((enum csv_res_type)l->res_type, l->res_id), name, sizeof(name));
	if (o && !strcmp(csv_json_string(o, "resource"), name))
		return o;
	o = json_object();
	csv_out_str(o, "resource", name);
	json_object_set_new(o, "mode", json_null());
	json_object_set_new(o, "holders", json_array());
	json_object_set_new(o, "waiters", json_array());
	json_array_append_new(list, o);
	return o;
}

static void on_lock(void *arg, const struct csv_msg *msg)
{
	const struct csv_msg_lock *l = &msg->lock;
	const struct locks *to = arg;
	char text[128];
	json_t *o;

	if (msg->type != CSV_MSG_LOCK_ITEM || l->res_type >= CSV_RES_TYPES || l->mode > CSV_EX || !wanted(to, l))
		return;
	o = resource(to->list, l);
	/* The strongest holder's mode is shown.  Only CR can be held beside a different mode. */
	if (!l->waiting && (l->mode != CSV_CR || json_is_null(json_object_get(o, "mode"))))
		csv_out_str(o, "mode", csv_mode_name((enum csv_mode)l->mode));
	snprintf(text, sizeof(text), "%.63s:%s", l->holder_node, csv_mode_name((enum csv_mode)l->mode));
	json_array_append_new(json_object_get(o, l->waiting ? "waiters" : "holders"), json_string(text));
}

enum csv_err csv_cmd_lock_list(struct csv_call *c)
{
	struct csv_msg req = { .type = CSV_MSG_LOCK_LIST };
	struct locks to = { .inode = 0 };
	enum csv_err err;

	TRY(csv_number_option(c, "--inode", 1, UINT64_MAX, &to.inode));
	c->what = c->argv[1];
	err = csv_volume_name(c, c->what, req.volume.name);
	if (err)
		return err;
	to.list = json_array();
	err = csv_lockd_ask(c, &req, on_lock, &to);
	if (err == CSV_NOENT)
		csv_suggest(c, CSV_NAMES_VOLUME, c->what);
	if (err) {
		json_decref(to.list);
		return err;
	}
	c->result = json_object();
	json_object_set_new(c->result, "locks", to.list);
	return CSV_OK;
}

static const char *handle_state(uint32_t state)
{
	static const char *const names[] = { "open", "armed", "leased", "parked", "revoked", "shared" };

	return state < sizeof(names) / sizeof(names[0]) ? names[state] : "?";
}

static json_t *handle_json(const struct csv_msg_handle *h)
{
	json_t *o = json_object();

	csv_out_u64(o, "id", h->id);
	csv_out_str(o, "path", h->path);
	csv_out_str(o, "node", h->node);
	csv_out_u64(o, "pid", h->pid);
	csv_out_str(o, "mode", h->writable || h->state == CSV_HANDLE_SHARED ? "rw" : "ro");
	csv_out_str(o, "state", handle_state(h->state));
	csv_out_u64(o, "epoch", h->epoch);
	csv_out_str(o, "vm", h->vm);
	csv_out_str(o, "volume", h->volume);
	return o;
}

enum csv_err csv_cmd_handle_list(struct csv_call *c)
{
	struct csv_msg req = { .type = CSV_MSG_HANDLE_LIST };
	enum csv_err err;
	CSV_ANSWER(a);

	csv_given_each(c, g) {
		TRY(csv_check_vm_name(c, g->value));
		snprintf(req.handle.vm, sizeof(req.handle.vm), "%s", g->value);
	}
	err = csv_ask(c, &a, &req, &c->why);
	if (!a.client)
		return err;
	c->result = json_pack("{s[]}", "handles");
	csv_answer_each(&a, CSV_MSG_HANDLE, m)
		json_array_append_new(json_object_get(c->result, "handles"), handle_json(&m->handle));
	return err;
}
