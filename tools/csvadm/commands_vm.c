/* SPDX-License-Identifier: GPL-2.0-or-later */
/* The part of the table of commands that manages virtual machines. */
#include "tools/csvadm/commands.h"

#include "tools/csvadm/csvadm.h"

/* clang-format off */
#define CHECKPOINT_OPTIONS(verb) \
	{ "checkpoint", 'k', "NAME", verb " this checkpoint instead of the present state. This works on any node." }, \
	{ "thin", 't', NULL, "Accept that disks with reserved space lose that guarantee while they share blocks." }, \
	{ "no-freeze", 'F', NULL, "Do not ask the guest agent to freeze the filesystems." }
#define PROGRESS_OPTION \
	{ "progress", 'P', NULL, "Print the progress in lines on standard error, also if that is no terminal." }

const struct csv_command csv_vm_commands[] = {
	{
		.heading = "Virtual machines",
		.name = "migrate",
		.daily = true,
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
		.daily = true,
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
			{ "uefi", 'u', NULL, "Boot with UEFI. The VM gets its own copy of this node's firmware." },
			{ "secure-boot", 'S', NULL, "The same with Secure Boot and Microsoft's keys." },
			{ "tpm", 'T', NULL, "Add a TPM 2.0. Each node that runs the VM needs swtpm." },
			{ "direct", 'D', NULL, "Make all disks direct disks, which are faster. --import then makes a raw disk." },
			{ "vnc", 'n', NULL, "Add a VNC display on a local socket that only root can use." },
			{ "accel", 'a', "kvm|tcg", "Use KVM or emulation. The default is KVM if a test guest runs with it." },
			{ "volume", 'v', "VOLUME", "Where to create the VM. The default is the volume of the first --disk, "
			  "--template or --iso, or the only volume." }),
		.example = "csvadm vm create web1 --import debian.qcow2 --memory 2G --bridge br0\n"
			   "csvadm vm create db1 --size 20G --iso /csv/vol1/debian.iso --vnc",
		.run = csv_cmd_vm_create,
	},
	{
		.name = "vm import",
		.operands = "PATH",
		.summary = "Define a VM that has been copied from Hyper-V",
		.details = "PATH is the VM's folder or export on a volume, or its .vmcx or .xml file. The disks are used where "
			   "they lie. The guest gets hardware for which it needs no new drivers. The command lists what it "
			   "cannot carry over, and does not start the VM.",
		.options = CSV_OPTIONS(
			{ "name", 'N', "NAME", "The VM's name. The default is Hyper-V's, with dashes for other characters "
			  "than ASCII letters, digits, dots and underscores." },
			{ "switch", 's', "SWITCH=BRIDGE", "Connect the cards of this virtual switch to this bridge. Repeat it "
			  "for each switch." },
			{ "bridge", 'b', "BRIDGE", "Connect all other cards to this bridge." },
			{ "map", 'm', "WINDOWS-PATH=PATH", "Say where a Windows folder or file is now. It can be repeated." },
			{ "direct", 'D', NULL, "Make all disks direct disks, which are faster. The guest needs the virtio "
			  "driver for them." },
			{ "libvirt", 'l', NULL, "Define a libvirt domain on this node, and let its QEMU use the disks." },
			{ "accel", 'a', "kvm|tcg", "Use KVM or emulation. The default is KVM if a test guest runs with it." },
			{ "dry-run", 'n', NULL, "Show the plan, and change nothing." }),
		.example = "csvadm vm import /csv/vol1/web1 --switch External=br0\n"
			   "csvadm vm import /csv/vol1/web1 --bridge br0 --libvirt --dry-run",
		.run = csv_cmd_vm_import,
	},
	{
		.name = "vm start",
		.daily = true,
		.operands = "VM",
		.summary = "Start a VM on this node",
		.details = "VM is a name or the path of a definition. Exit code 3 means that the VM already runs on some "
			   "node, that a disk is in use, or that this node is drained.",
		.example = "csvadm vm start web1",
		.run = csv_cmd_vm_start,
	},
	{
		.name = "vm stop",
		.daily = true,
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
		.name = "vm resume",
		.operands = "VM",
		.summary = "Let a paused guest continue",
		.details = "Run it on the node where the VM runs, for example after a full volume has paused the guest. "
			   "Exit code 3 means that the VM is migrating, that the guest has paused again at once, or that "
			   "a direct disk cannot continue.",
		.example = "csvadm vm resume web1",
		.run = csv_cmd_vm_resume,
	},
	{
		.name = "vm delete",
		.operands = "VM",
		.summary = "Delete a stopped VM with its disks",
		.details = "The command removes the definition, and the VM's own disks, checkpoints, NVRAM and TPM state "
			   "from the VM's folder. It removes the disks that "
			   "vm import has given the VM wherever they lie. It keeps shared disks, files that another VM or a "
			   "libvirt domain uses, and all others. If it is interrupted, run it again.",
		.options = CSV_OPTIONS({ "yes", 'y', NULL, "Do not ask for confirmation." }),
		.example = "csvadm vm delete web1 --yes",
		.run = csv_cmd_vm_delete,
	},
	{
		.name = "vm list",
		.daily = true,
		.summary = "List the VMs of the whole cluster",
		.details = "The list has the running VMs of all nodes, including libvirt's domains, and the stopped VMs that "
			   "are defined on this node's volumes.",
		.example = "csvadm vm list",
		.run = csv_cmd_vm_list,
		.only_reads = true,
	},
	{
		.name = "vm show",
		.operands = "VM",
		.summary = "Show where a VM runs, and its hardware",
		.details = "On the node where the VM runs, it also shows the guest's run state, QEMU's process and the sockets.",
		.example = "csvadm vm show web1",
		.run = csv_cmd_vm_show,
		.only_reads = true,
	},
	{
		.name = "vm console",
		.daily = true,
		.operands = "VM",
		.summary = "Connect to the serial console of a VM",
		.details = "Run it on the node where the VM runs. Press Ctrl-] to leave.",
		.example = "csvadm vm console web1",
		.run = csv_cmd_vm_console,
	},
	{
		.name = "vm checkpoint",
		.daily = true,
		.operands = "create|list|delete|revert VM [NAME]",
		.summary = "Create, list, delete or revert to checkpoints",
		.details = "A checkpoint keeps a VM's disks, NVRAM and TPM state as they were at one instant. It holds no "
			   "memory. If the guest runs the QEMU guest agent, its filesystems are frozen for that instant.\n"
			   "create works while the VM runs, on its node. revert needs the VM stopped, and discards all changes "
			   "since the checkpoint. list works on any node. If a command is interrupted, run it again.\n"
			   "On a volume without clones, only VHD and VHDX disks have checkpoints, and delete merges them.",
		.options = CSV_OPTIONS(
			{ "thin", 't', NULL, "Let create cover raw and qcow2 disks whose space is reserved. While they have "
			  "a checkpoint, a full volume can pause the VM." },
			{ "no-freeze", 'F', NULL, "Do not ask the guest agent to freeze the filesystems." },
			{ "partial", 'p', NULL, "Let create and revert leave out the disks that they cannot cover, such as "
			  "shared disks. If there are none, but the VM has both VHD or VHDX disks and others, revert "
			  "covers only the former, as in release 0.2.0." },
			{ "drop-later", 'l', NULL, "Let revert remove the checkpoints that are newer than NAME." },
			{ "disk", 'd', "FILE", "Use this disk, NVRAM file or TPM folder instead of looking for the VM's own. "
			  "Repeat it for each." }),
		.example = "csvadm vm checkpoint create web1 nightly\n"
			   "csvadm vm checkpoint list web1\n"
			   "csvadm vm checkpoint delete web1 nightly",
		.run = csv_cmd_vm_checkpoint,
	},
	{
		.name = "vm clone",
		.operands = "VM NAME",
		.summary = "Make a new VM whose disks are clones of another's",
		.details = "The new VM lies on the same volume. It gets its own UUID, MAC addresses, disk serial numbers and "
			   "generation ID, and is not started. If the VM runs, use the command on its node. A VM on a "
			   "snapshot of a LUN is copied in full to the original volume instead, if that is mounted.",
		.options = CSV_OPTIONS(
			CHECKPOINT_OPTIONS("Clone"),
			{ "volume", 'v', "VOLUME", "Create the new VM on this volume. On another volume than the VM's, its "
			  "disks and CDs are full copies." },
			{ "new-tpm", 'T', NULL, "Give the new VM an empty TPM instead of a copy. BitLocker will then ask for "
			  "its recovery key." }),
		.example = "csvadm vm clone web1 web2\n"
			   "csvadm vm clone /csv/vol1-copy/vms/web1/web1.ini web1-old",
		.run = csv_cmd_vm_clone,
	},
	{
		.name = "vm backup",
		.daily = true,
		.operands = "[VM] [DIR]",
		.summary = "Back up a VM, and later only what has changed",
		.details = "DIR holds the backups of one VM, each in a numbered folder. The disks are qcow2 images whose "
			   "backing files are the earlier backups. The VM keeps one checkpoint, from which the next backup "
			   "learns what has changed. If the VM runs, use the command on its node, or give --checkpoint.\n"
			   "With any --keep option, the command then merges away each backup that none of them keeps. Days, "
			   "weeks and months count only if they have a backup.\n"
			   "With --all, each VM has its own folder in that of --to. When all nodes run the command, each VM "
			   "of the cluster gets one backup. Exit code 1 means that a VM has failed or was missed. "
			   "csvfs-backup.timer runs it each night, with the settings in /etc/csvfs/backup.conf.",
		.options = CSV_OPTIONS(
			{ "all", 'a', NULL, "Instead of VM and DIR: back up the VMs and libvirt domains that run on this node, "
			  "and the stopped ones that no other node has just backed up." },
			{ "to", 'o', "DIR", "The destination of --all. It must be a mount point, or have a folder .csvfs." },
			{ "exclude", 'x', "VM,...", "Let --all leave out the VMs with these names.", CSV_OPTION_LIST },
			{ "full", 'f', NULL, "Make a backup that needs no earlier one." },
			{ "verify", 'y', NULL, "Read the backups that this one builds on, and back up a damaged disk in full." },
			CHECKPOINT_OPTIONS("Back up"),
			{ "partial", 'p', NULL, "Leave out the disks that cannot be copied, such as shared and network disks." },
			{ "keep-last", 'l', "N", "Keep the newest N backups." },
			{ "keep-daily", 'd', "N", "Keep the last backup of each of N days." },
			{ "keep-weekly", 'w', "N", "Keep the last backup of each of N weeks." },
			{ "keep-monthly", 'm', "N", "Keep the last backup of each of N months." },
			PROGRESS_OPTION),
		.example = "csvadm vm backup web1 /backup/web1\n"
			   "csvadm vm backup web1 /backup/web1 --keep-daily 7 --keep-monthly 12\n"
			   "csvadm vm backup --all --to /backup --keep-daily 7",
		.run = csv_cmd_vm_backup,
	},
	{
		.name = "vm restore",
		.daily = true,
		.operands = "DIR",
		.summary = "Make a VM from a backup",
		.details = "DIR is the folder that vm backup was given, for the newest backup, or one of its numbered folders. "
			   "The command overwrites no VM, and does not start the new one. Exit code 8 means that the backup "
			   "is damaged.",
		.options = CSV_OPTIONS(
			{ "name", 'N', "NAME", "Restore under another name, and with an identity of its own as for vm clone." },
			{ "volume", 'v', "VOLUME", "Where to create the VM. The default is the only volume." },
			{ "check", 'c', NULL, "Only read and verify the backup." },
			{ "disk", 'd', "NAME", "Restore only this disk, such as disk1, and make no VM." },
			{ "output", 'o', "FILE", "The new file for --disk, on a volume." },
			{ "salvage", 's', NULL, "Go on past damage, and list the ranges that may be wrong." },
			PROGRESS_OPTION),
		.example = "csvadm vm restore /backup/web1\n"
			   "csvadm vm restore /backup/web1/0003 --name web1-old",
		.run = csv_cmd_vm_restore,
	},
	{
		.name = "backup list",
		.operands = "DIR",
		.summary = "List the backups of a VM",
		.details = "DIR is the folder that vm backup was given. The time is that of the data. The state is damaged "
			   "if an image is missing, or a restore or check has found damage. A later backup still needs the "
			   "folder of one that is merging.",
		.example = "csvadm backup list /backup/web1",
		.run = csv_cmd_backup_list,
	},
	{
		.name = "backup remove",
		.operands = "DIR",
		.summary = "Give up all backups in a folder",
		.details = "It also deletes the checkpoint that the VM keeps for them. If it is interrupted, run it again.",
		.options = CSV_OPTIONS(
			{ "yes", 'y', NULL, "Do not ask for confirmation." },
			{ "keep-files", 'k', NULL, "Delete only the checkpoint. The backups can still be restored." },
			{ "vm", 'v', "VM", "The VM, if it has been renamed or its definition lies outside vms." }),
		.example = "csvadm backup remove /backup/web1 --yes",
		.run = csv_cmd_backup_remove,
	},
	{
		.name = "vm move",
		.operands = "VM",
		.summary = "Move a VM's files to another volume",
		.details = "The VM may run, on this node. It must have no checkpoints other than those of vm backup. "
			   "If the command is interrupted, run it again. To give such a move up, name the VM's old volume.",
		.options = CSV_OPTIONS(
			{ "volume", 'v', "VOLUME", "The destination.", CSV_OPTION_REQUIRED },
			PROGRESS_OPTION),
		.example = "csvadm vm move web1 --volume vol2",
		.run = csv_cmd_vm_move,
	},
	{
		.name = "vm autostart",
		.operands = "enable|disable VM",
		.summary = "Start a VM by itself after a power cut",
		.details = "When the whole cluster has been down, one of the first nodes that mount the VM's volume starts "
			   "it. vm stop suspends this until the next vm start. The command works on any node, and neither "
			   "starts nor stops the VM. Exit code 3 means that the VM is highly available.",
		.example = "csvadm vm autostart enable web1",
		.run = csv_cmd_vm_autostart,
	},
	{
		.name = "volume autostart",
		.operands = "VOLUME",
		.summary = "Start the VMs that are due after a power cut",
		.details = "systemd runs this command after each mount. It starts the volume's VMs that have autostart, "
			   "unless a node has seen to them since the whole cluster was last down.",
		.example = "csvadm volume autostart vol1",
		.run = csv_cmd_volume_autostart,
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
	{ .next = csv_disk_commands },
};
/* clang-format on */
