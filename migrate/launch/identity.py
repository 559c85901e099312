# SPDX-License-Identifier: GPL-2.0-or-later
"""The users that QEMU and swtpm run as.

Both open files later by name: swtpm its state, QEMU the targets of snapshots, mirrors and hot-plugging. So they run
as the least privileged user who controls the VM, and the kernel checks those opens.
"""
import os
import stat
from dataclasses import dataclass

from .definition import Definition
from .errors import LaunchError
from .files import Entry, File, replacers
from .rights import EVERYONE, READ, ROOT, SEARCH, WRITE, User, weakest

KVM_DEVICE = "/dev/kvm"
UNUSED_GID = (1 << 32) - 3


@dataclass
class Identity:
    """groups: beyond the user's own; override: root keeps CAP_DAC_OVERRIDE, to open a file of another user."""
    user: User
    groups: tuple[int, ...] = ()
    override: bool = False

    @property
    def umask(self) -> int:
        """The files of a VM that belongs to a group stay usable by that group."""
        return 0o007 if self.user.is_member else 0o077

    def prefix(self) -> list[str]:
        """The prefix of a command that is to run with this identity, for good."""
        if os.geteuid():
            return []
        capabilities = "-all,+dac_override" if self.override else "-all"
        words = ["setpriv", "--no-new-privs", "--securebits=+noroot,+noroot_locked", f"--bounding-set={capabilities}",
                 f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}",
                 "--groups=" + ",".join(map(str, sorted({*self.user.groups, *self.groups})))]
        if self.user != ROOT:
            # A real gid that nobody has stops the user from tracing the process and taking its descriptors.
            words += [f"--reuid={self.user.uid}", f"--egid={self.user.gid}", f"--rgid={UNUSED_GID}"]
        return [*words, "--"]

    def may_use_name(self, file: File) -> bool:
        """Whether the process can open the file by name, and nobody with fewer rights can redirect that name."""
        lineage = file.entry.lineage()
        return ((self.override or all(above.permissions.allow(self.user, SEARCH) for above in lineage[:-1]))
                and all(who.covers(self.user) for who in replacers(lineage, file.root)))


def qemu_user(definition: Definition) -> User:
    """The weakest of those who can write the definition or replace a disk, if that user can open all files."""
    authors = definition.source.authors
    best = weakest(authors.union(*(replacers(file.entry.lineage(), file.root) for file in definition.images())))
    if best and all(file.allows(best) for file in definition.files()):
        return best
    return weakest(authors) or min(authors - {ROOT})


def for_qemu(definition: Definition) -> Identity:
    """QEMU's identity."""
    who = qemu_user(definition)
    if who == ROOT:
        entries = [(file.entry, file.access) for file in definition.files()]
        entries += [(above, SEARCH) for file in definition.images() for above in file.entry.lineage()[:-1]]
        return Identity(ROOT, override=not all(entry.permissions.allow(ROOT, access) for entry, access in entries))
    if definition.accel == "kvm" and os.path.exists(KVM_DEVICE) and (gid := os.stat(KVM_DEVICE).st_gid):
        return Identity(who, (gid,))
    return Identity(who)


def for_swtpm(state: File, where: str) -> Identity:
    """swtpm's identity. It follows links in its directory, so it gets no right that a writer of that one lacks."""
    who = weakest(state.authors)
    if not who:
        names = " and ".join(one.name for one in sorted(state.authors - {ROOT, EVERYONE}))
        raise LaunchError(f"{where}: {names} control the TPM's state, but swtpm can run as only one of them;"
                          f" give the definition and this directory to one user or one group")
    usable = state.entry.permissions.allow(who, state.access)
    for name in os.listdir(state.entry.handle):
        try:
            entry = Entry(state.entry, name)
        except FileNotFoundError:
            continue  # the swtpm of a migration's source has renamed it
        if not stat.S_ISREG(entry.status.st_mode):
            raise LaunchError(f"{where}: {name!a:.200} in it is not a regular file")
        usable = usable and entry.permissions.allow(who, READ | WRITE)
    if not usable and who != ROOT:
        raise LaunchError(f"{where}: permission denied: swtpm runs as {who.name}, who may not write all files of this"
                          f" directory; run chown -R {who.uid} on it")
    return Identity(who, override=not usable)
