# SPDX-License-Identifier: GPL-2.0-or-later
"""The units and the generator, as systemd itself loads them for a boot. `systemd --test` starts nothing."""
import re
import shutil
import subprocess

import pytest

from conftest import ROOT

FSTAB = r"""
iscsi://192.0.2.1/iqn.2026-01.example:vms/1  /csv/vol1     csvfs       _netdev,nofail  0 0
/dev/disk/by-id/wwn-0x1                      /csv/a\040b-c fuse.csvfs  nofail,_netdev  0 0
iscsi://192.0.2.1/iqn.2026-01.example:vms/3  /csv/needed   csvfs       _netdev         0 0
iscsi://192.0.2.1/iqn.2026-01.example:vms/4  /csv/own      csvfs       _netdev,nofail,x-systemd.mount-timeout=7min 0 0
/srv/vol.img                                 /csv/local    csvfs       defaults        0 0
"""
ODD = r"csv-a\x20b\x2dc"
# The other packages' services, reduced to their order.
OTHERS = {"corosync": "network-online.target", "dlm": "corosync.service", "open-iscsi": "network-online.target",
          "libvirtd": "remote-fs.target", "libvirt-guests": "libvirtd.service",
          "pveproxy": "remote-fs.target", "pve-ha-lrm": "pveproxy.service", "pve-guests": "pve-ha-lrm.service"}
MOUNTS = "mountpoint -q /sys/fs/cgroup || mount -n -r -t cgroup2 none /sys/fs/cgroup; mount -n -t tmpfs tmpfs /run"


@pytest.fixture(scope="module")
def units(tmp_path_factory):
    """For each unit of a boot, the lines of systemd's dump as a set of (key, first word)."""
    top = tmp_path_factory.mktemp("units")
    (top / "fstab").write_text(FSTAB)
    folder = top / "units"
    folder.mkdir()
    for unit in (ROOT / "dist/systemd").iterdir():
        (folder / unit.name).write_text(unit.read_text().replace("@PREFIX@", "/usr"))
    shutil.copytree(ROOT / "pve/systemd", folder, dirs_exist_ok=True)
    for name, after in OTHERS.items():
        (folder / f"{name}.service").write_text(f"[Unit]\nAfter={after}\n[Service]\nExecStart=/bin/true\n")
    with open(folder / "open-iscsi.service", "a") as unit:
        unit.write("ExecStop=/lib/open-iscsi/umountiscsi.sh\nExecStop=/lib/open-iscsi/logout-all.sh\n")
    wanted = ["remote-fs.target", "qemu.slice", *(f"{name}.service" for name in OTHERS),
              "csvfs-vms.service", "csvfs-mounted@csv-vol1.target", f"csvfs-mounted@{ODD}.target"]  # by the scopes
    (folder / "boot.target").write_text(f"[Unit]\nWants={' '.join(wanted)}\n")
    for generator in ("/lib/systemd/system-generators/systemd-fstab-generator", ROOT / "dist/csvfs-generator"):
        subprocess.run([generator, folder, folder, folder], check=True,
                       env={"SYSTEMD_FSTAB": top / "fstab", "SYSTEMD_UNIT_PATH": folder})
    # systemd refuses --test for root, and it needs cgroups, which a chroot does not have, and /run/systemd.
    done = subprocess.run(["unshare", "--mount", "sh", "-c", MOUNTS + ' && exec "$@"', "sh",
                           "setpriv", "--reuid=65534", "--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search",
                           "/lib/systemd/systemd", "--test", "--system", "--no-pager", "--unit=boot.target"],
                          env={"SYSTEMD_UNIT_PATH": f"{folder}:/lib/systemd/system", "PATH": "/usr/bin",
                               "SYSTEMD_LOG_TARGET": "console"},
                          capture_output=True, text=True, timeout=360)
    assert done.returncode == 0 and "cycle" not in done.stderr and str(folder) not in done.stderr, done.stderr
    parts = re.split(r"^\t(?:->|→) Unit (\S+):$", done.stdout.partition("By jobs:")[0], flags=re.M)
    return {name: set(re.findall(r"^\s+([^:\n]+): (\S+)", text, re.M)) for name, text in zip(parts[1::2], parts[2::2])}


def stops_before(units, first):
    """All units that systemd stops only when `first` has stopped."""
    found, todo = set(), [first]
    while todo:
        later = {name for key, name in units[todo.pop()] if key == "After"} - found
        found |= later
        todo += later & units.keys()
    return found


def test_shutdown_order(units):
    for mount in ("csv-vol1.mount", f"{ODD}.mount"):
        for vms in ("csvfs-vms.service", "libvirt-guests.service", "libvirtd.service"):
            assert mount in stops_before(units, vms)
        assert {"csvlockd.service", "open-iscsi.service", "network-online.target"} <= stops_before(units, mount)
    assert {"corosync.service", "dlm.service"} <= stops_before(units, "csvlockd.service")
    assert "open-iscsi.service" in stops_before(units, "corosync.service")


def test_guests_of_proxmox_start_after_the_volumes_and_stop_before_them(units):
    for guests in ("pve-guests.service", "pve-ha-lrm.service", "qemu.slice"):
        assert {("After", "csvfs-mounted@csv-vol1.target"), ("After", "csvfs-volumes.target")} <= units[guests]
    for service in ("pve-guests.service", "pve-ha-lrm.service"):
        assert {("Wants", "csvfs-wait-mounts.service"), ("After", "csvfs-wait-mounts.service")} <= units[service]
    assert ("Environment", "WAIT_FOR_QUORUM=yes") in units["csvfs-wait-mounts.service"]
    assert "csvfs-wait-mounts.service" not in stops_before(units, "pveproxy.service")


@pytest.mark.parametrize("for_quorum, pending, slept", [("no", 99, 3), ("yes", 99, 8), ("yes", 2, 2)])
def test_wait_for_the_mounts(tmp_path, for_quorum, pending, slept):
    """The limit is 3 s. Quorum comes after 5 s, and the mount after `pending` seconds."""
    clock = tmp_path / "clock"
    clock.touch()
    for name, text in {"sleep": f"echo >>{clock}", "systemctl": f"[ $(wc -l <{clock}) -ge {pending} ] || echo 17",
                       "corosync-quorumtool": f"[ $(wc -l <{clock}) -gt 5 ] || exit 2"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    done = subprocess.run([ROOT / "dist/wait-mounts", "3"], capture_output=True, text=True, check=True,
                          env={"PATH": f"{tmp_path}:/usr/bin:/bin", "WAIT_FOR_QUORUM": for_quorum})
    assert (len(clock.read_text()), "not mounted" in done.stdout) == (slept, slept < pending)


@pytest.mark.parametrize("failed, logged_out", [(True, False), (True, True), (False, False)])
def test_a_portal_that_was_down_at_boot_gets_its_session(tmp_path, failed, logged_out):
    """The second portal has an IQN of its own, and answers the third login. The third portal is manual."""
    calls = tmp_path / "calls"
    calls.touch()
    first = "" if logged_out else "tcp: [1] 192.0.2.1:3260,1 iqn.a (non-flash)"
    iscsiadm = f"""case "$*" in
        "-m session") printf '%s\\n' "{first}" "tcp: [2] [2001:db8::2]:3260,2 iqn.b (non-flash)" ;;
        "-m node") printf '%s\\n' "192.0.2.1:3260,1 iqn.a" "[2001:db8::2]:3260,-1 iqn.b" "192.0.2.3:3260,1 iqn.a" ;;
        *192.0.2.1:3260\\ --login) echo "$4 $6" >>{calls}; exit 15 ;;
        *--login) echo "$4 $6" >>{calls}; [ $(grep -c db8 {calls}) = 3 ] || exit 8 ;;
        *192.0.2.3*) echo "node.startup = manual" ;;
        *) echo "node.startup = automatic" ;;
    esac"""
    systemctl = f'[ "$2" = start ] || exit {int(not failed)}; echo start >>{calls}'
    for name, text in {"sleep": "", "iscsiadm": iscsiadm, "systemctl": systemctl}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
        (tmp_path / name).chmod(0o755)
    subprocess.run([ROOT / "dist/iscsi-login", calls], check=True, timeout=30,
                   env={"PATH": f"{tmp_path}:/usr/bin:/bin"})
    logins = ["iqn.a 192.0.2.1:3260", *["iqn.b [2001:db8::2]:3260"] * 3] * failed
    assert sorted(calls.read_text().splitlines()) == logins + ["start"] * (failed and not logged_out)


def test_mount_waits_without_a_limit(units):
    for mount, limit in [("csv-vol1", "infinity"), (ODD, "infinity"), ("csv-needed", "15min"), ("csv-own", "7min")]:
        assert {("Wants", "csvlockd.service"), ("Environment", "CSV_MOUNT_WAIT=forever"),
                ("TimeoutSec", limit)} <= units[f"{mount}.mount"]
    assert ("Wants", r"csvfs-iscsi-login@dev-disk-by\x2did-wwn\x2d0x1.service") in units[f"{ODD}.mount"]


def test_restart_of_a_daemon_stops_nothing_else(units):
    others = {"corosync-qdevice.service", "pacemaker.service"}  # Debian's own units of these require corosync.
    for daemon, own in (("csvlockd.service", set()), ("corosync.service", others)):
        assert {name for key, name in units[daemon] if key in ("RequiredBy", "BoundBy", "ConsistsOf")} <= own
    assert {("RefuseManualStop", "yes")} <= units["csvfs-vms.service"]


def test_a_mounted_volume_keeps_the_records_of_domains_current(units):
    mounted = units["csvfs-mounted@csv-vol1.target"]
    assert {("Wants", "csvfs-domains.path"), ("Wants", "csvfs-domains.service")} <= mounted
    assert {("PathChanged", "/etc/libvirt/qemu"), ("Triggers", "csvfs-domains.service")} <= units["csvfs-domains.path"]


def test_autostart_follows_each_mount_and_holds_nothing_up(units):
    for volume in ("csv-vol1", ODD):
        service = f"csvfs-autostart@{volume}.service"
        assert ("Wants", service) in units[f"csvfs-mounted@{volume}.target"]
        assert {f"{volume}.mount", "csvfs-vms.service"} <= stops_before(units, service)
        assert service not in stops_before(units, "libvirtd.service")


def test_each_stop_command_of_open_iscsi_is_guarded(units):
    commands = {word.rpartition("/")[2] for key, word in units["open-iscsi.service"] if key == "Command Line"}
    assert commands == {"true", "keep-iscsi"}


@pytest.mark.parametrize("mounted, system, logs_out", [(True, "running", False), (True, "degraded", False),
                                                       (True, "stopping", True), (False, "running", True)])
def test_iscsi_sessions_stay_while_a_volume_is_mounted(tmp_path, mounted, system, logs_out):
    """The script gets a /proc with only the list of mounts, because the host may have volumes of other tests."""
    (tmp_path / "systemctl").write_text(f"#!/bin/sh\necho {system}\n")
    (tmp_path / "systemctl").chmod(0o755)
    mounts = f"/dev/sdb /csv/vol1 {'fuse.csvfs' if mounted else 'ext4'} rw 0 0"
    script = 'mount -n -t tmpfs tmpfs /proc && mkdir /proc/self && echo "$0" >/proc/self/mounts && exec "$@"'
    guard = ROOT / "dist/keep-iscsi"
    done = subprocess.run(["unshare", "--mount", "sh", "-c", script, mounts, guard, "echo", "logout"],
                          env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, capture_output=True, text=True, check=True)
    assert done.stdout == "logout\n" if logs_out else "the iSCSI sessions stay" in done.stdout
