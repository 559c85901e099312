# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures of the tests that compare this tree with the releases. Run them with `make compat`."""
import contextlib
import sys
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parents[1]
sys.path += [str(TESTS / "cluster"), str(TESTS / "demo")]
pytest.register_assert_rewrite("versions", "guest", "content", "transcript", "sharing")

from harness import Instance, leftovers, logs, signals  # noqa: E402
from harness.instance import TEST_FOLDERS  # noqa: E402
from versions import NEW, RELEASES, MixedCluster  # noqa: E402
from vm import bootsector  # noqa: E402

sys.path += TEST_FOLDERS


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """A live mount changes its version under a guest that writes without a pause."""
    bootsector.rests = item.path.name not in ("test_0_2_reload.py", "test_0_3_reload.py")


def pytest_configure(config):
    signals.unify()
    MixedCluster.leave_unencrypted()
    config.addinivalue_line("markers", "qemu: runs virtual machines")
    for release in RELEASES:
        if not (release.bin / "csvadm").exists():
            raise pytest.UsageError(f"release {release} is not built; run make compat, or tests/compat/build-release")


@contextlib.contextmanager
def running_cluster(request, versions, **options):
    """A new cluster. If a test fails, the logs are kept in build/logs/compat."""
    name = f"{Instance.from_environment('pytest').name}-c"
    cluster, failed = MixedCluster(name, versions, **options), request.session.testsfailed
    cluster.down()
    cluster.up()
    try:
        yield cluster
    finally:
        if request.session.testsfailed > failed:
            logs.keep(cluster.instance, NEW.tree / "build" / "logs" / "compat" / request.node.name)
        cluster.down()
        assert leftovers.find(cluster.instance) == []


@pytest.fixture
def start_cluster(request):
    """start_cluster(V0_1, NEW, ...) gives a cluster with these versions on n1, n2, ..."""
    with contextlib.ExitStack() as stack:
        yield lambda *versions, **options: stack.enter_context(running_cluster(request, versions, **options))
