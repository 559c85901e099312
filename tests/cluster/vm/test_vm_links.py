# SPDX-License-Identifier: GPL-2.0-or-later
"""root clones, moves, backs up and restores a user's VM, while that user puts links and FIFOs in the way."""
import itertools
import json
import os
import re
import subprocess
import zlib

import pytest

from harness.instance import BIN
from harness.wait import wait_until
from test_handoff_volumes import SECOND, disks  # noqa: F401
from vmcommands import INVALID, NOBODY, VMS, create, csvadm, nodes, refused, run  # noqa: F401

pytestmark = pytest.mark.qemu
DAMAGED, HOME, DEST = 8, f"{VMS}/web1", f"{VMS}/backups"
ANY_USER = (1 << 31) + NOBODY
CALLS = "mkdir,mkdirat,chown,lchown,fchownat,rename,renameat"
NEW_FILES = "..unfinished.json.new ..definition.new web1-disk0.qcow2 web2-disk0.qcow2 disk0.qcow2 .disk0.crc32.new"


def as_user(node, script, check=True):
    node.run(["setpriv", "--reuid", "nobody", "--regid", "nogroup", "--clear-groups", "sh", "-ec", script], check=check)


@pytest.fixture
def private(nodes, tmp_path):  # noqa: F811
    """A file of root, which must stay as it is and alone in its folder. The user owns the VM and the folder above."""
    create(nodes[0], tmp_path, "web1", "--volume", "vol1")
    nodes[0].run(["chown", "-R", "nobody:", VMS])
    file = tmp_path / "private/file"
    file.parent.mkdir(0o700)
    file.write_text("precious")
    before = file.stat()
    yield file
    assert file.read_text() == "precious" and os.listdir(file.parent) == ["file"]
    assert (file.stat().st_uid, file.stat().st_mode) == (before.st_uid, before.st_mode)


def interleaved(node, trace, step, *words):
    """Calls step() whenever the command has made a folder, renamed a file or given one away."""
    def stops():
        return re.findall(r"(\d+) +--- stopped by SIGSTOP", trace.read_text())

    trace.write_text("")
    with node.popen(["strace", "-f", "-o", trace, "-e", f"trace={CALLS}", "-e", f"inject={CALLS}:signal=STOP",
                     BIN / "csvadm", *words], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as command:
        for count in itertools.count():
            wait_until("a stop or the end", lambda: len(stops()) > count or command.poll() is not None)
            if len(stops()) == count:
                return command.returncode, command.stderr.read()
            step()
            node.run(["sh", "-c", f"kill -CONT {stops()[count]}"], check=False)


def test_links_and_fifos_in_the_new_folder_of_a_running_vm(nodes, disks, private, tmp_path):  # noqa: F811
    n1, folder = nodes[0], f"{SECOND}/vms/web1"
    csvadm(n1, "vm", "start", "web1")
    plant = f"cd {folder}; ln -s {private} ..unfinished.json.new; mkfifo ..definition.new"
    try:
        assert interleaved(n1, tmp_path / "trace", lambda: as_user(n1, plant, check=False),
                           "vm", "move", "web1", "--volume", "vol2") == (0, "")
    finally:
        csvadm(n1, "vm", "stop", "--all", "--force")
    assert n1.path(f"{folder}/..definition.new").is_fifo()
    assert csvadm(n1, "vm", "show", "web1")["disks"][0]["disk"] == f"{folder}/web1-disk0.qcow2"


@pytest.mark.parametrize("delay", [0, 1], ids=["at-once", "later"])
def test_a_new_folder_is_replaced_by_one_with_links(nodes, disks, private, tmp_path, delay):  # noqa: F811
    n1 = nodes[0]
    n1.run(["install", "-d", "-o", "nobody", DEST, f"{SECOND}/vms"])
    for folder, *words in ([f"{DEST}/0001.part", "backup", "web1", DEST],
                           [f"{VMS}/web2", "restore", DEST, "--name", "web2", "--volume", "vol1"],
                           [f"{SECOND}/vms/web1", "move", "web1", "--volume", "vol2"]):
        steps = itertools.count()

        def replace():
            if n1.path(folder).exists() and next(steps) == delay:
                as_user(n1, f"mv {folder} {folder}-away; mkdir {folder}; cd {folder};"
                            f"for name in {NEW_FILES}; do ln -s {private} $name; done")

        status, errors = interleaved(n1, tmp_path / "trace", replace, "vm", *words)
        assert status and re.fullmatch(f".*{folder} (was replaced|has been re).*\n", errors), errors
        assert private.read_text() == "precious"
        n1.run(["rm", "-rf", folder, f"{folder}-away"])
        csvadm(n1, "vm", *words)


def test_a_definition_that_is_no_small_file(nodes, disks, private):  # noqa: F811
    n1, path = nodes[0], f"{HOME}/web1.ini"
    for make in "mkfifo", "ln -s /dev/zero", f"ln -s {private}", "truncate -s 100G":
        as_user(n1, f"rm {path}; {make} {path}")
        for verb, *words in ["backup", DEST], ["clone", "web2"], ["move", "--volume", "vol2"]:
            assert "precious" not in refused(n1, INVALID, "vm", verb, path, *words)


def test_links_and_fifos_among_backups(nodes, private):  # noqa: F811
    n1 = nodes[0]
    csvadm(n1, "vm", "backup", "web1", DEST)
    n1.run(["chown", "-R", "nobody:", DEST])
    for name, status, *words in ([".lock", INVALID, "backup", "web1"], ["csvfs-backup.json", DAMAGED, "backup", "web1"],
                                 ["0001/manifest.json", DAMAGED, "restore", "--check"],
                                 ["0001/disk0.qcow2", DAMAGED, "restore", "--check"],
                                 ["0001", DAMAGED, "restore", "--check"]):
        for make in "mkfifo", f"ln -s {private.parent if name == '0001' else f'{private}-new'}":
            as_user(n1, f"cd {DEST}; ln -sf {private} 0001/.damaged.new; mv {name} kept; {make} {name}")
            assert name in refused(n1, status, "vm", *words, DEST)
            as_user(n1, f"cd {DEST}; rm {name}; mv kept {name}")


def test_the_administrators_links_and_default_acl_count(nodes, private, tmp_path):  # noqa: F811
    n1, dest = nodes[0], tmp_path / "backup"
    csvadm(n1, "vm", "backup", "web1", dest)
    (dest / "0001").rename(tmp_path / "elsewhere")
    (dest / "0001").symlink_to("../elsewhere")
    csvadm(n1, "vm", "restore", dest, "--check")
    n1.run(["sh", "-ec", f"mkdir {DEST}; setfacl -m u:nobody:rwx,d:u:nobody:rwx {DEST}"])
    csvadm(n1, "vm", "backup", "web1", DEST)
    as_user(n1, f"cd {DEST}; cat 0001/* >/dev/null; rm -r 0001")


def edit_manifest(backup, change):
    manifest = json.loads((backup / "manifest.json").read_text())
    del manifest["crc32"]
    change(manifest)
    manifest["crc32"] = zlib.crc32(json.dumps(manifest, sort_keys=True).encode())
    (backup / "manifest.json").write_text(json.dumps(manifest))


def test_a_backup_that_a_user_can_write_gives_nothing_to_root(nodes, private):  # noqa: F811
    n1 = nodes[0]
    csvadm(n1, "vm", "backup", "web1", DEST)

    def restore(name):
        """The owners of the folder and its files, and whether the command has warned."""
        warned = "others than root can write" in run(n1, 0, "vm", "restore", DEST, "--name", name).stderr
        home = n1.path(f"{VMS}/{name}")
        return {path.stat().st_uid for path in (home, *home.iterdir())}, warned

    n1.run(["chown", "-R", "nobody:", DEST])
    assert restore("own") == ({NOBODY}, False)
    edit_manifest(n1.path(f"{DEST}/0001"), lambda manifest: manifest["parts"][0]["rights"].update(uid=0, mode=0o4755))
    assert restore("forged") == ({ANY_USER}, True)
    assert n1.path(f"{VMS}/forged/forged-disk0.qcow2").stat().st_mode & 0o7777 == 0o600
    n1.run(["sh", "-ec", f"chown -R root: {DEST}; setfacl -m u:daemon:rw {DEST}/0001/definition.ini"])
    assert restore("shared") == ({ANY_USER}, True)
    n1.run(["chown", "root:", VMS])
    csvadm(n1, "vm", "start", "shared")


def test_no_name_in_the_header_of_a_backup_is_followed(nodes, private, tmp_path):  # noqa: F811
    """Opening the FIFO would hang the command."""
    n1, dest, fifo, forged = nodes[0], tmp_path / "backup", tmp_path / "fifo", tmp_path / "forged.qcow2"
    csvadm(n1, "vm", "backup", "web1", dest)
    image = dest / "0001/disk0.qcow2"
    sound = image.read_bytes()
    for options in ["-u", "-F", "raw", "-b", fifo], ["-o", f"data_file={fifo}"]:
        n1.run(["qemu-img", "create", "-f", "qcow2", *options, forged, "1M"])
        fifo.unlink(missing_ok=True)
        os.mkfifo(fifo)
        image.write_bytes(forged.read_bytes()[:4096] + sound[4096:])
        csvadm(n1, "vm", "backup", "web1", dest)
        assert "names another backing file" in refused(n1, DAMAGED, "vm", "restore", dest / "0001", "--name", "web2")
        fifo.unlink()
