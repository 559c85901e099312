# SPDX-License-Identifier: GPL-2.0-or-later
"""Plays operations on agents (agent.py) and on the model at once, and stops where they disagree."""
import collections
import marshal
import select
import struct
import time
from pathlib import Path

from model import WHO, Mismatch, Model, TooManyBlocks, told

AGENT = Path(__file__).with_name("agent.py")
AHEAD, AHEAD_BYTES = 48, 1 << 15  # operations of one node, and their bytes, told before the answer to the first is read
TRACE = 25  # last operations that are printed
ANSWER_S = 60


class Failure(Exception):
    """The filesystem and the model disagree: what was played up to there, and why."""

    def __init__(self, played, reason):
        super().__init__(reason)
        self.played, self.reason = played, reason

    def report(self, lines=TRACE):
        """The end of the trace, and the reason."""
        first = max(0, len(self.played) - lines)
        lines = [f"{first + n + 1:7} {told(op)}" for n, op in enumerate(self.played[first:])]
        return "\n".join([*lines, f"        answered {self.reason}"])


class Agent:
    """An agent.py on one node. popen(argv, **options) starts a program there."""

    def __init__(self, popen, root):
        self.child = popen(["/usr/bin/python3", AGENT, root], stdin=-1, stdout=-1, bufsize=0)

    @classmethod
    def frame_of(cls, op):
        """An operation as bytes."""
        return cls.bytes_of([*WHO[op[1]], *op[2:]])

    @staticmethod
    def bytes_of(words):
        """A frame."""
        frame = marshal.dumps(words)
        return struct.pack("<I", len(frame)) + frame

    def tell(self, frame):
        """Sends an operation."""
        while frame:
            frame = frame[self.child.stdin.write(frame):]

    def hear(self):
        """The next answer."""
        return marshal.loads(self.take(struct.unpack("<I", self.take(4))[0]))

    def take(self, length):
        """So many bytes."""
        parts = []
        while length:
            if not select.select([self.child.stdout], [], [], ANSWER_S)[0]:
                raise Mismatch(f"nothing within {ANSWER_S} s")
            part = self.child.stdout.read(length)
            if not part:
                raise Mismatch("nothing: the agent has ended")
            parts.append(part)
            length -= len(part)
        return b"".join(parts)

    def end(self):
        """Its open files go with it."""
        self.child.kill()
        self.child.wait()
        self.child.stdin.close()
        self.child.stdout.close()


class Play:
    """One model and an agent for each node."""

    def __init__(self, agents, model=None):
        self.agents, self.model = agents, model or Model()
        self.played, self.waiting, self.ahead = [], collections.deque(), 0
        self.seen = collections.Counter()  # (operation, succeeded) -> how often
        self.started = time.monotonic()

    def do(self, op):
        """Plays an operation, as soon as that of another node is answered."""
        expected = self.model.predict(op)
        if expected is None:
            return
        frame = Agent.frame_of(op)
        self.ahead += len(frame)
        if self.waiting and (self.waiting[0].op[0] != op[0] or len(self.waiting) >= AHEAD or self.ahead > AHEAD_BYTES):
            self.settle()
        self.waiting.append(expected)
        try:
            self.agents[op[0]].tell(frame)
        except BrokenPipeError:
            self.settle()
        if expected.awaits_release:  # It may have to be repeated before the next operation.
            self.settle()

    def compare(self, expected):
        """Reads and compares one answer."""
        agent, deadline = self.agents[expected.op[0]], time.monotonic() + ANSWER_S
        while True:
            try:
                return self.model.compare(expected, agent.hear())
            except TooManyBlocks:
                if not expected.awaits_release or time.monotonic() > deadline:
                    raise
            time.sleep(0.05)
            agent.tell(Agent.frame_of(expected.op))

    def settle(self):
        """Reads and compares the answers that are owed."""
        while self.waiting:
            expected = self.waiting.popleft()
            self.played.append(expected.op)
            try:
                self.compare(expected)
            except Mismatch as mismatch:
                raise Failure(self.played, str(mismatch)) from None
            self.seen[expected.op[3], expected.code == 0] += 1
        self.ahead = 0

    def run(self, plan, count):
        """So many operations of a plan, and a look at everything in the end."""
        for _ in range(count):
            self.do(plan.next())
        for op in plan.sweep():
            self.do(op)
        self.settle()

    def replay(self, ops):
        """A given sequence."""
        for op in ops:
            self.do(op)
        self.settle()

    def summary(self):
        """Lines that tell how often each operation was done and refused, and one with the sum."""
        names = sorted({name for name, _ in self.seen})
        cells = [f"{name} {self.seen[name, True]}+{self.seen[name, False]}" for name in names]
        lines, line = [], ""
        for cell in cells:
            if len(line) + len(cell) > 110:
                lines.append(line)
                line = ""
            line += ("  " if line else "") + cell
        seconds = time.monotonic() - self.started
        total = sum(self.seen.values())
        return "\n".join([*lines, line, f"{total} operations in {seconds:.1f} s, {total / seconds:.0f} a second, no mismatch"])
