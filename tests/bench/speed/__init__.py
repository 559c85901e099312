# SPDX-License-Identifier: GPL-2.0-or-later
"""The parts of `make bench`. docs/internals/TESTING.md describes the method.

candidates  starts and stops what is compared
loads       runs one load and measures it
migration   has the rows about migrations
rows        says which loads run on which candidates
space       has the rows for growing images and for freeing blocks
scales      has the rows of `make bench-growth`
runner      lets the cases of a row take turns, and computes the statistics
report      writes the table and the plot
"""
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "cluster"))  # for the test bed's harness
sys.path.insert(1, str(Path(__file__).resolve().parents[2] / "demo"))  # for the guest
