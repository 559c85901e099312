; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

fsck.csvfs - check or repair a csvfs volume

# SYNOPSIS

*fsck.csvfs* [*-n*|*-y*|*-a*|*-p*] [*-f*] [*-v*] [*-C* _FD_] _LUN_

# DESCRIPTION

fsck.csvfs runs *csvadm check*, and has the exit codes of *fsck*(8).

@include docs/COMMANDS.md fsck(8)

# OPTIONS

It also takes the options of *csvadm check*:

@options check

# SEE ALSO

*csvadm*(8), *mkfs.csvfs*(8), *fsck*(8)
