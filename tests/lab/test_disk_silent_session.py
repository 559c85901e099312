# SPDX-License-Identifier: GPL-2.0-or-later
"""The redirects of tests/cluster/storage/test_silent_session.py, for a volume on a disk of open-iscsi."""
import pytest

import redirect
from test_silent_session import (  # noqa: F401
    guest,
    test_redirect,
    test_relay_loses_its_path,
    test_relay_loses_its_path_as_the_direct_one_returns,
)


@pytest.fixture(scope="module", autouse=True)
def addresses(file_lab):
    with redirect.addresses(file_lab):
        yield
