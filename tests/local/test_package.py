# SPDX-License-Identifier: GPL-2.0-or-later
"""make deb, make install and make uninstall, with the programs that are built already."""
import json
import os
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from conftest import ROOT

CONFFILES = {"/etc/csvfs/csvfs.conf", "/etc/csvfs/backup.conf",
             "/etc/csvfs/hooks/vm-launch", "/etc/csvfs/hooks/vm-migrate",
             "/etc/libvirt/hooks/qemu.d/csvfs", "/etc/logrotate.d/csvfs",
             "/etc/apparmor.d/abstractions/libvirt-qemu.d/csvfs"}


def run(*words, code=0, **options):
    done = subprocess.run(words, capture_output=True, text=True, timeout=600, check=False, **options)
    assert done.returncode == code, (words, done.stdout, done.stderr)
    return done


def make(*words):
    return run("env", "-u", "MAKEFLAGS", "make", "-s", "-o", "all", "-C", ROOT, *words)


def files(top):
    return {str(path.relative_to(top)) for path in top.rglob("*") if path.is_symlink() or not path.is_dir()}


def aio_limit(folder):
    return int(re.search(r"^fs.aio-max-nr = (\d+)$", (folder / "sysctl.d/61-csvfs-aio.conf").read_text(), re.M)[1])


def dpkg(top, *words):
    (top / "var/lib/dpkg").mkdir(parents=True, exist_ok=True)
    run("dpkg", f"--root={top}", f"--log={top}/dpkg.log", "--force-script-chrootless", "--force-depends",
        "--force-unsafe-io", *words)


@pytest.fixture(scope="module")
def deb(tmp_path_factory):
    folder = tmp_path_factory.mktemp("deb")
    make("deb", "PREBUILT=1", f"DEB_DIR={folder}")
    [package] = folder.glob("csvfs_*.deb")
    return package


def test_lintian_finds_no_error(deb):
    run("lintian", "--allow-root", "--fail-on", "error", *deb.parent.glob("*.deb"))


def test_package_description(deb):
    version = re.search(r'CSV_VERSION "(.*)"', (ROOT / "include/csv/version.h").read_text())[1]
    assert run("dpkg-deb", "-f", deb, "Version").stdout.startswith(f"{version}+deb")
    series = ".".join(run("pkg-config", "--modversion", "libiscsi").stdout.split(".")[:2])
    depends = run("dpkg-deb", "-f", deb, "Depends").stdout
    assert re.search(rf"libiscsi\w+ \(>= {series}", depends) and f"(<< {series}.999)" in depends
    assert set(run("dpkg-deb", "-I", deb, "conffiles").stdout.split()) == CONFFILES


def test_install_upgrade_remove_and_purge(deb, tmp_path):
    dpkg(tmp_path, "--install", deb)
    programs = tmp_path / "usr/sbin"
    for helper in ("mount", "mount.fuse", "umount.fuse", "mkfs", "fsck"):
        assert (programs / f"{helper}.csvfs").resolve() == programs / "csvadm"
    assert "usage" in run(programs / "csv-vm-launch", "--help", env={}).stdout
    assert (tmp_path / "etc/csvfs/chap").stat().st_mode & 0o777 == 0o700
    assert "ExecStart=/usr/sbin/csvlockd" in (tmp_path / "usr/lib/systemd/system/csvlockd.service").read_text()
    assert aio_limit(tmp_path / "usr/lib") > 1024 * 2048
    assert not (tmp_path / "etc/systemd").exists()  # nothing is enabled
    conf, secret = tmp_path / "etc/csvfs/csvfs.conf", tmp_path / "etc/csvfs/chap/san"
    conf.write_text("[migration]\naddress = 192.0.2.7\n")
    secret.write_text("secret")
    dpkg(tmp_path, "--install", deb)
    dpkg(tmp_path, "--remove", "csvfs")
    assert "192.0.2.7" in conf.read_text() and not (programs / "csvadm").exists()
    # libvirt still runs the hook of a removed package. It must not keep domains from starting.
    run("unshare", "--mount", "sh", "-c", 'umount -ailn -t fuse.csvfs; exec "$0" web1 prepare begin -',
        tmp_path / "etc/libvirt/hooks/qemu.d/csvfs", input="<domain/>")
    dpkg(tmp_path, "--purge", "csvfs")
    assert files(tmp_path / "etc") == {"csvfs/chap/san"} and files(tmp_path / "usr") == set()


def test_libvirt_9_includes_the_apparmor_rule(deb, tmp_path):
    rules = tmp_path / "etc/apparmor.d/local/abstractions/libvirt-qemu"
    rules.parent.mkdir(parents=True)
    rules.write_text("/srv/** r,")
    for _ in range(2):
        dpkg(tmp_path, "--install", deb)
        assert rules.read_text() == "/srv/** r,\ninclude if exists <abstractions/libvirt-qemu.d/csvfs>\n"
    dpkg(tmp_path, "--remove", "csvfs")
    assert rules.read_text() == "/srv/** r,\n"


def test_pve_package(deb, tmp_path):
    [package] = deb.parent.glob("csvfs-pve_*.deb")
    assert "/usr/share/perl5/PVE/Storage/Custom/CsvfsPlugin.pm" in run("dpkg-deb", "-c", package).stdout
    assert "libpve-storage-perl" in run("dpkg-deb", "-f", package, "Depends").stdout
    assert "pve-api-updates" in run("dpkg-deb", "-I", package, "triggers").stdout
    dpkg(tmp_path, "--install", package)
    assert "\nkill_lost_vms = yes\n" in (tmp_path / "usr/share/csvfs/defaults.conf").read_text()
    assert files(tmp_path / "usr/lib/systemd/system") == files(ROOT / "pve/systemd")
    assert not (tmp_path / "etc").exists()
    dpkg(tmp_path, "--remove", "csvfs-pve")
    assert files(tmp_path / "usr") == set()


def test_ha_package(deb, tmp_path):
    [package] = deb.parent.glob("csvfs-ha_*.deb")
    assert "pacemaker" in run("dpkg-deb", "-f", package, "Depends").stdout
    assert "pacemaker" not in run("dpkg-deb", "-f", deb, "Depends", "Recommends").stdout
    dpkg(tmp_path, "--install", deb)
    assert "install the package csvfs-ha" in run(tmp_path / "usr/sbin/csvadm", "vm", "ha", "list", code=1).stderr
    without = files(tmp_path / "usr")
    dpkg(tmp_path, "--install", package)
    for agent in ("vm", "node"):
        assert f'name="{agent}"' in run(tmp_path / "usr/lib/ocf/resource.d/csvfs" / agent, "meta-data", env={}).stdout
    assert "<action" in run(tmp_path / "usr/sbin/fence_csvfs", input="action=metadata\n", env={}).stdout
    assert (tmp_path / "usr/lib/systemd/system/pacemaker.service.d/csvfs.conf").exists()
    dpkg(tmp_path, "--purge", "csvfs-ha")
    assert files(tmp_path / "usr") == without


def test_removal_is_refused_while_a_volume_is_mounted(deb, mnt):
    prerm = run("dpkg-deb", "-I", deb, "prerm").stdout
    script = ["unshare", "--mount", "sh", "-c", f"mount -n -t tmpfs tmpfs /run || exit 9\n{prerm}", "prerm"]
    assert str(mnt) in run(*script, "remove", code=1).stderr
    assert run(*script, "upgrade", "1.0").stderr == ""


@pytest.mark.parametrize("prefix", ["/usr/local", "/opt/csvfs"])
def test_make_install_and_uninstall(tmp_path, prefix):
    make("install", f"DESTDIR={tmp_path}", f"PREFIX={prefix}")
    outside = {name for name in files(tmp_path) if not f"/{name}".startswith((prefix, "/etc/"))}
    assert all(name.endswith((".csvfs", "/csv.so")) for name in outside), outside
    units = tmp_path / ("usr/local/lib" if prefix == "/usr/local" else "etc") / "systemd"
    assert f"ExecStart={prefix}/sbin/csvlockd" in (units / "system/csvlockd.service").read_text()
    assert aio_limit(units.parent) > 1024 * 2048
    assert os.access(units / "system-generators/csvfs-generator", os.X_OK)
    for name in files(tmp_path):
        assert (tmp_path / name).resolve(strict=True).is_relative_to(tmp_path), name
    make("install-ha", f"DESTDIR={tmp_path}", f"PREFIX={prefix}")
    assert (tmp_path / "usr/sbin/fence_csvfs").resolve() == tmp_path / prefix[1:] / "sbin/csv-ha"
    make("uninstall", f"DESTDIR={tmp_path}", f"PREFIX={prefix}")
    assert files(tmp_path) == set()


def test_lsblk_shows_a_volume(tmp_path):
    """The real udev runs its own rules and the installed one, with a private /dev and /run."""
    image, prefix = tmp_path / "lun", tmp_path / "root/opt/csvfs"
    make("install", f"DESTDIR={tmp_path}/root", "PREFIX=/opt/csvfs")
    run("truncate", "-s", "64M", image)
    loop = run("losetup", "--find", "--show", image).stdout.strip()
    number = os.stat(loop).st_rdev

    def shown():
        return json.loads(run("unshare", "--mount", "sh", "-ec", f"""
            mount -t tmpfs none /run; mount -t tmpfs none /dev; mount --bind {prefix.parent} /opt
            mknod /dev/null c 1 3; mknod {loop} b {os.major(number)} {os.minor(number)}
            mkdir -p /run/udev/rules.d; cp {tmp_path}/root/etc/udev/rules.d/* /run/udev/rules.d
            udevadm test /sys/class/block/{os.path.basename(loop)} >&2
            lsblk --json --output FSTYPE,LABEL,UUID {loop}""").stdout)["blockdevices"]

    try:
        assert shown() == [{"fstype": None, "label": None, "uuid": None}]
        made = run(prefix / "sbin/csvadm", "--json", "format", loop, "--name", "vol1", "--slots=2", "--journal=1M")
        volume = [{"fstype": "csvfs", "label": "vol1", "uuid": json.loads(made.stdout)["uuid"]}]
        assert shown() == volume
        run("dd", "if=/dev/zero", f"of={loop}", "bs=1M", "count=1", "conv=fsync")
        assert shown() == volume
    finally:
        run("losetup", "--detach", loop)


def test_install_and_uninstall_keep_what_the_site_has_edited(tmp_path):
    edited = {"etc/csvfs/csvfs.conf", "etc/csvfs/hooks/vm-launch", "etc/csvfs/hooks/vm-migrate"}
    make("install", f"DESTDIR={tmp_path}")
    for name in edited:
        (tmp_path / name).write_text("# site\n")
    make("install", f"DESTDIR={tmp_path}")
    make("uninstall", f"DESTDIR={tmp_path}")
    assert files(tmp_path) == edited and {(tmp_path / name).read_text() for name in edited} == {"# site\n"}


def test_programs_stay_usable_during_make_install(tmp_path):
    """If a monitor of Pacemaker fails, the VM is restarted. So no installed program may ever be missing or partial."""
    install = ["install", "install-ha", f"DESTDIR={tmp_path}", "PREFIX=/p"]
    make(*install)
    programs = {path: path.stat().st_size for folder in ("p/sbin", "p/lib/csvfs")
                for path in (tmp_path / folder).rglob("*") if path.is_file()}
    assert {"csvadm", "csv-ha", "vm_agent.py"} <= {path.name for path in programs}
    with ThreadPoolExecutor(1) as pool:
        again = pool.submit(make, *install)
        while not again.done():
            assert {path: path.stat().st_size for path in programs} == programs
        again.result()
