# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs one command as the ancestor of everything that it starts, and lists and removes what it leaves behind.

usage: sandbox.py FOLDER private|shared COMMAND...

The command's orphans become children of this process, so their processor time is counted and nobody else's process is
blamed. With `private`, this is the first process of new PID, mount, network and IPC namespaces (see command()). The
command then has its own /tmp, /run and /dev/shm, and sees no other test and no other user of the machine.

The exit code is the command's. The leftovers are written to FOLDER/leftovers, one on each line.
"""
import ctypes
import functools
import glob
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
UNSHARE = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "slave", "--net", "--ipc"]
PR_SET_CHILD_SUBREAPER = 36
# A daemon may still be exiting when its test ends.
EXIT_SECONDS = int(os.environ.get("CSV_TEST_EXIT_SECONDS", "60"))
FILES = ("/tmp/csv*", "/tmp/pytest-of-*", "/run/csv*", "/dev/shm/csv*")


@functools.cache
def may_unshare():
    return subprocess.run([*UNSHARE, "true"], stderr=subprocess.DEVNULL).returncode == 0


def command(folder, private, argv):
    """The command line that runs argv in a sandbox. Without the right to make namespaces, it shares the host's."""
    private = private and may_unshare()
    return [*(UNSHARE if private else []), sys.executable, "-I", __file__, folder, "private" if private else "shared",
            *argv]


def mounts(kind):
    """The mount points of a filesystem type."""
    lines = [line.split() for line in Path("/proc/self/mounts").read_bytes().splitlines()]
    return [os.fsdecode(re.sub(rb"\\([0-7]{3})", lambda code: bytes([int(code[1], 8)]), point))
            for _, point, found, *_ in lines if found.decode() == kind]


def isolate(folder):
    """Arranges the new namespaces. The source tree and the samples stay visible, even if they lie in /tmp."""
    def mount(*words, **options):
        subprocess.run(["mount", "--no-mtab", "--no-canonicalize", *words], check=True, **options)

    needed = [ROOT, *(Path(path).resolve() for path in [os.environ.get("VHD_SAMPLES")] if path and os.path.isdir(path))]
    handles = {path: os.open(path, os.O_PATH) for path in needed}
    for point in reversed(mounts("fuse.csvfs")):
        if not any(path.is_relative_to(point) for path in needed):
            subprocess.run(["umount", "--no-mtab", "--no-canonicalize", "--internal-only", "--lazy", point],
                           stderr=subprocess.DEVNULL)  # Its owner may unmount it at the same moment.
    (folder / "tmp").mkdir()
    (folder / "tmp").chmod(0o1777)
    mount("--bind", folder / "tmp", "/tmp")
    mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", "/run")
    mount("-t", "tmpfs", "-o", "mode=1777", "tmpfs", "/dev/shm")
    os.mkdir("/run/lock")
    for path, handle in handles.items():
        if not path.exists():
            path.mkdir(parents=True)
            mount("--rbind", f"/proc/self/fd/{handle}", path, pass_fds=[handle])
        os.close(handle)
    os.chdir(ROOT)
    os.environ.pop("TMPDIR", None)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def children():
    """{pid: command line} of this process's children."""
    found = {}
    for entry in glob.glob("/proc/[0-9]*"):
        try:
            if int(Path(entry, "stat").read_bytes().rpartition(b")")[2].split()[1]) == os.getpid():
                words = Path(entry, "cmdline").read_bytes().replace(b"\0", b" ")
                found[int(Path(entry).name)] = words.decode(errors="replace").strip()[:200]
        except (OSError, IndexError):
            continue  # It has just ended.
    return found


def reap():
    """Collects the children that have ended. Returns whether others still run."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True


def end_processes():
    """Waits for the remaining processes, and returns those that had to be killed."""
    deadline = time.monotonic() + EXIT_SECONDS
    while reap() and time.monotonic() < deadline:
        time.sleep(0.02)
    killed = {}
    while reap():
        for pid, words in children().items():
            killed.setdefault(pid, words)
            os.kill(pid, signal.SIGKILL)
        time.sleep(0.02)
    return [f"process {pid}: {words}" for pid, words in killed.items()]


def is_locks_only(path):
    """csvfs never removes its lock files, nor the folders of its sockets for statistics and reloads."""
    return path == "/run/csvadm-setup.lock" or path == "/run/csvfs" and all(
        file.name in ("stats", "reload") or file.name.startswith("local-") and file.stat().st_size == 0
        for file in Path(path).iterdir())


def loop_devices():
    """{device: file} of the loop devices. They belong to the whole machine, whatever the namespace."""
    found = {}
    for entry in glob.glob("/sys/block/loop*/loop/backing_file"):
        try:
            found[f"/dev/{Path(entry).parts[3]}"] = Path(entry).read_text(errors="replace").strip()
        except OSError:
            continue  # It has just been detached.
    return found


def detach_loop_devices(folder):
    """The kernel names a file in another sandbox's /tmp like one in ours, so such a file must also exist here."""
    ours = {device: file for device, file in loop_devices().items()
            if file.startswith(f"{folder}/") or file.startswith("/tmp/csv") and os.path.lexists(file)}
    for device in ours:
        subprocess.run(["losetup", "--detach", device])
    return [f"loop device {device}: {file}" for device, file in ours.items()]


def private_leftovers(folder, mounted):
    """What is still in the namespaces. The kernel removes the mounts and the network namespaces with them."""
    return [*detach_loop_devices(folder),
            *(f"mount {point}" for point in mounts("fuse.csvfs") if point not in mounted),
            *(f"network namespace {Path(path).name}" for path in glob.glob("/run/netns/*")),
            *(f"file {path}" for pattern in FILES for path in glob.glob(pattern)
              if not is_locks_only(path) and not ROOT.is_relative_to(path))]


def main(folder, mode, *argv):
    folder = Path(folder)
    signal.signal(signal.SIGINT, lambda number, frame: None)  # The command gets it too, and cleans up.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    if mode == "private":
        isolate(folder)
    mounted = mounts("fuse.csvfs")
    # Python ignores these two signals, and a child would inherit that.
    child = os.posix_spawnp(argv[0], argv, os.environ, setsigdef=(signal.SIGPIPE, signal.SIGXFSZ))
    while (ended := os.wait())[0] != child:
        pass
    left = end_processes() + (private_leftovers(folder, mounted) if mode == "private" else [])
    (folder / "leftovers").write_text("".join(f"{line}\n" for line in left))
    code = os.waitstatus_to_exitcode(ended[1])
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
