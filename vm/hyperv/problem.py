# SPDX-License-Identifier: GPL-2.0-or-later
"""The one error that ends an import."""
from collections.abc import Sequence

COPY_AGAIN = "shut the VM down in Hyper-V, and export or copy it again"


class Problem(Exception):
    """kind: "invalid", "missing", "exists" or "failed", from which csvadm derives its exit code.

    details: lines that are printed before the message, which is short.
    """

    def __init__(self, kind: str, message: str, hint: str = "", details: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.kind, self.hint, self.details = kind, hint, details


def damaged(name: str, why: str) -> Problem:
    return Problem("invalid", f"{name} is damaged: {why}", COPY_AGAIN)
