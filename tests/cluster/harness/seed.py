# SPDX-License-Identifier: GPL-2.0-or-later
"""The seed of all random tests: SEED from the environment, or 1. See tests/support/seed.h."""
import os

SEED = int(os.environ.get("SEED") or 1)
