# SPDX-License-Identifier: GPL-2.0-or-later
"""Makes QEMU and swtpm run as the users that the resolver has chosen (vm/identity.h)."""
import os
from dataclasses import dataclass

from .errors import LaunchError
from .resolver import Json

KVM_DEVICE = "/dev/kvm"
UNUSED_GID = (1 << 32) - 3


@dataclass
class Identity:
    """is_member: it stands for any member of a group; override: root keeps CAP_DAC_OVERRIDE."""
    uid: int
    gid: int
    groups: list[int]
    name: str
    is_member: bool
    override: bool

    @classmethod
    def of(cls, described: Json) -> "Identity":
        if "problem" in described:
            raise LaunchError(described["problem"])
        return cls(**described)

    def add_kvm_group(self) -> None:
        if self.uid and os.path.exists(KVM_DEVICE) and (gid := os.stat(KVM_DEVICE).st_gid):
            self.groups.append(gid)

    @property
    def umask(self) -> int:
        """The files of a VM that belongs to a group stay usable by that group."""
        return 0o007 if self.is_member else 0o077

    def prefix(self) -> list[str]:
        """The prefix of a command that is to run with this identity, for good."""
        if os.geteuid():
            return []
        capabilities = "-all,+dac_override" if self.override else "-all"
        words = ["setpriv", "--no-new-privs", "--securebits=+noroot,+noroot_locked", f"--bounding-set={capabilities}",
                 f"--inh-caps={capabilities}", f"--ambient-caps={capabilities}",
                 "--groups=" + ",".join(map(str, sorted(set(self.groups))))]
        if self.uid:
            # A real gid that nobody has stops the user from tracing the process and taking its descriptors.
            words += [f"--reuid={self.uid}", f"--egid={self.gid}", f"--rgid={UNUSED_GID}"]
        return [*words, "--"]
