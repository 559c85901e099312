# SPDX-License-Identifier: GPL-2.0-or-later
"""What a VM has on the volume besides its disks: a CD, the NVRAM of its firmware, the state of its TPM. OVMF and swtpm."""
import pytest

from harness.wait import wait_until
from test_migrate import VM_LAUNCH, csvadm, hooks, kill_qemu, launch  # noqa: F401
from vm import uefi

BUSY = 3
SECTOR = bytes(range(256)) * 8
VM = "[vm]\nname = {}\nmemory = 128\n"
DISK = "[disk 0]\npath = web1.raw\n"
CDROM = "[cdrom 0]\npath = tools.iso\n"
UEFI = "[uefi]\ncode = code.fd\nnvram = web1.nvram\n"
TPM = "[tpm]\nstate = web1.tpm\n"
pytestmark = pytest.mark.qemu


def define(node, place, name, sections):
    node.run(["sh", "-c", 'cat >"$0"', f"{place}/{name}.ini"], input=VM.format(name) + sections)
    return f"{place}/{name}.ini"


@pytest.fixture
def web1(cluster, place, tmp_path, hooks):  # noqa: F811
    """The definition of a VM with one of each, which has just been started on n1."""
    n1 = cluster.node("n1")
    (tmp_path / "tools.iso").write_bytes(bytes(len(SECTOR) * 500) + SECTOR)
    for source, name in ((tmp_path / "tools.iso", "tools.iso"), (uefi.CODE, "code.fd"), (uefi.VARS, "web1.nvram")):
        n1.run(["cp", source, f"{place}/{name}"])
    n1.run(["truncate", "-s", "1M", f"{place}/web1.raw"])
    n1.run(["mkdir", f"{place}/web1.tpm"])
    definition = define(n1, place, "web1", DISK + CDROM + UEFI + TPM)
    launch(n1, definition)
    return definition


def shell(node, booting=False):
    return uefi.Shell(node.path("/run/csvfs/vm/web1.qmp"), node.dir, booting)


def names(files):
    """Their paths below the test's folder."""
    return sorted({file["path"].partition("/")[2] for file in files})


def migrate(source, to, *options):
    return csvadm(source, "migrate", "web1", "--to", to.name, "--uri", f"tcp:{to.address('mig')}", *options)


def has_left(node):
    wait_until(f"the VM to have nothing left on {node.name}",
               lambda: not node.named("swtpm") and not csvadm(node, "handle", "list", "--vm", "web1")["handles"], 20)


def test_move_with_the_disks(cluster, web1):
    """What the guest has put into NVRAM and TPM on either node is there when it is started anew on a third one."""
    n1, n2, n3 = cluster.nodes
    with shell(n1, booting=True) as guest:
        guest.set_variable("first", b"n1")
        guest.tpm_define(1)
    done = migrate(n1, n2)
    assert done["outcome"] == "moved"
    assert names(done["handoff"]["files"]) == ["web1.nvram", "web1.raw", "web1.tpm/.lock"]
    has_left(n1)
    handles = csvadm(n2, "handle", "list", "--vm", "web1")["handles"]
    leased = {(h["path"], h["epoch"]) for h in handles if h["state"] == "leased"}
    assert leased == {(file["path"], file["epoch"]) for file in done["handoff"]["files"]}  # none was free in between
    assert names(h for h in handles if h["mode"] == "ro") == ["code.fd", "tools.iso"]
    with shell(n2) as guest:
        assert guest.cd_sector(500) == SECTOR
        guest.set_variable("second", b"n2")
        guest.tpm_define(2)
    assert migrate(n2, n1)["outcome"] == "moved"
    kill_qemu(n1)
    has_left(n1)
    launch(n3, web1)
    with shell(n3, booting=True) as guest:
        assert [guest.variable(name) for name in ("first", "second", "third")] == [b"n1", b"n2", b""]
        assert [guest.tpm_has(index) for index in (1, 2, 3)] == [True, True, False]


def test_belong_to_one_vm(cluster, place, web1):
    """Another VM gets neither NVRAM nor TPM, also after a migration that was only tried; no swtpm stays behind."""
    n1, n2, _ = cluster.nodes
    assert migrate(n1, n2, "--dry-run")["ready"]
    for section in (UEFI, TPM):
        done = n2.run([VM_LAUNCH, define(n2, place, "web2", section)], check=False)
        assert done.returncode == BUSY, done.stderr
    has_left(n2)
