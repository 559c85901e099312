; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

mkfs.csvfs - create a csvfs volume

# SYNOPSIS

*mkfs.csvfs* _LUN_ *--name* _NAME_ [_OPTION_]...

# DESCRIPTION

mkfs.csvfs is another name for *csvadm format*, and has its exit codes. It refuses a LUN that holds a filesystem or a
partition table, unless you give *--force*.

# OPTIONS

@options format

# EXAMPLE

```
mkfs -t csvfs --name vol1 --cluster hv /dev/mapper/store1
```

# SEE ALSO

*csvadm*(8), *fsck.csvfs*(8), *mount.csvfs*(8), *mkfs*(8)
