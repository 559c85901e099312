/* SPDX-License-Identifier: GPL-2.0-or-later */
/* csvadm cluster leave and cluster remove. Both can be run again after an interruption. */
#include <stdlib.h>
#include <string.h>

#include "lib/vm/scope.h"
#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/node/vms.h"
#include "tools/csvadm/setup/dlm.h"
#include "tools/csvadm/setup/etc.h"
#include "tools/csvadm/setup/fstab.h"
#include "tools/csvadm/setup/peers.h"
#include "tools/csvadm/setup/services.h"

/* A csvlockd that does not answer is no reason to refuse: every VM has a mounted volume, and those are checked next. */
static enum csv_err refuse_vms(struct csv_call *c)
{
	struct csv_msg_welcome w;
	enum csv_err err = CSV_OK;
	struct csv_client *cl;
	json_t *vms = NULL;
	const char *vm;

	if (!csv_lockd(c, &cl, &w)) {
		csv_vms_find(c, cl, w.node, &vms);
		csv_client_close(cl);
	}
	csv_why_init(&c->why);
	vm = json_object_iter_key(json_object_iter(vms));
	if (vm)
		err = csv_fail(&c->why, CSV_BUSY,
			       csv_scope_is_vm(vm) ? "migrate or stop the VMs with Proxmox"
						   : "run csvadm node drain, or stop the VMs",
			       "the VM %.100s runs on this node", vm);
	json_decref(vms);
	return err;
}

static enum csv_err refuse_in_use(struct csv_call *c)
{
	struct csv_fstab_entry entry;
	enum csv_err err = refuse_vms(c);
	char *fstab = NULL;

	if (!err)
		err = csv_setup_refuse_mounts(c, "volume remove", "leave", &c->why);
	if (!err)
		err = csv_etc_read(CSV_FSTAB, &fstab, NULL, &c->why);
	for (const char *rest = fstab; !err && csv_fstab_next(&rest, &entry);)
		if (entry.csvfs && !csv_has_word(entry.options, "lock=local"))
			err = csv_fail(&c->why, CSV_BUSY, "run csvadm volume remove for it first",
				       CSV_FSTAB " has a volume on %.200s", entry.dir);
	free(fstab);
	return !err && csv_dlm_is_set_up() ? csv_dlm_wait_unused(c) : err;
}

/*
 * The node stops before the others lower the expected votes. Otherwise it could hold quorum together with one of the
 * last two nodes, while two_node gives quorum to the other.
 */
static enum csv_err leave(struct csv_call *c, struct csv_peers *p, bool local_only)
{
	bool managed = p->local.kind == CSV_SETUP_MANAGED, shared = managed && !local_only;
	struct csv_coro_node *self;
	enum csv_err err = refuse_in_use(c);

	if (!err && shared)
		err = csv_peers_consider(p, p->local.text, p->local.keys.corosync);
	if (!err)
		err = shared ? csv_peers_lock(p, NULL) : csv_etc_lock(&p->local_lock, &c->why);
	if (!err)
		err = refuse_in_use(c); /* again, under the lock */
	if (!err)
		err = csv_service_stop(c, CSV_LOCKD);
	if (!err)
		err = csv_dlm_take_down(c);
	if (!err && managed && p->local.file.has_witness && !csv_service_check_qdevice(NULL))
		err = csv_service_stop(c, CSV_QDEVICE);
	if (!err && managed)
		err = csv_service_stop(c, CSV_COROSYNC);
	self = shared ? csv_setup_self(&p->conf) : NULL;
	if (!err && self && p->conf.count > 1) {
		self->removed = true;
		err = csv_peers_change(p, NULL);
	}
	if (!err && shared)
		err = csv_peers_write(p);
	if (!err && shared)
		err = csv_peers_reload(p);
	return err ? err : csv_setup_erase(&p->local, &c->why);
}

enum csv_err csv_cmd_cluster_leave(struct csv_call *c)
{
	struct csv_peers *p;
	enum csv_err err;

	err = csv_peers_open(c, &p);
	if (!err && p->local.kind == CSV_SETUP_NONE)
		csv_warning(c, "this node is not in a cluster");
	else if (!err)
		err = leave(c, p, csv_flag(c, "--local"));
	if (!err) {
		c->result = json_object();
		csv_out_str(c->result, "left",
			    p->local.kind == CSV_SETUP_MANAGED	 ? p->local.file.cluster
			    : p->local.kind == CSV_SETUP_FOREIGN ? p->local.live.conf.cluster
								 : NULL);
	}
	if (!err && p->local.kind == CSV_SETUP_FOREIGN)
		csv_warning(c, "csvadm does not manage this corosync cluster, so the node is still a member of it");
	csv_peers_close(p);
	return err;
}

static enum csv_err refuse_removal(struct csv_call *c, struct csv_setup *s, char *const names[])
{
	if (s->kind != CSV_SETUP_MANAGED)
		return csv_fail(
		    &c->why, s->kind == CSV_SETUP_NONE ? CSV_NOCLUSTER : CSV_FOREIGN,
		    s->kind == CSV_SETUP_NONE
			? "run the command on a node of a cluster that csvadm cluster init has made"
			: "use the tools that made the cluster, such as pvecm delnode or pcs cluster node remove",
		    "csvadm does not manage this node's corosync configuration");
	if (!s->live.quorate)
		return csv_fail(&c->why, CSV_NOQUORUM,
				"make sure that the missing nodes are off, and lower the expected votes with "
				"corosync-quorumtool -e",
				"this node has no quorum");
	for (; *names; names++) {
		const struct csv_coro_node *node = csv_coroconf_find(&s->live.conf, *names);

		if (!node && !csv_coroconf_find(&s->file, *names))
			return csv_fail(&c->why, CSV_NOENT, "see csvadm node list", "the cluster has no node %.100s",
					*names);
		if (node && s->live.member[node - s->live.conf.node])
			return csv_fail(&c->why, CSV_BUSY, "run csvadm cluster leave on that node instead",
					"node %s is online", node->name);
	}
	return CSV_OK;
}

static enum csv_err remove_nodes(struct csv_call *c, struct csv_peers *p, char *const names[])
{
	enum csv_err err = refuse_removal(c, &p->local, names);

	if (!err)
		err = csv_peers_consider(p, p->local.text, p->local.keys.corosync);
	if (!err)
		err = csv_peers_lock(p, names);
	if (!err)
		err = refuse_removal(c, &p->local, names); /* again, under the locks */
	if (err)
		return err;
	for (; *names; names++) {
		struct csv_coro_node *node = csv_coroconf_find(&p->conf, *names);

		if (node)
			node->removed = true;
	}
	err = csv_peers_change(p, NULL);
	if (!err)
		err = csv_peers_write(p);
	if (!err)
		err = csv_etc_write(CSV_COROSYNC_CONF, p->text, strlen(p->text), CSV_ETC_KEEP_MODE, &c->why);
	if (!err)
		err = csv_peers_reload(p);
	return err ? err : csv_setup_report(c);
}

enum csv_err csv_cmd_cluster_remove(struct csv_call *c)
{
	char *names[CSV_CORO_NODES + 1] = { 0 };
	struct csv_peers *p;
	enum csv_err err;

	if (c->argc - 1 > CSV_CORO_NODES)
		return csv_usage(c, "a cluster has at most %d nodes", CSV_CORO_NODES);
	memcpy(names, c->argv + 1, (size_t)(c->argc - 1) * sizeof(names[0]));
	err = csv_peers_open(c, &p);
	if (!err)
		err = remove_nodes(c, p, names);
	csv_peers_close(p);
	return err;
}
