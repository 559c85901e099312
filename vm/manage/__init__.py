# SPDX-License-Identifier: GPL-2.0-or-later
"""The work of csvadm vm clone, backup, restore and move. docs/BACKUP.md and docs/VMS.md are the manual.

cli       the requests of csvadm, and the answers
context   errors, warnings, progress, signals and other programs
agent     freezes a guest's filesystems for a checkpoint
machine   the files of an existing VM, and its checkpoints
own_checkpoints   those that backup and clone have made
domains   the same for a libvirt domain
sums      the checksums of a disk
transfer  reads, writes and verifies disks through qemu-nbd
folder    the folder of a new VM
rewrite   the definition of a new VM
archive   the folder that holds a VM's backups
layers    reads a disk from a backup
retention removes and merges old backups
bases     the checkpoints that a VM keeps for its series
roster    all VMs that this node knows of
identity  the ID of a VM, which its series has in its name
destination   the folder that the nodes share for vm backup --all
ages      the times of the last backups, for the metrics
backup_all, backup_one   vm backup --all, and its process for one VM
doctor    finds the checkpoints that no backup needs
owners    who owns a restored VM
damage    finds and records damage in a backup
brake     slows a guest that outwrites a move
backup, restore, series, clone, move, mirror   the commands; mirror is the part of a move that a running QEMU does
"""
