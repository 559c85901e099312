# SPDX-License-Identifier: GPL-2.0-or-later
"""What the resolver and csvadm say about a VHD or VHDX."""
import json
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .errors import BUSY, FAILED, INVALID, MISSING, LaunchError

VIEW_SUFFIX = "@raw"
KEPT_FOLDER = ".csvfs-parents"  # include/csv/relation.h


@dataclass
class Container:
    """The resolver's description, as in vm/container.h."""
    path: Path
    kind: str
    size: int
    sector_size: int
    is_fixed_vhd: bool
    in_use: bool
    parents: list[str]

    @classmethod
    def of(cls, described: dict[str, Any] | None) -> "Container | None":
        if not described:
            return None
        container = cls(**described)
        container.path = Path(container.path)
        return container


def ask(csvadm: Path, verb: str, path: Path, *options: str) -> tuple[int, dict[str, Any]]:
    """The exit status and the result of csvadm vhd VERB."""
    done = subprocess.run([csvadm, "--json", "vhd", verb, *options, path], stdin=subprocess.DEVNULL,
                          capture_output=True, check=False)
    try:
        return done.returncode, json.loads(done.stdout)
    except ValueError as error:
        raise LaunchError(f"csvadm vhd {verb} {path} ended with status {done.returncode}", FAILED) from error


def error_text(result: dict[str, Any]) -> str:
    """The cause and the advice of a failed csvadm command."""
    return "; ".join(filter(None, (result["error"]["message"], result["error"].get("hint"))))


def diagnose(path: Path, csvadm: Path, where: str) -> LaunchError | None:
    """The damage that a full check finds in a container or its parents."""
    status, result = ask(csvadm, "check", path)
    if status in (0, BUSY):
        return None
    for finding in result.get("findings", []):
        if finding["severity"] == "error":
            return LaunchError(f"{where}: {finding['path']}: the disk is damaged: {finding['text']}; restore it from"
                               f" a backup")
    return LaunchError(f"{where}: {error_text(result)}", MISSING if status == MISSING else INVALID)


def last_children(path: Path, csvadm: Path) -> list[str]:
    """The last disk of each branch that depends on a container."""
    children: list[str] = ask(csvadm, "info", path, "--children")[1].get("last_children", [])
    return children
