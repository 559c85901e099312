# SPDX-License-Identifier: GPL-2.0-or-later
"""The habits of targets that the test bed cannot run. fault_proxy.py puts them in front of tgtd.

Each class says where its facts come from. An instance belongs to one connection, and `shared` to its portal.
"""
from typing import Any

INQUIRY, RESERVE_OUT = 0x12, 0x5f
RESERVE, RELEASE, PREEMPT, PREEMPT_AND_ABORT, REGISTER_AND_MOVE = 1, 2, 4, 5, 7
CONFLICT = {"status": "0x18"}
INVALID_FIELD = {"status": "2", "sense": "7205240000000000"}
INVALID_PARAMETER = {"status": "2", "sense": "7205260000000000"}
Refusal = dict[str, str] | None


class Tgt:
    """Changes nothing."""

    def __init__(self, shared: dict[str, Any]) -> None:
        self.shared = shared

    def login(self, pdu: Any) -> None:
        """May change a login request."""

    def command(self, pdu: Any) -> Refusal:
        """May change a command, or return the answer that it gets instead of being executed."""
        return None

    def data(self, pdu: Any) -> None:
        """May change the data that the target returns."""


class Unnamed(Tgt):
    """Does not say that it is tgt."""

    inquiry = None  # the task tag of the last one

    def command(self, pdu: Any) -> Refusal:
        if pdu.header[32] == INQUIRY:
            self.inquiry = pdu.tag
        return self.reserve_out(pdu, pdu.header[33] & 0x1f) if pdu.header[32] == RESERVE_OUT else None

    def reserve_out(self, pdu: Any, action: int) -> Refusal:
        return None

    def data(self, pdu: Any) -> None:
        if pdu.tag == self.inquiry:
            pdu.data = pdu.data.replace(b"IET ", b"ANY ")


class Ctl(Unnamed):
    """FreeBSD's CTL, as in TrueNAS CORE (sys/cam/ctl/ctl.c).

    PREEMPT AND ABORT aborts nothing, and a PREEMPT of the sender's own key is refused.
    """

    def reserve_out(self, pdu: Any, action: int) -> Refusal:
        if action == PREEMPT_AND_ABORT:
            pdu.header[33] = PREEMPT
        if action in (PREEMPT, PREEMPT_AND_ABORT) and pdu.data[:8] == pdu.data[8:16]:
            return INVALID_PARAMETER
        return INVALID_FIELD if action == REGISTER_AND_MOVE else None


class Istgt(Unnamed):
    """Debian's istgt 0.4, as seen in a run: only the maker of a reservation may send RESERVE, whatever its type."""

    def reserve_out(self, pdu: Any, action: int) -> Refusal:
        if action == RELEASE:
            self.shared.pop("maker", None)
        return CONFLICT if action == RESERVE and self.shared.setdefault("maker", self) is not self else None


class KeepsSessions(Unnamed):
    """No known target, but the worst that one could do: a login never ends an earlier session."""

    number = 0

    def login(self, pdu: Any) -> None:
        if not self.number:
            self.number = self.shared["logins"] = self.shared.get("logins", 0) + 1
        pdu.header[10] ^= self.number & 0xff


PROFILES = {"tgt": Tgt, "ctl": Ctl, "istgt": Istgt, "keeps-sessions": KeepsSessions}
