/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The global options and the first part of the table of commands, which is in the order of the help. */
#include "tools/csvadm/commands.h"

#include "tools/csvadm/csvadm.h"

/* clang-format off */
const struct csv_option csv_global_options[] = {
	{ "json", 'j', NULL, "Print the result, or the error, as one JSON object.", CSV_OPTION_SHORT },
	{ "config", 'c', "FILE", "Read this file instead of /etc/csvfs/csvfs.conf.", CSV_OPTION_SHORT },
	{ "run-dir", 'r', "DIR", "Look for csvlockd's socket here instead of in /run/csvfs.", CSV_OPTION_SHORT },
	{ "timeout", 't', "SECONDS", "Wait this long for an answer (default 60).", CSV_OPTION_SHORT },
	{ "help", 'h', NULL, "Show the help and exit.", CSV_OPTION_SHORT },
	{ "version", 'V', NULL, "Show the version and exit.", CSV_OPTION_SHORT },
	{ 0 },
};

const struct csv_command csv_commands[] = {
	/* ---- state and monitoring ---- */
	{
		.heading = "State and monitoring",
		.name = "status",
		.daily = true,
		.summary = "Show the cluster, and the volumes of this node",
		.details = "The node's version is that of the running csvlockd, and a volume's version is that of the "
			   "csvfs that serves it. Version 0.2.0 and older ones do not report their version.",
		.example = "csvadm status\n"
			   "csvadm status --json",
		.run = csv_cmd_status,
	},
	{
		.name = "top",
		.daily = true,
		.summary = "Show IOPS, throughput and latency for each VM and disk",
		.details = "The columns are reads, writes and flushes per second, MiB read and written per second, "
			   "their mean latency in milliseconds, and pending requests. They cover this node only.\n"
			   "On a terminal, the report refreshes until you press q. In a pipe or with --json, it is "
			   "printed once unless you give --interval or --count. Each JSON report is one line.",
		.options = CSV_OPTIONS(
			{ "interval", 'i', "SECONDS", "Report after this time, from 0.1 to 3600 (default 1).",
			  CSV_OPTION_SHORT },
			{ "count", 'n', "N", "Stop after this many reports.", CSV_OPTION_SHORT }),
		.example = "csvadm top\n"
			   "csvadm top --json --interval 5 --count 12",
		.run = csv_cmd_top,
	},
	{
		.name = "metrics",
		.summary = "Print this node's metrics for Prometheus",
		.details = "The metrics cover volume states, space, I/O, lock waits, recoveries and migrations. If "
			   "csvlockd or a volume is down, the command reports that in the metrics and succeeds.",
		.options = CSV_OPTIONS(
			{ "output", 'o', "FILE", "Replace this file atomically, for node_exporter's textfile collector. "
			  "Everybody may read the file.", CSV_OPTION_SHORT }),
		.example = "csvadm metrics\n"
			   "csvadm metrics --output /var/lib/prometheus/node-exporter/csvfs.prom",
		.run = csv_cmd_metrics,
	},

	/* ---- cluster and nodes ---- */
	{
		.heading = "Cluster and nodes",
		.name = "node list",
		.summary = "List the nodes of the cluster",
		.details = "A node's state is member, recovering or out. Its version is that of its running csvlockd. The "
			   "version is unknown if the node is out, or if that node or this one runs 0.2.0 or older.",
		.example = "csvadm node list",
		.run = csv_cmd_node_list,
	},
	{
		.name = "node drain",
		.daily = true,
		.operands = "[NODE]",
		.summary = "Move all VMs off this node and block new ones",
		.details = "Each VM goes to the node with the most available memory that can run it. The node stays "
			   "drained, also after a reboot, until you run csvadm node undrain. NODE, if given, must be "
			   "this node.",
		.example = "csvadm node drain",
		.run = csv_cmd_node_drain,
	},
	{
		.name = "node undrain",
		.daily = true,
		.operands = "[NODE]",
		.summary = "Allow VMs on this node again",
		.details = "VMs that were moved away do not come back by themselves. NODE, if given, must be this node.",
		.example = "csvadm node undrain",
		.run = csv_cmd_node_undrain,
	},
	{
		.name = "node fence",
		.operands = "NODE",
		.summary = "Cut a node off from its volumes and recover them",
		.details = "The VMs on that node lose access to their disks. Exit code 6 means that the recovery is "
			   "still running.",
		.options = CSV_OPTIONS({ "yes", 'y', NULL, "Do not ask for confirmation." }),
		.example = "csvadm node fence n3 --yes",
		.run = csv_cmd_node_fence,
	},
	{
		.name = "node rejoin",
		.summary = "Mount this node's fenced or failed volumes again",
		.details = "It applies to the volumes that csvadm status shows as fenced, failed or down. Stop the VMs "
			   "that use them first. A node mounts a fenced volume again by itself once nothing uses it; this "
			   "command does not wait for that.",
		.example = "csvadm node rejoin",
		.run = csv_cmd_node_rejoin,
	},
	{
		.name = "node reload",
		.operands = "[VOLUME...]",
		.summary = "Switch to the installed version while VMs run",
		.details = "The command replaces csvlockd and the csvfs of every mount by the programs that are installed "
			   "beside csvadm. Mounts, open files, leases and locks stay, and I/O pauses briefly. If you name "
			   "volumes, it replaces only their csvfs.\n"
			   "It changes nothing while a VM migrates, a checkpoint changes, or a volume is not online. If a "
			   "new program cannot start, the old one continues. A mount of version 0.1.0 keeps running, "
			   "and is listed as needing a drain.",
		.example = "csvadm node reload",
		.run = csv_cmd_node_reload,
	},
	{
		.name = "node answer",
		.operands = "TOPIC",
		.summary = "Answer another node's question about VMs (internal)",
		.details = "csvlockd runs this command when a vm command on another node needs it.",
		.example = "csvadm node answer domains",
		.run = csv_cmd_node_answer,
	},
	{
		.name = "cluster init",
		.operands = "[NAME]",
		.summary = "Create a cluster, or adopt an existing one",
		.details = "The command writes corosync's configuration and key, the migration address and the TLS key "
			   "for migrations. It starts corosync and csvlockd, and enables them at boot.\n"
			   "If the node already belongs to a corosync cluster, the command adopts it and changes nothing "
			   "in corosync. NAME is then optional. It is safe to run the command again.",
		.options = CSV_OPTIONS(
			{ "address", 'a', "ADDRESS", "This node's address for cluster traffic. The default is the "
			  "address of its name, or its only address." },
			{ "migration-address", 'm', "ADDRESS", "This node's address for migrations. The default is "
			  "the cluster address." },
			{ "name", 'n', "NAME", "This node's name. The default is the host name up to the first dot." },
			{ "lock", 'l', "cpg|dlm", "Who grants locks: csvlockd itself, which is the default, or the "
			  "kernel's DLM. For dlm, the command configures and starts dlm_controld, and nodes that join "
			  "do the same. To change an existing cluster, run it on each node." }),
		.example = "csvadm cluster init hv\n"
			   "csvadm cluster init hv --address 10.0.2.1 --migration-address 10.0.3.1",
		.run = csv_cmd_cluster_init,
	},
	{
		.name = "cluster join",
		.operands = "HOST",
		.summary = "Add this node to the cluster that HOST belongs to",
		.details = "The command logs in to each node as root by ssh. It fetches the keys, adds this node to every "
			   "node list, and starts corosync and csvlockd. All nodes must be online, and their volumes "
			   "can stay mounted. If the command is interrupted, run it again.\n"
			   "In an adopted cluster, it leaves corosync alone. The node also gets the DLM if HOST was set "
			   "up with --lock dlm, and the volumes that were added with --open-iscsi.",
		.options = CSV_OPTIONS(
			{ "address", 'a', "ADDRESS", "This node's address for cluster traffic. The default is the "
			  "one that leads to the other nodes." },
			{ "migration-address", 'm', "ADDRESS", "This node's address for migrations. The default is "
			  "the one that leads to HOST's migration address." },
			{ "name", 'n', "NAME", "This node's name. The default is the host name up to the first dot." },
			{ "yes", 'y', NULL, "Do not ask before changing settings of open-iscsi or multipath." }),
		.example = "csvadm cluster join n1",
		.run = csv_cmd_cluster_join,
	},
	{
		.name = "cluster leave",
		.summary = "Take this node out of its cluster",
		.details = "The node must have no VMs and no volumes. The command stops and disables corosync, "
			   "csvlockd and a DLM that csvadm has set up, updates the other nodes by ssh, and deletes the "
			   "keys here. In an adopted cluster it leaves corosync alone. "
			   "If the command is interrupted, run it again.",
		.options = CSV_OPTIONS({ "local", 'l', NULL, "Do not contact the other nodes. Run csvadm cluster remove "
					 "on one of them afterwards." }),
		.example = "csvadm cluster leave",
		.run = csv_cmd_cluster_leave,
	},
	{
		.name = "cluster remove",
		.operands = "NODE...",
		.summary = "Remove nodes that are gone for good",
		.details = "Run it on any remaining node, and name all nodes that are offline. It updates the others by "
			   "ssh. A node that still works uses csvadm cluster leave instead.",
		.example = "csvadm cluster remove n3",
		.run = csv_cmd_cluster_remove,
	},
	{
		.name = "cluster witness",
		.operands = "add|remove [HOST]",
		.summary = "Add or remove a third vote for a pair of nodes",
		.details = "HOST is a machine outside the cluster that runs corosync-qnetd. With its vote, half of the "
			   "nodes keep quorum and can boot without the others. Every node needs corosync-qdevice, and must "
			   "be online. The command updates all nodes by ssh. If it is interrupted, run it again.",
		.example = "csvadm cluster witness add 10.0.2.3\n"
			   "csvadm cluster witness remove",
		.run = csv_cmd_cluster_witness,
	},
	{
		.name = "cluster peer",
		.summary = "Answer another node's cluster command (internal)",
		.details = "The other cluster commands run this command on the other nodes through ssh.",
		.example = "csvadm cluster peer",
		.run = csv_cmd_cluster_peer,
	},
	{
		.name = "doctor",
		.daily = true,
		.operands = "[LUN...]",
		.summary = "Check this node's setup and say how to fix it",
		.details = "The command checks the node, the cluster, the volumes with their LUNs, and libvirt. It also "
			   "checks each LUN that you name. It changes nothing. The exit code is 1 if it finds an error, "
			   "and 0 if it finds only warnings.",
		.example = "csvadm doctor\n"
			   "csvadm doctor " CSV_EXAMPLE_LUN,
		.run = csv_cmd_doctor,
		.only_reads = true,
	},
	{
		.name = "report",
		.summary = "Collect what a bug report needs, without secrets",
		.details = "The report is text. It has the versions, the state of the cluster and its VMs, doctor's "
			   "findings, the configuration and the ends of the logs. It has no keys, no passwords and nothing "
			   "from inside a disk. It does have addresses and the names of nodes, VMs and files.",
		.example = "csvadm report",
		.run = csv_cmd_report,
	},
	{ .next = csv_volume_commands },
};
/* clang-format on */
