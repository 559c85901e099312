# SPDX-License-Identifier: GPL-2.0-or-later
# shellcheck shell=bash
# bash completion for csvadm. csvadm itself knows its commands and the names of volumes, nodes and VMs.

_csvadm() {
    local line=${COMP_LINE:0:COMP_POINT} words last candidate

    # COMP_WORDS is also split at ":" and "=", which would cut an iscsi:// URL into pieces.
    # shellcheck disable=SC2162 # A backslash keeps a space inside its word.
    read -a words <<<"$line"
    [[ $line == *[^\\][[:space:]] ]] && words+=("")
    last=${words[-1]}
    if [[ $last == --*=* ]]; then
        words[-1]=${last%%=*}
        words+=("${last#*=}")
    fi
    COMPREPLY=()
    while IFS= read -r candidate; do
        if [[ $candidate == :files ]]; then
            compopt -o default
        else
            COMPREPLY+=("$candidate")
        fi
    done < <("$1" __complete "${words[@]:1}" 2>/dev/null)
}

complete -F _csvadm csvadm
