# SPDX-License-Identifier: GPL-2.0-or-later
"""The logic of libvirt's hook. It builds on the package launch. docs/LIBVIRT.md is the manual.

domain_hook      what the hook does at each of libvirt's events
domain           reads a domain's XML
domain_disks     checks its VHD and VHDX disks, and shares its shareable ones
domain_direct    starts the processes of its direct disks
domain_owner     records on its files that it uses them
domain_stale     refuses a disk that a snapshot or a block job has replaced
domain_revert    recognizes a revert to a snapshot with memory
saved            refuses saved memory that no longer fits the disks
domain_watch     the process beside a running domain
domain_switches  how that process records replaced disks
runs             how it tells one run of the guest from the next
libvirt_rpc      its connection to libvirt
"""
