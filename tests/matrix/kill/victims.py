# SPDX-License-Identifier: GPL-2.0-or-later
"""What befalls one side of a handoff: rows of the matrix, and some of its own."""
import signal
import time

from daemons import pid_of, stop_pids
from harness import procs
from harness.wait import wait_until

from .places import LUN_TAKEN, PLACES, SIDES, SOURCE, place_named
from .rows import Row, row


class HookStruck(Row):
    """The program that has asked for the step. It is run again, as an orchestrator would."""

    goes_on = True

    def __init__(self, name, text, number):
        super().__init__(name, text)
        self.number = number

    def strike(self, scene):
        scene.mark()
        self.children = [child for child in scene.calls if child.poll() is None]
        for child in self.children:
            child.send_signal(self.number)
            wait_until("the hook to stand still, or be gone", lambda c=child: procs.state_of(c.pid) in "TtZX", 10)

    def repair(self, scene):
        for child in self.children:
            child.send_signal(signal.SIGCONT)


class CsvfsLeftFrozen(Row):
    """No administrator comes."""

    goes_on = True

    def strike(self, scene):
        pid = pid_of(scene.victim, "csvfs")
        scene.mark()
        stop_pids(scene.victim, [pid], scene.bed.seconds)


class TimeOver(Row):
    """Nobody is struck: the commit has a time limit, which passes while the source stands at the place."""

    goes_on = True
    within_ms = 400

    def strike(self, scene):
        scene.mark()
        time.sleep(self.within_ms / 1000)


TIME_OVER = TimeOver("time-over", "the commit's limit")
FROZEN = CsvfsLeftFrozen("csvfs-frozen", "its csvlockd kills it, and a successor takes the mount over")
STRUCK = [row("csvfs-killed"), FROZEN,
          *map(row, ("csvlockd-crashed", "csvlockd-frozen", "node-killed", "node-frozen", "cluster-link-cut", "lun-path-cut"))]
HOOKS = [HookStruck("hook-killed", "the program that asked for the step", signal.SIGKILL),
         HookStruck("hook-frozen", "until it is decided", signal.SIGSTOP)]
# (row, side)
VICTIMS = [(one, side) for one in STRUCK for side in SIDES] + [(one, SOURCE) for one in HOOKS]
# (row, side, place); after the commit, nobody asks for anything any more
CELLS = [(one, side, place) for one, side in VICTIMS for place in PLACES if one not in HOOKS or place.request not in ("write", "moved")]
# The same with a pass-through disk in the bundle: around the commit, and while its LUN changes hands.
_AT_LUN = [place_named(name) for name in ("COMMIT.transaction", "COMMIT.durable", "ACTIVATE.begin", "ACTIVATE.taken", LUN_TAKEN.name,
                                          "ACTIVATE.answer")]
_AT_LUN_SOME = [place_named("COMMIT.durable"), LUN_TAKEN, place_named("ACTIVATE.answer")]  # a machine takes a minute to come back
THROUGH_CELLS = [(row(name), side, place) for name, places in (("csvfs-killed", _AT_LUN), ("node-killed", _AT_LUN_SOME))
                 for side in SIDES for place in places]
CERTAIN = ("csvfs-killed", "node-killed")  # dead from one moment to the next: the place decides what comes of it
