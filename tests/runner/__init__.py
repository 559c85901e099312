# SPDX-License-Identifier: GPL-2.0-or-later
"""The parts of tests/run."""
import pathlib

ROOT = pathlib.Path(__file__).resolve().parents[2]
BUILD = ROOT / "build"
