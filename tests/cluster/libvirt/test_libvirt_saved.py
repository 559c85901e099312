# SPDX-License-Identifier: GPL-2.0-or-later
"""A libvirt domain never gets memory that is older than its disks."""
import contextlib
import signal
from pathlib import Path

import pytest

from daemons import kill_pids, kill_program, stop_pids, wait_gone
from harness.instance import BIN
from harness.wait import wait_until
from test_libvirt import hosts  # noqa: F401
from test_libvirt_containers import write
from test_libvirt_whole import define  # noqa: F401
from virthost import DISK, ROOT
from vmcommands import csvadm

pytestmark = pytest.mark.qemu
CHANGED = "has been changed or replaced"
SELECT = ("23", "270")  # the numbers of select and pselect6 on x86-64


def create(host, xml):
    host.virsh("create", xml)
    return wait_until("the id of the run", lambda: host.run_id("web1"))


@contextlib.contextmanager
def late_watcher(node):
    """Stops the domain's watcher once it has read the domain's status. Yields a list with its pid."""
    def resting():
        pids = node.named("csv-vm-launch")
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            return len(pids) == 1 and all((thread / "syscall").read_text().split()[0] in SELECT
                                          for thread in Path(f"/proc/{pids[0]}/task").iterdir()) and pids
        return None

    watcher = wait_until("the watcher to rest", resting)
    stop_pids(node, watcher)
    try:
        yield watcher
    finally:
        node.signal(watcher, signal.SIGCONT)


@contextlib.contextmanager
def second_hook(host, operation, commands):
    """libvirt runs it after csvfs's hook."""
    hook = "/etc/libvirt/hooks/qemu.d/second"
    host.node.run(["install", "/dev/stdin", hook], input=f'#!/bin/sh\n[ "$2" = {operation} ] || exit 0\n{commands}\n')
    try:
        yield
    finally:
        host.node.run(["rm", hook])


def first_check_killed(host):
    """Removes whatever the first check of a restore has noted."""
    return second_hook(host, "restore", "rm /run/csvfs/vm/web1.re*")


def overwrite(host, path, check=True):
    return host.node.run(["dd", "if=/dev/urandom", f"of={path}", "count=1", "conv=notrunc"], check=check)


def test_saved_memory_runs_only_on_the_disk_that_it_has_left(hosts, define, place):  # noqa: F811
    host, disk = hosts[0], f"{place}/a.vhd"

    def start(*options):
        host.virsh("start", "web1", *options)
        seen.update(wait_until("a new id of the run", lambda: {host.run_id("web1")} - seen))

    def refused(*words):
        return CHANGED in host.virsh(*words, check=False).stderr

    seen = {None}
    host.virsh("define", define())
    start()
    csvadm(host.node, "vm", "checkpoint", "create", "web1", "old")
    write(host, "write -P 97 0 4k")
    host.virsh("managedsave", "web1")
    start()
    host.virsh("managedsave", "web1")
    csvadm(host.node, "vm", "checkpoint", "revert", "web1", "old", "--disk", disk)
    assert refused("start", "web1")
    assert host.virsh("list", "--all", "--name", "--with-managed-save").stdout.split() == ["web1"]
    assert refused("start", "web1")
    start("--force-boot")

    host.virsh("save", "web1", "/run/first.save")
    start()
    host.virsh("save", "web1", "/run/second.save")
    assert refused("restore", "/run/first.save")
    hosts[1].node.run(["dd", "if=/dev/zero", f"of={disk}@raw", "count=1", "conv=notrunc"])
    assert refused("restore", "/run/second.save")
    host.node.run([BIN / "csv-vm-launch", "--accept-disk", f"{disk}@raw"])
    assert refused("restore", "/run/second.save")
    host.node.run([BIN / "csv-vm-launch", "--accept-memory", f"{disk}@raw"])
    host.virsh("restore", "/run/second.save")


@pytest.mark.parametrize("writer", ["nobody", "a program", "the domain elsewhere", "the domain here"])
def test_a_late_watcher_does_not_claim_what_another_has_written(hosts, define, place, writer):  # noqa: F811
    """The disk's lease is free as soon as QEMU has ended, and the watcher makes its record only after that."""
    n1, n2 = hosts
    xml = define()
    create(n1, xml)
    with late_watcher(n1.node) as watcher:
        n1.virsh("save", "web1", "/run/late.save")
        if writer == "a program":
            overwrite(n1, f"{place}/a.vhd@raw")
        elif writer != "nobody":
            host = n1 if writer == "the domain here" else n2
            create(host, xml)
            write(host, "write -P 97 0 4k")
            host.virsh("destroy", "web1")
    wait_gone(n1.node, watcher)
    restored = n1.virsh("restore", "/run/late.save", check=writer == "nobody")
    assert (CHANGED in restored.stderr) == (writer != "nobody")


@pytest.mark.parametrize("check_fails", [False, True])
def test_a_write_during_a_restore_is_noticed(hosts, define, place, check_fails):  # noqa: F811
    """QEMU takes the lease only when it has loaded the memory. A second hook writes after csvfs's first check."""
    host, disk = hosts[0], f"{place}/a.vhd@raw"
    host.virsh("define", define())
    host.virsh("start", "web1")
    wait_until("the id of the run", lambda: host.run_id("web1"))
    host.virsh("managedsave", "web1")
    damage = f"; setfattr -n trusted.csvfs.run -v damaged {disk}"
    with second_hook(host, "prepare", f"dd if=/dev/zero of={disk} count=1 conv=notrunc" + damage * check_fails):
        assert ("cannot check" if check_fails else CHANGED) in host.virsh("start", "web1", check=False).stderr
    assert host.state("web1") == "shut off"
    host.node.run([BIN / "csv-vm-launch", "--accept-memory", disk])
    host.virsh("start", "web1")
    assert "restored" in host.virsh("domstate", "--reason", "web1").stdout


def test_saved_memory_runs_on_another_node(hosts, define, place):  # noqa: F811
    n1, n2 = hosts
    memory = f"{place}/web1.save"
    n1.node.run(["qemu-img", "create", "-f", "qcow2", f"{place}/b.qcow2", "8M"])
    second = DISK.format(path=f"{place}/b.qcow2", target="hdb", more="").replace("'raw'", "'qcow2'")
    n1.virsh("create", define(devices=second))
    seen = {None}
    for source, target, state in ((n1, n2, "--paused"), (n2, n1, "--running")):
        seen |= wait_until("a new id of the run", lambda host=source: {host.run_id("web1")} - seen)
        source.virsh("save", "web1", memory)
        target.virsh("restore", memory, state)
    assert "is in use now" in n2.virsh("restore", memory, check=False).stderr
    assert n1.state("web1") == "running"


@pytest.mark.parametrize("disk", ["hda,snapshot=no", "hda"])
def test_a_save_does_not_approve_the_memory_of_an_earlier_snapshot(hosts, define, place, disk):  # noqa: F811
    host, earlier, later = hosts[0], f"{place}/earlier", f"{place}/later"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "one", "--no-metadata", "--memspec", earlier, "--diskspec", disk)
    write(host, "write -P 97 0 4k")
    if disk == "hda":
        host.virsh("blockcommit", "web1", "hda", "--active", "--pivot")
    host.virsh("save", "web1", later)
    assert CHANGED in host.virsh("restore", earlier, check=False).stderr
    host.virsh("restore", later)


def test_a_snapshots_memory_runs_once_its_overlay_is_removed(hosts, define, place):  # noqa: F811
    host, memory, overlay = hosts[0], f"{place}/memory", f"{place}/top.qcow2"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "--no-metadata", "--memspec", memory, "--diskspec", f"hda,file={overlay}")
    write(host, "write -P 97 0 4k")
    host.virsh("destroy", "web1")
    host.node.run(["rm", overlay])
    host.virsh("restore", memory)
    assert host.state("web1") == "running"


@contextlib.contextmanager
def requests_in_order(host):
    """csvfs must queue a run's id before the next command. libvirtd keeps that order only if no woken thread has to
    wait for a processor. The hook and the watcher do not inherit this priority.
    test_a_save_that_comes_before_the_new_id_loses_nothing covers the other order.
    """
    pid = str(host.node.pid_of("libvirtd"))
    host.node.run(["chrt", "--all-tasks", "--reset-on-fork", "--fifo", "--pid", "1", pid])
    try:
        yield
    finally:
        host.node.run(["chrt", "--all-tasks", "--other", "--pid", "0", pid])


@pytest.mark.parametrize("before", ["", "suspend web1; resume web1;"], ids=["restore", "resume"])
def test_a_script_saves_a_guest_as_soon_as_it_runs(hosts, define, place, before):  # noqa: F811
    host = hosts[0]
    script = "".join(f"{before} save web1 {place}/{n}; restore {place}/{n};" for n in range(4))
    with requests_in_order(host):
        create(host, define())
        assert not host.virsh(f"{script} save web1 {place}/last").stderr
    assert CHANGED in host.virsh("restore", f"{place}/3", check=False).stderr
    host.virsh("restore", f"{place}/last")


def test_a_save_that_comes_before_the_new_id_loses_nothing(hosts, define, place):  # noqa: F811
    host, accept = hosts[0], [BIN / "csv-vm-launch", "--accept-memory", f"{place}/a.vhd@raw"]
    host.virsh("define", define())
    host.virsh("start", "web1")
    wait_until("the id of the run", lambda: host.run_id("web1"))
    assert "is in use" in host.node.run(accept, check=False).stderr
    with late_watcher(host.node) as watcher:
        host.virsh("suspend web1; resume web1; managedsave web1")
    wait_gone(host.node, watcher)
    assert "--accept-memory" in host.virsh("start", "web1", check=False).stderr
    host.node.run(accept)
    host.virsh("start", "web1")
    assert "restored" in host.virsh("domstate", "--reason", "web1").stdout


def test_memory_is_checked_although_the_first_check_was_killed(hosts, define, place):  # noqa: F811
    host, memory = hosts[0], f"{place}/memory"
    create(host, define())
    host.virsh("save", "web1", memory)
    with first_check_killed(host):
        host.virsh("restore", memory)
        write(host, "write -P 97 0 4k")
        host.virsh("destroy", "web1")
        assert CHANGED in host.virsh("restore", memory, check=False).stderr


@contextlib.contextmanager
def last_check_killed(host):
    """The hook's program dies in the step "started"."""
    program, real = BIN / "csv-vm-launch", "/run/real"
    script = f'''#!/bin/sh
[ "$3" != started ] || kill -9 $$
exec {real}{program} "$@"
'''
    host.node.run(["install", "/dev/stdin", "/run/dying"], input=script)
    host.node.run(["mount", "--mkdir", "--bind", "--read-only", ROOT, f"{real}{ROOT}"])
    host.node.run(["mount", "--bind", "/run/dying", program])
    try:
        yield
    finally:
        host.node.run(["umount", "--lazy", program, f"{real}{ROOT}"])


def test_memory_does_not_run_if_the_last_check_was_killed(hosts, define):  # noqa: F811
    n1, n2 = hosts
    n1.virsh("define", define())
    with last_check_killed(n1):
        n1.virsh("start", "web1")  # A guest that boots runs by then, and must not be ended.
    n1.virsh("destroy", "web1")
    n1.virsh("start", "web1")
    wait_until("the id of the run", lambda: n1.run_id("web1"))
    n1.virsh("managedsave", "web1")
    with last_check_killed(n1):
        assert "did not finish" in n1.virsh("start", "web1", check=False).stderr
    n1.virsh("start", "web1")
    assert "restored" in n1.virsh("domstate", "--reason", "web1").stdout
    with last_check_killed(n2):
        assert "did not finish" in n1.migrate("web1", n2, check=False).stderr
    write(n1, "write -P 97 0 4k")
    n1.migrate("web1", n2)


def test_a_restore_that_fails_at_its_end_can_be_repeated(hosts, define, place):  # noqa: F811
    host, memory = hosts[0], f"{place}/memory"
    create(host, define())
    host.virsh("save", "web1", memory)
    with second_hook(host, "started", "exit 1"):
        assert host.virsh("restore", memory, check=False).returncode
    assert not host.virsh(f"restore {memory}; destroy web1").stderr
    assert CHANGED in host.virsh("restore", memory, check=False).stderr


def test_a_write_to_a_backing_file_is_noticed(hosts, define, place):  # noqa: F811
    host, memory = hosts[0], f"{place}/memory"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "one", "--no-metadata", "--disk-only")
    host.virsh("save", "web1", memory)
    host.virsh("restore", memory)
    host.virsh("save", "web1", memory)
    overwrite(host, f"{place}/a.vhd@raw")
    assert "a backing file of" in host.virsh("restore", memory, check=False).stderr


def test_a_late_watcher_does_not_approve_a_written_backing_file(hosts, define, place):  # noqa: F811
    host, memory = hosts[0], f"{place}/memory"
    create(host, define())
    host.virsh("snapshot-create-as", "web1", "one", "--no-metadata", "--disk-only")
    with late_watcher(host.node) as watcher:
        host.virsh("save", "web1", memory)
        overwrite(host, f"{place}/a.vhd@raw")
    wait_gone(host.node, watcher)
    assert "a backing file of" in host.virsh("restore", memory, check=False).stderr


@pytest.mark.parametrize("then", ["save", "overlay"])
def test_a_late_watcher_does_not_approve_an_earlier_snapshot(hosts, define, place, then):  # noqa: F811
    """The guest writes after the snapshot, and leaves its disk before the run has a new id."""
    host, earlier, overlay = hosts[0], f"{place}/earlier", f"{place}/top.qcow2"
    snapshot = ["snapshot-create-as", "web1", "--no-metadata", "--diskspec"]
    create(host, define())
    with late_watcher(host.node) as watcher:
        host.virsh(*snapshot, "hda,snapshot=no", "--memspec", earlier)
        write(host, "write -P 97 0 4k")
        if then == "save":
            host.virsh("save", "web1", f"{place}/later")
        else:
            host.virsh(*snapshot, f"hda,file={overlay}", "--disk-only")
    if then == "overlay":
        host.virsh("destroy", "web1")
        host.node.run(["rm", overlay])
    wait_gone(host.node, watcher)
    assert CHANGED in host.virsh("restore", earlier, check=False).stderr


def test_a_run_gets_its_id_after_libvirtd_was_away(hosts, define, place):  # noqa: F811
    host = hosts[0]
    first = create(host, define())
    with late_watcher(host.node):
        host.virsh("suspend", "web1")
        host.virsh("resume", "web1")
        kill_program(host.node, "libvirtd")
    host.spawn()
    host.wait()
    wait_until("a new id of the run", lambda: host.run_id("web1") != first)
    host.virsh("save", "web1", f"{place}/memory")
    host.virsh("restore", f"{place}/memory")


@pytest.fixture(params=["cluster", "local"])
def folder(request, hosts, place):  # noqa: F811
    """A directory on the cluster's volume, or on one with lock=local."""
    node, lun, point = hosts[0].node, "/run/solo.img", "/run/solo"
    if request.param == "cluster":
        yield place
        return
    node.run(["sh", "-c", f"truncate -s 256M {lun} && mkdir -p {point}"])
    csvadm(node, "format", lun, "--name", "solo", "--slots", "1", "--journal", "8M", "--force")
    csvadm(node, "mount", lun, point, "-o", "lock=local")
    yield point
    hosts[0].virsh("destroy", "web1", check=False)
    wait_until("the unmount", lambda: not node.run([BIN / "csvadm", "umount", point], check=False).returncode)
    node.run(["rm", lun])


def restore_paused(host, define, place, folder):  # noqa: F811
    """QEMU 10 opens a qcow2 image for writing only when the guest runs. Returns the image and the domain's XML."""
    disk = f"{folder}/b.qcow2"
    host.node.run(["qemu-img", "create", "-f", "qcow2", disk, "8M"])
    xml = define(disk="b.qcow2", driver="qcow2")
    xml.write_text(xml.read_text().replace(f"{place}/b.qcow2", disk))
    create(host, xml)
    host.virsh("save", "web1", f"{place}/memory")
    host.virsh("restore", f"{place}/memory", "--paused")
    return disk, xml


def test_a_guest_that_is_restored_paused_has_its_disks(hosts, define, place, folder):  # noqa: F811
    host = hosts[0]
    disk, xml = restore_paused(host, define, place, folder)
    assert overwrite(host, disk, check=False).returncode
    if folder == place:
        assert "runs on node n1" in hosts[1].virsh("create", xml, check=False).stderr
    host.virsh("resume", "web1")
    write(host, "write -P 97 0 4k")
    host.virsh("blockcopy", "web1", "hda", f"{folder}/copy.qcow2", "--wait", "--pivot")
    wait_until("the end of the lease", lambda: not host.node.run(["sh", "-c", f": <>{disk}"], check=False).returncode)
    host.virsh("destroy", "web1")
    host.node.run(["qemu-io", "-r", "-U", "-c", "read -P 97 0 4k", disk])


@pytest.mark.parametrize("watcher", ["alive", "killed"])
def test_a_guest_that_is_restored_paused_migrates(hosts, define, place, watcher):  # noqa: F811
    n1, n2 = hosts
    disk, xml = restore_paused(n1, define, place, place)
    if watcher == "killed":
        kill_pids(n1.node, n1.node.named("csv-vm-launch"))
    assert "runs on node n1" in n2.virsh("create", xml, check=False).stderr
    n1.migrate("web1", n2)
    assert overwrite(n1, disk, check=False).returncode
    n2.virsh("resume", "web1")
    write(n2, "write -P 97 0 4k")
    n2.virsh("destroy", "web1")
    n2.node.run(["qemu-io", "-r", "-U", "-c", "read -P 97 0 4k", disk])


@pytest.mark.parametrize("change", ["written", "swapped"])
def test_other_xml_does_not_hide_a_changed_disk(hosts, define, place, change):  # noqa: F811
    host, memory, first, second = hosts[0], f"{place}/memory", f"{place}/a.vhd@raw", f"{place}/b.raw"
    host.node.run(["truncate", "-s", "8M", second])
    xml = define(devices=DISK.format(path=second, target="hdb", more=""))
    create(host, xml)
    host.virsh("save", "web1", memory)
    host.virsh("restore", memory, "--xml", xml)
    wait_until("the id of the run", lambda: host.run_id("web1"))
    host.virsh("save", "web1", memory)
    if change == "written":
        overwrite(host, second)
    else:
        parts = host.virsh("save-image-dumpxml", memory).stdout.split(first)
        xml.write_text(second.join(part.replace(second, first) for part in parts))
    assert CHANGED in host.virsh("restore", memory, "--xml", xml, check=False).stderr
