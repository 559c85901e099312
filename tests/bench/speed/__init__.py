# SPDX-License-Identifier: GPL-2.0-or-later
"""The parts of `make bench`.

candidates  starts and stops what is compared
contention  has the row that profiles csvfs's mutexes
loads       runs one load and measures it
migration   has the rows about migrations
profile     runs perf on a sample
rows        says which loads run on which candidates
space       has the rows for growing images and for freeing blocks
virtio      has the rows that go through QEMU's virtio-blk device
scales      has the rows of `make bench-growth`
runner      lets the cases of a row take turns, and computes the statistics
report      writes the table and the plot
chart       draws the plot, also from the figures in the manual

The rows, their storage, and what they are compared with:

- `read-*`, `write-*`, `mixed`, `stream*`: Local. A plain file, and a bare FUSE server on that file. For writes, also
  that server with the flushes that csvfs sends by itself.
- `thin`, `sync`: Local. An image that was written in order, and XFS on a loop device if the kernel has it.
- `grow`, `free`: Local. An image that was written in order; the same guest without the truncation or the punch.
- `guest-*`: Local. QEMU with an I/O thread and native AIO on a plain file. The same QEMU on the bare FUSE server, and
  a bare server of the ring (`tests/bench/virtio`), show what any filesystem could reach on each path.
- `lun-*`: Test bed. QEMU with an I/O thread and its own iSCSI driver on a second LUN.
- `qemu-*`: Test bed. QEMU's own iSCSI driver on a second LUN.
- `backup`: Test bed. A writer and a reader on separate images.
- `create*`, `open`, `unlink`, `stat`, `list`, `lock*`: Test bed. The last release.
- `stall`: Test bed. The same guest without the creates or the delete, and with them on another node.
- `move-pause`, `move-step`, `move-views`: Three nodes, LUN in memory. Plain files in memory and the last release.

- Storage. A local volume is a fully written file in `--dir`, mounted with `lock=local,nodiscard`. On the test bed,
  each build has two nodes, a thin LUN and the default mount options. All I/O on images is direct.
- Rounds. The cases of a row take turns, and each round starts with the next case. Ratios are taken within a round,
  and above 1 is better. The report gives the median and the range.
- Migrations. For each of `--seconds`, a sample has 3 migrations or 100 moves of the disks alone. It reports the
  median of the guest's longest silence, or the 99th percentile of the storage step.
- The bare FUSE server (`tests/bench/bare`) passes requests to one file and does nothing else. Each row first tries it
  with io_uring and with several numbers of threads, and uses the fastest. If the fuse module's parameter
  `enable_uring` is on, a further case receives its requests through io_uring.
- CPU time is per operation, for the load and the servers. On the test bed the servers include csvlockd, corosync and
  tgtd. Kernel threads, such as the loop device's, are not counted.
- Peak memory is csvfs's resident size during a sample. It includes what csvfs has kept from earlier rows.
- Messages are the `cluster_msgs_sent` of `csvadm status`, for both nodes.
- The guest of `stall` does 500 I/Os per second. An I/O that is due during a stall counts as waiting.
"""
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "cluster"))  # for the test bed's harness
sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "demo"))  # for the guest
sys.path.append(str(Path(__file__).resolve().parents[3] / "vm"))  # for the process of a direct disk
