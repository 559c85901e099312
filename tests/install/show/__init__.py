# SPDX-License-Identifier: GPL-2.0-or-later
"""`make lab-install`: nodes with systemd follow docs/INSTALL.md. docs/internals/LAB.md describes it."""
import sys
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[2] / folder) for folder in ("cluster", "demo", "lab")]
