; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csv-dlm-fence, csv-dlm-space - connect csvfs to the kernel's DLM

# SYNOPSIS

*fence\_all* _/path/to/csv-dlm-fence_ (in dlm.conf)

*csv-dlm-space --check*

# DESCRIPTION

These helpers are needed only for volumes that are mounted with *lock=dlm*.

*csvadm cluster init --lock dlm* sets them up. Without systemd, write the line above into _/etc/dlm/dlm.conf_, add no
*device* or *connect* lines, and start dlm\_controld after corosync.

csv-dlm-fence is the fence agent for *dlm\_controld*(8). It does not power a node off. It succeeds when *csvlockd*(8)
reports that the node is fenced at every LUN and that its journals are replayed. Until then, the DLM grants no locks.

csvlockd runs csv-dlm-space to hold a lockspace open. With *--check*, it exits with 0 if this host's DLM can be used.
Otherwise it prints the reason, and exits with 3 if there is no DLM and with 4 if it is set up wrongly.

# SEE ALSO

*csvlockd*(8), *mount.csvfs*(8), *dlm.conf*(5)
