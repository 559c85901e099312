# SPDX-License-Identifier: GPL-2.0-or-later
"""A cluster of virtual machines with the stock kernel.

Tests need `Lab`, which is used like harness.Cluster: the same methods, other nodes.

- Boot. The harness unpacks Debian's kernel and the lab's packages into `build`, and installs nothing on the host.
  Each machine's root is an overlay of those packages, the host's read-only root over 9p, and memory.
- The agent (`tests/lab/agent`) is a machine's first process. It runs the host's commands over the guest network,
  which no fault cuts.
- Links are taps on the same bridges as in the test bed.
- corosync has a token of 6 s, and no encryption, which would cost a third of the processor time.
- dlm_controld has a `post_join_delay` of 15 s. With `Lab(fencing=True)` it runs a wrapper around `csv-dlm-fence`,
  which a test can make fail.
- Disks are links named `/dev/csv/lunN`. There is no udev. For multipathd, `tests/lab/bed/multipath.py` writes the
  entries of udev's database.
- The targets are tgtd on the host, and LIO in a fourth machine for the tests that need it (`tests/lab/bed/lio.py`).
"""
import sys
from pathlib import Path

# The lab is the test bed's harness with another kind of node.
sys.path.append(str(Path(__file__).resolve().parents[2] / "cluster"))

from .lab import Lab  # noqa: E402

__all__ = ["Lab"]
