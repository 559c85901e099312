# SPDX-License-Identifier: GPL-2.0-or-later
"""TLS on the destination of a migration.
lib/vm/tls.h explains the keys, and migrate/source/tls.c is the source's half."""
import json
import os
import subprocess

from .errors import FAILED, LaunchError
from .node import Node

CREDENTIALS = "csvfs-tls"  # the id of QEMU's object, on both ends


def open_credentials(name: str, node: Node) -> int | None:
    """A descriptor of the directory with this VM's key; None if this node does not use TLS."""
    done = subprocess.run([node.tls_helper, "--tls-dir", name], stdin=subprocess.DEVNULL, capture_output=True,
                          env={**os.environ, "CSV_RUN_DIR": str(node.run_dir.parent)}, check=False)
    if done.returncode:
        raise LaunchError(done.stderr.decode(errors="replace").strip(), FAILED)
    return os.open(done.stdout.rstrip(b"\n"), os.O_PATH | os.O_DIRECTORY) if done.stdout else None


def arguments(directory: int) -> list[str]:
    """QEMU's arguments for the credentials. It reads the key when the source connects."""
    return ["-object", json.dumps({"qom-type": "tls-creds-psk", "id": CREDENTIALS, "endpoint": "server",
                                   "dir": f"/proc/self/fd/{directory}"})]
