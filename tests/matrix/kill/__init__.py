# SPDX-License-Identifier: GPL-2.0-or-later
"""The kill matrix: who dies or stands still, and in the middle of what.

rows     who: what is done to the victim, and what brings it back
columns  when: what the victim is doing meanwhile
cell     one of each: the course of things, what is measured and what is checked
beds     the cluster that it happens to: namespaces on this host, or virtual machines

Each cell takes these steps:

1. The victim starts its activity, and the fault strikes.
2. The survivors try to write the victim's image and directory. The test times detection, fence, replay and the first
   write.
3. A survivor must find every record that the victim acknowledged.
4. The fault is undone. No late write may reach the image, and the victim must come back by a start or by `csvadm node
   rejoin`.

At the end, `csvadm check` must find the volume clean.
"""
import sys
from pathlib import Path

_TESTS = Path(__file__).resolve().parents[2]
sys.path += [str(_TESTS / "cluster"), str(_TESTS / "lab"), str(_TESTS / "demo")]
