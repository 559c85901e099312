# SPDX-License-Identifier: GPL-2.0-or-later
"""What the iSCSI targets share: a box of their own, sparse backing files, and faults. tgt.py and lio.py add the rest."""
import abc
import contextlib
import os
import struct
from collections.abc import Iterator
from pathlib import Path

from . import fabric, procs
from .box import Box
from .errors import HarnessError
from .instance import ROOT, TARGET_HOST, address
from .wait import wait_until

PORT = 3260
SECOND_PORT = 3261  # of the portal that add_portal() makes
SLOW_WRITE = ROOT / "build" / "lib" / "slow-write.so"


class HeldWrite:
    """One write that begins with "SLOW". witness/slow-write.c describes the files."""

    def __init__(self, folder: Path) -> None:
        self.held, self.used = folder / "held", folder / "held.used"

    def wait(self) -> None:
        """Waits until the write has reached the backing store."""
        wait_until("the slow write to reach the backing store", self.held.exists)

    def release(self) -> None:
        """Lets the write go on, and waits until it has landed. Does nothing if no write is held."""
        self.used.touch()
        with contextlib.suppress(FileNotFoundError), open(self.held, "r+b") as file:
            file.write(b"go")
        wait_until("the slow write to land", lambda: not self.held.exists())


class Target(Box, abc.ABC):
    """The one target of an instance."""

    kind: str  # its name in `up --target`
    role: str  # of the process that serves the LUNs
    second_portal_table: str  # the nftables family and name of second_portal_rules
    second_portal_rules: str  # drop the packets of the second portal

    tas = False  # whether it reports that it answers the commands which another host's reset aborts

    def __init__(self, instance, luns=1):
        super().__init__(instance, fabric.TARGET)
        self.luns = luns

    @property
    def portal(self):
        """(host, port) of the target in the storage net."""
        return (address("stor", TARGET_HOST), PORT)

    # -- LUNs -------------------------------------------------------------

    def backing_file(self, number):
        """The file behind LUN `number`."""
        return self.dir / f"lun{number}.img"

    def serial(self, number: int) -> str:
        """The serial number, which tells LUNs and instances apart."""
        return f"csv-{self.instance.name}-{number}"

    def erase(self, number):
        """Fill LUN `number` with zeros."""
        with open(self.backing_file(number), "r+b") as file:
            size = file.seek(0, 2)
            file.truncate(0)
            file.truncate(size)

    def create_luns(self, size):
        """Make the backing files, sparse, of `size` bytes each."""
        self.dir.mkdir(parents=True, exist_ok=True)
        for number in range(1, self.luns + 1):
            with open(self.backing_file(number), "ab") as file:
                os.truncate(file.fileno(), size)

    def grow_lun(self, number, size):
        """Make a LUN larger. The target reads the size when it starts, so it is restarted."""
        os.truncate(self.backing_file(number), size)
        self.stop()
        self.start()

    @abc.abstractmethod
    def add_lun(self, number: int) -> None:
        """Offers one more backing file."""

    @abc.abstractmethod
    def allow(self, *initiators: str) -> None:
        """Lets these initiator names log in, also after a restart."""

    # -- its life ---------------------------------------------------------

    def start(self) -> None:
        """Starts the target with its LUNs, unless it runs."""
        self.begin_power_on()
        self.finish_power_on()
        if not self.pid_of(self.role):
            self.launch()

    @abc.abstractmethod
    def launch(self) -> None:
        """Calls spawn_server(), and returns when initiators can log in."""

    def spawn_server(self, argv: list, *libraries: Path) -> None:
        """Preloads the libraries that have been built, unless the caller has set up the one for hold_write()."""
        write = HeldWrite(self.dir)
        write.used.touch()
        with open(self.delay_file, "ab") as file:
            file.truncate(8)
        wanted = SLOW_WRITE.exists() and "SLOW_WRITE" not in os.environ
        paths = ":".join(str(path) for path in (SLOW_WRITE, *libraries) if path.exists())
        preload = ["env", f"LD_PRELOAD={paths}", f"SLOW_WRITE={write.held}"] if wanted else []
        self.spawn(self.role, preload + argv)

    def server(self) -> set[int]:
        """The pid of the process that serves the LUNs, if it runs."""
        return {self.pid_of(self.role)} - {None}

    def stop(self) -> None:
        """Kills the target. Sessions and a held write are lost, but acknowledged writes are not."""
        procs.kill_all(self.server, self.role)
        HeldWrite(self.dir).held.unlink(missing_ok=True)

    def freeze(self) -> None:
        """Stops the target, so that it does not answer."""
        procs.stop_all(self.server, self.role)

    def thaw(self) -> None:
        """Lets the target go on. It then serves what has queued up."""
        procs.continue_all(self.server, self.role)

    # -- other faults -----------------------------------------------------

    @property
    def delay_file(self) -> Path:
        """witness/slow-write.c describes it."""
        return self.dir / "held.delay"

    def require_slow_write(self) -> None:
        if SLOW_WRITE.name not in Path(f"/proc/{self.pid_of(self.role)}/maps").read_text():
            raise HarnessError(f"the target was started without {SLOW_WRITE}; run make build-common")

    def set_delay(self, seconds: float, only_flushes: bool = False) -> None:
        """Delays each read, write and flush of the backing store, also after a restart of the target."""
        if seconds and self.server():
            self.require_slow_write()
        with open(self.delay_file, "r+b") as file:
            file.write(struct.pack("II", 0 if only_flushes else round(seconds * 1000), round(seconds * 1000)))

    @contextlib.contextmanager
    def hold_write(self) -> Iterator[HeldWrite]:
        """The next write that begins with "SLOW" stays in the backing store until it is released. Other I/O passes."""
        self.require_slow_write()
        write = HeldWrite(self.dir)
        write.used.unlink()
        try:
            yield write
        finally:
            write.release()

    def connections(self, node: Box) -> list[str]:
        """The local addresses and ports of the node's connections to the target."""
        listed = node.run(["ss", "-Htn", "state", "established", "dst", self.portal[0]]).stdout
        return sorted(line.split()[2] for line in listed.splitlines())

    def resets(self) -> int | None:
        """How many LUN resets the target has had since its start. None: it does not count them."""
        return None

    @abc.abstractmethod
    def end_connections(self, node: Box) -> None:
        """Ends a node's TCP connections to the target at once, even if they have commands in progress."""

    @abc.abstractmethod
    def set_tcp_retries(self, count: int) -> int:
        """Sets how often the target's TCP resends before it closes a connection. Returns the previous count."""

    @abc.abstractmethod
    def add_portal(self) -> None:
        """Adds a second portal, until the target stops."""

    def cut_second(self):
        """Pull the second portal's cable."""
        self.run(["nft", "-f", "-"], input=f"table {self.second_portal_table} {{{self.second_portal_rules}}}\n")

    def heal_second(self):
        """Put it in again."""
        self.run(["nft", "delete", "table", *self.second_portal_table.split()], check=False)
