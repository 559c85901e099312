/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/node/preflight.h"

#include <arpa/inet.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "csv/limits.h"
#include "lib/text/json.h"
#include "lib/text/nearest.h"
#include "lib/vm/tls.h"
#include "lib/vm/vmfile.h"
#include "tools/csvadm/node/facts.h"

enum answer { GOOD, BAD, UNKNOWN };

/* The line for people. */
struct text {
	char s[400];
};

static enum answer say(struct text *t, enum answer a, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

static enum answer say(struct text *t, enum answer a, const char *fmt, ...)
{
	va_list ap;

	va_start(ap, fmt);
	vsnprintf(t->s, sizeof(t->s), fmt, ap);
	va_end(ap);
	return a;
}

/* ---- looking things up -------------------------------------------------------------------- */

void csv_facts_add(json_t *facts, const char *line)
{
	const char *space = strchr(line, ' ');
	char key[32];
	json_t *list;

	if (!space || (size_t)(space - line) >= sizeof(key))
		return;
	memcpy(key, line, (size_t)(space - line));
	key[space - line] = 0;
	list = json_object_get(facts, key);
	if (!list) {
		list = json_array();
		json_object_set_new(facts, key, list);
	}
	json_array_append_new(list, json_string(space + 1));
}

static bool has(const json_t *facts, const char *key, const char *value)
{
	const json_t *v;
	size_t i;

	json_array_foreach(json_object_get(facts, key), i, v)
	{
		if (!strcmp(json_string_value(v), value))
			return true;
	}
	return false;
}

/* ---- the checks ------------------------------------------------------------------------------- */

static enum answer members(const struct csv_preflight *p, struct text *t)
{
	const json_t *to = csv_json_find(p->nodes, "name", p->to);

	if (!p->node || !p->nodes)
		return say(t, UNKNOWN, "csvlockd did not report the nodes");
	if (csv_json_is(p->node, "name", p->to))
		return say(t, BAD, "%s is this node", p->to);
	if (!to)
		return say(t, BAD, "the cluster has no node named %s", p->to);
	if (!csv_json_is(to, "state", "member"))
		return say(t, BAD, "%s is %s", p->to, csv_json_text(to, "state"));
	if (!json_is_true(json_object_get(p->node, "quorate")))
		return say(t, BAD, "this part of the cluster has no quorum");
	if (*csv_fact(p->there, "drained"))
		return say(t, BAD, "%s is drained: run csvadm node undrain there", p->to);
	return say(t, GOOD, "%s and %s are members, with quorum", csv_json_text(p->node, "name"), p->to);
}

static enum answer nodes(const struct csv_preflight *p, struct text *t)
{
	size_t n = json_array_size(p->nodes);

	if (!p->nodes)
		return say(t, UNKNOWN, "csvlockd did not report the nodes");
	return say(t, n <= CSV_SLOTS_MAX ? GOOD : BAD, "the cluster has %zu of at most %u nodes", n, CSV_SLOTS_MAX);
}

/* One of the words of any of the lines is these n bytes. */
static bool has_word(const json_t *lines, const char *word, size_t n)
{
	const json_t *line;
	size_t i;

	json_array_foreach(lines, i, line)
	{
		const char *at = json_string_value(line);

		for (size_t k; *at; at += k + strspn(at + k, " ")) {
			k = strcspn(at, " ");
			if (k == n && !strncmp(at, word, n))
				return true;
		}
	}
	return false;
}

/* The first flag that `there` lacks; false: none. */
static bool lacks(const json_t *here, const json_t *there, char flag[64])
{
	const json_t *line;
	size_t i;

	json_array_foreach(json_object_get(here, "cpu_flags"), i, line)
	{
		const char *at = json_string_value(line);

		for (size_t n; *at; at += n + strspn(at + n, " ")) {
			n = strcspn(at, " ");
			if (has_word(json_object_get(there, "cpu_flags"), at, n))
				continue;
			snprintf(flag, 64, "%.*s", (int)(n < 63 ? n : 63), at);
			return true;
		}
	}
	return false;
}

static enum answer processor(const struct csv_preflight *p, struct text *t)
{
	const char *a = csv_fact(p->here, "cpu_vendor"), *b = csv_fact(p->there, "cpu_vendor");
	char flag[64];

	if (!p->needs.kvm)
		return say(t, GOOD, "the VM's processor is emulated, so any host will do");
	if (!*a || !*b)
		return say(t, UNKNOWN, "%s did not report its processor", *a ? p->to : "this node");
	if (strcmp(csv_fact(p->there, "kvm"), "yes"))
		return say(t, BAD, "%s has no KVM", p->to);
	if (strcmp(a, b))
		return say(t, BAD, "%s here, %s on %s", a, b, p->to);
	if (p->needs.host_cpu && lacks(p->here, p->there, flag))
		return say(t, BAD, "the guest uses this node's processor, and the processor of %s has no %s", p->to,
			   flag);
	return say(t, GOOD, "%s on both", a);
}

struct net {
	int family;
	uint8_t addr[16];
	unsigned prefix; /* bits */
};

/* "IP/PREFIX", or an IP alone: all of its bits. */
static bool parse_net(const char *text, struct net *n)
{
	const char *slash = strchr(text, '/');
	char ip[64];

	snprintf(ip, sizeof(ip), "%.*s", (int)(slash ? slash - text : (long)strlen(text)), text);
	n->family = strchr(ip, ':') ? AF_INET6 : AF_INET;
	n->prefix = slash ? (unsigned)strtoul(slash + 1, NULL, 10) : 128;
	if (n->prefix > (n->family == AF_INET ? 32u : 128u))
		n->prefix = n->family == AF_INET ? 32u : 128u;
	return inet_pton(n->family, ip, n->addr) == 1;
}

/* Equal in the first `bits`. */
static bool same_net(const struct net *a, const struct net *b, unsigned bits)
{
	unsigned bytes = bits / 8, rest = bits % 8;

	return a->family == b->family && !memcmp(a->addr, b->addr, bytes) &&
	       (!rest || !((a->addr[bytes] ^ b->addr[bytes]) >> (8 - rest)));
}

/* Where the incoming VM will listen: the IP of the request, else of the destination's configuration. */
static void listens(const struct csv_preflight *p, char ip[64])
{
	const char *at = p->uri ? p->uri + strlen("tcp:") : csv_fact(p->there, "migration_address");

	if (*at == '[')
		snprintf(ip, 64, "%.*s", (int)strcspn(at + 1, "]"), at + 1);
	else if (p->uri)
		snprintf(ip, 64, "%.*s", (int)strcspn(at, ":"), at);
	else
		snprintf(ip, 64, "%s", at);
}

/* The address of the destination that is `ip`, with its prefix. */
static bool find_address(const json_t *facts, const struct net *ip, struct net *found)
{
	const json_t *v;
	size_t i;

	json_array_foreach(json_object_get(facts, "address"), i, v)
	{
		if (parse_net(json_string_value(v), found) && same_net(found, ip, found->family == AF_INET ? 32 : 128))
			return true;
	}
	return false;
}

/* A node that uses TLS reports the fingerprint of its key. */
static enum answer tls(const struct csv_preflight *p, struct text *t)
{
	const char *here = csv_fact(p->here, "migration_tls"), *there = csv_fact(p->there, "migration_tls");

	if (!strcmp(here, "unusable") || !strcmp(there, "unusable"))
		return say(
		    t, BAD,
		    "%s cannot use its csvfs.conf or its TLS key; run csvadm doctor there, which names the fault",
		    strcmp(here, "unusable") != 0 ? p->to : "this node");
	if (!p->here || !strcmp(here, there))
		return GOOD;
	if (*here && *there)
		return say(t, BAD, "this node and %s have different TLS keys in " CSV_TLS_KEY_FILE, p->to);
	return say(t, BAD,
		   "%s requires TLS for migrations, but %s does not use it: compare [migration] tls in csvfs.conf",
		   *here ? "this node" : p->to, *here ? p->to : "this node");
}

static enum answer network(const struct csv_preflight *p, struct text *t)
{
	struct net ip, found;
	enum csv_err err;
	char text[64];

	if (!p->there)
		return say(t, UNKNOWN, "%s did not report its addresses", p->to);
	if (tls(p, t) == BAD)
		return BAD;
	listens(p, text);
	if (!*text)
		return say(t, BAD,
			   "%s has no [migration] address in csvfs.conf, and no --uri was given; csvlockd reads the "
			   "address when it starts",
			   p->to);
	if (!parse_net(text, &ip))
		return say(t, UNKNOWN, "%s is not an IP address", text);
	if (!find_address(p->there, &ip, &found))
		return say(t, BAD, "%s has no active interface with the address %s", p->to, text);
	err = p->ping(text);
	if (err == CSV_UNREACH)
		return say(t, BAD, "%s does not answer a ping at %s: check cables, VLANs and firewalls", p->to, text);
	if (err)
		return say(t, UNKNOWN, "no ping can be sent to %s: %s", text, csv_err_text(err));
	return say(t, GOOD, "%s answers at %s", p->to, text);
}

static enum answer subnet(const struct csv_preflight *p, struct text *t)
{
	struct net ip, there, here;
	const json_t *v;
	char text[64];
	size_t i;

	listens(p, text);
	if (!p->here || !parse_net(text, &ip) || !find_address(p->there, &ip, &there))
		return say(t, UNKNOWN, "the migration address of %s is not known", p->to);
	json_array_foreach(json_object_get(p->here, "address"), i, v)
	{
		if (parse_net(json_string_value(v), &here) && same_net(&here, &there, there.prefix))
			return say(t, GOOD, "%s is in the subnet of %s", json_string_value(v), text);
	}
	return say(t, BAD, "no address of this node is in the subnet of %s/%u", text, there.prefix);
}

/* Calls fn for each volume on which the VM has a disk open, until one is not good. */
static enum answer each_volume(const struct csv_preflight *p, struct text *t,
			       enum answer (*fn)(const struct csv_preflight *p, const char *volume, struct text *t))
{
	enum answer a = UNKNOWN;
	const json_t *h;
	size_t i;

	say(t, a, "%s has nothing open on a volume", p->vm);
	json_array_foreach(p->handles, i, h)
	{
		a = fn(p, csv_json_text(h, "volume"), t);
		if (a != GOOD)
			return a;
	}
	return a;
}

static enum answer volume_online(const struct csv_preflight *p, const char *volume, struct text *t)
{
	const json_t *v = csv_json_find(p->volumes, "name", volume);
	char mounted[128];

	if (!v)
		return say(t, UNKNOWN, "the state of %s is not known here", volume);
	if (!csv_json_is(v, "state", "online") && !csv_json_is(v, "state", "redirected") &&
	    !csv_json_is(v, "state", "frozen"))
		return say(t, BAD, "%s is %s on this node", volume, csv_json_text(v, "state"));
	if (!p->there)
		return say(t, UNKNOWN, "%s did not report its volumes", p->to);
	snprintf(mounted, sizeof(mounted), "%s mounted", volume);
	if (!has(p->there, "volume", mounted))
		return say(t, BAD, "%s is not mounted on %s, or has failed there", volume, p->to);
	if (has(p->there, "path_lost", volume))
		return say(t, BAD, "%s is paused on %s, which has lost its path to the LUN", volume, p->to);
	if (has(p->there, "redirected", volume))
		return say(t, GOOD, "%s is redirected on %s, which has lost its own path to the LUN", volume, p->to);
	if (csv_json_is(v, "state", "redirected"))
		return say(t, GOOD, "%s is redirected here, and online on %s", volume, p->to);
	return say(t, GOOD, "%s is online on both", volume);
}

static enum answer volumes(const struct csv_preflight *p, struct text *t)
{
	return each_volume(p, t, volume_online);
}

static enum answer reservations(const struct csv_preflight *p, struct text *t)
{
	const char *name[2] = { csv_json_text(p->node, "name"), p->to };

	for (unsigned i = 0; i < 2; i++) {
		const json_t *r = json_object_get(csv_json_find(p->nodes, "name", name[i]), "pr_registered");

		if (!json_is_boolean(r))
			return say(t, UNKNOWN, "the LUN's reservation keys cannot be read");
		if (json_is_false(r))
			return say(t, BAD, "%s is not registered at the LUN: its writes would be refused", name[i]);
	}
	return say(t, GOOD, "both are registered at the LUN");
}

static enum answer bridges(const struct csv_preflight *p, struct text *t)
{
	size_t n = json_array_size(p->needs.bridges), i;
	const json_t *b;

	if (!n)
		return say(t, GOOD, "the VM has no network card");
	if (!p->there)
		return say(t, UNKNOWN, "%s did not report its bridges", p->to);
	json_array_foreach(p->needs.bridges, i, b)
	{
		if (!has(p->there, "bridge", json_string_value(b)))
			return say(t, BAD, "%s has no bridge %s", p->to, json_string_value(b));
	}
	return say(t, GOOD, "%s has all %zu of the VM's bridges", p->to, n);
}

static enum answer memory(const struct csv_preflight *p, struct text *t)
{
	unsigned long long there = strtoull(csv_fact(p->there, "memory_available"), NULL, 10) >> 20;
	unsigned long long here = strtoull(csv_fact(p->here, "memory_available"), NULL, 10) >> 20;
	unsigned long long wanted = p->needs.memory >> 20, untouched = p->needs.untouched >> 20;

	if (here && untouched >= here)
		return say(t, BAD,
			   "the copy of a VM with a direct disk needs %llu MiB more on this node, and %llu MiB are "
			   "available; first migrate a VM that needs less",
			   untouched, here);
	if (!there)
		return say(t, UNKNOWN, "%s did not report its memory", p->to);
	return say(t, wanted < there ? GOOD : BAD, "the VM needs %llu MiB, and %llu MiB are available on %s", wanted,
		   there, p->to);
}

static enum answer disks(const struct csv_preflight *p, struct text *t)
{
	unsigned n = 0, moved = 0;
	const json_t *h;
	size_t i;

	if (p->elsewhere)
		return say(t, BAD, "the VM runs on %s: run this command there", p->elsewhere);
	if (p->mismatch)
		return say(t, BAD, "%s: %s", p->mismatch->text, p->mismatch->hint);
	if (!p->handles)
		return say(t, UNKNOWN, "csvlockd did not report the VM's open files");
	json_array_foreach(p->handles, i, h)
	{
		if (!csv_json_is(h, "mode", "rw") || csv_json_is(h, "state", "shared"))
			continue;
		if (csv_json_is(h, "state", "revoked")) {
			moved++;
			continue;
		}
		if (!csv_json_is(h, "state", "leased"))
			return say(t, BAD, "%s is %s", csv_json_text(h, "path"), csv_json_text(h, "state"));
		n++;
	}
	if (moved && !n) /* by a migration that was killed, and goes on now */
		return say(t, GOOD, "%u disks have already moved, ahead of the guest", moved);
	if (!n)
		return say(t, BAD, "the VM writes no image on this node");
	return say(t, GOOD, "%u leased here", n);
}

static enum answer luns(const struct csv_preflight *p, struct text *t)
{
	unsigned long there = strtoul(csv_fact(p->there, "luns"), NULL, 10);
	size_t n = json_array_size(p->luns), i;
	const json_t *id;

	if (!n)
		return say(t, p->handles ? GOOD : UNKNOWN, "the VM has no pass-through disk%s",
			   p->handles ? "" : ", as far as is known");
	json_array_foreach(p->luns, i, id)
	{
		if (has(p->there, "lun", json_string_value(id)))
			continue;
		if (!*csv_fact(p->there, "luns") || json_array_size(json_object_get(p->there, "lun")) < there)
			return say(t, UNKNOWN, "%s did not report all its LUNs", p->to);
		return say(t, BAD, "%s does not see the LUN %s", p->to, json_string_value(id));
	}
	return say(t, GOOD, "%s sees all %zu LUNs", p->to, n);
}

static enum answer volume_thawed(const struct csv_preflight *p, const char *volume, struct text *t)
{
	const json_t *v = csv_json_find(p->volumes, "name", volume);

	if (!v)
		return say(t, UNKNOWN, "the state of %s is not known here", volume);
	if (csv_json_is(v, "state", "frozen"))
		return say(t, BAD, "%s is frozen (%s)", volume, csv_json_text(v, "reason"));
	return say(t, GOOD, "%s is not frozen", volume);
}

static enum answer snapshot(const struct csv_preflight *p, struct text *t)
{
	return each_volume(p, t, volume_thawed);
}

/* QEMU's jobs (backup, mirror, commit, snapshot-save) do not migrate, and go on with the disks when the guest stands.
 */
static enum answer backup(const struct csv_preflight *p, struct text *t)
{
	const json_t *job;
	size_t i;

	if (!p->jobs)
		return say(t, UNKNOWN, "QEMU's monitor does not answer");
	json_array_foreach(p->jobs, i, job)
	{
		if (csv_json_is(job, "status", "concluded"))
			continue;
		if (!strncmp(csv_json_text(job, "id"), CSV_MOVE_JOB, strlen(CSV_MOVE_JOB)))
			return say(t, BAD, "csvadm vm move has not finished: wait for it, or run it again");
		return say(t, BAD, "QEMU's %s job %s is %s: wait for it, or cancel it", csv_json_text(job, "type"),
			   csv_json_text(job, "id"), csv_json_text(job, "status"));
	}
	return say(t, GOOD, "QEMU has no job on the disks");
}

static enum answer hardware(const struct csv_preflight *p, struct text *t)
{
	if (*p->needs.mistake)
		return say(t, BAD, "the destination would refuse the definition: %s", p->needs.mistake);
	if (*p->needs.change)
		return say(t, BAD, "%s since the VM started: undo that in the definition, or restart the VM",
			   p->needs.change);
	return say(t, GOOD, "no change of the VM's hardware is known");
}

static const struct {
	const char *name;
	enum answer (*look)(const struct csv_preflight *p, struct text *t);
} checks[] = {
	{ "members", members },
	{ "nodes", nodes },
	{ "processor", processor },
	{ "network", network },
	{ "subnet", subnet },
	{ "volumes", volumes },
	{ "reservations", reservations },
	{ "bridges", bridges },
	{ "memory", memory },
	{ "disks", disks },
	{ "luns", luns },
	{ "snapshot", snapshot },
	{ "backup", backup },
	{ "hardware", hardware },
};

json_t *csv_preflight_judge(const struct csv_preflight *p)
{
	json_t *list = json_array();

	for (unsigned i = 0; i < sizeof(checks) / sizeof(checks[0]); i++) {
		json_t *o = json_object();
		struct text t = { "" };
		enum answer a = checks[i].look(p, &t);

		json_object_set_new(o, "check", json_string(checks[i].name));
		json_object_set_new(o, "ok", a == UNKNOWN ? json_null() : json_boolean(a == GOOD));
		json_object_set_new(o, "text", json_string(t.s));
		json_array_append_new(list, o);
	}
	return list;
}

bool csv_preflight_refuses_volumes(const struct csv_preflight *p)
{
	return volumes(p, &(struct text){ "" }) == BAD;
}

bool csv_preflight_is_check(const char *name, size_t len)
{
	for (unsigned i = 0; i < sizeof(checks) / sizeof(checks[0]); i++) {
		if (strlen(checks[i].name) == len && !strncmp(checks[i].name, name, len))
			return true;
	}
	return false;
}

const char *csv_preflight_nearest_check(const char *name)
{
	struct csv_nearest near = { .word = name };

	for (unsigned i = 0; i < sizeof(checks) / sizeof(checks[0]); i++)
		csv_nearest_offer(&near, checks[i].name);
	return near.best;
}
