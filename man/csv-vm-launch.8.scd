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

# HOOKS

@include docs/INTEGRATION.md The hooks

*vm-launch* has the exit codes 0 to 4 of *vm start*, and prints a JSON object with *schema*, *pid*, *qmp*, *serial* and
*incoming*. INCOMING-URI makes QEMU wait for a migration. It is *tcp:ADDRESS:PORT*, where port 0 picks a free one, or
*defer*. It exits with 10 if such a VM loses the process of a direct disk during its start. csvlockd ends the hook after
30 s. It sets *CSV\_DEFINITION\_SHA256* to the hash that the definition must have, and *CSV\_INCOMING\_FILE* to a file
into which the hook writes QEMU's pid and start time.

A hook that starts QEMU itself must give it *PATH@raw* for a VHD or VHDX.

With TLS, *incoming* in the hook's output must be *tls:ADDRESS:PORT*, or csvlockd refuses the migration. *csv-vm-launch*
takes care of that. A hook that starts QEMU itself runs *csv-vm-exec --tls-dir NAME*, which prints the directory for
QEMU's *tls-creds-psk*, or nothing if TLS is off. Only root can reach that directory.

*vm-migrate* may take as long as it needs. If it fails, its last line of output is reported as the reason and the next
node is tried. On SIGINT it must cancel the migration, and it is killed 10 s later. The place of a VM's disks decides
whether it has moved, and not the hook's exit code.

# SEE ALSO

*csvadm*(8), *csvfs-vm*(5), *csv-vm-exec*(8)
