# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts a VM with plain QEMU from a definition on the volume. docs/VMS.md is the manual.

cli         arguments, output and exit status
resolver    asks csv-vm-parse, which finds a VM's files and checks the rights
definition  the resolver's answer, with every other value checked
files       holds a file by a descriptor
headers     names and numbers from the C headers
directory   works in a folder that others can write
images      what csvfs knows about a disk
containers  what csvadm says about a VHD or VHDX
identity    makes QEMU and swtpm run as their users
qemu        QEMU's command line
generation  the ID that tells a guest of a revert or a copy
channels    sockets, taps and the log, which root opens for QEMU
tls         the key for an incoming migration
process     starts swtpm and QEMU
direct      starts the process that connects a direct disk to csvfs
helpers     the records of those processes
owner       records on a file which VMs use it
shared      disks that several VMs write
stale       finds the disks that a snapshot or a mirror has replaced
verdict     decides which of them to refuse, for libvirt's hook too
watch       records such replacements while the VM runs
"""
