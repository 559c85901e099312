# SPDX-License-Identifier: GPL-2.0-or-later
# A boot sector that prints "+" on its serial port, echoes what it receives there, and powers off when the ACPI power
# button is pressed. The ports are those that SeaBIOS sets up on QEMU's q35.
	.code16
	.set SERIAL_DATA, 0x3f8
	.set SERIAL_STATUS, 0x3fd
	.set PM1_STATUS, 0x600
	.set PM1_ENABLE, 0x602
	.set PM1_CONTROL, 0x604
	.set POWER_BUTTON, 0x100
	.set POWER_OFF, 0x2000

	mov $PM1_ENABLE, %dx
	mov $POWER_BUTTON, %ax
	out %ax, %dx
	mov $'+', %al
send:	mov $SERIAL_DATA, %dx
	out %al, %dx
poll:	mov $PM1_STATUS, %dx
	in %dx, %ax
	test $POWER_BUTTON, %ax
	jnz off
	mov $SERIAL_STATUS, %dx
	in %dx, %al
	test $1, %al
	jz idle
	mov $SERIAL_DATA, %dx
	in %dx, %al
	jmp send
idle:	sti
	hlt			# until the next timer tick
	jmp poll
off:	mov $PM1_CONTROL, %dx
	mov $POWER_OFF, %ax
	out %ax, %dx
	jmp idle

	.org 510
	.word 0xaa55
