/* SPDX-License-Identifier: GPL-2.0-or-later */
#include "tools/csvadm/setup/coroconf.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define MARK "# Managed by csvadm cluster."

/* A walk over the lines, with the syntax of corosync.conf(5): "name {", "key: value", "}" and comments. */
struct walk {
	const char *next;
	char section[256]; /* the open sections, such as "nodelist.node" */
	/* The current line: */
	const char *line;
	size_t length; /* with its line break */
	enum { COMMENT, OPEN, VALUE, CLOSE, MALFORMED } kind;
	char path[512]; /* of the key, or of the section that opens or closes */
	char value[256];
};

static void copy_trimmed(char *to, size_t size, const char *from, const char *end)
{
	while (from < end && isspace((unsigned char)*from))
		from++;
	while (end > from && isspace((unsigned char)end[-1]))
		end--;
	snprintf(to, size, "%.*s", (int)(end - from), from);
}

static void set_path(struct walk *w, const char *text, const char *end)
{
	char name[128];

	copy_trimmed(name, sizeof(name), text, end);
	snprintf(w->path, sizeof(w->path), "%s%s%s", w->section, *w->section ? "." : "", name);
}

static bool next_line(struct walk *w)
{
	char text[512], *mark;

	if (!*w->next)
		return false;
	w->line = w->next;
	w->length = strcspn(w->line, "\n");
	w->length += w->line[w->length] == '\n';
	w->next += w->length;
	copy_trimmed(text, sizeof(text), w->line, w->next);
	*w->path = 0;
	if (!*text || *text == '#') {
		w->kind = COMMENT;
	} else if ((mark = strchr(text, '{'))) {
		w->kind = OPEN;
		set_path(w, text, mark);
		snprintf(w->section, sizeof(w->section), "%.255s", w->path);
	} else if ((mark = strchr(text, ':'))) {
		w->kind = VALUE;
		set_path(w, text, mark);
		copy_trimmed(w->value, sizeof(w->value), mark + 1, mark + strlen(mark));
	} else if (!strcmp(text, "}") && *w->section) {
		w->kind = CLOSE;
		snprintf(w->path, sizeof(w->path), "%s", w->section);
		mark = strrchr(w->section, '.');
		*(mark ? mark : w->section) = 0;
	} else {
		w->kind = MALFORMED;
	}
	return true;
}

static bool at(const struct walk *w, unsigned kind, const char *path)
{
	return w->kind == kind && !strcmp(w->path, path);
}

void csv_coroconf_set_node(struct csv_coro_node *node, const char *key, const char *value)
{
	if (!strcmp(key, "nodeid"))
		node->id = (uint32_t)strtoul(value, NULL, 10);
	else if (!strcmp(key, "name"))
		snprintf(node->name, sizeof(node->name), "%s", value);
	else if (!strncmp(key, "ring", 4) && key[4] >= '0' && key[4] < '0' + CSV_CORO_LINKS &&
		 !strcmp(key + 5, "_addr"))
		snprintf(node->address[key[4] - '0'], sizeof(node->address[0]), "%s", value);
}

void csv_coroconf_set(struct csv_coroconf *conf, const char *key, const char *value)
{
	if (!strcmp(key, "totem.cluster_name"))
		snprintf(conf->cluster, sizeof(conf->cluster), "%.63s", value);
	else if (!strcmp(key, "totem.csvfs_id"))
		conf->has_id = *value && strlen(value) <= CSV_CORO_ID_MAX;
	else if (!strcmp(key, "totem.config_version"))
		conf->version = strtoull(value, NULL, 10);
	else if (!strcmp(key, "totem.crypto_cipher") || !strcmp(key, "totem.crypto_hash"))
		conf->encrypted |= strcmp(value, "none") != 0;
	else if (!strcmp(key, "totem.secauth"))
		conf->encrypted |= !strcmp(value, "on");
	else if (!strcmp(key, "quorum.two_node"))
		conf->two_node = !strcmp(value, "1");
	else if (!strcmp(key, "quorum.auto_tie_breaker"))
		conf->tie_breaker = !strcmp(value, "1");
	else if (!strcmp(key, "quorum.device.model"))
		conf->has_witness = true;
	else if (!strcmp(key, "quorum.device.net.host"))
		snprintf(conf->witness, sizeof(conf->witness), "%.127s", value);
}

bool csv_coroconf_parse(const char *text, struct csv_coroconf *conf)
{
	struct walk w = { .next = text };

	memset(conf, 0, sizeof(*conf));
	while (next_line(&w)) {
		if (w.kind == MALFORMED || (at(&w, OPEN, "nodelist.node") && conf->count == CSV_CORO_NODES))
			return false;
		if (w.kind == COMMENT)
			conf->managed |= !strncmp(w.line, MARK, strlen(MARK));
		else if (at(&w, OPEN, "nodelist.node"))
			conf->count++;
		else if (w.kind == VALUE && !strcmp(w.section, "nodelist.node"))
			csv_coroconf_set_node(&conf->node[conf->count - 1], w.path + strlen("nodelist.node."), w.value);
		else if (w.kind == VALUE)
			csv_coroconf_set(conf, w.path, w.value);
	}
	return !*w.section;
}

bool csv_coroconf_is_sample(const struct csv_coroconf *conf)
{
	return !conf->managed && !strcmp(conf->cluster, "debian") && conf->count == 1 &&
	       !strcmp(conf->node[0].address[0], "127.0.0.1");
}

struct csv_coro_node *csv_coroconf_find(struct csv_coroconf *conf, const char *name)
{
	for (unsigned i = 0; i < conf->count; i++)
		if (!strcmp(conf->node[i].name, name))
			return &conf->node[i];
	return NULL;
}

static void print_node(FILE *out, const struct csv_coro_node *node)
{
	fprintf(out, "    node {\n        nodeid: %" PRIu32 "\n        name: %s\n", node->id, node->name);
	for (int link = 0; link < CSV_CORO_LINKS; link++)
		if (*node->address[link])
			fprintf(out, "        ring%d_addr: %s\n", link, node->address[link]);
	fputs("    }\n", out);
}

char *csv_coroconf_create(const char *cluster, const char *id, const struct csv_coro_node *first)
{
	char *text = NULL;
	size_t size;
	FILE *out = open_memstream(&text, &size);

	if (!out)
		return NULL;
	fprintf(
	    out,
	    MARK
	    " Remove this line to manage the file yourself.\n"
	    "# csvadm keeps your other settings. If you edit the file, raise config_version and copy it to all nodes.\n"
	    "totem {\n    version: 2\n    cluster_name: %s\n    config_version: 1\n    csvfs_id: %s\n"
	    "    transport: knet\n    crypto_cipher: aes256\n    crypto_hash: sha256\n}\nnodelist {\n",
	    cluster, id);
	print_node(out, first);
	fputs("}\nquorum {\n    provider: corosync_votequorum\n}\n"
	      "system {\n    move_to_root_cgroup: no\n    allow_knet_handle_fallback: yes\n}\n"
	      "logging {\n    to_syslog: yes\n}\n",
	      out);
	return fclose(out) ? NULL : text;
}

char *csv_coroconf_change(const char *text, const struct csv_coroconf *conf, const struct csv_coro_node *added)
{
	unsigned nodes = added ? 1 : 0, seen = 0;
	struct walk w = { .next = text };
	bool skipping = false, has_device = false;
	char *result = NULL;
	size_t size;
	FILE *out = open_memstream(&result, &size);

	if (!out)
		return NULL;
	for (unsigned i = 0; i < conf->count; i++)
		nodes += !conf->node[i].removed;
	while (next_line(&w)) {
		if (at(&w, OPEN, "nodelist.node"))
			skipping = conf->node[seen++].removed;
		if (at(&w, CLOSE, "nodelist") && added)
			print_node(out, added);
		if (at(&w, OPEN, "quorum.device")) {
			has_device = true;
			skipping = !conf->has_witness;
		}
		if (at(&w, CLOSE, "quorum") && conf->has_witness && !has_device)
			fprintf(
			    out,
			    "    device {\n        model: net\n        votes: 1\n        net {\n            host: %s\n"
			    "            algorithm: ffsplit\n            tls: off\n        }\n    }\n",
			    conf->witness);
		if (at(&w, CLOSE, "quorum") && nodes == 2 && !conf->tie_breaker && !conf->has_witness)
			fputs("    two_node: 1\n", out);
		/* Without expected_votes, corosync counts the votes of the node list. */
		if (!skipping && !at(&w, VALUE, "quorum.two_node") && !at(&w, VALUE, "quorum.expected_votes") &&
		    !at(&w, VALUE, "totem.config_version"))
			fwrite(w.line, 1, w.length, out);
		if (at(&w, VALUE, "totem.cluster_name"))
			fprintf(out, "    config_version: %" PRIu64 "\n", conf->version + 1);
		if (at(&w, CLOSE, "nodelist.node") || at(&w, CLOSE, "quorum.device"))
			skipping = false;
	}
	return fclose(out) ? NULL : result;
}
