/* SPDX-License-Identifier: GPL-2.0-or-later */
/* This node's part of a cluster's setup: corosync.conf, the two keys, and [migration] in csvfs.conf. */
#ifndef CSV_TOOLS_SETUP_NODE_H
#define CSV_TOOLS_SETUP_NODE_H

#include "lib/vm/tls.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/corosync.h"
#include "tools/csvadm/setup/settings.h"

#define CSV_COROSYNC_CONF "/etc/corosync/corosync.conf"
#define CSV_COROSYNC_KEY "/etc/corosync/authkey"

/* What all nodes share. An empty string stands for a missing file. */
struct csv_cluster_keys {
	char corosync[2 * 4096 + 1]; /* authkey in hex */
	char tls[1024];              /* the text of keys.psk */
};

enum csv_setup_kind {
	CSV_SETUP_NONE,    /* no corosync configuration, or Debian's sample */
	CSV_SETUP_MANAGED, /* made by cluster init or cluster join */
	CSV_SETUP_FOREIGN, /* made by someone else: csvadm never changes it */
};

struct csv_setup {
	enum csv_setup_kind kind;
	char *text;               /* of corosync.conf, or NULL */
	struct csv_coroconf file; /* that text, parsed */
	struct csv_corosync live;
	struct csv_cluster_keys keys; /* corosync's only if MANAGED */
	struct csv_migration_conf migration;
};

/*
 * Needs root. Fills *s, which must be zeroed or loaded before. The caller frees s->text.
 * TIMEOUT: corosync does not answer, and only s->live is missing.
 */
enum csv_err csv_setup_load(struct csv_setup *s, struct csv_why *why);
/* INVAL: this text of corosync.conf cannot travel to other nodes, because JSON holds only UTF-8. */
enum csv_err csv_setup_check_utf8(const char *text, struct csv_why *why);
/* The entry of a node list that has an address of this node, or NULL. */
struct csv_coro_node *csv_setup_self(struct csv_coroconf *conf);
/* Fills the keys that are empty with random ones. */
void csv_setup_make_keys(struct csv_cluster_keys *keys);
/* A new cluster's id, by which mounts tell it from another cluster of the same name. */
#define CSV_SETUP_ID_SIZE 33
void csv_setup_make_id(char id[CSV_SETUP_ID_SIZE]);

/* Writes the keys, and last corosync.conf, which makes the node MANAGED. It keeps copies of what a NONE node had. */
enum csv_err csv_setup_write_cluster(const struct csv_setup *old, const char *text, const struct csv_cluster_keys *keys,
				     struct csv_why *why);
/* Writes the TLS key and [migration]. */
enum csv_err csv_setup_write_migration(const struct csv_migration_conf *m, const char *key, struct csv_why *why);
/* Undoes both, corosync.conf last. For a FOREIGN node it undoes only the second. */
enum csv_err csv_setup_erase(const struct csv_setup *s, struct csv_why *why);

/* BUSY if a volume of a cluster is mounted. The hint is "run csvadm VERB DIR before you ACTION". */
enum csv_err csv_setup_refuse_mounts(struct csv_call *c, const char *verb, const char *action, struct csv_why *why);
/*
 * Starts corosync unless the node is FOREIGN, and csvlockd. `old` is the setup before the command changed it. `version` is
 * the config_version that corosync must run with, or 0 for any.
 */
enum csv_err csv_setup_start(struct csv_call *c, const struct csv_setup *old, uint64_t version);
/* Sets the command's result from the running corosync. */
enum csv_err csv_setup_report(struct csv_call *c);

#endif
