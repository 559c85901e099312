; SPDX-License-Identifier: GPL-2.0-or-later
# NAME

csvadm - manage csvfs volumes, nodes and virtual machines

# SYNOPSIS

*csvadm* _COMMAND_ [_ARGUMENT_]... [_OPTION_]...

# DESCRIPTION

csvfs lets all hypervisors of a cluster mount one shared LUN, and moves running virtual machines between them.
csvadm is its administration tool.

@include docs/COMMANDS.md Command line

# ARGUMENTS

@arguments

# OPTIONS

Every command takes these options.

@options

@commands

# MIGRATION

@include docs/COMMANDS.md migrate

# OUTPUT

@include docs/COMMANDS.md Text output

# JSON OUTPUT

@include docs/COMMANDS.md JSON output

# EXIT STATUS

@include docs/COMMANDS.md Exit codes

An error in JSON has one of these codes, which are listed by their usual exit code:

@errors

# PERMISSIONS

@include docs/COMMANDS.md Permissions

# ENVIRONMENT

@include docs/CONFIGURATION.md Environment variables

# FILES

@include docs/CONFIGURATION.md Files

# SEE ALSO

*csvfs*(8), *csvlockd*(8), *mount.csvfs*(8), *csvfs.conf*(5), *csvfs-vm*(5), and the manual in /usr/share/doc/csvfs
