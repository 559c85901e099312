; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

mount.csvfs, mount.fuse.csvfs, umount.fuse.csvfs - mount and unmount a csvfs volume

# SYNOPSIS

*mount -t csvfs* _LUN_ _DIR_ [*-o* _OPTION_,...]

*umount* _DIR_

# DESCRIPTION

*mount*(8) and *umount*(8) call these helpers. _LUN_ is a block device, a file or an iscsi:// URL, as in *csvadm*(8).

- *mount* exits with 0, 1 (wrong usage or option), 2 (cannot enter the namespace of *\-N*) or 32 (the mount failed).
  With *nofail*, a missing device gives a warning and 0.
- *umount* returns when csvfs has left the volume clean. It does not wait with *\-l*, after *mount -n*, or while a bind
  mount or another mount namespace still has the volume.
- The type in the mount table is *fuse.csvfs*, so use *umount -a -t fuse.csvfs* to unmount all volumes.

# MOUNT OPTIONS

@include docs/CONFIGURATION.md Mount options

# EXAMPLE

This line in /etc/fstab mounts a volume at boot:

```
iscsi://10.0.0.5/iqn.2026-01.com.example:store/1 /csv/vol1 csvfs _netdev,nofail 0 0
```

# SEE ALSO

*csvadm*(8), *csvfs*(8), *fstab*(5), *mount*(8), and NODES.md in /usr/share/doc/csvfs
