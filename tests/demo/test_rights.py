# SPDX-License-Identifier: GPL-2.0-or-later
"""Whose rights vm-launch applies to a definition's files, and whom QEMU runs as. No QEMU is started."""
import subprocess

import pytest

from test_definition import command_of, node, qcow2_header  # noqa: F401
from launch import channels
from launch.definition import load
from launch.errors import LaunchError
from launch.identity import Identity

ALICE, BOB, TEAM = 61001, 61002, 61003  # no accounts
MEMBER, EVERYONE = (1 << 31) + TEAM, (1 << 31) + 65534
VM = "[vm]\nname = vm\nmemory = 32\n"
DISK = "[disk 0]\npath = disks/disk\n"


@pytest.fixture
def prepare(tmp_path, node):  # noqa: F811
    """Loads a definition after a shell command has changed a tree that only root can write."""
    def loaded(command, sections=DISK):
        volume = tmp_path / "volume"
        (volume / "disks").mkdir(parents=True)
        (volume / "vm.ini").write_text(VM + sections)
        for name in ("disk", "secret"):
            (volume / "disks" / name).write_bytes(bytes(4096))
        (volume / "disks" / "top").write_bytes(qcow2_header(b"secret", b"raw"))
        script = f"chmod 755 . disks; chmod 644 vm.ini; chmod 600 disks/*; {command}"
        subprocess.run(["sh", "-ec", script], cwd=volume, check=True)
        return load(volume / "vm.ini", node)
    return loaded


@pytest.mark.parametrize("command, who", [
    (f"chown {ALICE} vm.ini", f"user {ALICE}"),
    (f"chown {ALICE} vm.ini; chmod 444 vm.ini", f"user {ALICE}"),
    (f"chown {ALICE} vm.ini; chown {BOB} disks/disk", f"user {ALICE}"),
    (f"chown {ALICE} vm.ini; chmod 644 disks/disk", f"user {ALICE}"),
    (f"chown {ALICE} vm.ini disks/disk; chmod 700 disks", f"user {ALICE}"),
    (f"chown {ALICE} vm.ini; chmod 666 disks/disk; setfacl -m u:{ALICE}:r disks/disk", f"user {ALICE}"),
    (f"chgrp {TEAM} vm.ini; chmod 664 vm.ini", f"group {TEAM}"),
    (f"setfacl -m u:{BOB}:rw vm.ini", f"user {BOB}"),
    (f"setfacl -m g:{TEAM}:rw vm.ini", f"group {TEAM}"),
    (f"chown {ALICE} vm.ini disks/disk; setfacl -m u:{BOB}:rw vm.ini", f"user {BOB}"),
    ("chmod 666 vm.ini", "any user"),
    ("chmod 777 .", "any user"),
    (f"chown {ALICE} .", f"user {ALICE}"),
    (f"chown {ALICE} disks", f"user {ALICE}"),
    (f"setfacl -m u:{BOB}:rwx disks", f"user {BOB}"),
    (f"chmod 1777 disks; ln -sf secret disks/disk; chown -h {BOB} disks/disk", f"user {BOB}"),
    ("chmod 1777 disks; ln -f disks/secret disks/disk", "any user"),
])
def test_refused(prepare, command, who):
    with pytest.raises(LaunchError, match=f"permission denied: {who} can") as caught:
        prepare(command)
    assert caught.value.status == 2


@pytest.mark.parametrize("sections", [
    "kernel = disks/secret\n",
    "kernel = disks/disk\ninitrd = disks/secret\n",
    "[cdrom 0]\npath = disks/secret\n",
    "[uefi]\ncode = disks/secret\nnvram = disks/disk\n",
    "[uefi]\ncode = disks/disk\nnvram = disks/secret\n",
    "[tpm]\nstate = disks\n",
    "[disk 0]\npath = disks/secret\nformat = lun\n",
    "[disk 0]\npath = disks/top\nformat = qcow2\n",
])
def test_every_kind_of_file(prepare, sections):
    with pytest.raises(LaunchError, match="permission denied"):
        prepare(f"chown {ALICE} vm.ini disks/disk disks/top", sections)


def test_overlay_chooses_its_backing_file(prepare):
    with pytest.raises(LaunchError, match=f"backing file: 'secret': permission denied: user {BOB}"):
        prepare(f"chown {BOB} disks/top", "[disk 0]\npath = disks/top\nformat = qcow2\n")


@pytest.mark.parametrize("command, uid, override", [
    ("true", 0, False),
    ("chmod 664 vm.ini; chmod 775 . disks", 0, False),
    ("chmod 1777 . disks", 0, False),
    (f"setfacl -m u:{BOB}:rw,m::r vm.ini", 0, False),
    ("mv disks/disk disks/real; ln -s $PWD/disks/real disks/disk", 0, False),
    (f"chown {BOB} disks/disk", 0, True),
    (f"chown {ALICE} vm.ini disks/disk", ALICE, False),
    (f"chown {ALICE} vm.ini; setfacl -m u:{ALICE}:rw disks/disk", ALICE, False),
    (f"chown {ALICE} disks disks/disk", ALICE, False),
    (f"chgrp -R {TEAM} .; chmod -R g+rw .", MEMBER, False),
    ("chmod 666 vm.ini disks/disk", EVERYONE, False),
])
def test_allowed(prepare, command, uid, override):
    who = prepare(command).qemu_user
    assert (who.uid, who.override) == (uid, override)


def test_name_that_a_weaker_user_can_redirect_is_not_used(prepare):
    """QEMU needs root for the CD, and Alice could replace the disk with a link at any time."""
    definition = prepare(f"chown {ALICE} disks disks/disk; : >cd; chmod 600 cd", DISK + "[cdrom 0]\npath = cd\n")
    assert definition.qemu_user.uid == 0
    words = " ".join(command_of(definition))
    assert definition.disks[0].top.file.entry.handle in words and "disks/disk" not in words


def test_tpm(prepare, node):  # noqa: F811
    """swtpm runs as the owner of its directory, also for root's definition."""
    vm = prepare(f"mkdir tpm; : >tpm/state; chmod 600 tpm/state; chown {BOB} tpm", "[tpm]\nstate = tpm\n")
    with pytest.raises(LaunchError, match=f"chown -R {BOB}"):
        Identity.of(vm.tpm_user)
    subprocess.run(["chown", "-R", str(BOB), vm.tpm.path], check=True)
    assert Identity.of(load(vm.source.path, node).tpm_user).uid == BOB


def user(uid):
    return Identity(uid, 65534, [65534], f"user {uid}", is_member=False, override=False)


def test_log_of_another_vm(prepare, node):  # noqa: F811
    definition = prepare(f"chown {ALICE} vm.ini disks/disk")
    for name, uid in (("other.log", BOB), ("other.log", BOB), ("vm.log", 0), ("vm.log", ALICE)):
        open(channels.open_log(name, definition, node, user(uid)), "ab").close()
    with pytest.raises(LaunchError, match="permission denied"):
        channels.open_log("other.log", definition, node, user(ALICE))
