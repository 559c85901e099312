# SPDX-License-Identifier: GPL-2.0-or-later
"""Types the commands of a page of the manual on the test bed. guide.py describes the markers.

    with Reader(cluster, "VOLUMES.md", folder) as page:
        page.until("volume grow")     # the blocks before the one with this text
        cluster.target.grow_lun(...)  # what the page's prose asks for
                                      # leaving the `with` runs all remaining blocks
"""
import json
import re
from pathlib import Path
from typing import Any

import guide
from harness.instance import ROOT
from virthost import has_shared_filesystems
from vm import qmp

# The test bed has no packages and no systemd. `make lab-install` runs such lines of INSTALL.md and LIBVIRT.md.
LEFT_OUT = re.compile(r"^(apt|systemctl) .*\n", re.M)
ASSIGNMENT = re.compile(r"^[A-Z]+=\S+\n", re.M)


class Reader:
    """One reading of one page. Commands run in `folder`, and every one must succeed."""

    def __init__(self, cluster: Any, name: str, folder: Path) -> None:
        self.cluster, self.path, self.folder = cluster, ROOT / "docs" / name, folder
        conditions = {"testbed", "cpg", "trixie" if has_shared_filesystems() else "bookworm"}
        self.blocks = guide.blocks(self.path, [node.name for node in cluster.nodes], conditions)
        self.variables = ""  # A shell variable lasts for the rest of the page.
        self.monitor: Any = None

    def __enter__(self) -> "Reader":
        return self

    def __exit__(self, failure: Any, *_: Any) -> None:
        try:
            while self.blocks and not failure:
                self.follow(self.blocks.pop(0))
        finally:
            self.leave_monitor()

    def translate(self, text: str) -> str:
        """Puts the test bed's addresses and folders in place of the examples', and makes disks and guests cheap."""
        text = re.sub(r"\b10\.0\.(?=[123]\.\d)", "10.77.", text)
        text = text.replace("iqn.2026-01.org.example:vms", self.cluster.instance.iqn)
        text = re.sub(r"(?<![\w/.-])/(?=(csv|backup|srv|mnt)\b)", "/run/", text)
        text = re.sub(r"csvadm vm create \S+", r"\g<0> --accel tcg --memory 1G", text)  # A later --memory counts.
        return re.sub(r"(--size|--memory) (\d+)G", lambda size: f"{size[1]} {int(size[2]) * 32}M", text)

    def listing(self, part: str) -> str:
        return self.translate(guide.listing(self.path, part))

    def find(self, part: str) -> int:
        for place, block in enumerate(self.blocks):
            if part in block.text:
                return place
        raise AssertionError(f"{self.path.name} has no block left with '{part}'")

    def until(self, part: str) -> None:
        """Runs the blocks before the next one that contains this text."""
        for _ in range(self.find(part)):
            self.follow(self.blocks.pop(0))

    def only(self, part: str) -> str:
        """Runs the next block that contains this text, ahead of its turn. Returns its output."""
        return self.follow(self.blocks.pop(self.find(part)))

    def through(self, part: str) -> str:
        self.until(part)
        return self.only(part)

    def follow(self, block: guide.Block) -> str:
        text = self.translate(block.text)
        nodes = [self.cluster.node(name) for name in block.nodes]
        if block.language == "json":
            self.monitor = self.monitor or qmp.Client(str(nodes[0].path("/run/csvfs/vm/web1.qmp")))
            for command in map(json.loads, text.splitlines()):
                self.monitor.execute(command["execute"], **command.get("arguments", {}))
            return ""
        self.leave_monitor()
        script = self.variables + LEFT_OUT.sub("", text)
        self.variables += "".join(ASSIGNMENT.findall(text))
        return "".join(self.type(node, script) for node in nodes)

    def type(self, node: Any, script: str) -> str:
        """Also serves for the steps that a page gives in prose."""
        return str(node.run(["env", "-C", self.folder, "bash", "-euxo", "pipefail", "-c", script], timeout=300).stdout)

    def wait_job(self, event: str) -> None:
        """Waits for an event of a block job, which must not have failed."""
        assert "error" not in self.monitor.wait_event(lambda each: each["event"] == event)["data"]
        self.monitor.events[:] = [each for each in self.monitor.events if each["event"] != event]

    def leave_monitor(self) -> None:
        """QEMU serves one client at a time."""
        if self.monitor:
            self.monitor.close()
            self.monitor = None
