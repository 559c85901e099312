; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-vm-launch - start QEMU from a VM definition on a csvfs volume

# SYNOPSIS

*csv-vm-launch* _DEFINITION_ [_INCOMING-URI_]

*csv-vm-launch* *--check* _DEFINITION_

*csv-vm-launch* *--accept* _DEFINITION_

*csv-vm-launch* *--accept-disk* _FILE_

*csv-vm-launch* *--accept-memory* _FILE_

*csv-vm-launch* *--record-domains* [_OFFLINE-VOLUME_]...

# DESCRIPTION

csv-vm-launch is the program behind the hook /etc/csvfs/hooks/vm-launch. It checks a definition (*csvfs-vm*(5)), starts
QEMU from it, and prints one line of JSON. With _INCOMING-URI_, which is tcp:ADDRESS:PORT or defer, the VM waits for a
migration instead of booting. With *--check* it only checks the definition.

It refuses to start a VM from a disk that a snapshot or a mirror has left out of date. *--accept* declares that the disks
of a definition are the right ones, and *--accept-disk* does the same for one file.

*--accept-memory* lets the saved memory of a libvirt domain run on the disk _FILE_, although csvfs cannot tell that the
disk is unchanged. It does not declare an outdated file current.

*--record-domains* records on the files of this node's libvirt domains that they use them, so that *csvadm vm delete*
keeps those files on every node. csvadm and an upgrade of the package run it when that is needed. The command skips
the volumes whose mount points are given, and prints the files as JSON.

@include docs/INTEGRATION.md The hooks

# SEE ALSO

*csvadm*(8), *csvfs-vm*(5), *csv-vm-exec*(8)
