# SPDX-License-Identifier: GPL-2.0-or-later
"""The soak's checks notice what they are meant to notice. The exerciser runs on the host here, on plain files."""
import contextlib
import itertools
import os
import shutil
import signal
import struct
import subprocess
import sys

import pytest

from soaking import SoakFailed, faults, growth, outages, pairs, report
from soaking.guestlog import GuestLog
from soaking.slowguest import SlowLog
from vm import bootsector, paths

SEED, SECTOR, SIZE = "7", 512, 16 << 20
ROUNDS = 330  # the first zones are zeroed by then


class Exerciser(subprocess.Popen):

    def __init__(self, disks, flushed):
        super().__init__([paths.EXERCISER, SEED, *disks], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.stdin.write(f"FROM {flushed}\n")
        self.stdin.flush()

    def next(self, word):
        return int(next(line for line in self.stdout if line.startswith(f"{word} ")).split()[1])

    @contextlib.contextmanager
    def paused(self):
        self.send_signal(signal.SIGSTOP)
        os.waitpid(self.pid, os.WUNTRACED)
        yield
        self.send_signal(signal.SIGCONT)

    def stop(self):
        """The last line."""
        self.stdin.write("STOP\n")
        self.stdin.flush()
        return self.stdout.readlines()[-1]


def blank(folder):
    disks = [folder / "a", folder / "b"]
    for disk in disks:
        disk.touch()
        os.truncate(disk, SIZE)
    return disks


def check(disks, last):
    done = subprocess.run([paths.EXERCISER, "--check", str(last), SEED, *disks], capture_output=True, text=True)
    assert done.returncode == bool(done.stdout), done
    return done.stdout


def write(disk, offset, data):
    with open(disk, "r+b") as file:
        os.pwrite(file.fileno(), data, offset)


def oldest(disk):
    """The offset of the written sector with the lowest round."""
    data = disk.read_bytes()
    rounds = ((struct.unpack_from("<I", data, at + 16)[0], at) for at in range(0, SIZE, SECTOR))
    return min(found for found in rounds if found[0])[1]


@pytest.fixture(scope="module")
def reference(tmp_path_factory):
    """Disks after a run, its last round, and the rounds that it has flushed on the way."""
    paths.build_all()
    disks, flushes = blank(tmp_path_factory.mktemp("reference")), [0]
    with Exerciser(disks, 0) as guest:
        while flushes[-1] < ROUNDS:
            flushes.append(guest.next("F"))
        last = int(guest.stop().removeprefix("F "))
    return disks, last, flushes


@pytest.fixture
def disks(reference, tmp_path):
    return [tmp_path / shutil.copy(disk, tmp_path) for disk in reference[0]]


def test_good_disks_pass(disks, reference):
    assert check(disks, reference[1]) == ""
    assert "lost record" in check(disks, reference[1] + 1)


DAMAGES = {
    "zeros": ("lost", lambda disks, at: bytes(SECTOR)),
    "one bit": ("wrong", lambda disks, at: bytes([*(old := disks[1].read_bytes()[at:at + SECTOR])[:-1], old[-1] ^ 1])),
    "another disk's": ("wrong", lambda disks, at: disks[0].read_bytes()[oldest(disks[0]):][:SECTOR]),
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_one_bad_sector_is_found(disks, reference, damage):
    (word, content), at = DAMAGES[damage], oldest(disks[1])
    write(disks[1], at, content(disks, at))
    wanted = f"{word} record on disk 1 at byte {at}:"
    assert wanted in check(disks, reference[1])
    with Exerciser(disks, reference[1]) as booted:
        assert wanted in booted.stdout.read()


def test_data_in_freed_space_is_found(disks, reference):
    write(disks[0], 0, b"somebody's secret")
    assert "wrong record on disk 0 at byte 0: wanted zeros" in check(disks, reference[1])


def test_living_guest_notices_lost_unflushed_writes(reference, tmp_path):
    """A disk returns to its state at a flush. No line STOP is needed for the guest to find out."""
    disks = blank(tmp_path)
    with Exerciser(disks, 0) as guest:
        guest.next("F")
        with guest.paused():
            flushed = disks[0].read_bytes()
        goal = guest.next("R") + 20
        while guest.next("R") < goal or disks[0].read_bytes() == flushed:
            pass
        with guest.paused():
            write(disks[0], 0, flushed)
        assert guest.stdout.readlines()[-1].startswith("E check: lost record on disk 0")


def test_pause_does_not_disturb_a_flush(reference, tmp_path):
    with Exerciser(blank(tmp_path), 0) as guest:
        for _ in range(100):
            guest.next("R")
            with guest.paused():
                pass
        assert guest.stop().startswith("F ")


def test_power_cut_may_lose_only_unflushed_writes(reference, tmp_path):
    """One disk has nothing after the flush, and the other has writes that followed it."""
    disks = blank(tmp_path)
    with Exerciser(disks, 0) as guest:
        flushed = guest.next("F")
        guest.next("R")
        guest.kill()
        flushed = max([flushed, *(int(line[2:]) for line in guest.stdout if line.startswith("F "))])
    later = next(each for each in reference[2] if each > flushed)
    with Exerciser(disks, later + 1) as guest:
        assert "lost record" in guest.stdout.read()
    with Exerciser(disks, flushed) as guest:
        guest.next("R")
        assert check(disks, int(guest.stop().removeprefix("F "))) == ""


@pytest.mark.parametrize("lines, text", [(["R 5 1", "R 6 2", "R 6 2"], "runs twice"),
                                         (["R 5 1", "HELLO"], "runs twice"),
                                         (["E write: Input/output error"], "Input/output error")])
def test_bad_log_fails(tmp_path, lines, text):
    with GuestLog(tmp_path / "vm1.log") as log:
        for line in ["HELLO", "READY", "F 4", *lines[:-1]]:
            log.consume(line)
        with pytest.raises(SoakFailed, match=text):
            log.consume(lines[-1])


LEAKER = """import ctypes, os, sys
ctypes.CDLL(None).prctl(15, b"csvfs")
kept, shared = [], os.memfd_create("state")
for line in sys.stdin:
    exec(line)
    print(flush=True)"""


@pytest.mark.parametrize("work, found", [("kept.append(os.dup(0))", ["n1 csvfs descriptors"]),
                                         ("kept.append(b'x' * (40 << 10))", ["n1 csvfs KiB"]),
                                         ("os.write(shared, bytes(20 << 10))", ["n1 shared KiB"]),
                                         ("kept.append(b'x' * (8 << 20) if len(kept) == 125 else None)", [])])
def test_leak_is_told_from_a_cache(work, found):
    samples = []
    with subprocess.Popen([sys.executable, "-c", LEAKER], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        for _ in range(growth.MIN_SAMPLES):
            os.write(child.stdin.fileno(), f"{work}\n".encode())
            child.stdout.readline()
            samples.append(growth.sample("n1", {child.pid}))
    assert [leak.partition(":")[0] for leak in growth.leaks(samples)] == found


@pytest.mark.parametrize("migrations, warm", [(110, False), (128, True)])
def test_a_warm_run_tells_the_records_of_migrations_from_a_leak(migrations, warm):
    kinds = ["migration", "kill"] * migrations

    def leaks(records):
        return growth.leaks([{"n1 csvlockd KiB": 1200 + 80 * min((n + 1) // 2, records)} for n in range(len(kinds))])

    assert growth.is_warm(kinds) == warm
    assert bool(leaks(growth.MIGRATION_RECORDS)) != warm
    assert leaks(migrations)


def test_seed_decides_the_faults():
    def steps(seed):
        return list(itertools.islice(faults.plan(seed, faults.KINDS, 2), 100))

    assert steps(1) == steps(1) != steps(2)


SINGLES = ["kill", "reload", "cut", "target", "death", "migration"]


def drawn(seed, count, names=SINGLES):
    return list(itertools.islice(pairs.plan(seed, names), count))


def test_seed_decides_the_pairs():
    assert drawn(1, 100) == drawn(1, 100) != drawn(2, 100)


def test_one_deck_has_every_pair_but_two_deaths():
    assert list(pairs.NODES) == [*SINGLES, *outages.ALL, "fence"]
    deck = drawn(1, len(pairs.deck(SINGLES)))
    every = set(itertools.product(SINGLES, SINGLES)) - {("death", "death")}
    same, apart = set(), set()
    for one, other in (pair.faults for pair in deck):
        (same if one.node and one.node == other.node else apart).add((one.name, other.name))
    assert apart == every
    assert same == {names for names in every - {("cut", "cut")} if "target" not in names and names[0] != "death"}


def test_pairs_can_be_carried_out():
    many = drawn(1, 2000)
    for fault in (fault for pair in many for fault in pair.faults):
        assert fault.node is None if fault.name == "target" else fault.node in pairs.NODES[fault.name]
        assert fault.name != "migration" or (fault.under_guest and fault.to in set(faults.ALL) - {fault.node})
    offsets = sorted(pair.offset_s for pair in many)
    assert 0 <= offsets[0] < 0.01 and pairs.MAX_OFFSET_S - 1 < offsets[-1] <= pairs.MAX_OFFSET_S


def test_pairs_have_only_the_chosen_faults():
    assert {pair.name for pair in drawn(1, 20, ["kill", "cut"])} == {"kill&kill", "kill&cut", "cut&kill", "cut&cut"}
    assert drawn(1, 1, ["death"]) == []


def test_outages_are_paired_unless_the_node_would_seem_dead():
    names = list(pairs.NODES)
    deck = drawn(1, len(pairs.deck(names)), names)
    missing = set(map(frozenset, itertools.product(names, names))) - {frozenset(pair.name.split("&")) for pair in deck}
    assert missing == set(map(frozenset, [["death"], ["fence"], ["death", "fence"],
                                          *itertools.product(["cut", "large"], ["rolling", "switch"])]))
    for pair in deck:
        for one, other in (pair.faults, pair.faults[::-1]):
            if one.name in ("cut", "large") and other.name in outages.OF_THE_RING:
                assert one.node != other.node and (other.name != "partition" or one.node != other.how.peer)
            if one.name == "fence":
                assert not one.under_guest and one.node not in (other.node, other.to)


def test_report_has_the_longest_pauses_of_each_fault():
    events = [{"kind": kind, "pause_ms": own, "others_ms": others}
              for kind, own, others in [("flap&kill", 9, None), ("kill&cut", 5, 2), ("kill&death", 30, 7)]]
    assert {name: (row["max_ms"], row["others_max_ms"]) for name, row in report.by_fault(events).items()} == {
        "flap": (9, None), "kill": (9, 2), "cut": (5, 2), "death": (30, 7)}


def slow_log(tmp_path, text, boots=1):
    (tmp_path / "vm001.log").write_text(text.replace(",", "\n") + "\n")
    log = SlowLog(tmp_path / "vm001.log")
    log.allowed_boots = boots
    log.wait_until(lambda log: log.lines, 10, "line")
    log.close()
    log.read()
    return log


@pytest.mark.parametrize("lines, text", [("BOOT 0,R 7 0,E differs 8", "reports: differs 8"),
                                         ("BOOT 0,R 7 0,BOOT 0", "has booted again"),
                                         ("BOOT 0,R 7 0,R 8 0,R 8 0", "record 8 follows 8")])
def test_bad_log_of_a_slow_guest_fails(tmp_path, lines, text):
    with pytest.raises(SoakFailed, match=text):
        slow_log(tmp_path, lines)


def test_records_from_before_a_death_are_verified(tmp_path):
    """The second boot reuses the slot of record 7, and may have reused that of record 8."""
    again = 7 + bootsector.SLOTS
    log = slow_log(tmp_path, f"BOOT 0,R 7 0,R 8 0,R 9 0,R 10 0,R 1,BOOT 0,R {again} 0", boots=2)
    assert sorted(log.surviving()) == [9, 10, again]
    with open(tmp_path / "disk", "wb") as disk:
        for number in (10, again):
            disk.seek(bootsector.offset(number))
            disk.write(bootsector.record(number))
    assert bootsector.lost(tmp_path / "disk", log.surviving()) == [9]
