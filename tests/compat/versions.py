# SPDX-License-Identifier: GPL-2.0-or-later
"""The versions under test, and cluster nodes on which `make install` has installed one of them."""
import json
import re
import signal
from dataclasses import dataclass
from pathlib import Path

from harness import Cluster, csvfs
from harness.instance import MOUNT_POINT, ROOT, VOLUME
from harness.node import Node
from harness.wait import wait_until

SBIN = Path("/usr/local/sbin")
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
VM_LAUNCH = "/etc/csvfs/hooks/vm-launch"

# Gives a node its own copy of the directories that `make install` and the daemons write to.
PRIVATE_DIRECTORIES = """\
for dir in /usr /sbin /lib; do
    [ -L $dir ] && continue
    mkdir -p /run/.overlay$dir/up /run/.overlay$dir/work
    mount -n -t overlay -o lowerdir=$dir,upperdir=/run/.overlay$dir/up,workdir=/run/.overlay$dir/work overlay $dir
done
for leaf in log cache; do
    mkdir -p "$0/var/$leaf"
    mount -n --bind "$0/var/$leaf" /var/$leaf
done
"""


@dataclass(frozen=True)
class Version:
    """A source tree that has been built."""
    name: str
    tree: Path

    @property
    def bin(self):
        return self.tree / "build" / "bin"

    @property
    def old_format(self):
        """The options with which its csvadm formats a volume that every release can mount."""
        return [] if self in (V0_1, V0_2) else ["--no-clones"]

    def __str__(self):
        return self.name


RELEASES = [Version(name, ROOT / "build" / "compat" / name) for name in ("0.1.0", "0.2.0", "0.3.0")]
V0_1, V0_2, V0_3 = RELEASES
NEW = Version(re.search(r'CSV_VERSION "(.*)"', (ROOT / "include/csv/version.h").read_text(encoding="utf-8"))[1], ROOT)


def both_orders(*releases):
    """Each release before this tree, and after it."""
    return [pair for release in releases for pair in ((release, NEW), (NEW, release))]


class InstalledNode(Node):
    """A node that runs installed programs only, without the test bed's variables."""

    slowness = 6  # so that every wait of the test bed lasts at least a minute

    def __init__(self, instance, number):
        super().__init__(instance, number)
        self.bin = SBIN
        self.version = NEW
        self.booting = False

    def environment(self):
        env = super().environment()
        ours = ("CSV_CLUSTER", "CSV_TESTBED_OWNER")  # the test bed finds its processes by these
        return {key: value for key, value in env.items() if key in ours or not key.startswith("CSV_")} | {"PATH": PATH}

    def begin_power_on(self):
        self.booting = not self.up
        super().begin_power_on()

    def finish_power_on(self):
        super().finish_power_on()
        if self.booting:
            self.run(["sh", "-ec", PRIVATE_DIRECTORIES, self.dir])
            self.install(self.version)
            self.write("/etc/csvfs/csvfs.conf", f"[migration]\naddress = {self.address('mig')}\n")

    def install(self, version, *more_targets):
        """Runs `make install`. Running daemons stay as they are."""
        if version == V0_1 != self.version:
            self.run(["rm", VM_LAUNCH])  # Release 0.1.0 never replaces a hook
        self.version = version
        return self.run(["env", "-u", "MAKEFLAGS", "make", "-C", version.tree, "--assume-old=all", "install",
                         *more_targets], timeout=120)

    def write(self, path, text, mode="644"):
        self.run(["install", "-D", "-m", mode, "/dev/stdin", path], input=text)

    def read(self, path):
        return self.run(["cat", path]).stdout

    def adm(self, *words, code=0):
        """The JSON object that the installed csvadm prints; it must exit with `code`."""
        done = self.run(["csvadm", "--json", *words], check=False, timeout=180)
        assert done.returncode == code, f"{self.name}: csvadm {words}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def volume(self):
        """The volume's entry in `csvadm status`, or {}."""
        return next((each for each in self.adm("status")["volumes"] if each["name"] == VOLUME), {})

    def runs(self, program):
        """The version of a running daemon, found by comparing its executable with every build."""
        image = Path(f"/proc/{self.named(program)[0]}/exe").read_bytes()
        return next(version for version in (self.version, *RELEASES, NEW)
                    if (version.bin / program).read_bytes() == image)

    def mount_identity(self):
        """Values that change when csvfs is restarted or fenced."""
        volume = self.volume()
        return self.named("csvfs"), volume["slot"], volume["incarnation"]

    def wait_online(self):
        wait_until(f"the volume to be online on {self.name}", lambda: self.volume().get("state") == "online", 60, 0.1,
                   dead=lambda: self.volume().get("state") in ("fenced", "failed") and self.volume()["reason"])

    def replace_lockd(self):
        """Stops csvlockd and starts the installed one."""
        # Release 0.1.0's csvlockd reports its mounts as dead on SIGTERM. Its child dies with the supervisor.
        self.signal([self.pid_of("csvlockd")], signal.SIGKILL if self.runs("csvlockd") == V0_1 else signal.SIGTERM)
        wait_until(f"csvlockd of {self.name} to end",
                   lambda: not self.pid_of("csvlockd") and not self.named("csvlockd"), 60)
        csvfs.begin_lockd(self)
        csvfs.wait_lockd(self)
        self.wait_online()

    def restart_lockd(self):
        """replace_lockd(), which the mount must survive."""
        before = self.mount_identity()
        self.replace_lockd()
        assert self.runs("csvlockd") == self.version
        assert self.mount_identity() == before

    def reload(self):
        """csvadm node reload, which must put both daemons on the installed version and keep the mount."""
        before = self.mount_identity()
        done = self.adm("node", "reload")
        assert [done["csvlockd"], *(each["result"] for each in done["volumes"])] == ["reloaded", "reloaded"]
        self.wait_online()
        assert (self.runs("csvlockd"), self.runs("csvfs")) == (self.version, self.version)
        assert self.mount_identity() == before
        return done

    def wait_group_protocol(self, number):
        """Waits until the last view in csvlockd's log has this version."""
        def versions():
            return re.findall(r"messages of version (\d+)", (self.dir / "csvlockd.log").read_text(errors="replace"))
        wait_until(f"{self.name} to speak group protocol {number}", lambda: versions()[-1:] == [str(number)], 60)

    def wait_handoffs_done(self):
        """A migration's handoff can outlast the command, and a reload is refused until it has ended."""
        wait_until(f"the handoffs of {self.name} to end",
                   lambda: all(each["state"] == "done" for each in self.adm("handoff", "status")["handoffs"]), 60)

    def umount(self):
        """Release 0.1.0's csvadm does not wait for a csvfs whose file has been replaced (docs/UPGRADE.md, Rollback)."""
        serving = self.named("csvfs")
        self.adm("umount", MOUNT_POINT)
        if self.version == V0_1:
            wait_until(f"csvfs of {self.name} to end", lambda: not set(serving) & set(self.named("csvfs")), 60)

    def remount(self):
        """Replaces csvfs with the installed one."""
        self.umount()
        csvfs.mount(self, self.instance.lun_url())
        assert self.runs("csvfs") == self.version


class MixedCluster(Cluster):
    """A cluster with the given version on each node, and corosync's default token timeout."""

    node_class = InstalledNode
    start_s = 90

    def __init__(self, name, versions, quorum_options=None, clones=True, **options):
        super().__init__(name, nodes=len(versions), token_ms=3000, **options)
        self.quorum_options = quorum_options
        if not clones or all(version == NEW for version in versions):  # A test may roll such a cluster back.
            self.format_options = NEW.old_format
        for node, version in zip(self.nodes, versions):
            node.version = version

    def wait_versions(self, observer, *expected):
        """Waits until `csvadm node list` on a node shows these versions."""
        wait_until(f"{observer.name} to list the versions {expected}",
                   lambda: tuple(each["version"] for each in observer.adm("node", "list")["nodes"]) == expected, 60)

    def check_volume(self):
        """Unmounts the volume everywhere; each node's csvadm must then find it clean."""
        for node in self.nodes:
            node.umount()
        for node in self.nodes:
            assert node.adm("check", self.lun)["clean"]
