/* SPDX-License-Identifier: GPL-2.0-or-later */
/*
 * A guest of one sector: writes numbered records through the BIOS, reads each back, and an older one too, and
 * compares them. It boots at once and lives in a few pages, so it migrates in about a second: for tests that
 * migrate many times, and for the question whether an accelerator works at all.
 *
 * Disks (bootsector.py has the same figures): sector 0 of the first this code; record n, one sector, on disk n mod
 * `disks` of those from the first one on, at sector 8 + stride * (n * 40503 mod 4096). Its first word is n, the others
 * follow from it (fill).
 * Serial port: BOOT; then per record "R <n> 0", after its write has ended (with a host cache of none and no flush
 * negotiated, QEMU flushes each write); "E <what> <n>" and halt when something is wrong; "DONE" and halt after any
 * input.
 *
 * A slow guest wakes twice a second, and needs at least 4 s for each record. It takes its first number from the
 * time of day, which counts a little faster. So after a restart it writes to other slots than before.
 */
	.code16
	.intel_syntax noprefix
	.text
	.globl _start

	.set COM1, 0x3f8
	/* Nothing is written in the code's page, 0x7000, where an emulator would check each write for changed code. */
	.set STACK, 0x7000
	.set WANTED, 0x1000		/* what a record should be */
	.set FOUND, 0x1200		/* what was read */
	.set DRIVE, 0x1400		/* the BIOS's number of the first disk */
	.set WORDS, 128			/* of 32 bits, per record */
	.set SLOT_MASK, 4095
	.set TICK, 11932		/* of a resting guest, in units of the PIT: 10 ms */
	.set SLOW, 2			/* a value of `rests` */
	.set TIME_OF_DAY, 0x46c		/* the BIOS's, in 18.2 ticks a second */
	.set IRQ4_VECTOR, 12 * 4
	.set AGE, 64			/* how far back the older record lies; less than the slots */

_start:
	jmp 0:begin			/* some BIOSes enter as 07c0:0000 */
begin:
	/* SeaBIOS keeps its stack where its start-up code was. Rewriting that segment makes the emulator forget the code. */
	cli
	cld
	mov ax, 0xe000
	mov ds, ax
	mov es, ax
	xor si, si
	xor di, di
	mov cx, 0x8000
	rep movsw
	mov ds, cx
	mov es, cx
	mov ss, cx
	mov sp, STACK
	sti
	mov byte ptr [DRIVE], dl
	cmp byte ptr [rests], cl
	je greet
	mov dword ptr [IRQ4_VECTOR], offset rest
	mov al, TICK & 0xff
	out 0x40, al
	mov al, TICK >> 8
	out 0x40, al
	mov al, 0xee			/* only the timer and the serial port */
	out 0x21, al
	int IRQ4_VECTOR / 4		/* returns with interrupts off */
	cmp byte ptr [rests], SLOW
	jne greet
	mov eax, dword ptr [TIME_OF_DAY]
	shr eax, 6
	mov dword ptr [first], eax
	mov al, 0x30			/* stops the PIT, whose slowest rate is 18.2 Hz */
	out 0x43, al
	mov ax, 0x2f0a			/* the RTC's register A: 2 Hz */
	out 0x70, ax
	mov ax, 0x420b			/* its register B: periodic interrupts */
	out 0x70, ax
	mov al, 0xeb			/* only the second controller, which has the RTC, and the serial port */
	out 0x21, al
greet:
	mov si, offset text_boot
	call puts
	mov ebp, dword ptr [first]	/* ebp: the current record's number, throughout */

next_record:
	mov dx, COM1 + 5
	in al, dx
	test al, 1			/* input waits */
	jnz stopped
	mov ebx, ebp
	mov di, WANTED
	call fill
	mov ah, 0x43
	mov di, WANTED
	call disk
	mov si, offset text_write
	jc failed
	call read_and_compare
	mov ebx, ebp
	sub ebx, AGE
	jc acknowledge
	cmp ebx, dword ptr [first]
	jb acknowledge
	call read_and_compare
acknowledge:
	mov al, 'R'
	call putc
	call put_number
	mov si, offset text_zero
	call puts
	inc ebp
	cmp byte ptr [rests], SLOW
	jne next_record
	mov cx, 8
dawdle:
	int IRQ4_VECTOR / 4
	loop dawdle
	jmp next_record

/*
 * The BIOS polls for the end of a request, and allows interrupts between two polls. A resting guest allows them nowhere
 * else, and keeps the serial port's interrupt pending. So the BIOS comes here, and sleeps until the next tick.
 */
rest:
	pusha
	sti
	hlt
	cli
	mov dx, COM1 + 1		/* raises "transmitter empty" again */
	mov al, 0
	out dx, al
	mov al, 2
	out dx, al
	mov al, 0x20			/* end of interrupt */
	out 0x20, al
	popa
	retf 2				/* leaves interrupts off until after the next poll */

stopped:
	mov si, offset text_done
	call puts
halt:
	hlt
	jmp halt

failed:					/* si: what */
	call puts
	call put_number
	mov al, '\n'
	call putc
	jmp halt

/* Reads record ebx and compares it; does not return if it is wrong. */
read_and_compare:
	mov di, WANTED
	call fill
	mov ah, 0x42
	mov di, FOUND
	call disk
	mov si, offset text_read
	jc failed
	mov si, WANTED
	mov di, FOUND
	mov cx, WORDS
	repe cmpsd
	mov si, offset text_differs
	jne failed
	ret

/* Record ebx to es:di: the number, then a linear congruential sequence that starts from it. */
fill:
	mov eax, ebx
	stosd
	mov cx, WORDS - 1
fill_word:
	imul eax, eax, 1664525
	add eax, 1013904223
	stosd
	loop fill_word
	ret

/* BIOS function ah (0x42 read, 0x43 write) on record ebx and buffer di; carry is set on failure. */
disk:
	imul ecx, ebx, 40503
	and ecx, SLOT_MASK
	imul ecx, dword ptr [stride]
	add ecx, 8
	push ds				/* the disk address packet (EDD 3.0), from its end */
	push ds
	push ecx			/* sector */
	push ds
	push di				/* buffer */
	push 1				/* sectors */
	push 16				/* size */
	mov si, sp
	push ax
	mov eax, ebx
	xor edx, edx
	movzx ecx, byte ptr [disks]
	div ecx
	add dl, byte ptr [DRIVE]
	pop ax
	mov al, 0
	int 0x13
	lea sp, [si + 16]		/* keeps the carry */
	ret

/* A space and ebp in decimal. */
put_number:
	mov al, ' '
	call putc
	mov eax, ebp
put_digits:
	xor edx, edx
	mov ecx, 10
	div ecx
	push dx
	test eax, eax
	jz put_digit
	call put_digits
put_digit:
	pop ax
	add al, '0'
	/* falls through: the last call of each level returns to the one above */
putc:
	push dx
	push ax
	mov dx, COM1 + 5
putc_wait:
	in al, dx
	test al, 0x20			/* transmitter empty */
	jz putc_wait
	pop ax
	mov dx, COM1
	out dx, al
	pop dx
	ret

puts:
	lodsb
	test al, al
	jz puts_end
	call putc
	jmp puts
puts_end:
	ret

text_boot:	.asciz "\nBOOT 0\n"
text_zero:	.asciz " 0\n"
text_done:	.asciz "DONE\n"
text_write:	.asciz "E write"
text_read:	.asciz "E read"
text_differs:	.asciz "E differs"

	.org 0x1f2
rests:	.byte 0				/* bootsector.py patches it: 1 or SLOW if it sleeps while the BIOS waits */
stride:	.long 8				/* bootsector.py patches it: sectors from one slot to the next */
disks:	.byte 1				/* bootsector.py patches it: how many are written */
first:	.long 0				/* bootsector.py patches it: number of the first record */
	.org 0x1fe
	.word 0xaa55
