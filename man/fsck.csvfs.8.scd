; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

fsck.csvfs - check or repair a csvfs volume

# SYNOPSIS

*fsck.csvfs* [*-n*|*-y*|*-a*|*-p*] [*-f*] [*-v*] [*-C* _FD_] _LUN_

# DESCRIPTION

fsck.csvfs runs *csvadm check*, and has the exit codes of *fsck*(8).

- *fsck.csvfs* only checks by default, and with *\-n*, *\-f* or *\-v*. It repairs with *\-y*, *\-a* or *\-p*. *\-a* and
  *\-p* skip a volume that its cluster is using. *\-C FD* reports progress, and *\-r* is refused.
- fsck(8) does not accept a URL. Give it the mount point from fstab, or call *fsck.csvfs* directly.

# OPTIONS

It also takes the options of *csvadm check*:

@options check

# SEE ALSO

*csvadm*(8), *mkfs.csvfs*(8), *fsck*(8)
