# SPDX-License-Identifier: GPL-2.0-or-later
"""ALUA on the kernel's target: n1 reaches two controllers through dm-multipath, n2 through libiscsi."""
import json
import threading

import pytest

from bed.lio import Lio
from daemons import kill_pids, pids_at
from disks import EVENT_S
from harness import csvfs
from harness.instance import BIN
from harness.wait import wait_until

POINT = "/run/csv/alua"
DEVICE = "/dev/mapper/alua"
PORTS = (3261, 3262)
ACTIVE, STANDBY, UNAVAILABLE, TRANSITIONING = 0, 2, 3, 15  # SPC-4 table 306
TRANSITION_S = 5

# A portal group and a target port group for each port. Only the target changes their states (implicit ALUA).
_CONTROLLERS = """
set -e
target=/sys/kernel/config/target
store=$target/core/iblock_0/lun1
iqn=$0 address=$1
shift
for port in "$@"; do
    mkdir "$store/alua/p$port"
    echo "$port" >"$store/alua/p$port/tg_pt_gp_id"
    echo 1 >"$store/alua/p$port/alua_access_type"
    group=$target/iscsi/$iqn/tpgt_$port
    mkdir -p "$group/lun/lun_1" "$group/np/$address:$port"
    ln -s "$store" "$group/lun/lun_1/store"
    echo "p$port" >"$group/lun/lun_1/alua_tg_pt_gp"
    echo 0 >"$group/attrib/authentication"
    echo 0 >"$group/attrib/demo_mode_write_protect"
    echo 1 >"$group/attrib/generate_node_acls"
    echo 1 >"$group/enable"
done
"""

# A priority group for each path, as multipathd makes them for such an array.
_MULTIPATH = """
set -e
modprobe -a dm_multipath dm_service_time scsi_dh_alua
iqn=$0 address=$1
shift
for port in "$@"; do
    iscsiadm -m node -T "$iqn" -p "$address:$port" -o new >&2
    iscsiadm -m node -T "$iqn" -p "$address:$port" --login >&2
done
for try in $(seq 600); do
    set -- $(for disk in /sys/class/iscsi_session/session*/device/target*/*:*:*:1/block/sd*; do
        target=$(cat "$disk/../../../../iscsi_session/session"*/targetname)
        if [ "$target" = "$iqn" ] && [ -b "/dev/${disk##*/}" ]; then
            echo "$(cat "$disk/dev") $(cat "$disk/size")"
        fi
    done)
    [ $# = 4 ] && [ "$2" != 0 ] && [ "$4" != 0 ] && break
    sleep 0.1
done
dmsetup create alua -u mpath-alua \\
    --table "0 $2 multipath 1 queue_if_no_path 1 alua 2 1 service-time 0 1 1 $1 1 service-time 0 1 1 $3 1" >&2
dmsetup mknodes alua
echo $1 $3
"""


class Array:
    """LIO with two controllers, and the two nodes that use it."""

    def __init__(self, lab, lio):
        self.lio = lio
        self.kernel, self.library = lab.nodes[:2]
        address = lio.address("stor")
        lio.run(["sh", "-c", _CONTROLLERS, lio.iqn, address, *PORTS])
        self.paths = self.kernel.run(["sh", "-c", _MULTIPATH, lio.iqn, address, *PORTS], timeout=300).stdout.split()
        self.url = f"iscsi://{','.join(f'{address}:{port}' for port in PORTS)}/{lio.iqn}/1"
        csvfs.csvadm(self.library, ["format", self.url, "--name", "alua", "--cluster", lab.instance.name, "--force",
                                    *lab.format_options])

    def set_state(self, port, state):
        self.lio.run(["sh", "-c", 'echo "$0" >"$1"', state,
                      f"/sys/kernel/config/target/core/iblock_0/lun1/alua/p{port}/alua_access_state"])

    def reinstate_paths(self):
        for path in self.paths:
            self.kernel.run(["dmsetup", "message", "alua", "0", f"reinstate_path {path}"])

    def set_states(self, *states):
        """Give each controller a state, then tell the kernel what multipathd would find out."""
        for port, state in zip(PORTS, states):
            self.set_state(port, state)
        self.reinstate_paths()
        self.kernel.run(["dmsetup", "message", "alua", "0", f"switch_group {states.index(ACTIVE) + 1}"])

    def mount(self, node):
        node.run(["mkdir", "-p", POINT])
        csvfs.csvadm(node, ["mount", DEVICE if node is self.kernel else self.url, POINT, "-o",
                            f"lock=cpg,node={node.name},log={node.dir}/csvfs-alua.log"])

    def unmount(self):
        for node in (self.kernel, self.library):
            node.run([BIN / "csvadm", "umount", POINT], check=False)


@pytest.fixture(scope="module")
def session_array(file_lab):
    lio = Lio(file_lab.instance)
    lio.start([])
    kernel = file_lab.nodes[0]
    try:
        yield Array(file_lab, lio)
    finally:
        kernel.run(["dmsetup", "remove", "--force", "alua"], check=False)
        lio.logout(kernel)
        lio.kill()
        lio.disks()[0].unlink()


@pytest.fixture
def array(session_array):
    yield session_array
    session_array.set_states(ACTIVE, ACTIVE)
    session_array.unmount()


def write(node, name, text):
    node.run(["dd", f"of={POINT}/{name}", "conv=notrunc,fsync", "status=none"], input=text)


def read(node, name):
    return node.run(["cat", f"{POINT}/{name}"]).stdout


def state(node):
    volumes = json.loads(node.run([BIN / "csvadm", "--json", "status"]).stdout)["volumes"]
    return next((volume["state"] for volume in volumes if volume["name"] == "alua"), None)


def fences(node):
    """How many fences the node has carried out on the volume."""
    return (node.dir / "csvfs-alua.log").read_text().count("(node n2): ok; marked")


@pytest.mark.parametrize("states", [(UNAVAILABLE, ACTIVE), (ACTIVE, UNAVAILABLE)], ids=str)
def test_mount_and_fence_with_one_controller(array, states):
    array.set_states(*states)
    array.mount(array.kernel)
    array.mount(array.library)
    write(array.library, "victim", f"before {states}")
    before = fences(array.kernel)
    kill_pids(array.library, pids_at(array.library, POINT))
    # The file's lock is free only when n1 has fenced n2 and replayed its journal.
    assert read(array.kernel, "victim") == f"before {states}"
    write(array.kernel, "after-fence", "written")
    assert fences(array.kernel) == before + 1
    wait_until("csvlockd to mount the volume on n2 again", lambda: state(array.library) == "online", EVENT_S)


def test_failover_while_mounted(array):
    nodes = array.kernel, array.library
    array.set_states(STANDBY, ACTIVE)
    for node in nodes:
        array.mount(node)

    def write_and_read_back(text):
        for node in nodes:
            write(node, f"of-{node.name}", text)
        for reader, writer in (nodes, nodes[::-1]):
            assert read(reader, f"of-{writer.name}") == text

    array.set_states(ACTIVE, UNAVAILABLE)
    write_and_read_back("round 1")
    # Linux keeps a write on a controller in transition until the transition ends, whatever multipathd says meanwhile.
    array.set_state(PORTS[1], ACTIVE)
    array.reinstate_paths()
    array.set_state(PORTS[0], TRANSITIONING)
    end = threading.Timer(TRANSITION_S, array.set_state, (PORTS[0], STANDBY))
    end.start()
    try:
        write(array.library, f"of-{array.library.name}", "interim")
        write_and_read_back("round 2")
    finally:
        end.join()
    array.set_states(ACTIVE, STANDBY)
    write_and_read_back("round 3")
    assert [state(node) for node in nodes] == ["online", "online"]
