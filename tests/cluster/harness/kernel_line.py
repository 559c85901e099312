# SPDX-License-Identifier: GPL-2.0-or-later
"""What the kernels of the test bed's emulated machines are told. Most words save the emulator's processor time."""

# With norandmaps, a library has the same address in every process, so QEMU translates its code only once.
KERNEL_LINE = ("console=ttyS0 loglevel=4 panic=-1 tsc=reliable no_timer_check random.trust_cpu=on mitigations=off"
               " rcupdate.rcu_expedited=1 norandmaps cryptomgr.notests init_on_alloc=0 audit=0 lsm=capability"
               " rodata=off initcall_blacklist=tracer_init_tracefs,trace_eval_init,init_kprobe_trace,"
               "ftrace_check_for_weak_functions,init_blk_tracer,slab_sysfs_init")
