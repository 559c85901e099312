# SPDX-License-Identifier: GPL-2.0-or-later
"""The shipped vm-launch: its package for import, and itself as a program on a node."""
import json
import subprocess
import sys

from harness.wait import patient

from . import paths

sys.path.append(str(paths.ROOT / "vm"))

from launch.errors import LaunchError  # noqa: E402, F401
from launch.qmp import Qmp  # noqa: E402, F401


class LaunchFailed(Exception):
    """vm-launch refused; its line and its exit status."""

    def __init__(self, text, status):
        super().__init__(text)
        self.status = status


def launch(definition, incoming="-", env=None, prefix=(), timeout=60.0):
    """Runs vm-launch; prefix: what brings a command onto the node. Returns its JSON object."""
    done = subprocess.run([*prefix, "/usr/bin/python3", str(paths.VM_LAUNCH), str(definition), incoming],
                          env=env, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, check=False,
                          timeout=patient(timeout))
    if done.returncode != 0:
        raise LaunchFailed(done.stderr.strip(), done.returncode)
    return json.loads(done.stdout)
