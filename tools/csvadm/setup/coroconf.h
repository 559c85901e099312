/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * The text of corosync.conf. A change touches only the node list, the quorum device, two_node, expected_votes and
 * config_version, so an administrator's own settings and comments survive. Nothing here does I/O.
 */
#ifndef CSV_TOOLS_SETUP_COROCONF_H
#define CSV_TOOLS_SETUP_COROCONF_H

#include <stdint.h>

#define CSV_CORO_NODES 64
#define CSV_CORO_LINKS 8
#define CSV_CORO_ID_MAX 32
#define CSV_CORO_NAME_SIZE 64
#define CSV_CORO_ADDRESS_SIZE 128

struct csv_coro_node {
	uint32_t id;
	char name[CSV_CORO_NAME_SIZE];
	char address[CSV_CORO_LINKS][CSV_CORO_ADDRESS_SIZE]; /* by link number; empty: no such link */
	bool removed;                                        /* set by the caller, for csv_coroconf_change() */
};

struct csv_coroconf {
	char cluster[CSV_CORO_NAME_SIZE];
	uint64_t version; /* totem.config_version */
	bool managed;     /* it has the comment by which csvadm knows its own file */
	bool has_id;      /* a totem.csvfs_id that csvlockd accepts */
	bool two_node;
	bool tie_breaker; /* auto_tie_breaker, which excludes two_node */
	bool has_witness; /* a quorum device, which does too; the caller may change it for csv_coroconf_change() */
	char witness[CSV_CORO_ADDRESS_SIZE]; /* its host */
	bool encrypted;
	unsigned count;
	struct csv_coro_node node[CSV_CORO_NODES]; /* in the order of the file */
};

/* False: the text is malformed, or lists too many nodes. */
bool csv_coroconf_parse(const char *text, struct csv_coroconf *conf);
/* Takes one key as cmap names it, such as "totem.cluster_name". A node's key, such as "name", goes to the next function. */
void csv_coroconf_set(struct csv_coroconf *conf, const char *key, const char *value);
void csv_coroconf_set_node(struct csv_coro_node *node, const char *key, const char *value);
/* Whether this is the one-node example on the loopback address that Debian's package installs and starts. */
bool csv_coroconf_is_sample(const struct csv_coroconf *conf);
/* NULL: no node has that name. */
struct csv_coro_node *csv_coroconf_find(struct csv_coroconf *conf, const char *name);

/* The text for a new cluster of one node. The caller frees it. NULL: out of memory. */
char *csv_coroconf_create(const char *cluster, const char *id, const struct csv_coro_node *first);
/* The next version of `text`, which was parsed into `conf`: without the removed nodes, and with `added` unless NULL. */
char *csv_coroconf_change(const char *text, const struct csv_coroconf *conf, const struct csv_coro_node *added);

#endif
