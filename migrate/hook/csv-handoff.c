/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * csv-handoff: what a hypervisor's hook calls around its own live migration.
 *
 *	csv-handoff prepare --vm V --to NODE     before or during the memory copy
 *	csv-handoff commit --vm V [--id ID]      guest paused, before device state is sent
 *	csv-handoff abort|takeback|finish --vm V [--id ID]
 *	csv-handoff record --id ID               asks for nothing; like all of these it notes a handoff that is over
 *	                                         in `csvadm migrate history`
 *	csv-handoff fetch --vm V PATH...         on the destination, before the incoming VM is started: prepare, by the
 *	                                         node that has the disks at these paths; nothing if none has
 *
 * Or all of it, for an orchestrator that can have QEMU pause before the switch-over, but has no hook there:
 *
 *	csv-handoff attach --qmp SOCKET --vm V --to NODE
 *
 * prints the handoff as soon as the destination's VM may be started, and at the end how it went: two lines of JSON.
 *
 * csvlockd runs `csv-handoff guest --qmp SOCKET [--resume]` to find out whether a migrated guest has arrived,
 * `csv-handoff settle --id ID --pid QEMU [--with-tpm]` to commit or abort the handoff of a QEMU without locks, and
 * `csv-handoff allocate --pid SWTPM` before it prepares that of a TPM's state in a qcow2 image.
 *
 * Without an id the VM's latest handoff from this node is meant (abort: or to it).  Output and exit codes are csvadm's.
 * Killing it changes nothing of what is under way (H4): run it again, or ask `csvadm handoff status`.
 */
#include <getopt.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "lib/base/hex.h"
#include "lib/base/version.h"
#include "lib/text/number.h"
#include "migrate/qemu/guest.h"
#include "migrate/source/allocate.h"
#include "migrate/source/driver.h"
#include "migrate/source/history.h"
#include "migrate/source/settle.h"
#include "migrate/target/disks.h"

#define OPEN_MS 10000
#define DECIDE_MS 120000
#define FETCH_MS 30000	   /* another csvlockd may not know what it is asked */
#define ATTACH_MS 86400000 /* a day: the copy is another's affair */
#define BLACKOUT_MAX_MS 2000000
#define FIRST_IO_MS 500 /* of a guest that has moved: usually it was long ago */

struct args {
	const char *verb, *vm, *to, *id, *definition, *qmp;
	uint32_t pid, blackout; /* ms */
	bool fetches, records, settles, resume, tpm;
	char **paths; /* of fetch */
	unsigned npaths;
};

static const char usage[] = "usage: csv-handoff prepare --vm V --to NODE [--pid P] [--definition PATH]\n"
			    "       csv-handoff commit|abort|takeback|finish|record --vm V [--to NODE] [--id ID]\n"
			    "       csv-handoff fetch --vm V PATH...\n"
			    "       csv-handoff attach --qmp SOCKET --vm V --to NODE [--pid P] [--max-blackout MS]\n";

static bool bad_option(int opt)
{
	if (opt == 'p')
		fprintf(stderr, "csv-handoff: --pid %.40s: not a process number from 1 to %d\n", optarg, INT32_MAX);
	if (opt == 'b')
		fprintf(stderr, "csv-handoff: --max-blackout %.40s: not from 1 to %d ms\n", optarg, BLACKOUT_MAX_MS);
	return false;
}

static bool parse(int argc, char **argv, struct args *a)
{
	static const struct option longs[] = {
		{ "vm", required_argument, NULL, 'v' },		  { "to", required_argument, NULL, 't' },
		{ "id", required_argument, NULL, 'i' },		  { "pid", required_argument, NULL, 'p' },
		{ "definition", required_argument, NULL, 'd' },	  { "qmp", required_argument, NULL, 'q' },
		{ "max-blackout", required_argument, NULL, 'b' }, { "resume", no_argument, NULL, 'r' },
		{ "with-tpm", no_argument, NULL, 'T' },		  { 0 },
	};
	uint64_t n;
	int opt;

	while ((opt = getopt_long(argc, argv, "", longs, NULL)) >= 0) {
		if (opt == 'v')
			a->vm = optarg;
		else if (opt == 't')
			a->to = optarg;
		else if (opt == 'i')
			a->id = optarg;
		else if (opt == 'd')
			a->definition = optarg;
		else if (opt == 'q')
			a->qmp = optarg;
		else if (opt == 'r')
			a->resume = true;
		else if (opt == 'T')
			a->tpm = true;
		else if (opt == 'p' && csv_number(optarg, 1, INT32_MAX, &n))
			a->pid = (uint32_t)n;
		else if (opt == 'b' && csv_number(optarg, 1, BLACKOUT_MAX_MS, &n))
			a->blackout = (uint32_t)n;
		else
			return bad_option(opt);
	}
	if (optind == argc)
		return false;
	a->verb = argv[optind];
	a->paths = argv + optind + 1;
	a->npaths = (unsigned)(argc - optind) - 1;
	a->fetches = !strcmp(a->verb, "fetch");
	a->records = !strcmp(a->verb, "record");
	a->settles = !strcmp(a->verb, "settle") && a->id && a->pid;
	if (!strcmp(a->verb, "guest"))
		return a->qmp && !a->npaths;
	if (!strcmp(a->verb, "allocate"))
		return a->pid && !a->npaths;
	if (a->resume || (a->tpm && !a->settles))
		return false;
	return a->fetches ? a->vm && a->npaths : !a->npaths && (a->vm || a->id);
}

static const struct {
	const char *name;
	enum csv_ho_request req;
} verbs[] = {
	{ "prepare", CSV_HO_REQ_PREPARE }, { "fetch", CSV_HO_REQ_PREPARE },	{ "commit", CSV_HO_REQ_COMMIT },
	{ "abort", CSV_HO_REQ_ABORT },	   { "takeback", CSV_HO_REQ_TAKEBACK }, { "finish", CSV_HO_REQ_FINISH },
};

static bool find_verb(const char *name, enum csv_ho_request *req)
{
	for (unsigned i = 0; i < sizeof(verbs) / sizeof(verbs[0]); i++) {
		if (!strcmp(verbs[i].name, name)) {
			*req = verbs[i].req;
			return true;
		}
	}
	return false;
}

static enum csv_err find_id(struct csv_client *cl, const char *self, const struct args *a, enum csv_ho_request req,
			    uint8_t id[CSV_HO_ID], struct csv_why *why)
{
	struct csv_request_answer last = { 0 };
	enum csv_err err;

	if (a->id)
		return csv_unhex(id, a->id, CSV_HO_ID) ? CSV_OK
						       : csv_fail(why, CSV_USAGE, "", "%s is not an id", a->id);
	err = csv_request_last(cl, a->vm, self, req == CSV_HO_REQ_ABORT ? self : NULL, OPEN_MS, &last, why);
	if (!err && !last.have)
		err = csv_fail(why, CSV_NOENT, "prepare comes first", "no handoff of this VM from node %s", self);
	memcpy(id, last.ho.id, CSV_HO_ID);
	json_decref(last.json);
	return err;
}

static void add_to_history(const json_t *report, time_t began, const char *error)
{
	enum csv_err err = csv_history_migration(report, began, error);

	if (err)
		fprintf(stderr, "csv-handoff: it is not in `csvadm migrate history`: %s\n", csv_err_text(err));
}

/*
 * A hypervisor has migrated the VM by itself, or has failed to: the end of the handoff is all that we see of it.  One
 * with an address is of `csvadm migrate`, which knows more.
 */
static void remember(struct csv_client *cl, const char *self, const struct csv_request_answer *a)
{
	const struct csv_msg_ho *ho = &a->ho;
	struct csv_migrate_opts o = { .vm = ho->vm, .to = ho->dst_node, .monitor = "" };
	struct csv_migrate_report r = { .outcome = (enum csv_ho_outcome)ho->outcome, .handoff = *a };
	bool implicit = !strcmp(ho->uri, CSV_HO_IMPLICIT), moved = ho->outcome == CSV_HO_MOVED;
	json_t *report;

	if (!a->have || ho->state != CSV_HO_DONE || strcmp(ho->src_node, self) || (*ho->uri && !implicit))
		return;
	if (ho->messages_ms > 0)
		r.storage_step_ms = ho->drain_ms + ho->journal_ms + ho->home_ms + ho->messages_ms;
	if (moved)
		r.blackout_ms = csv_request_blackout(cl, ho->id, FIRST_IO_MS);
	report = csv_migrate_json(&o, &r);
	if (implicit)
		json_object_set_new(report, "driver", json_string(CSV_HO_IMPLICIT));
	add_to_history(report, time(NULL), moved ? NULL : *ho->why ? ho->why : "the hypervisor has given it up");
	json_decref(report);
}

/* The first of the paths that is on a volume and that no node uses; NULL: there is none. */
static const char *find_unused(const char *self, const struct args *a)
{
	struct csv_disks one;

	for (unsigned i = 0; i < a->npaths; i++) {
		if (!csv_disks_look(a->paths + i, 1, self, a->vm, &one, NULL) && one.images && !one.shared &&
		    !one.here && !*one.node)
			return a->paths[i];
	}
	return NULL;
}

static void add_member(void *arg, const struct csv_msg *msg)
{
	if (msg->type == CSV_MSG_STATUS_NODE && msg->node.member && !msg->node.self)
		json_array_append_new(arg, json_string(msg->node.name));
}

/*
 * No path leads to the VM, but it may still write an image, such as the claim of a pass-through disk.  Each node is
 * asked to prepare; *made has the handoff of the one that did.
 */
static void ask_all_nodes(struct csv_client *cl, const char *self, const char *vm, struct csv_request_answer *made)
{
	struct csv_msg list = { .type = CSV_MSG_NODE_LIST };
	json_t *members = json_array();

	csv_client_call(cl, &list, OPEN_MS, add_member, members, NULL);
	for (size_t i = 0; i < json_array_size(members) && !made->have; i++) {
		struct csv_prepare p = { .vm = vm, .from = json_string_value(json_array_get(members, i)), .to = self };

		csv_request_prepare(cl, &p, FETCH_MS, made, NULL);
	}
	json_decref(members);
}

/* An answer without a handoff: there is nothing to be fetched, and the VM can be started. */
static enum csv_err fetch(struct csv_client *cl, const char *self, const struct args *a,
			  struct csv_request_answer *answer, struct csv_why *why)
{
	struct csv_disks disks;
	enum csv_err err = csv_disks_look(a->paths, a->npaths, self, a->vm, &disks, why);
	struct csv_prepare p = { .vm = a->vm, .from = disks.node, .to = self };
	const char *unused;

	if (err || (disks.here && !*disks.node))
		return err;
	unused = find_unused(self, a);
	if (*disks.node && !unused)
		return csv_request_prepare(cl, &p, FETCH_MS, answer, why);
	if (!*disks.node)
		ask_all_nodes(cl, self, a->vm, answer);
	if (answer->have && answer->ho.outcome == CSV_HO_KEPT)
		return csv_fail(why, CSV_KEPT, "", "%s", answer->ho.why);
	if (!unused || (!*disks.node && !answer->have))
		return CSV_OK;
	if (answer->have)
		csv_request(cl, CSV_HO_REQ_ABORT, answer->ho.id, OPEN_MS, answer, NULL);
	return csv_fail(why, CSV_INVAL, "give the VM's disk its name back, or correct the path",
			"%.120s is not a file that VM %s writes on node %s", unused, a->vm,
			answer->have ? answer->ho.src_node : disks.node);
}

static enum csv_err run(struct csv_client *cl, const char *self, const struct args *a, enum csv_ho_request req,
			struct csv_request_answer *answer, struct csv_why *why)
{
	struct csv_prepare p = { .vm = a->pid ? NULL : a->vm, .pid = a->pid, .to = a->to, .definition = a->definition };
	uint8_t id[CSV_HO_ID];
	enum csv_err err;

	if (a->fetches)
		return fetch(cl, self, a, answer, why);
	if (req == CSV_HO_REQ_PREPARE)
		return csv_request_prepare(cl, &p, DECIDE_MS, answer, why);
	err = find_id(cl, self, a, req, id, why);
	if (!err && a->settles)
		return csv_settle(cl, id, (pid_t)a->pid, a->tpm, answer, why);
	if (!err && a->records)
		return csv_request_find(cl, id, OPEN_MS, answer, why);
	return err ? err : csv_request(cl, req, id, DECIDE_MS, answer, why);
}

/* ---- attach ---- */

static volatile sig_atomic_t stop;

static void on_signal(int sig)
{
	stop = 1;
}

static void print_line(json_t *o)
{
	json_object_set_new(o, "schema", json_integer(1));
	json_dumpf(o, stdout, JSON_COMPACT);
	putchar('\n');
	fflush(stdout);
}

static void on_prepared(void *arg, const json_t *handoff)
{
	json_t *o = json_copy((json_t *)(uintptr_t)handoff);

	print_line(o);
	json_decref(o);
}

/* Whoever ends us before the commit has the migration cancelled, and the guest go on here. */
static enum csv_err attach(struct csv_client *cl, const struct args *a, json_t **result, struct csv_why *why)
{
	const struct csv_migrate_opts o = { .vm = a->vm,
					    .to = a->to,
					    .pid = a->pid,
					    .monitor = a->qmp,
					    .definition = a->definition,
					    .timeout_ms = DECIDE_MS,
					    .memory_ms = ATTACH_MS,
					    .max_blackout_ms = a->blackout,
					    .stop = &stop,
					    .prepared = on_prepared };
	const struct sigaction sa = { .sa_handler = on_signal, .sa_flags = SA_RESTART };
	struct csv_migrate_report r;
	time_t began = time(NULL);
	enum csv_err err;

	sigaction(SIGINT, &sa, NULL);
	sigaction(SIGTERM, &sa, NULL);
	sigaction(SIGHUP, &sa, NULL);
	err = csv_migrate_attach(cl, &o, &r, why);
	if (r.handoff.have) {
		*result = csv_migrate_json(&o, &r);
		add_to_history(*result, began, err ? why->text : NULL);
	}
	json_decref(r.handoff.json);
	return err;
}

/* ---- */

static void tell(const struct args *a, enum csv_err err, const struct csv_why *why, json_t *result)
{
	json_t *e;

	if (!result)
		result = json_object();
	if (!json_object_size(result) && err) {
		e = json_object();
		json_object_set_new(e, "code", json_string(csv_err_name(err)));
		json_object_set_new(e, "message", json_string(why->text));
		json_object_set_new(e, "object", a->vm ? json_string(a->vm) : json_null());
		json_object_set_new(e, "hint", *why->hint ? json_string(why->hint) : json_null());
		json_object_set_new(result, "error", e);
	}
	if (result) {
		print_line(result);
		json_decref(result);
	}
	if (err)
		fprintf(stderr, "csv-handoff: %s %s: %s%s%s\n", a->verb, a->vm ? a->vm : a->id,
			*why->text ? why->text : csv_err_text(err), *why->hint ? "; " : "", why->hint);
}

static int check_guest(const struct args *a)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_guest_check(a->qmp, a->resume, &why);
	if (err)
		puts(why.text);
	return csv_err_exit(err);
}

static int allocate_tpm(const struct args *a)
{
	struct csv_why why;
	enum csv_err err;

	csv_why_init(&why);
	err = csv_allocate_tpm((pid_t)a->pid, &why);
	if (err)
		fprintf(stderr, "%s\n", why.text);
	return csv_err_exit(err);
}

static int bad_usage(void)
{
	fputs(usage, stderr);
	return csv_err_exit(CSV_USAGE);
}

int main(int argc, char **argv)
{
	struct csv_request_answer answer = { 0 };
	struct csv_msg_welcome welcome;
	struct csv_client *cl;
	struct args a = { 0 };
	enum csv_ho_request req = CSV_HO_REQ_COMMIT;
	struct csv_why why;
	enum csv_err err;
	bool attaches;

	csv_version_option("csv-handoff", argc, argv);
	csv_help_option(usage, argc, argv);
	if (!parse(argc, argv, &a))
		return bad_usage();
	if (!strcmp(a.verb, "guest"))
		return check_guest(&a);
	if (!strcmp(a.verb, "allocate"))
		return allocate_tpm(&a);
	attaches = !strcmp(a.verb, "attach");
	if (attaches ? !a.vm || !a.to || !a.qmp
		     : !(a.records || a.settles || find_verb(a.verb, &req)) ||
			   (req == CSV_HO_REQ_PREPARE && !a.fetches && !a.to))
		return bad_usage();
	csv_why_init(&why);
	err = csv_client_admin(NULL, OPEN_MS, &cl, &welcome, &why);
	if (!err) {
		err = attaches ? attach(cl, &a, &answer.json, &why) : run(cl, welcome.node, &a, req, &answer, &why);
		remember(cl, welcome.node, &answer);
		csv_client_close(cl);
	}
	tell(&a, err, &why, answer.json);
	return csv_err_exit(err);
}
