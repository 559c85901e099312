/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of the table of commands for images, pass-through disks, their locks and their handoff. */
#include "tools/csvadm/commands.h"

#include "tools/csvadm/csvadm.h"

#define HANDOFF_ID "5f0c1d2e3a4b5c6d7e8f90a1b2c3d4e5"

/* clang-format off */
#define VHD_LAYOUT \
	{ "block-size", 'b', "SIZE", "The unit in which the file grows: a power of two up to 256M, and at least 1M " \
	  "for a VHDX. The default is Hyper-V's." }, \
	{ "logical-sector-size", 'l', "512|4096", "The sector size that the guest sees. Only a VHDX can have 4096." }, \
	{ "physical-sector-size", 'y', "512|4096", "The physical sector size that a VHDX reports." }

const struct csv_command csv_disk_commands[] = {
	/* ---- images and pass-through disks ---- */
	{
		.heading = "Images and pass-through disks",
		.name = "clone",
		.operands = "FILE PATH",
		.summary = "Clone a file or a folder without copying its data",
		.details = "PATH is the name of the clone, on the same volume. It must not exist. All files are cloned at one "
			   "instant, also the disks of a VM that runs on this node.",
		.options = CSV_OPTIONS({ "thin", 't', NULL, "Also clone files whose space is reserved, such as fixed disks. "
			"While they share blocks, their writes can fail on a full volume." }),
		.example = "csvadm clone /csv/vol1/template.raw /csv/vol1/web2.raw\n"
			   "csvadm clone /csv/vol1/vms/web1 /csv/vol1/web1-before-update",
		.run = csv_cmd_clone,
	},
	{
		.name = "clone diff",
		.operands = "FILE FILE",
		.summary = "List the ranges in which two clones may differ",
		.details = "The command compares the files' maps and reads no data. Offsets and lengths are in bytes. For two "
			   "raw views of VHD or VHDX disks, they are the guest's.",
		.options = CSV_OPTIONS({ "qcow2", 'q', NULL, "The files are qcow2 images. List the guest's ranges." }),
		.example = "csvadm clone diff /csv/vol1/db.monday.raw /csv/vol1/db.tuesday.raw",
		.run = csv_cmd_clone_diff,
		.only_reads = true,
	},
	{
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
		.options = CSV_OPTIONS({ "children", 'c', NULL, "Also show the last disk of each branch that depends on it, "
			"and as newest_child that of the longest." }),
		.example = "csvadm vhd info /csv/vol1/web1.vhd",
		.run = csv_cmd_vhd_info,
		.only_reads = true,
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
		.summary = "Enlarge a raw disk, qcow2 image, VHD or VHDX",
		.details = "A disk cannot shrink, and the parent of another disk cannot grow. If a VM's definition gives "
			   "the size of the disk, change it there too.\n"
			   "If a VM of csvadm vm runs on the disk, run the command on its node. The guest sees the new size "
			   "at once.",
		.options = CSV_OPTIONS(
			{ "size", 's', "SIZE", "The new size of the disk as the guest sees it.", CSV_OPTION_REQUIRED },
			{ "format", 'f', "raw|qcow2|vhd|vhdx", "The format, if the name does not tell it." }),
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
		.only_reads = true,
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
