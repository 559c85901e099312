# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the configuration of a Hyper-V VM for csvadm vm import. docs/HYPERV.md is the manual.

cli       prints the VM as JSON
problem   the one error that ends an import
storage   reads a .vmcx or .vmrs file
xmlfile   reads the .xml file of Windows Server 2012 R2 and earlier
packer    turns Packer's short form of that file into Hyper-V's
machine   turns the keys of either into hardware
notes     the settings that are not carried over
names     writes the VM's name in ASCII
boot      the order in which a VM tries its drives
files     finds and reads the configuration
disks     finds the files that its Windows paths mean
libvirt   gives QEMU's user the disks, and defines the domain
"""
