# SPDX-License-Identifier: GPL-2.0-or-later
"""The one error that ends an import."""

COPY_AGAIN = "shut the VM down in Hyper-V, and export or copy it again"


class Problem(Exception):
    """kind: "invalid", "missing", "exists" or "failed", from which csvadm derives its exit code."""

    def __init__(self, kind: str, message: str, hint: str = "") -> None:
        super().__init__(message)
        self.kind, self.hint = kind, hint


def damaged(name: str, why: str) -> Problem:
    return Problem("invalid", f"{name} is damaged: {why}", COPY_AGAIN)
