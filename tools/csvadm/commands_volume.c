/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of the table of commands that creates, mounts and manages volumes. */
#include "tools/csvadm/commands.h"

#include "tools/csvadm/csvadm.h"

#define FSCK_USAGE 16 /* fsck(8) */

/* clang-format off */
const struct csv_command csv_volume_commands[] = {
	/* ---- creating and mounting volumes ---- */
	{
		.heading = "Creating and mounting volumes",
		.name = "lun check",
		.operands = "LUN",
		.summary = "Test whether a LUN is fit for a volume",
		.options = CSV_OPTIONS(
			{ "destructive", 'd', NULL, "Accept a LUN with foreign content, and test discard on its "
			  "last MiB. The data there is lost." },
			{ "takeover", 't', NULL, "Remove the reservation keys of a check that was killed." },
			{ "lead", 'l', NULL, "Also fence another node, which runs the check with --follow. Only this "
			  "tests a fence on Fibre Channel or SAS." },
			{ "follow", 'f', NULL, "Be the node that a check with --lead fences. Each waits for the other "
			  "for as long as --timeout says." }),
		.example = "csvadm lun check " CSV_EXAMPLE_LUN,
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
			  "refused." },
			{ "no-clones", 'N', NULL, "Make a volume that releases before 0.3.0 can mount. This is the default "
			  "while a node of the cluster is absent or runs such a release." }),
		.example = "csvadm format " CSV_EXAMPLE_LUN " --name vol1 --cluster hv",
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
			  "always added.", CSV_OPTION_SHORT | CSV_OPTION_LIST },
			{ "open-iscsi", 'i', NULL, "Let open-iscsi log in to the URL's portals, with dm-multipath if there "
			  "are several. The command then adds the volume on all nodes by ssh, and nodes that join later "
			  "get it too." },
			{ "local", 'l', NULL, "With --open-iscsi, add the volume only on this node." },
			{ "yes", 'y', NULL, "Do not ask before changing settings of open-iscsi or multipath." }),
		.example = "csvadm volume add " CSV_EXAMPLE_LUN " /csv/vol1",
		.run = csv_cmd_volume_add,
	},
	{
		.name = "volume remove",
		.operands = "VOLUME",
		.summary = "Unmount a volume and stop mounting it at boot",
		.details = "The volume's data and the other nodes are not affected. Name a volume that is not mounted by "
			   "its directory or LUN. The command also undoes what volume add --open-iscsi has changed on this "
			   "node, unless something else still uses it.",
		.example = "csvadm volume remove /csv/vol1",
		.run = csv_cmd_volume_remove,
	},
	{
		.name = "volume accept",
		.operands = "DIR",
		.summary = "Accept a LUN that was replaced on purpose",
		.details = "A line in /etc/fstab mounts only the LUN and the volume that it has mounted before. After you "
			   "have given the LUN's address to a restored or new one, run this command on every node. It "
			   "does not mount the volume.",
		.example = "csvadm volume accept /csv/vol1",
		.run = csv_cmd_volume_accept,
	},
	{
		.name = "mount",
		.operands = "LUN DIR",
		.summary = "Mount a volume on this node",
		.options = CSV_OPTIONS(
			{ "options", 'o', "OPTION,...", "Mount options, such as lock=local, ro or path_timeout=60. "
			  "mount.csvfs(8) lists them all.", CSV_OPTION_SHORT | CSV_OPTION_LIST }),
		.example = "csvadm mount " CSV_EXAMPLE_LUN " /csv/vol1\n"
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
		.only_reads = true,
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
		.name = "volume upgrade",
		.operands = "VOLUME|LUN",
		.summary = "Enable clones on a volume of an older release",
		.details = "VMs keep running. Afterwards, releases before 0.3.0 cannot mount the volume, and this cannot be "
			   "undone. Exit code 3 means that a node has it mounted with such a release. Give a LUN only if no "
			   "node has it mounted.",
		.example = "csvadm volume upgrade vol1",
		.run = csv_cmd_volume_upgrade,
	},
	{
		.name = "volume usage",
		.daily = true,
		.operands = "VOLUME",
		.summary = "Show what each VM and checkpoint holds and shares",
		.details = "The column alone is the space that deleting would free. A VM's figures include its checkpoints. "
			   "Files that belong to no VM are counted by folder.",
		.example = "csvadm volume usage vol1",
		.run = csv_cmd_volume_usage,
		.only_reads = true,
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
		.name = "volume adopt",
		.operands = "LUN [CLUSTER]",
		.summary = "Give a replica of a volume to another cluster",
		.details = "The default is this node's cluster. The command replays the journals and frees the slots and "
			   "leases of the first site. The volume gets a new UUID. Exit code 3 means that the LUN is "
			   "in use. If the command is interrupted, run it again on the same node.",
		.options = CSV_OPTIONS(
			{ "takeover", 't', NULL, "Remove reservation keys that the array has replicated, or that dead nodes "
			  "have left. A node that is still alive loses the volume." }),
		.example = "csvadm volume adopt /dev/mapper/replica1",
		.run = csv_cmd_volume_adopt,
	},
	{
		.name = "check",
		.operands = "VOLUME|LUN",
		.summary = "Check a volume for damage, or repair it",
		.details = "Without --repair, nothing is written. The exit codes are those of fsck(8): 0 clean, 1 errors "
			   "corrected, 4 errors left, 8 operational error, 16 wrong usage.",
		.options = CSV_OPTIONS(
			{ "repair", 'R', NULL, "Fix what the check finds. No node may have the volume mounted." },
			{ "force", 'F', NULL, "Repair although a partition table or another filesystem has replaced the "
			  "superblocks. That destroys it." },
			{ "uuid", 'U', "UUID", "Repair this volume, if all superblocks are lost and the LUN has traces of "
			  "several." },
			{ "online", 'o', NULL, "Check a volume that is in use." },
			{ "progress-fd", 'C', "FD", "Write lines of the form PASS CUR MAX LUN to this file descriptor, as "
			  "e2fsck does. The passes are 1 journals, 2 groups, 3 metadata, 4 directories and 5 space." }),
		.example = "csvadm check --online vol1\n"
			   "csvadm check --repair " CSV_EXAMPLE_LUN,
		.run = csv_cmd_check,
		.usage_exit = FSCK_USAGE,
	},
	{ .next = csv_vm_commands },
};
/* clang-format on */
