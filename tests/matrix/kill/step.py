# SPDX-License-Identifier: GPL-2.0-or-later
"""One handoff of two disks that is struck at one of its steps: whatever it was, both have one owner, and nothing is lost."""
import contextlib
import json
import subprocess
import time
import uuid
import zlib

from agents import Agent, errno_of
from containers import BLOCK, container, make_disk
from harness.errors import HarnessError, WaitTimeout
from harness.instance import BIN
from harness.wait import Strict

from .beds import life
from .cell import CellFailed, require
from .places import DESTINATION, SIDES, SOURCE, outcome_of_death
from .stage import held_file, hold_at, let_go, stop_file
from .victims import CERTAIN

DISKS = range(2)
NO_CSVLOCKD = 5  # the exit code of csvadm
WRITTEN, WAITING, OWNED, LATE = "acknowledged", "the first write", "owner's", "late one"
UNFLUSHED = "not flushed"
WAITING_AT, OWNED_AT, UNFLUSHED_AT = BLOCK, 2 * BLOCK, 3 * BLOCK  # bytes; each write allocates
# The kinds of the two disks. A cell always has the same pair.
PAIRS = [("vhdx", "raw"), ("chain", "raw"), ("vhd", "raw"), ("raw", "vhdx")]


class Step:
    """A handoff from n1 to n2 that has come to a place and stands there. To the rows of rows.py it is their scene.

    Its disks are a raw image and a view, and the stage's pass-through disk behind them if it has one.
    """

    def __init__(self, stage, row, side, place):
        self.stage, self.bed, self.cluster, self.agents = stage, stage.bed, stage.cluster, stage.agents
        self.row, self.side, self.place = row, side, place
        self.victim = self.cluster.node(side)
        self.heirs_nodes = [stage.witness]
        kinds = PAIRS[zlib.crc32(f"{row.name} {side} {place.name}".encode()) % len(PAIRS)]
        self.paths = [make_disk(self.cluster.node(SOURCE), f"{stage.folder}/{uuid.uuid4().hex[:8]}", kind, 4 * BLOCK)
                      for kind in kinds]
        if stage.claim:
            stage.claim.wait_free()
            self.paths.append(stage.claim.path)
        self.opened = {name: False for name in self.agents}
        self.calls, self.commit, self.ident = [], None, None
        self.waiting = False  # the destination's first write has been begun, and not been answered
        self.records = [(number, WRITTEN, 0) for number in DISKS]  # acknowledged: (disk, text, offset)
        self.died = self.died_at = None

    def mark(self):
        """This is the moment of the fault."""
        self.died, self.died_at = time.time(), time.monotonic()

    # -- up to the place ---------------------------------------------------

    def open(self, name, flags="O_RDWR"):
        for number, path in enumerate(self.paths):
            self.agents[name].open(f"d{number}", path, flags)
        self.opened[name] = True

    def csvadm(self, node, *words):
        """Starts a command that may never be answered."""
        child = node.popen([BIN / "csvadm", "--json", "handoff", *words], stdout=subprocess.PIPE,
                           stderr=subprocess.PIPE, text=True)
        self.calls.append(child)
        return child

    def answer(self, child):
        """What a command that must be answered says."""
        text, complaint = child.communicate(timeout=self.bed.seconds)
        require(text, complaint.strip())
        answer = json.loads(text)
        require("error" not in answer, f"csvadm has failed: {text.strip()}")
        return answer

    def write_disks(self):
        self.open(SOURCE, "O_RDWR|O_CREAT")
        for number in DISKS:
            self.agents[SOURCE].pwrite(f"d{number}", WRITTEN, 0)
            self.agents[SOURCE].fsync(f"d{number}")
        for number in DISKS:
            self.agents[SOURCE].pwrite(f"d{number}", UNFLUSHED, UNFLUSHED_AT)

    def stop(self):
        """The next to come to the place stays there."""
        hold_at(self.cluster.node(self.place.at), self.place.name)

    def go(self):
        """Everything before the place is over, and a csvfs is there."""
        source, request = self.cluster.node(SOURCE), self.place.request
        self.write_disks()
        if request == "prepare":
            self.stop()
        prepare = self.csvadm(source, "prepare", *self.paths, "--to", DESTINATION)
        if request != "prepare":
            self.ident = self.answer(prepare)["id"]
            self.open(DESTINATION)
            self.go_on()
        self.cluster.wait_until(f"{self.place.name} on {self.place.at}", held_file(self.cluster.node(self.place.at)).exists, self.bed.seconds, every=0.01)

    def go_on(self):
        """From what is prepared."""
        request = self.place.request
        if request in ("commit", "moved"):
            self.stop()
        limit = ["--within", str(self.row.within_ms)] if self.row.within_ms else []
        self.commit = self.csvadm(self.cluster.node(SOURCE), "commit", self.ident, *limit)
        if request == "commit":
            return
        require(self.answer(self.commit)["outcome"] == "moved", "it was not moved, though nothing had happened")
        self.commit = None
        if request == "moved":
            return
        self.stop()
        if request == "write":
            self.agents[DESTINATION].begin("pwrite", "d0", WAITING, WAITING_AT)
            self.waiting = True
        else:
            self.csvadm(self.stage.witness, "takeback", self.ident)

    def release(self):
        """Who stands there may go on, if he can."""
        let_go(self.cluster.node(self.place.at))

    # -- what has come of it -----------------------------------------------

    def status(self):
        """The record, as a node tells it that has no part in it."""
        done = self.stage.witness.run([BIN / "csvadm", "--json", "handoff", "status"], timeout=self.bed.seconds, check=False)
        told = json.loads(done.stdout).get("handoffs", []) if done.stdout.startswith("{") else []
        return next((h for h in reversed(told) if any(f["path"] and container(self.paths[0]).endswith(f["path"]) for f in h["files"])), None)

    def open_incoming(self):
        """The destination opens what is prepared, though the source may be dying.

        An open that its death overtakes is refused, or is a new start of the VM, which rightly gets the disks that are
        free by then: neither belongs to this handoff.
        """
        refused = errno_of(self.open, DESTINATION)
        now = self.status()
        if now and now["state"] == "prepared":
            require(not refused, f"the destination cannot open what is prepared: errno {refused}")
        else:
            self.stage.new_agent(DESTINATION)
            self.opened[DESTINATION] = False

    def decided(self):
        """The record if nothing is open any more; what is prepared only is committed first."""
        now = self.status()
        if now and now["state"] == "prepared" and self.place.request == "prepare" and not self.commit:
            self.ident = now["id"]
            if not self.row.gives_up:  # who waits for a lost path is answered when all is over, and takes what is free then
                self.open_incoming()
            self.commit = self.csvadm(self.cluster.node(SOURCE), "commit", self.ident)
        elif now and now["state"] == "prepared" and self.commit and self.place.request == "prepare" \
                and self.commit.poll() == NO_CSVLOCKD:  # It was still restarting, so nothing has been asked yet.
            self.commit = self.csvadm(self.cluster.node(SOURCE), "commit", self.ident)
        return now if now and now["state"] in ("done", "active") and now["outcome"] else None

    def wait_decided(self):
        """(outcome, ms since the fault)"""
        try:
            now = self.cluster.wait_until("the outcome", self.decided, Strict(self.bed.seconds), every=0.02)
        except WaitTimeout:
            now = self.status()
            require(False, f"not decided after {self.bed.seconds} s: {now and (now['state'], now['outcome'], now['reason'])}")
        return now["outcome"], (time.monotonic() - self.died_at) * 1000

    def first_write(self):
        """Whether the destination's first write, if one was begun, is acknowledged."""
        if not self.waiting:
            return False
        self.waiting = False
        try:
            self.agents[DESTINATION].finish()
        except OSError:
            return False
        except HarnessError:  # the process died with its node
            if self.is_out(DESTINATION):
                return False
            raise
        self.records.append((0, WAITING, WAITING_AT))
        return True

    def is_out(self, name):
        return name == self.side and not self.row.goes_on

    def says_the_same(self, outcome):
        """Whoever asked for the commit has been told the truth, if anything."""
        if not self.commit or self.is_out(SOURCE) or (self.side == SOURCE and self.commit.poll() is None):
            return
        text = self.commit.communicate(timeout=self.bed.seconds)[0]
        told = json.loads(text).get("outcome") if text.startswith("{") else None
        require(told in (None, outcome), f"commit said {told}, and it is {outcome}")

    def opens(self, name):
        """Whether a node gets all disks for writing, or none; they stay open."""
        got = [errno_of(self.agents[name].open, f"d{n}", path, "O_RDWR") == 0 for n, path in enumerate(self.paths)]
        self.opened[name] = any(got)
        return all(got)

    def owner_writes(self, outcome):
        """The owner can write all disks, on the handles that he has; if he is out, who comes next can. His name."""
        owner = SOURCE if outcome == "kept" else DESTINATION
        if outcome == "moved" or not self.is_out(SOURCE):
            self.records += [(number, UNFLUSHED, UNFLUSHED_AT) for number in DISKS]
        if self.is_out(owner):
            owner = self.stage.witness.name
            self.cluster.wait_until("the disks to be free for another start", lambda: self.opens(owner), self.bed.seconds)
        for number in DISKS:
            self.agents[owner].pwrite(f"d{number}", OWNED, OWNED_AT)
            self.agents[owner].fsync(f"d{number}")
            self.records.append((number, OWNED, OWNED_AT))
        if self.stage.claim:
            self.stage.claim.belongs_to(owner)
        return owner

    def others_fail(self, owner):
        """Nobody else writes with what he has open."""
        for name in SIDES:
            if name != owner and self.opened[name] and not self.is_out(name):
                for number in DISKS:
                    require(errno_of(self.agents[name].pwrite, f"d{number}", LATE, OWNED_AT), f"{name} is a second owner")

    # -- afterwards --------------------------------------------------------

    def repair(self, before):
        """The fault is undone. Who wakes up tries to write what he had begun."""
        late = self.row.wakes and self.opened[self.side]
        if late and not self.waiting:
            self.agents[self.side].begin("pwrite", "d0", LATE, OWNED_AT)
        if self.row.gives_up:
            self.cluster.wait_until(f"{self.side} to give up", lambda: self.bed.is_out(self.victim, before), self.bed.seconds)
        self.bed.repair(self.row, self)
        if not self.row.goes_on:
            helped = self.bed.settle({self.victim: before})
            require(helped == [], f"did not come back by themselves, nor by csvadm node rejoin: {helped}")
        if late:
            require(errno_of(self.agents[self.side].finish), f"{self.side} has written after it was out")
        if not self.row.goes_on:
            self.stage.new_agent(self.side)
            self.opened[self.side] = False

    def nobody_opens(self, names):
        """Another process, which is another VM, gets no disk on any of these nodes. A refusal takes its time: all at once."""
        with contextlib.ExitStack() as stack:
            strangers = [stack.enter_context(Agent(self.cluster.node(name))) for name in names]
            for path in self.paths:
                for stranger in strangers:
                    stranger.begin("open", "disk", path, "O_RDWR")
                for stranger in strangers:
                    require(errno_of(stranger.finish), f"{stranger.node.name} could open a disk that has an owner")

    def all_see_it(self, owner):
        """Every node reads what was acknowledged, and none but the owner gets the disks."""
        self.nobody_opens([name for name in self.agents if name != owner])
        if self.stage.claim:
            self.stage.claim.belongs_to(owner)  # who is back may not write either
        for name, agent in self.agents.items():
            for number, text, at in self.records:
                agent.open("reader", self.paths[number], "O_RDONLY")
                seen = agent.pread("reader", len(text), at)
                agent.close("reader")
                require(seen == text, f"{name} reads {seen!r} instead of {text!r} in disk {number}")

    def finish(self):
        """Ends the record, as a hypervisor's hook does. A cluster has room for 64 unfinished ones."""
        now = self.status()
        if now["state"] == "active":
            ended = self.answer(self.csvadm(self.stage.witness, "finish", now["id"]))
            require(ended["state"] == "done", f"the handoff is {ended['state']} after its finish")

    def close(self):
        """No call, no process and no file of it is left."""
        stop_file(self.cluster.node(self.place.at)).unlink(missing_ok=True)
        self.release()
        for child in self.calls:
            child.kill()
            child.communicate()
        self.stage.new_agents()


def play(stage, row, side, place):
    """The cell's entry in the report."""
    start = time.monotonic()
    step = Step(stage, row, side, place)
    try:
        step.go()
        before = life(step.victim)
        row.strike(step)
        step.release()
        row.follow(step)
        outcome, decided_ms = step.wait_decided()
        if row.name in CERTAIN:
            expected = outcome_of_death(place, side, through=stage.claim is not None)
            require(outcome == expected, f"{outcome} instead of {expected}")
        if not row.wakes or side != DESTINATION:
            step.first_write()
        owner = step.owner_writes(outcome)
        step.says_the_same(outcome)
        step.others_fail(owner)
        step.repair(before)
        step.all_see_it(owner)
        step.finish()
    except BaseException:
        stage.bed.wake()
        raise
    finally:
        step.close()
    return {"row": row.name, "side": side, "place": place.name, "outcome": outcome, "owner": owner, "decided_ms": decided_ms,
            "seconds": time.monotonic() - start}


def try_step(stage, row, side, place):
    """play(), whatever becomes of it; after a failure the cluster is whole again, or the matrix ends."""
    try:
        return play(stage, row, side, place)
    except (CellFailed, HarnessError, OSError, AssertionError, ValueError) as error:
        stage.bed.restart()
        stage.new_agents()
        return {"row": row.name, "side": side, "place": place.name, "failed": f"{type(error).__name__}: {error}"}
