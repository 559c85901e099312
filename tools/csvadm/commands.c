/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The table of commands, in the order of the help. commands.h explains the fields. */
#include "tools/csvadm/commands.h"

#include "tools/csvadm/csvadm.h"
#include "tools/csvadm/setup/setup.h"

#define FSCK_USAGE 16 /* fsck(8) */
#define LUN "iscsi://10.0.0.5/iqn.2026-01.com.example:store/1"
#define HANDOFF_ID "5f0c1d2e3a4b5c6d7e8f90a1b2c3d4e5"

/* clang-format off */
#define VHD_LAYOUT \
	{ "block-size", 'b', "SIZE", "The unit in which the file grows: a power of two up to 256M, and at least 1M " \
	  "for a VHDX. The default is Hyper-V's." }, \
	{ "logical-sector-size", 'l', "512|4096", "The sector size that the guest sees. Only a VHDX can have 4096." }, \
	{ "physical-sector-size", 'y', "512|4096", "The physical sector size that a VHDX reports." }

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
		.summary = "Show the state of this node and its volumes",
		.details = "The node's version is that of the running csvlockd, and a volume's version is that of the "
			   "csvfs that serves it. Version 0.2.0 and older ones do not report their version.",
		.example = "csvadm status\n"
			   "csvadm status --json",
		.run = csv_cmd_status,
	},
	{
		.name = "top",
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
			   "that use them first.",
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
			{ "name", 'n', "NAME", "This node's name. The default is the host name up to the first dot." }),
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
			   "In an adopted cluster, it only fetches the TLS key and starts csvlockd.",
		.options = CSV_OPTIONS(
			{ "address", 'a', "ADDRESS", "This node's address for cluster traffic. The default is the "
			  "one that leads to the other nodes." },
			{ "migration-address", 'm', "ADDRESS", "This node's address for migrations. The default is "
			  "the one that leads to HOST's migration address." },
			{ "name", 'n', "NAME", "This node's name. The default is the host name up to the first dot." }),
		.example = "csvadm cluster join n1",
		.run = csv_cmd_cluster_join,
	},
	{
		.name = "cluster leave",
		.summary = "Take this node out of its cluster",
		.details = "The node must have no VMs and no volumes. The command stops and disables corosync and "
			   "csvlockd, updates the other nodes by ssh, and deletes the keys here. In an adopted cluster it "
			   "leaves corosync alone. If the command is interrupted, run it again.",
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
		.name = "cluster peer",
		.summary = "Answer another node's cluster command (internal)",
		.details = "cluster join, leave and remove run this command on the other nodes through ssh.",
		.example = "csvadm cluster peer",
		.run = csv_cmd_cluster_peer,
	},
	{
		.name = "doctor",
		.operands = "[LUN...]",
		.summary = "Check this node's setup and say how to fix it",
		.details = "The command checks the node, the cluster, the volumes with their LUNs, and libvirt. It also "
			   "checks each LUN that you name. It changes nothing. The exit code is 1 if it finds an error, "
			   "and 0 if it finds only warnings.",
		.example = "csvadm doctor\n"
			   "csvadm doctor " LUN,
		.run = csv_cmd_doctor,
	},

	/* ---- creating and mounting volumes ---- */
	{
		.heading = "Creating and mounting volumes",
		.name = "lun check",
		.operands = "LUN",
		.summary = "Test whether a LUN is fit for a volume",
		.options = CSV_OPTIONS(
			{ "destructive", 'd', NULL, "Accept a LUN with foreign content, and test discard on its "
			  "last MiB. The data there is lost." },
			{ "takeover", 't', NULL, "Remove the reservation keys of a check that was killed." }),
		.example = "csvadm lun check " LUN,
		.run = csv_cmd_lun_check,
	},
	{
		.name = "format",
		.operands = "LUN",
		.summary = "Create a volume on a LUN",
		.options = CSV_OPTIONS(
			{ "name", 'n', "NAME", "The name of the volume.", CSV_OPTION_REQUIRED },
			{ "cluster", 'c', "CLUSTER", "The cluster that may mount it: the cluster_name in corosync.conf. "
			  "Without this option, the volume is for one node alone." },
			{ "slots", 's', "COUNT", "How many nodes can mount it at once (default 16, at most 64)." },
			{ "journal", 'j', "SIZE", "The size of each node's journal (default 64M)." },
			{ "force", 'f', NULL, "Overwrite what is on the LUN. A LUN with csvfs's reservation keys is still "
			  "refused, because a node may have it mounted." },
			{ "takeover", 't', NULL, "Remove those keys. Make sure first that no node has the LUN mounted." },
			{ "no-check", 'C', NULL, "Do not run lun check first. With --cluster, a LUN that fails it is otherwise "
			  "refused." }),
		.example = "csvadm format " LUN " --name vol1 --cluster hv",
		.run = csv_cmd_format,
	},
	{
		.name = "volume add",
		.operands = "LUN DIR",
		.summary = "Mount a volume on this node, now and at every boot",
		.details = "The command creates DIR, writes the volume's line in /etc/fstab, and mounts it. A kernel disk "
			   "is entered by its name in /dev/disk/by-id. It is safe to run the command again.",
		.options = CSV_OPTIONS(
			{ "options", 'o', "OPTION,...", "Mount options, such as path_timeout=60. _netdev and nofail are "
			  "always added.", CSV_OPTION_SHORT | CSV_OPTION_LIST }),
		.example = "csvadm volume add " LUN " /csv/vol1",
		.run = csv_cmd_volume_add,
	},
	{
		.name = "volume remove",
		.operands = "VOLUME",
		.summary = "Unmount a volume and stop mounting it at boot",
		.details = "The volume's data and the other nodes are not affected. Name a volume that is not mounted by "
			   "its directory or LUN.",
		.example = "csvadm volume remove /csv/vol1",
		.run = csv_cmd_volume_remove,
	},
	{
		.name = "mount",
		.operands = "LUN DIR",
		.summary = "Mount a volume on this node",
		.options = CSV_OPTIONS(
			{ "options", 'o', "OPTION,...", "Mount options, such as lock=local, ro or path_timeout=60. "
			  "mount.csvfs(8) lists them all.", CSV_OPTION_SHORT | CSV_OPTION_LIST }),
		.example = "csvadm mount " LUN " /csv/vol1\n"
			   "csvadm mount vol1.img /mnt -o lock=local -o ro",
		.run = csv_cmd_mount,
	},
	{
		.name = "umount",
		.operands = "VOLUME",
		.summary = "Unmount a volume on this node",
		.details = "The command waits until csvfs has ended. Exit code 1 means that the volume is unmounted, but "
			   "that another node or the next mount must replay its journal. A directory inside the volume "
			   "is refused, because it may be another volume's mount point.",
		.example = "csvadm umount vol1\n"
			   "csvadm umount /csv/vol1",
		.run = csv_cmd_umount,
	},

	/* ---- managing volumes ---- */
	{
		.heading = "Managing volumes",
		.name = "volume list",
		.summary = "List the volumes that are mounted on this node",
		.example = "csvadm volume list",
		.run = csv_cmd_volume_list,
	},
	{
		.name = "volume info",
		.operands = "VOLUME|LUN",
		.summary = "Show a volume's size, features and slots",
		.example = "csvadm volume info vol1",
		.run = csv_cmd_volume_info,
	},
	{
		.name = "volume label",
		.operands = "VOLUME|LUN NAME",
		.summary = "Rename a volume",
		.details = "Give a LUN only if no node has it mounted.",
		.example = "csvadm volume label vol1 fast1",
		.run = csv_cmd_volume_label,
	},
	{
		.name = "volume grow",
		.operands = "VOLUME|LUN",
		.summary = "Extend a volume to the size of its LUN",
		.details = "Enlarge the LUN on the array first. Give a LUN only if no node has it mounted.",
		.example = "csvadm volume grow vol1",
		.run = csv_cmd_volume_grow,
	},
	{
		.name = "volume slots",
		.operands = "VOLUME|LUN",
		.summary = "Let more nodes mount a volume",
		.details = "Each node that mounts a volume needs one slot. Give a LUN only if no node has it mounted.",
		.options = CSV_OPTIONS({ "add", 'a', "COUNT", "The number of slots to add.", CSV_OPTION_REQUIRED }),
		.example = "csvadm volume slots vol1 --add 4",
		.run = csv_cmd_volume_slots,
	},
	{
		.name = "volume freeze",
		.operands = "VOLUME",
		.summary = "Pause writes on all nodes, for a snapshot of the LUN",
		.details = "Take the snapshot on the array, then run csvadm volume thaw on the same node.",
		.options = CSV_OPTIONS(
			{ "timeout", 't', "SECONDS", "Thaw automatically after this time (default 60, at most 3600). Before "
			  "the word volume, --timeout is the global option." }),
		.example = "csvadm volume freeze vol1 --timeout 30",
		.run = csv_cmd_volume_freeze,
	},
	{
		.name = "volume thaw",
		.operands = "VOLUME",
		.summary = "Resume writes after a freeze",
		.details = "Exit code 6 means that the freeze had already ended, so the snapshot may be inconsistent.",
		.example = "csvadm volume thaw vol1",
		.run = csv_cmd_volume_thaw,
	},
	{
		.name = "volume sync",
		.operands = "VOLUME",
		.summary = "Wait until this node's writes are durable",
		.details = "On many kernels, sync(1) without a file name does not wait for a csvfs volume. "
			   "This command always does. It does not cover the writes of other nodes.",
		.example = "csvadm volume sync vol1",
		.run = csv_cmd_volume_sync,
	},
	{
		.name = "volume new-uuid",
		.operands = "LUN",
		.summary = "Turn a copy of a LUN into a separate volume",
		.details = "The copy gets a new UUID, and its slots and leases are freed. No node may have it mounted.",
		.example = "csvadm volume new-uuid /dev/mapper/snapshot1",
		.run = csv_cmd_volume_new_uuid,
	},
	{
		.name = "check",
		.operands = "VOLUME|LUN",
		.summary = "Check a volume for damage, or repair it",
		.details = "Without --repair, nothing is written. The exit codes are those of fsck(8): 0 clean, 1 errors "
			   "corrected, 4 errors left, 8 operational error, 16 wrong usage.",
		.options = CSV_OPTIONS(
			{ "repair", 'R', NULL, "Fix what the check finds. No node may have the volume mounted." },
			{ "online", 'o', NULL, "Check a volume that is in use." },
			{ "progress-fd", 'C', "FD", "Write lines of the form PASS CUR MAX LUN to this file descriptor, as "
			  "e2fsck does. The passes are 1 journals, 2 groups, 3 metadata, 4 directories and 5 space." }),
		.example = "csvadm check --online vol1\n"
			   "csvadm check --repair " LUN,
		.run = csv_cmd_check,
		.usage_exit = FSCK_USAGE,
	},

	/* ---- virtual machines ---- */
	{
		.heading = "Virtual machines",
		.name = "migrate",
		.operands = "VM",
		.summary = "Move a running VM to another node",
		.details = "Run it on the node where the VM runs. Exit code 2 means that a check failed and nothing was "
			   "started. Exit code 10 means that the VM stayed here.",
		.options = CSV_OPTIONS(
			{ "to", 't', "NODE", "The destination.", CSV_OPTION_REQUIRED },
			{ "check", 'c', NULL, "Print all checks, and do nothing else." },
			{ "dry-run", 'n', NULL, "Also prepare the handoff and start the incoming QEMU, and then undo both. "
			  "csvadm handoff status lists the attempt as kept." },
			{ "override", 'o', "CHECK,...", "Continue although these checks fail.", CSV_OPTION_LIST },
			{ "max-blackout", 'b', "MS", "Cancel if the guest would pause for more than this many milliseconds." },
			{ "bandwidth", 'w', "SIZE", "Send at most this many bytes per second, such as 500M. 0 means the link's "
			  "speed, which is the default unless csvfs.conf sets a limit." },
			{ "uri", 'u', "tcp:IP", "Use this address of the destination instead of its migration address." },
			{ "definition", 'd', "FILE", "Use this definition instead of the one that started the VM." }),
		.example = "csvadm migrate web1 --to n2\n"
			   "csvadm migrate web1 --to n2 --check",
		.run = csv_cmd_migrate,
	},
	{
		.name = "migrate history",
		.summary = "List the migrations that started on this node",
		.options = CSV_OPTIONS({ "vm", 'v', "VM", "List only the migrations of this VM." }),
		.example = "csvadm migrate history --vm web1",
		.run = csv_cmd_migrate_history,
	},
	{
		.name = "vm create",
		.operands = "NAME",
		.summary = "Define a VM, and create or import its disks",
		.details = "The definition is written to vms/NAME/NAME.ini on the volume. No file is ever overwritten, and "
			   "the VM is not started.\n"
			   "The options for disks, CDs and bridges can be repeated. The guest tries to boot the disks in the "
			   "given order, and then the CDs.",
		.options = CSV_OPTIONS(
			{ "import", 'i', "FILE", "Copy a disk image to the volume: a VHD or VHDX with its parents, or "
			  "any format that qemu-img reads." },
			{ "disk", 'd', "FILE", "Use a raw, qcow2, VHD or VHDX image that is already on the volume." },
			{ "template", 't', "FILE", "Create a differencing disk whose parent is this VHD or VHDX on the "
			  "volume. The parent must not be written afterwards." },
			{ "size", 's', "SIZE", "Create an empty disk of this size." },
			{ "iso", 'o', "FILE", "Attach an ISO image that is on the volume as a CD." },
			{ "bridge", 'b', "BRIDGE", "Add a network card on this bridge." },
			{ "memory", 'm', "SIZE", "The guest's memory (default 1G). A plain number means MiB." },
			{ "cpus", 'p', "N", "The number of processors (default 1)." },
			{ "vnc", 'n', NULL, "Add a VNC display on a local socket that only root can use." },
			{ "accel", 'a', "kvm|tcg", "Use KVM or emulation. The default is KVM if a test guest runs with it." },
			{ "volume", 'v', "VOLUME", "Where to create the VM. The default is the volume of the first --disk, "
			  "--template or --iso, or the only volume." }),
		.example = "csvadm vm create web1 --import debian.qcow2 --memory 2G --bridge br0\n"
			   "csvadm vm create db1 --size 20G --iso /csv/vol1/debian.iso --vnc",
		.run = csv_cmd_vm_create,
	},
	{
		.name = "vm start",
		.operands = "VM",
		.summary = "Start a VM on this node",
		.details = "VM is a name or the path of a definition. Exit code 3 means that the VM already runs on some "
			   "node, that a disk is in use, or that this node is drained.",
		.example = "csvadm vm start web1",
		.run = csv_cmd_vm_start,
	},
	{
		.name = "vm stop",
		.operands = "[VM]",
		.summary = "Shut a VM down and wait until it has ended",
		.details = "Run it on the node where the VM runs. Exit code 0 means that the VM is stopped, also if it was "
			   "before. Exit code 6 means that the guest did not shut down in time and still runs.",
		.options = CSV_OPTIONS(
			{ "timeout", 't', "SECONDS", "How long the guest gets to shut down (default 120, or 0 with --force)." },
			{ "force", 'f', NULL, "End the VM after the timeout. For the guest this is like a power cut." },
			{ "all", 'a', NULL, "Stop all VMs of this node in parallel, except those of libvirt." }),
		.example = "csvadm vm stop web1\n"
			   "csvadm vm stop --all --timeout 120 --force",
		.run = csv_cmd_vm_stop,
	},
	{
		.name = "vm list",
		.summary = "List the VMs of the whole cluster",
		.details = "The list has the running VMs of all nodes, including libvirt's domains, and the stopped VMs that "
			   "are defined on this node's volumes.",
		.example = "csvadm vm list",
		.run = csv_cmd_vm_list,
	},
	{
		.name = "vm show",
		.operands = "VM",
		.summary = "Show where a VM runs, and its hardware",
		.details = "On the node where the VM runs, it also shows the guest's run state, QEMU's process and the sockets.",
		.example = "csvadm vm show web1",
		.run = csv_cmd_vm_show,
	},
	{
		.name = "vm console",
		.operands = "VM",
		.summary = "Connect to the serial console of a VM",
		.details = "Run it on the node where the VM runs. Press Ctrl-] to leave.",
		.example = "csvadm vm console web1",
		.run = csv_cmd_vm_console,
	},
	{
		.name = "vm checkpoint",
		.operands = "create|list|delete|revert VM [NAME]",
		.summary = "Create, list, delete or revert to checkpoints",
		.details = "A checkpoint keeps all VHD and VHDX disks of a VM as they were at one instant. It holds no memory.\n"
			   "create and delete work while the VM runs, on its node. delete merges the later changes into the "
			   "checkpoint's files; if it is interrupted, run it again. revert needs the VM stopped, and discards "
			   "all changes since the checkpoint. list works on any node, and shows the views to back up.",
		.options = CSV_OPTIONS(
			{ "partial", 'p', NULL, "Let create and revert leave out the disks that they cannot cover, such as raw "
			  "and qcow2 disks." },
			{ "drop-later", 'l', NULL, "Let revert remove the checkpoints that are newer than NAME." },
			{ "disk", 'd', "FILE", "Use this disk instead of looking for the VM's own, as for a libvirt domain that "
			  "does not run on this node. Repeat it for each disk." }),
		.example = "csvadm vm checkpoint create web1 nightly\n"
			   "csvadm vm checkpoint list web1\n"
			   "csvadm vm checkpoint delete web1 nightly",
		.run = csv_cmd_vm_checkpoint,
	},
	{
		.name = "vm ha",
		.operands = "enable|disable|list|setup [VM]",
		.summary = "Let Pacemaker restart a VM when its node dies",
		.details = "It needs the package csvfs-ha, and Pacemaker running on the nodes. It works on any of them.\n"
			   "enable makes a VM highly available, and disable undoes that. Neither starts nor stops the VM. Keep "
			   "using vm start, vm stop, migrate and node drain, which tell Pacemaker what they do. list shows the "
			   "highly available VMs. setup only adds the fence device and the node agent, which enable does too.\n"
			   "Exit code 5 means that Pacemaker does not run or has no quorum.",
		.example = "csvadm vm ha enable web1\n"
			   "csvadm vm ha list",
		.run = csv_cmd_vm_ha,
	},

	/* ---- images and pass-through disks ---- */
	{
		.heading = "Images and pass-through disks",
		.name = "vhd create",
		.operands = "PATH",
		.summary = "Create a VHD or VHDX on a volume",
		.details = "A name that ends in .vhdx or .avhdx gives a VHDX, and any other a VHD. A VM "
			   "runs the disk only on a volume, unless it is a fixed VHD.",
		.options = CSV_OPTIONS(
			{ "size", 's', "SIZE", "The size of the disk as the guest sees it. Required without --parent." },
			{ "type", 't', "fixed|dynamic|differencing", "The default is fixed, which reserves all space." },
			{ "parent", 'p', "FILE", "Create a differencing disk on top of this disk." },
			{ "shared", 'S', NULL, "Let several VMs write the disk at once, as vhd share does." },
			VHD_LAYOUT),
		.example = "csvadm vhd create /csv/vol1/web1.vhd --size 20GiB\n"
			   "csvadm vhd create /csv/vol1/data.vhdx --size 4TiB --type dynamic\n"
			   "csvadm vhd create /csv/vol1/web2.avhdx --parent /csv/vol1/template.vhdx",
		.run = csv_cmd_vhd_create,
	},
	{
		.name = "vhd info",
		.operands = "PATH",
		.summary = "Show the type, sizes, parents and lease of an image",
		.options = CSV_OPTIONS({ "children", 'c', NULL, "Also show the newest disk that depends on it. The search "
			"covers its folder, and for a template of vm create the whole volume." }),
		.example = "csvadm vhd info /csv/vol1/web1.vhd",
		.run = csv_cmd_vhd_info,
	},
	{
		.name = "vhd check",
		.operands = "PATH",
		.summary = "Check the structure of a VHD or VHDX and its parents",
		.details = "Nothing is changed. Exit code 8 means that the disk is damaged, and 4 that a file is missing.",
		.options = CSV_OPTIONS({ "format", 'f', "vhd|vhdx", "The format, if the name does not tell it." }),
		.example = "csvadm vhd check /csv/vol1/web1.vhdx",
		.run = csv_cmd_vhd_check,
	},
	{
		.name = "vhd convert",
		.operands = "FILE PATH",
		.summary = "Copy a raw disk, VHD or VHDX into another kind of disk",
		.details = "FILE is copied, with the data of all its parents, to the new disk PATH. The suffix of each name "
			   "gives its format: .vhd or .avhd, .vhdx or .avhdx, and otherwise raw. PATH appears only when it "
			   "is complete, and no file is overwritten.",
		.options = CSV_OPTIONS(
			{ "type", 't', "fixed|dynamic|differencing", "The default is fixed, which reserves all space. A raw "
			  "disk is sparse unless you give fixed." },
			{ "parent", 'p', "FILE", "Make a differencing disk that holds only what differs from this disk." },
			VHD_LAYOUT,
			{ "source-format", 'f', "raw|vhd|vhdx", "The format of the source, if its name does not tell it." }),
		.example = "csvadm vhd convert /mnt/export/web1.avhdx /csv/vol1/web1.raw\n"
			   "csvadm vhd convert /csv/vol1/web1.raw /mnt/export/web1.vhdx --type dynamic",
		.run = csv_cmd_vhd_convert,
	},
	{
		.name = "vhd resize",
		.operands = "PATH",
		.summary = "Enlarge a raw disk, VHD or VHDX",
		.details = "A disk cannot shrink, and the parent of another disk cannot grow. If a VM's definition gives "
			   "the size of the disk, change it there too.\n"
			   "If a VM of csvadm vm runs on the disk, run the command on its node. The guest sees the new size "
			   "at once.",
		.options = CSV_OPTIONS(
			{ "size", 's', "SIZE", "The new size of the disk as the guest sees it.", CSV_OPTION_REQUIRED },
			{ "format", 'f', "raw|vhd|vhdx", "The format, if the name does not tell it." }),
		.example = "csvadm vhd resize /csv/vol1/web1.vhd --size 40GiB",
		.run = csv_cmd_vhd_resize,
	},
	{
		.name = "vhd compact",
		.operands = "PATH",
		.summary = "Free the unused space of a dynamic or differencing disk",
		.details = "The disk is copied without its blocks of zeros, and the copy replaces it. So the volume needs "
			   "room for the copy. The children of the disk stay valid.",
		.example = "csvadm vhd compact /csv/vol1/data.vhdx",
		.run = csv_cmd_vhd_compact,
	},
	{
		.name = "vhd merge",
		.operands = "PATH",
		.summary = "Write a differencing disk into its parent, and remove it",
		.details = "The children of the disk become children of the parent. The command refuses a parent that has "
			   "another child. If it is interrupted, run it again.",
		.example = "csvadm vhd merge /csv/vol1/web1.avhdx",
		.run = csv_cmd_vhd_merge,
	},
	{
		.name = "vhd set-parent",
		.operands = "PATH",
		.summary = "Tell a differencing disk where its parent is now",
		.options = CSV_OPTIONS(
			{ "parent", 'p', "FILE", "The parent, on the same volume.", CSV_OPTION_REQUIRED },
			{ "force", 'f', NULL, "Accept a parent with another identity. Unless it has exactly the content of "
			  "the old one, the guest's data will be corrupt." }),
		.example = "csvadm vhd set-parent /csv/vol1/web2.avhdx --parent /csv/vol1/base/template.vhdx",
		.run = csv_cmd_vhd_set_parent,
	},
	{
		.name = "vhd share",
		.operands = "PATH",
		.summary = "Let several VMs write a raw disk or a fixed VHD at once",
		.details = "The disk must not be in use. Space that was never written is filled with zeros first. The guests "
			   "must coordinate their writes, and cannot use SCSI reservations for that.",
		.options = CSV_OPTIONS({ "format", 'f', "raw|vhd", "The format, if the name does not tell it." }),
		.example = "csvadm vhd share /csv/vol1/quorum.raw",
		.run = csv_cmd_vhd_share,
	},
	{
		.name = "vhd unshare",
		.operands = "PATH",
		.summary = "Make a shared disk an ordinary image again",
		.details = "The disk must not be in use.",
		.example = "csvadm vhd unshare /csv/vol1/quorum.raw",
		.run = csv_cmd_vhd_unshare,
	},
	{
		.name = "vhd mark",
		.operands = "PATH",
		.summary = "Protect a file as an image: one writer at a time",
		.details = "The file must not be open. If PATH is a directory, the files that are created in it from now "
			   "on are images.",
		.example = "csvadm vhd mark /csv/vol1/images",
		.run = csv_cmd_vhd_mark,
	},
	{
		.name = "vhd unmark",
		.operands = "PATH",
		.summary = "Remove the image mark from a file or directory",
		.details = "The file must not be open.",
		.example = "csvadm vhd unmark /csv/vol1/images/notes.txt",
		.run = csv_cmd_vhd_unmark,
	},
	{
		.name = "disk register",
		.operands = "LUN",
		.summary = "Make a whole LUN available as a VM's disk",
		.details = "One VM at a time can use the LUN, and the LUN moves with that VM when it migrates.",
		.options = CSV_OPTIONS(
			{ "volume", 'v', "VOLUME", "The volume that stores the claim file for the LUN.", CSV_OPTION_REQUIRED },
			{ "name", 'n', "NAME", "The name of the disk. The default comes from the LUN's identifier." }),
		.example = "csvadm disk register /dev/mapper/data1 --volume vol1 --name data1",
		.run = csv_cmd_disk_register,
	},
	{
		.name = "disk list",
		.summary = "List the pass-through disks and who uses them",
		.options = CSV_OPTIONS(
			{ "volume", 'v', "VOLUME", "List only the disks of this volume." },
			{ "name", 'n', "NAME", "Ignored.", CSV_OPTION_HIDDEN }),
		.example = "csvadm disk list --volume vol1",
		.run = csv_cmd_disk_list,
	},
	{
		.name = "disk unregister",
		.operands = "NAME",
		.summary = "Release a pass-through disk",
		.details = "The data on the LUN is not changed. Exit code 3 means that a VM uses the disk.",
		.options = CSV_OPTIONS(
			{ "volume", 'v', "VOLUME", "The volume that stores the disk's claim file.", CSV_OPTION_REQUIRED },
			{ "name", 'n', "NAME", "Ignored.", CSV_OPTION_HIDDEN }),
		.example = "csvadm disk unregister data1 --volume vol1",
		.run = csv_cmd_disk_unregister,
	},

	/* ---- locks and open files ---- */
	{
		.heading = "Locks and open files",
		.name = "lock list",
		.operands = "VOLUME",
		.summary = "Show who holds and who waits for each cluster lock",
		.options = CSV_OPTIONS({ "inode", 'i', "NUMBER", "Show only the locks of this inode." }),
		.example = "csvadm lock list vol1 --inode 4711",
		.run = csv_cmd_lock_list,
	},
	{
		.name = "lock dump",
		.operands = "VOLUME",
		.summary = "Show every cluster lock and byte-range lock",
		.example = "csvadm lock dump vol1",
		.run = csv_cmd_lock_dump,
	},
	{
		.name = "handle list",
		.summary = "List the images that are open on this node",
		.options = CSV_OPTIONS({ "vm", 'v', "VM", "List only the images of this VM." }),
		.example = "csvadm handle list --vm web1",
		.run = csv_cmd_handle_list,
	},

	/* ---- the steps of a handoff ---- */
	{
		.heading = "Moving a VM's disks step by step",
		.name = "handoff prepare",
		.operands = "[PATH...]",
		.summary = "Let another node open a VM's disks",
		.details = "Name the disks with one of --vm, --pid and PATH. The command prints the handoff's id, which "
			   "the other handoff commands take.",
		.options = CSV_OPTIONS(
			{ "to", 't', "NODE", "The destination.", CSV_OPTION_REQUIRED },
			{ "vm", 'v', "VM", "Move the disks of this VM." },
			{ "pid", 'p', "PID", "Move the disks that this process has open." },
			{ "definition", 'd', "FILE", "The VM's definition." },
			{ "launch", 'l', NULL, "Also start the incoming VM from that definition." },
			{ "uri", 'u', "tcp:IP", "The address at which the incoming VM listens." }),
		.example = "csvadm handoff prepare --vm web1 --to n2",
		.run = csv_cmd_handoff_prepare,
	},
	{
		.name = "handoff commit",
		.operands = "ID",
		.summary = "Move the disks to the destination, all at once",
		.details = "Exit code 10 means that the disks stayed on this node.",
		.options = CSV_OPTIONS(
			{ "within", 'w', "MS", "Keep the disks here if the commit cannot begin within this many "
			  "milliseconds (default 30000)." }),
		.example = "csvadm handoff commit " HANDOFF_ID,
		.run = csv_cmd_handoff_commit,
	},
	{
		.name = "handoff abort",
		.operands = "ID",
		.summary = "Cancel a handoff before its commit",
		.example = "csvadm handoff abort " HANDOFF_ID,
		.run = csv_cmd_handoff_abort,
	},
	{
		.name = "handoff takeback",
		.operands = "ID",
		.summary = "Undo a commit, if the destination has not written",
		.example = "csvadm handoff takeback " HANDOFF_ID,
		.run = csv_cmd_handoff_takeback,
	},
	{
		.name = "handoff finish",
		.operands = "ID",
		.summary = "Declare that the VM runs on the destination",
		.example = "csvadm handoff finish " HANDOFF_ID,
		.run = csv_cmd_handoff_finish,
	},
	{
		.name = "handoff status",
		.operands = "[ID]",
		.summary = "Show which node has the disks",
		.details = "Without ID, the command lists all handoffs that this node knows of.",
		.example = "csvadm handoff status " HANDOFF_ID,
		.run = csv_cmd_handoff_status,
	},
	{ 0 },
};
/* clang-format on */
