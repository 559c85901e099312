# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm top and csvadm metrics against a known amount of I/O on a volume in a file."""
import contextlib
import fcntl
import json
import os
import pty
import re
import select
import shutil
import signal
import socket
import struct
import subprocess
import termios
import threading
import unicodedata

import pytest

from conftest import BIN, ROOT
from harness.wait import wait_until
from metrics import Metrics

CSVADM = BIN / "csvadm"
BLOCK = 4096
CLEAR = "\033[H\033[J"
ODD = b'a"b\\c\nd\x1b[31m\xff\xc2\x9b \xe6\x97\xa5'  # quote, backslash, newline, ESC, invalid, C1 CSI, a wide character
ODD_LABEL = 'a"b\\c\nd\\x1b[31m\\xff\\xc2\\x9b \u65e5'


@pytest.fixture(autouse=True)
def own_run_dir(volume, monkeypatch):
    monkeypatch.setenv("CSV_RUN_DIR", str(volume.dir / "run"))


def scrape(volume, lint=False):
    return Metrics(volume.csvadm("metrics").stdout, lint, mountpoint=str(volume.mnt))


def scrape_until(volume, check):
    return wait_until("the metrics", lambda: check(metrics := scrape(volume)) and metrics)


@contextlib.contextmanager
def opened(path):
    fd = os.open(path, os.O_RDWR | os.O_CREAT)
    try:
        yield fd
    finally:
        os.close(fd)


@contextlib.contextmanager
def running(*argv, **options):
    with subprocess.Popen(argv, **options) as child:
        try:
            yield child
        finally:
            child.kill()


@contextlib.contextmanager
def guest(volume, name, *disks):
    """A shell that csvfs takes for a QEMU started by hand. It has the disks open as 3, 4, ..., and runs commands."""
    program = volume.dir / "qemu-system-test"
    if not program.exists():
        shutil.copy("/bin/sh", program)
    opens = " ".join(f'{3 + n}<>"${3 + n}"' for n in range(len(disks)))
    script = f'exec {opens}; echo; while read -r line; do eval "$line"; echo; done'
    with running(program, "-c", script, "sh", "-name", name, *disks, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                 bufsize=0) as child:
        def run(command):
            child.stdin.write(command.encode() + b"\n")
            assert child.stdout.readline() == b"\n"

        assert child.stdout.readline() == b"\n"
        yield run


def test_metrics_count_each_request_once(volume, mnt):
    with opened(mnt / "disk.img") as disk, opened(mnt / "plain") as plain:
        for n in range(100):
            os.pwrite(disk, b"x" * BLOCK, n * BLOCK)  # these allocate, so csvfs runs each of them twice
        for n in range(30):
            assert len(os.pread(disk, 2 * BLOCK, n * BLOCK)) == 2 * BLOCK
        assert os.pread(disk, BLOCK, 100 * BLOCK - 10) == b"x" * 10
        for _ in range(5):
            os.fdatasync(disk)
        assert os.copy_file_range(disk, plain, 3 * BLOCK, 0, 0) == 3 * BLOCK
        with pytest.raises(OSError):
            os.pwrite(disk, b"x", 1 << 62)
        first = scrape(volume, lint=True)
        labels = {"volume": "test", "vm": "", "disk": "disk.img", "inode": str(os.fstat(disk).st_ino)}
    for op, count, errors, size in (("read", 32, 0, 63 * BLOCK + 10), ("write", 101, 1, 100 * BLOCK),
                                    ("flush", 5, 0, None)):
        assert first("csvfs_disk_io_duration_seconds_count", op=op, **labels) == count
        assert first("csvfs_disk_io_duration_seconds_bucket", op=op, le="+Inf") == count
        assert first("csvfs_disk_io_errors_total", op=op) == errors
        assert first("csvfs_disk_io_bytes_total", op=op) == size
        assert first("csvfs_disk_io_pending_requests", op=op) == 0
        assert first("csvfs_disk_io_duration_seconds_sum", op=op) > 0
    assert first("csvfs_volume_io_bytes_total", op="write") == 103 * BLOCK
    assert (first.state(), first("csvfs_lockd_up"), first("csvfs_cluster_quorate")) == ("online", 0, None)
    space = os.statvfs(mnt)
    assert first("csvfs_volume_size_bytes") == space.f_blocks * BLOCK
    assert first("csvfs_volume_free_bytes") == pytest.approx(space.f_bfree * BLOCK, abs=4 << 20)

    os.rename(mnt / "disk.img", mnt / "renamed.img")
    with opened(mnt / "renamed.img") as disk:
        os.pwrite(disk, b"y" * BLOCK, 0)
        second = scrape(volume)
    assert second("csvfs_disk_io_bytes_total", op="write", disk="renamed.img") == 101 * BLOCK
    second.assert_not_behind(first)


def test_writes_count_with_the_mount_option_sync(volume):
    volume.mount("sync")
    (volume.mnt / "plain").write_bytes(b"x" * 100)
    assert scrape(volume)("csvfs_volume_io_bytes_total", op="write") == 100


def test_top_adds_up_to_the_io_that_was_done(volume, mnt):
    """Each report's rates times its interval are that interval's requests and bytes."""
    with guest(volume, "guest=web1,debug-threads=on", mnt / "a.img", mnt / "b.img") as run, \
            running(CSVADM, "top", "--json", "--interval", "0.3", stdout=subprocess.PIPE) as top:
        top.stdout.readline()
        run("dd if=/dev/zero bs=64k count=50 status=none >&3; dd if=/dev/zero bs=4k count=20 status=none >&4")
        requests = size = busy_ms = 0
        for _ in range(600):
            report = json.loads(top.stdout.readline())
            vm, = report["vms"]
            a, b = report["disks"]
            assert (vm["name"], vm["disks"], a["path"], b["path"], a["vm"]) == ("web1", 2, "a.img", "b.img", "web1")
            assert vm["write_iops"] == pytest.approx(a["write_iops"] + b["write_iops"])
            assert (vm["read_iops"], vm["read_latency_ms"]) == (0, None)
            seconds, = (v["interval_ms"] / 1000 for v in report["volumes"] if v["mount"] == str(mnt))
            requests += vm["write_iops"] * seconds
            size += vm["write_bytes_per_s"] * seconds
            busy_ms += vm["write_iops"] * seconds * (vm["write_latency_ms"] or 0)
            if requests > 69.5:
                break
        top.terminate()
        assert top.wait(60) == 0
    assert requests == pytest.approx(70) and size == pytest.approx((50 * 16 + 20) * BLOCK)
    # A sample between the two additions of a request puts its duration into the next interval.
    assert 0 < busy_ms / 1000 <= scrape(volume)("csvfs_volume_io_duration_seconds_sum", op="write") * 1.001


def on_terminal(columns, lines):
    """The second screen of top, which then ends with q and leaves the terminal as it was."""
    ours, its = pty.openpty()
    fcntl.ioctl(its, termios.TIOCSWINSZ, struct.pack("4H", lines, columns, 0, 0))
    settings, output = termios.tcgetattr(its), b""
    with running("setsid", "--ctty", CSVADM, "top", "-i", "0.1", stdin=its, stdout=its, stderr=its,
                 env={**os.environ, "TERM": "xterm", "LC_ALL": "C"}) as top:
        while output.count(CLEAR.encode()) < 3:
            assert select.select([ours], [], [], 60)[0], output
            output += os.read(ours, 65536)
        os.write(ours, b"q")
        while top.poll() is None:
            if select.select([ours], [], [], 0.05)[0]:
                os.read(ours, 65536)
        assert top.returncode == 0
    assert termios.tcgetattr(ours) == settings
    os.close(ours)
    os.close(its)
    return output.split(CLEAR.encode())[2].decode().split("\r\n")


def width(line):
    assert not [c for c in line if unicodedata.category(c) == "Cc"], line
    return sum(2 if unicodedata.east_asian_width(c) == "W" else 1 for c in line)


def test_names_stay_text_and_the_screen_fits(volume, mnt):
    long_name = "\u65e5\u672c" * 30 + "-end.img"
    with guest(volume, ODD, bytes(mnt) + b"/" + ODD + b".img", mnt / long_name):
        metrics = scrape(volume, lint=True)
        assert metrics("csvfs_disk_io_errors_total", op="read", vm=ODD_LABEL, disk=ODD_LABEL + ".img") == 0
        assert metrics("csvfs_disk_io_errors_total", op="read", disk=long_name) == 0
        shown = ODD_LABEL.replace("\n", "\\x0a")
        assert json.loads(volume.csvadm("top", "--json", "-i", "0.1", "-n", "1").stdout)["vms"][0]["name"] == shown
        piped = volume.csvadm("top", "--interval", "0.1", "--count", "2").stdout
        assert piped.count(f"test:{long_name} ") == 2 and piped.count(f"\n{shown} ") == 2
        assert all(width(line) >= 0 for line in piped.split("\n"))
        for columns in (200, 80):
            screen = on_terminal(columns, 500)
            rows = screen[next(n for n, line in enumerate(screen) if line.startswith("VM and disk")):-1]
            assert [width(row) for row in rows] == [min(columns, 100)] * 4
            assert max(map(width, screen)) <= min(columns, 100) and "-end.img " in rows[3]
        small = on_terminal(30, 5)
        assert len(small) == 5 and max(map(width, small)) <= 30 and re.fullmatch(r"\(\d+ more lines\)", small[-1])


def test_frozen_stopped_and_dead_mounts_are_reported(volume, mnt):
    with opened(mnt / "disk.img") as disk:
        volume.csvadm("volume", "freeze", mnt, "--timeout", "600")
        writer = threading.Thread(target=os.pwrite, args=(disk, b"x" * BLOCK, 0))
        writer.start()
        try:
            frozen = scrape_until(volume, lambda m: m("csvfs_disk_io_pending_requests", op="write") == 1)
            report = volume.csvadm("top", "-i", "0.1", "-n", "1").stdout
        finally:
            volume.csvadm("volume", "thaw", mnt)
            writer.join()
    assert frozen.state() == "frozen" and frozen("csvfs_disk_io_duration_seconds_count", op="write") == 0
    assert "Volume test: frozen (writes wait" in report and re.search(r"test:disk\.img .* 1\n", report)
    assert scrape(volume)("csvfs_disk_io_duration_seconds_sum", op="write") > 0.1  # it waited through top's interval

    volume.proc.send_signal(signal.SIGSTOP)
    try:
        os.waitid(os.P_PID, volume.proc.pid, os.WSTOPPED)
        stopped = Metrics(volume.csvadm("--timeout", "1", "metrics").stdout, mountpoint=str(mnt))
    finally:
        volume.proc.send_signal(signal.SIGCONT)
    assert stopped.state() == "unknown" and stopped("csvfs_volume_free_bytes") is None

    volume.kill()
    assert not scrape(volume).select("csvfs_volume_state")
    volume.mount()
    assert os.listdir(volume.dir / "run" / "stats") == [str(volume.proc.pid)]
    volume.umount()
    assert not os.listdir(volume.dir / "run" / "stats")


def test_a_csvlockd_that_hangs_with_a_full_queue_counts_as_down(volume):
    (volume.dir / "run").mkdir()
    address = str(volume.dir / "run" / "lockd.sock")
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as lockd, \
            socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as queued:
        lockd.bind(address)
        lockd.listen(0)
        queued.connect(address)
        assert Metrics(volume.csvadm("--timeout", "1", "metrics").stdout, lint=False)("csvfs_lockd_up") == 0


def test_output_file_is_replaced_and_bad_usage_is_refused(volume):
    folder = volume.dir / "textfiles"
    folder.mkdir()
    path = folder / "csvfs.prom"
    path.write_text("old\n")
    with path.open() as reader:
        done = subprocess.run([CSVADM, "metrics", "--output", path], capture_output=True, check=True, umask=0o077)
        assert reader.read() == "old\n" and done.stdout == b""
    assert Metrics(path.read_text())("csvfs_lockd_up") == 0 and path.stat().st_mode & 0o777 == 0o644
    os.mkfifo(folder / "fifo")
    for code, *words in ((2, "metrics", "-o", folder / "fifo"), (2, "metrics", "-o", ""), (2, "metrics", "--json"),
                         (4, "metrics", "-o", folder / "no" / "x.prom"), (2, "top", "--count", "0"),
                         *((2, "top", "-i", bad) for bad in ("0", "", "-1", "nan", "1e2", "1x", "3601", "1.2.3"))):
        done = volume.csvadm(*words, check=False)
        assert (done.returncode, done.stderr.count("\n")) == (code, 1), (words, done.stderr)
    assert sorted(os.listdir(folder)) == ["csvfs.prom", "fifo"]
    with open("/dev/full", "wb") as full:
        assert subprocess.run([CSVADM, "metrics"], stdout=full, stderr=subprocess.DEVNULL, check=False).returncode == 1
    assert json.loads(volume.csvadm("--json", "top").stdout)["schema"] == 1  # one report, and it ends


def test_example_alerts_fire():
    for words in (("check", "rules", ROOT / "dist/prometheus/csvfs.rules.yml"),
                  ("test", "rules", ROOT / "tests/local/alerts.yml")):
        done = subprocess.run(["promtool", *words], capture_output=True, text=True, check=False, timeout=120)
        assert done.returncode == 0, done.stdout + done.stderr
    alerts = set(re.findall(r"alert: (\w+)", (ROOT / "dist/prometheus/csvfs.rules.yml").read_text()))
    assert set(re.findall(r"alertname=\"(\w+)", (ROOT / "tests/local/alerts.yml").read_text())) == alerts
