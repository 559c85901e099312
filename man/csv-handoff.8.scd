; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-handoff - move a VM's disks to another node from a hypervisor's hooks

# SYNOPSIS

*csv-handoff* *prepare*|*commit*|*abort*|*takeback*|*finish*|*record*|*fetch*|*attach* *--vm* _VM_ [_OPTION_]...

# DESCRIPTION

Only one node at a time may write a VM's disks on a csvfs volume. csv-handoff passes that right to the destination of a
live migration. *csvadm migrate* and the libvirt plugin do this by themselves.

# HOOKS

Call *csv-handoff* from the hypervisor's hooks on the source. It prints JSON and uses csvadm's exit codes. Every call
can be repeated safely.

Before the destination opens the disks: *csv-handoff prepare --vm V --to NODE [--pid P] [--definition PATH]*
	The destination may open the disks. Its writes wait, for 30 s at most

The guest is paused and all its writes are done: *csv-handoff commit --vm V*
	Exit code 0: the disks have moved. 10: they have stayed. 6: not known yet, so keep the guest paused

The guest runs on the destination: *csv-handoff finish --vm V*
	Ends the handoff

The migration fails before the commit: *csv-handoff abort --vm V*
	Cancels the handoff

The migration fails after the commit: *csv-handoff takeback --vm V*
	Returns the disks, unless the destination has written

A prepared handoff keeps the disks busy until you commit or abort it, also after the VM has ended.

*\--id ID* selects a handoff by its id. *csv-handoff record --id ID* adds a finished handoff to *csvadm migrate
history*, which csvlockd does by itself when no hook sees the end. If only the destination learns of the migration in
time, run *csv-handoff fetch --vm V PATH...* there instead of *prepare*. It exits with 2 if a path on a volume is not a
file that the VM writes. The source's csvlockd then commits when QEMU has released its images.

For a TPM whose state is on the volume, mark swtpm's *.lock* file with *csvadm vhd mark*. Start swtpm with *csv-vm-exec*
under the VM's name, with that file open from the start.

For a pass-through disk, the VM must open the claim for writing before it opens the device, and keep it open.
*getfattr -n trusted.csvfs.device CLAIM* names the device on this node.

# ATTACHING TO A QEMU

*attach* can also bring the disks back if the destination fails. Run it on the source for the whole migration:

```
csv-handoff attach --qmp SOCKET --vm V --to NODE [--pid P] [--max-blackout MS]
```

SOCKET is a QMP monitor of the source's QEMU that nobody else uses.

. *attach* prepares the handoff and prints one line of JSON. Now start the destination's QEMU with *\-incoming*.
. Set QEMU's capability *pause-before-switchover*, and start the migration.
. At *pre-switchover*, *attach* checks the disks and *\--max-blackout*, and tells QEMU to continue.
. *attach* prints the same report as *csvadm migrate*, and uses the same exit codes.

A failure, Ctrl-C or SIGTERM before the disks move cancels the migration. *attach* does not start or end a VM, but it
pauses a source that must not continue. If it is killed, run it again. It does not check that the guest runs on the
destination. If a disk has persistent bitmaps or lazy refcounts, it enforces *\--max-blackout* only up to the
switch-over.

# SEE ALSO

*csvadm*(8), *csv-vm-exec*(8), *csv-vm-launch*(8)
