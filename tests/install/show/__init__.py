# SPDX-License-Identifier: GPL-2.0-or-later
"""`make lab-install`: nodes with systemd follow docs/INSTALL.md.

The run then checks the claims of Boot and shutdown:

1. The daemons are protected from the OOM killer and from reclaim, and QEMU is not.
2. `n2` installs the package again while the VM runs there. Its daemons must be replaced without a restart.
3. csvfs is killed on `n2`. The guest must keep writing, the mount unit must stay active, and the status must count
   one restart.
4. `n2` reboots while the VM runs there. It must stop its units in order, leave its slot clean, and mount again.
5. All nodes and the target lose their power while a VM writes. `n1` starts alone and waits. `n2` follows, and both
   must mount before `n3` starts.

After the last two, another node must read every record that the guest had acknowledged. With `LIBVIRT=1`, a domain
migrates as an ordinary user under AppArmor, takes a snapshot, is saved and restored, and is stopped by a reboot. On
Debian 13 that scenario can fail at the reboot, because libvirtd 11.3 can crash in `virEventThreadStop` if it is stopped
just as a guest is killed.

With three nodes and `LOCK=cpg`, the nodes then leave the cluster and set up the kernel's stack (kernel.py).
`STACK=kernel` runs only that part. `make demo STACK=kernel` uses the same nodes (demo.py).

With `MAINTENANCE=1`, each package of the nodes is restarted and installed again under writing guests instead
(maintenance.py).

The package is built in a root of that release. The nodes differ from a fresh installation in these ways:

- The package's dependencies are installed already, and so is libvirt for `LIBVIRT=1`. A directory replaces the
  mirror.
- Pacemaker is installed but disabled. The package `csvfs-ha` is in `/root`, so kept nodes can follow its guide.
- The initramfs is a small one of our own. Units and generators that csvfs does not need are masked, and so is
  AppArmor without libvirt (`tests/install/node/configure`).
- `debian.qcow2` holds the boot-sector guest. It ignores the power button, so the run shortens the shutdown's timeout.
- The cluster network delays packets by up to 50 ms. That keeps corosync's token from using up the processors.
- The nodes' clocks run at half speed, so that csvfs's default timeouts suit an emulated processor. The durations in
  brackets in the transcript are the host's.
- A power cut kills QEMU. It loses the machine's memory, but nothing that the host has cached.
"""
import sys
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in ("cluster", "demo", "lab")]
