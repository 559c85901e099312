# SPDX-License-Identifier: GPL-2.0-or-later
# A boot sector that counts in a register and in some pages, which stay in the TLB. It prints "+" now and then, and
# "E" for ever once a page differs from the register.
	.code16
	.set FIRST, 0x1000	# segments
	.set END, 0x5000
	.set SERIAL_DATA, 0x3f8

	cli
	mov $SERIAL_DATA, %dx
	xor %ecx, %ecx
pass:	mov $FIRST, %bx
	lea 1(%ecx), %esi
page:	mov %bx, %ds
	jecxz store
	cmp %ecx, 0
	jne wrong
store:	mov %esi, 0
	add $0x100, %bx
	cmp $END, %bx
	jb page
	inc %ecx
	test $0xfff, %cx
	jnz pass
	mov $'+', %al
	out %al, %dx
rest:	rdtsc			# It rests for a quarter of the time, so that a migration can finish.
	inc %dx
	test $3, %dx
	mov $SERIAL_DATA, %dx
	jz rest
	jmp pass
wrong:	mov $'E', %al
	out %al, %dx
	jmp wrong

	.org 510
	.word 0xaa55
