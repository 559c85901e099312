# SPDX-License-Identifier: GPL-2.0-or-later
"""The launcher's one exception, and its exit statuses, which are those of csvadm."""

FAILED, INVALID, BUSY, MISSING = 1, 2, 3, 4
KEPT = 10  # only for an incoming VM


class LaunchError(Exception):
    """One line for the administrator, and the exit status that goes with it."""

    def __init__(self, text: str, status: int = INVALID) -> None:
        super().__init__(text)
        self.status = status
