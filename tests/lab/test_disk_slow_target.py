# SPDX-License-Identifier: GPL-2.0-or-later
"""A slow write of a session that open-iscsi has replaced."""
from test_slow_target import end_connections, late_write_is_not_overtaken

DELAY_S = 8  # open-iscsi needs some seconds to log in again


# Safety rules: F2
def test_late_write_is_not_overtaken(lab, place, trio):
    late_write_is_not_overtaken(lab, place, trio[0], end_connections, DELAY_S)
