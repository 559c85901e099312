# SPDX-License-Identifier: GPL-2.0-or-later
"""The parts of `make bench` on which every figure rests: the bare FUSE server, the virtio driver and the runner."""
import subprocess
import sys

import pytest

from harness import HarnessError
from harness.instance import ROOT

sys.path.append(str(ROOT / "tests" / "bench"))

from speed import candidates, contention, loads, runner, virtio  # noqa: E402


@pytest.mark.parametrize("threads", [0, 4])
def test_bare_fuse_moves_the_data(tmp_path, threads):
    image = candidates.fill(tmp_path / "image", 4 * candidates.MIB)
    job = ["--rw=randwrite", "--bssplit=4k/90:1m/10", "--ioengine=libaio", "--iodepth=32", "--verify=crc32c",
           "--verify_state_save=0", "--end_fsync=1"]
    before = image.read_bytes()
    with candidates.bare_fuse(image, threads) as server:
        assert loads.fio(server.path, job).count > 0
        candidates.run("dd", f"if={server.path}", f"of={tmp_path}/copy", "bs=1M", "iflag=direct")
    assert (tmp_path / "copy").read_bytes() == image.read_bytes() != before


@pytest.mark.parametrize("variant", [virtio.TUNED, virtio.DEFAULTS, virtio.RING, virtio.DAEMON])
def test_the_virtio_driver_moves_and_checks_the_data(tmp_path, variant):
    size = 4 * loads.BLOCK
    image = candidates.fill(tmp_path / "image", candidates.MIB)

    def drive(kind, unflushed=0):
        server = virtio.bare_ring(image) if variant == virtio.RING else virtio.machine(image, variant)
        with server as (pid, descriptors):
            return virtio.drive(pid, descriptors, virtio.Load(kind, loads.BLOCK, 32, unflushed), size, 0.05).count

    assert drive("write", loads.BLOCK) >= 32 and drive("read") >= 32
    data = image.read_bytes()
    assert [int.from_bytes(data[at:at + 8], "little") for at in range(0, size, loads.BLOCK)] == [0, 8, 16, 24]
    image.write_bytes(b"x" * size)
    with pytest.raises(HarnessError, match="wrong data"):
        drive("read")


def test_the_profile_counts_the_waits_for_a_mutex(tmp_path):
    """glibc's mutex starts with a 2 while a thread waits for it."""
    program = """
import ctypes, threading
libc, mutex = ctypes.CDLL(None), ctypes.create_string_buffer(64)
for _ in range(1000):
    libc.pthread_mutex_lock(mutex), libc.pthread_mutex_unlock(mutex)
libc.pthread_mutex_lock(mutex)
threading.Thread(target=libc.pthread_mutex_lock, args=[mutex]).start()
while mutex.raw[0] != 2:
    pass
libc.pthread_mutex_unlock(mutex)
"""
    profile = tmp_path / "profile"
    profile.touch()
    subprocess.run([sys.executable, "-c", program], env={"LD_PRELOAD": contention.LIBRARY, "MUTEX_PROFILE": profile},
                   check=True)
    lock, = (lock for lock in contention.read_locks(profile) if lock.taken == 1002)
    assert lock.busy == 1 and lock.waited_ns > 0


def test_cases_take_turns_and_are_compared_within_a_round():
    order = []

    def case(name, values, versus=()):
        def measure():
            order.append(name)
            value = values.pop(0)
            return {"rate": value, "p99_us": value}
        return runner.Case(name, "", measure, versus)

    _, found = runner.compare([case("a", [10, 20, 40]), case("b", [20, 10, 10], ["a"])], ["rate", "p99_us"], 3)
    assert "".join(order) == "abbaab"
    assert found["metrics"]["rate"] == {"median": 10, "min": 10, "max": 20}
    assert found["ratios"] == [{"versus": "a", "metric": "rate", "median": 0.5, "min": 0.25, "max": 2},
                               {"versus": "a", "metric": "p99_us", "median": 2, "min": 0.5, "max": 4}]
