/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm handoff prepare, commit, abort, takeback, finish, status. */
#include <string.h>

#include "csv/timeouts.h"
#include "lib/base/hex.h"
#include "lib/base/try.h"
#include "migrate/source/request.h"
#include "tools/csvadm/cli/suggest.h"
#include "tools/csvadm/csvadm.h"

/* A commit may have to wait for a recovery before the truth is known. */
#define DECIDE_MS 120000

static int patience(const struct csv_call *c)
{
	return c->timeout_ms > DECIDE_MS ? c->timeout_ms : DECIDE_MS;
}

static enum csv_err parse_prepare(struct csv_call *c, struct csv_prepare *p)
{
	uint64_t pid = 0;

	TRY(csv_number_option(c, "--pid", 1, INT32_MAX, &pid));
	p->vm = csv_value(c, "--vm");
	p->to = csv_value(c, "--to");
	p->definition = csv_value(c, "--definition");
	p->launch = csv_flag(c, "--launch");
	p->uri = csv_value(c, "--uri");
	p->pid = (uint32_t)pid;
	p->paths = c->argv + 1;
	p->npaths = c->argc - 1;
	if (!p->to)
		return csv_missing(c, "--to");
	if ((p->vm != NULL) + (p->pid != 0) + (p->npaths > 0) != 1)
		return csv_usage(c, "give exactly one of --vm, --pid and PATH");
	TRY(csv_check_name(c, "node", p->to, CSV_NODENAME_MAX));
	return p->vm ? csv_check_vm_name(c, p->vm) : CSV_OK;
}

static enum csv_err parse_id(struct csv_call *c, const char *text, uint8_t id[CSV_HO_ID])
{
	if (csv_unhex(id, text, CSV_HO_ID))
		return CSV_OK;
	return csv_fail(&c->why, CSV_USAGE, "csvadm handoff status lists the ids",
			"'%.60s' is not the id of a handoff, which has 32 hexadecimal digits", text);
}

enum csv_err csv_cmd_handoff_prepare(struct csv_call *c)
{
	struct csv_request_answer a = { 0 };
	struct csv_prepare p = { 0 };
	struct csv_client *cl;
	enum csv_err err = parse_prepare(c, &p);

	if (err)
		return err;
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	err = csv_request_prepare(cl, &p, patience(c), &a, &c->why);
	csv_client_close(cl);
	if (err == CSV_NOENT && p.vm)
		csv_suggest(c, CSV_NAMES_VM, p.vm);
	if (err == CSV_NOENT || err == CSV_UNREACH)
		csv_suggest(c, CSV_NAMES_NODE, p.to);
	c->result = a.json;
	return err;
}

static enum csv_err on_id(struct csv_call *c, enum csv_ho_request req)
{
	struct csv_request_answer a = { 0 };
	uint8_t id[CSV_HO_ID];
	struct csv_client *cl;
	uint64_t within = 0;
	enum csv_err err;

	if (req == CSV_HO_REQ_COMMIT)
		TRY(csv_number_option(c, "--within", 1, CSV_HANDOFF_MS, &within));
	if (parse_id(c, c->argv[1], id))
		return CSV_USAGE;
	c->what = c->argv[1];
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	err = req == CSV_HO_REQ_COMMIT ? csv_request_commit(cl, id, (uint32_t)within, patience(c), &a, &c->why)
				       : csv_request(cl, req, id, patience(c), &a, &c->why);
	csv_client_close(cl);
	c->result = a.json;
	return err;
}

enum csv_err csv_cmd_handoff_commit(struct csv_call *c)
{
	return on_id(c, CSV_HO_REQ_COMMIT);
}

enum csv_err csv_cmd_handoff_abort(struct csv_call *c)
{
	return on_id(c, CSV_HO_REQ_ABORT);
}

enum csv_err csv_cmd_handoff_takeback(struct csv_call *c)
{
	return on_id(c, CSV_HO_REQ_TAKEBACK);
}

enum csv_err csv_cmd_handoff_finish(struct csv_call *c)
{
	return on_id(c, CSV_HO_REQ_FINISH);
}

enum csv_err csv_cmd_handoff_status(struct csv_call *c)
{
	uint8_t id[CSV_HO_ID];
	struct csv_client *cl;
	enum csv_err err;
	json_t *list;

	if (c->argc == 2 && parse_id(c, c->argv[1], id))
		return CSV_USAGE;
	err = csv_lockd(c, &cl, NULL);
	if (err)
		return err;
	list = json_array();
	err = csv_request_list(cl, c->argc == 2 ? id : NULL, c->timeout_ms, list, &c->why);
	csv_client_close(cl);
	if (c->argc == 2 && json_array_size(list)) {
		c->result = json_incref(json_array_get(list, 0));
		json_decref(list);
		return err;
	}
	c->result = json_object();
	json_object_set_new(c->result, "handoffs", list);
	return err;
}
