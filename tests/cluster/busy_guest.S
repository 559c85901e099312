# SPDX-License-Identifier: GPL-2.0-or-later
# A boot sector that changes each page of MIB mebibytes again and again. It prints "+" after the first pass.
	.code16
	.set BASE, 0x7c00
	.set FIRST, 16 << 20
	.set WRITE_PROTECT, 1 << 16
	.set SERIAL_DATA, 0x3f8

start:	cli
	in $0x92, %al		# the A20 gate
	or $2, %al
	out %al, $0x92
	lgdt table - start + BASE
	mov $1, %eax
	mov %eax, %cr0
	ljmp $8, $flat - start + BASE
	.code32
flat:	mov $16, %ax
	mov %ax, %ds
	mov $SERIAL_DATA, %dx
	mov $'+', %al
pass:	mov $FIRST, %ebx
page:	orl $1, (%ebx)
	add $4096, %ebx
	cmp $FIRST + (MIB << 20), %ebx
	jb page
	mov %cr0, %ecx		# Flush the TLB, because emulation may miss writes to the pages that are in it.
	xor $WRITE_PROTECT, %ecx
	mov %ecx, %cr0
	test %al, %al
	jz pass
	out %al, %dx
	xor %al, %al
	jmp pass

gdt:	.quad 0, 0x00cf9a000000ffff, 0x00cf92000000ffff
table:	.word 23
	.long gdt - start + BASE

	.org 510
	.word 0xaa55
