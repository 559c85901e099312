# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm node drain with a vm-migrate that does other things than it was asked. The VM is a process with an image."""
import pytest

from commands import adm, drain
from harness.instance import BIN

BUSY = 3
MOVE = f'for verb in prepare commit finish; do {BIN}/csv-handoff $verb --vm "$1" --to $to || exit; done'


@pytest.fixture
def n1(cluster, trio, place):
    """With a VM that vm-launch has not started."""
    trio[0].open("d", f"{place}/disk.raw", "O_RDWR|O_CREAT")
    node = cluster.node("n1")
    cluster.wait_until("its handle alone", lambda: len(adm(node, "handle", "list")["handles"]) == 1, 10)
    return node


def test_hook_chooses_another_node(n1, place):
    code, to, error = drain(n1, f'#!/bin/sh\n[ "$2" = n2 ] && to=n3 || to=n2\necho $to >{place}/chosen\n{MOVE}')
    assert (code, to, error) == (0, n1.run(["cat", f"{place}/chosen"]).stdout.strip(), None)


def test_error_in_another_encoding(n1):
    assert drain(n1, "#!/bin/sh\nprintf 'Dom\\344ne fehlt'; exit 1") == (BUSY, None, "vm-migrate: Dom?ne fehlt")


def test_long_error_keeps_its_reason(n1):
    """As virsh prints the refusal of a libvirt hook."""
    _, _, error = drain(n1, f"#!/bin/sh\necho 'error: Hook failed (PATH={'/bin:' * 400}): resume it first'; exit 1")
    assert error.startswith("vm-migrate: error: Hook failed") and error.endswith(": resume it first")


@pytest.mark.parametrize("on_sigint, said", [("echo cancelled; exit 1", "cancelled"), ("", "was killed")])
def test_interrupted(n1, trio, place, on_sigint, said):
    """The hook is told, and ended if it does not listen; no other node is tried."""
    hook = f"""#!/bin/sh
        trap '{on_sigint}' INT
        echo $$ >>{place}/pids
        kill -TERM $PPID
        while [ -e /proc/$PPID ]; do sleep 0.1; done"""
    code, to, error = drain(n1, hook)
    assert (code, to) == (BUSY, None) and said in error
    pid, = n1.run(["cat", f"{place}/pids"]).stdout.split()
    assert n1.run(["test", "-e", f"/proc/{pid}"], check=False).returncode
    trio[0].pwrite("d", "still here", 0)


def test_monitor_of_an_earlier_vm(n1):
    """A socket that a dead QEMU of the same name has left does not make it one of vm-launch's."""
    handle, = adm(n1, "handle", "list")["handles"]
    path = f"/run/csvfs/vm/{handle['vm']}.qmp"
    n1.run(["mkdir", "-p", "/run/csvfs/vm"])
    n1.run(["/usr/bin/python3", "-c", "import socket, sys; socket.socket(socket.AF_UNIX).bind(sys.argv[1])", path])
    code, _, error = drain(n1, f"#!/bin/sh\nto=$2\n{MOVE}")
    n1.remove_file(path)
    assert (code, error) == (0, None)
