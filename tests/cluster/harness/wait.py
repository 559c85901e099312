# SPDX-License-Identifier: GPL-2.0-or-later
"""Bounded waiting: the only place where the harness sleeps.

A limit only ends a test that would hang. Callers give limits that suit an idle machine, and patient() extends them
for a busy one. A limit that is part of what a test checks must be Strict.
"""
import time

from .errors import WaitTimeout

POLL_S = 0.03
POLL_MAX_S = 0.25
# Below the default path_timeout of 120 s, so that a test still fails if csvfs has waited for that.
PATIENCE_S = 100
# A check keeps an emulated machine busy for as long as it takes. The lab's conftest.py makes a long wait pause for this
# many times as long, up to a fifth of the wait so far.
rest_factor = 0


class Strict(float):
    """A limit in seconds that is never extended: the caller expects it to pass, or a timer of csvfs lies behind it."""

    def __mul__(self, factor):
        return Strict(float(self) * factor)


def patient(seconds):
    """The limit to use for `seconds`. A limit above PATIENCE_S stands for long work, which grows with the load."""
    if isinstance(seconds, Strict):
        return seconds
    return Strict(PATIENCE_S if seconds <= PATIENCE_S else 3 * seconds)


def wait_until(what, check, seconds=PATIENCE_S, every=None, dead=None):
    """Call check() until it returns something true, and return that.

    what     the condition in words, for the message of a failed wait
    check    called at least once
    seconds  deadline, from now; see patient()
    every    pause between two calls, in seconds; by default it grows with the wait, because most checks run a program
    dead     optional; returns a text as soon as waiting has become pointless
             (the process waited for has exited), else something false

    Raises WaitTimeout, which names `what`, and the last answer of check().
    """
    start, seconds = time.monotonic(), patient(seconds)
    while True:
        waited = time.monotonic() - start  # Taken first, so that a stall is followed by one more check.
        answer = check()
        if answer:
            return answer
        reason = dead() if dead else None
        if reason:
            raise WaitTimeout(f"gave up waiting for {what}: {reason}")
        if waited >= seconds:
            raise WaitTimeout(f"waited {seconds:g} s in vain for {what}; last answer: {answer!r}")
        rest = min(rest_factor * (time.monotonic() - start - waited), waited / 5)
        time.sleep(max(rest, min(POLL_S + waited / 10, POLL_MAX_S) if every is None else every))
