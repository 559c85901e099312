# SPDX-License-Identifier: GPL-2.0-or-later
"""How a file becomes an image: by a rename or link, by its directory, or because QEMU opens it as a disk."""
import contextlib
import json
import os
import subprocess

import pytest

from conftest import as_user
from harness.wait import wait_until
from test_leases import Holder, busy, eventually, vhd


def is_image(volume, path):
    return vhd(volume, "info", path)["image"]


@contextlib.contextmanager
def qemu(*words, pass_fds=()):
    """A QEMU without a machine; yields its process once it has opened its files, or has ended."""
    with subprocess.Popen(["qemu-system-x86_64", "-machine", "none", "-nodefaults", "-display", "none",
                           "-qmp", "stdio", *words], text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE, pass_fds=pass_fds) as child:
        try:
            with contextlib.suppress(BrokenPipeError):
                os.write(child.stdin.fileno(), json.dumps({"execute": "qmp_capabilities"}).encode())
            for line in child.stdout:
                if "return" in json.loads(line):
                    break
            yield child
        finally:
            child.kill()


def disk(path, options=""):
    return "-blockdev", f"driver=file,node-name=disk,filename={path},locking=off{options}"


@pytest.mark.parametrize("arrive", [os.rename, os.link])
def test_a_new_name_makes_an_image(volume, mnt, arrive):
    (mnt / ".d.qcow2.Ab12Cd").write_bytes(b"copied")
    arrive(mnt / ".d.qcow2.Ab12Cd", mnt / "d.qcow2")
    assert is_image(volume, mnt / "d.qcow2")
    assert (mnt / "d.qcow2").read_bytes() == b"copied"


def test_other_names_and_types_stay_plain(volume, mnt):
    (mnt / "a").write_bytes(b"x")
    os.rename(mnt / "a", mnt / "b")
    os.rename(mnt / "b", mnt / "c.txt")
    (mnt / "folder").mkdir()
    os.rename(mnt / "folder", mnt / "folder.img")
    assert not is_image(volume, mnt / "c.txt") and not is_image(volume, mnt / "folder.img")


def test_an_older_handle_takes_the_lease_when_it_writes(volume, mnt):
    with open(mnt / "part", "wb", buffering=0) as copy:
        copy.write(b"first ")
        os.rename(mnt / "part", mnt / "d.raw")
        holder = Holder(mnt / "d.raw")
        busy(copy.write, b"never")
        busy(os.posix_fallocate, copy.fileno(), 0, 8192)
        holder.close()
        eventually(copy.write, b"second")
        assert vhd(volume, "info", mnt / "d.raw")["lease"]["vm"].startswith(f"{os.getpid()}:")
    assert (mnt / "d.raw").read_bytes() == b"first second"


def test_a_marked_directory_makes_images(volume, mnt):
    folder = mnt / "vms"
    folder.mkdir()
    (folder / "before").touch()
    info = vhd(volume, "info", folder)
    assert (info["type"], info["image"], info["lease"]) == ("directory", False, None)
    assert vhd(volume, "mark", folder)["image"] is True
    volume.remount()
    (folder / "web1").mkdir()
    (folder / "web1" / "disk").touch()
    (mnt / "moved").touch()
    os.rename(mnt / "moved", folder / "moved")
    (folder / "console").open("a").close()
    os.rename(folder / "console", folder / "console.1")
    images = {str(path.relative_to(folder)) for path in folder.rglob("*") if is_image(volume, path)}
    assert images == {"web1", "web1/disk", "moved"}
    assert vhd(volume, "unmark", f"{folder}/")["image"] is False
    (folder / "after").touch()
    assert not is_image(volume, folder / "after") and is_image(volume, folder / "moved")


def test_the_root_can_be_marked_by_its_owner_only(volume, mnt):
    def mark():
        os.execv(f"/proc/self/fd/{program}", ["csvadm", "vhd", "mark", mnt])

    program = os.open(volume.bin / "csvadm", os.O_RDONLY)
    try:
        assert as_user(1234, mark) != 0 and not is_image(volume, mnt)
        os.chown(mnt, 1234, 1234)
        assert as_user(1234, mark) == 0 and is_image(volume, mnt)
    finally:
        os.close(program)
    (mnt / "disk").touch()
    assert is_image(volume, mnt / "disk")


def test_plain_qemu_leases_its_disk_and_not_its_log(volume, mnt):
    path, log = mnt / "disk", mnt / "console"
    path.write_bytes(bytes(1 << 20))
    changed = path.stat().st_ctime_ns
    with path.open("rb"), qemu(*disk(path), "-chardev", f"file,id=log,path={log}") as first:
        assert vhd(volume, "info", path)["lease"]["vm"].startswith(f"{first.pid}:")
        assert path.stat().st_ctime_ns == changed
        busy(os.open, path, os.O_WRONLY)
        with qemu(*disk(path)) as second:
            assert "busy" in second.stderr.read()
        assert not is_image(volume, log)
        log.write_bytes(b"")


@pytest.mark.parametrize("name", ["vm-100-disk-1.raw", "state"])
def test_swtpm_maps_a_state_that_it_creates(volume, mnt, name):
    """swtpm_setup removes a file without a state, and keeps one that has a state."""
    path = mnt / name
    path.write_bytes(bytes(4 << 20))
    setup = ["swtpm_setup", "--tpmstate", f"file://{path}", "--tpm2", "--ecc", "--runas", "0", "--not-overwrite"]
    subprocess.run(setup, check=True, timeout=60)
    state = path.read_bytes()
    assert state[192:].strip(b"\0") and is_image(volume, path)
    subprocess.run(setup, check=True, timeout=60)
    assert path.read_bytes() == state


def test_plain_qemu_does_not_mark_what_it_only_reads(volume, mnt):
    (mnt / "base").write_bytes(bytes(1 << 20))
    with qemu(*disk(mnt / "base", ",read-only=on")) as vm:
        assert vm.poll() is None and not is_image(volume, mnt / "base")


def test_qemu_is_refused_a_file_that_is_still_being_copied(volume, mnt):
    with open(mnt / "disk", "wb", buffering=0) as copy:
        copy.write(bytes(4096))
        with qemu(*disk(mnt / "disk")) as vm:
            assert "busy" in vm.stderr.read()
        copy.write(bytes(4096))
    with qemu(*disk(mnt / "disk")) as vm:
        assert vhd(volume, "info", mnt / "disk")["lease"]["vm"].startswith(f"{vm.pid}:")


def execute(vm, command, **arguments):
    os.write(vm.stdin.fileno(), json.dumps({"execute": command, "arguments": arguments}).encode())
    lines = (line for line in vm.stdout if line.startswith("{"))  # qemu-io prints there, too
    answer = next(answer for answer in map(json.loads, lines) if "event" not in answer)
    assert "return" in answer, answer
    return answer["return"]


def test_a_descriptor_that_is_passed_to_qemu_is_leased(volume, mnt):
    (mnt / "disk").write_bytes(bytes(1 << 20))
    with open(mnt / "disk", "r+b") as opened:
        words = ["-add-fd", f"fd={opened.fileno()},set=1", "-drive", "if=none,id=d,format=qcow2,auto-read-only=off,"
                 "file=/dev/fdset/1"]
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", mnt / "disk", "1M"], check=True)
        with qemu(*words, pass_fds=[opened.fileno()]) as vm:
            assert vhd(volume, "info", mnt / "disk")["lease"]["vm"].startswith(f"{vm.pid}:")


def test_a_backing_file_gives_its_lease_up_until_a_commit(volume, mnt):
    """QEMU keeps the descriptor of a file node that was added by itself, whatever becomes of the image."""
    def mode(name):
        return vhd(volume, "info", mnt / name)["lease"]["mode"]

    def add(name, **options):
        execute(vm, "blockdev-add", driver="file", filename=str(mnt / name), **{"node-name": f"{name}-file"})
        execute(vm, "blockdev-add", driver="qcow2", file=f"{name}-file", **{"node-name": name}, **options)

    for name in ("base", "top"):
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", mnt / name, "1M"], check=True)
    with qemu() as vm:
        add("base")
        add("top", backing=None)
        assert (mode("base"), mode("top")) == ("exclusive", "exclusive")
        execute(vm, "blockdev-snapshot", node="base", overlay="top")
        wait_until("the lease to end", lambda: mode("base") == "none")
        execute(vm, "human-monitor-command", **{"command-line": 'qemu-io top "write -P 7 0 4096"'})
        execute(vm, "block-commit", device="top", **{"job-id": "commit"})
        assert mode("base") == "exclusive"
        wait_until("the job to be ready", lambda: execute(vm, "query-jobs")[0]["status"] == "ready")
        execute(vm, "job-complete", id="commit")
        wait_until("the job to end", lambda: not execute(vm, "query-jobs"))
        execute(vm, "quit")
        vm.wait(30)
    subprocess.run(["qemu-io", "-r", "-U", "-c", "read -P 7 0 4096", mnt / "base"], check=True, capture_output=True)
