# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the loads of the rows `guest-*` of `make bench` inside a machine of the lab, for tests/lab/bench.

Its arguments are the rounds, the seconds of a sample, 1 for profiles, and NAME=PATH for each disk, which it overwrites.
It prints each load's rates by name, as JSON. The direct disk's profiles go to stderr, and so does the number of a
guest's flushes that reach the LUN.
"""
import contextlib
import json
import sys
from functools import partial
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "bench"))

from speed import candidates, rows, runner, virtio  # noqa: E402
from speed.profile import profile  # noqa: E402

SIZE = 16 * candidates.MIB


def count_flushes() -> int:
    """Those that the kernel has sent to any of its SCSI disks."""
    return sum(int(stat.read_text().split()[15]) for stat in Path("/sys/block").glob("sd*/stat"))


def main(rounds: int, seconds: float, profiles: bool, disks: dict[str, str]) -> None:
    def sample(name: str, load: virtio.Load) -> float:
        rate = virtio.drive(*guests[name], load, SIZE, seconds).rate
        rows.sync(Path(disks[name]))
        return rate

    def flushes(name: str, load: virtio.Load) -> str:
        before = count_flushes()
        count = virtio.drive(*guests[name], load, SIZE, seconds).count
        return f"{name} {count_flushes() - before} of {count}"

    with contextlib.ExitStack() as stack:
        guests = {name: stack.enter_context(virtio.machine(candidates.fill(Path(path), SIZE),
                                                           name if name == virtio.DIRECT else virtio.TUNED))
                  for name, path in disks.items()}
        found = {}
        for _, title, load, *_ in virtio.LOADS:
            rates = runner.interleave([partial(sample, name, load) for name in disks], 1 + rounds)
            found[title] = {name: its[1:] for name, its in zip(disks, rates)}  # The first round warms the emulator up.
            if load.unflushed:
                print("Flushes that reach the LUN:", ", ".join(flushes(name, load) for name in disks), file=sys.stderr)
            if profiles:
                print(f"{title}: {profile(partial(sample, virtio.DIRECT, load), hertz=500)}", file=sys.stderr)
    print(json.dumps(found))


if __name__ == "__main__":
    main(int(sys.argv[1]), float(sys.argv[2]), sys.argv[3] == "1", dict(word.split("=", 1) for word in sys.argv[4:]))
