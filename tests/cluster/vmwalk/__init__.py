# SPDX-License-Identifier: GPL-2.0-or-later
"""The random VM test: an administrator's work on a running guest, in an order that a seed decides."""
