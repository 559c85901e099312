# SPDX-License-Identifier: GPL-2.0-or-later
"""Starts a VM with plain QEMU from a definition on the volume. docs/VMS.md is the manual.

cli         arguments, output and exit status
definition  the ini file, with every value checked
files       opens the files that a definition names, confined to the volume
rights      who may read, write or replace a file
images      qcow2 backing chains, and what csvfs knows about a disk
containers  VHD and VHDX files, their parents and their views
raw_disk    whether QEMU gets a file itself or its view
identity    the user that QEMU and swtpm run as
qemu        QEMU's command line
channels    sockets, taps and the log, which root opens for QEMU
tls         the key for an incoming migration
process     starts swtpm and QEMU
shared      disks that several VMs write
stale       refuses a disk that a snapshot or a mirror has replaced
watch       records such replacements while the VM runs

The package also has the logic of libvirt's hook, which refuses replaced disks in the same way.

domain        reads a domain's XML
domain_disks  checks its VHD and VHDX disks
domain_hook   what the hook does at each of libvirt's events
domain_watch  records replacements while a domain runs
"""
