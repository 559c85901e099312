# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures: each test file starts a fresh cluster, which its tests share and may break.

`cluster`       nodes with csvfs mounted; instance CSV_CLUSTER (default: pytest)
`bare_cluster`  the same without csvfs, for tests of the test bed itself; the
                instance's name ends in -bare, so both may live at once

Every test gets the cluster whole, whatever the one before did to it.

A file that sets `CLUSTER_TARGET = "lio"` (or "tgt") always gets that target. Other files follow CSV_TARGET.
`FORMAT_OPTIONS` are those of its volume.
"""
import sys

import pytest

import safety
from fixtures import load, place, trio  # noqa: F401
from harness import Cluster, Instance, csvfs, leftovers, logs, signals
from harness.instance import ROOT, TEST_FOLDERS

sys.path.append(str(ROOT / "tests" / "demo"))  # vm: virtual machines on a node
sys.path += TEST_FOLDERS

from vm import bootsector  # noqa: E402

SAFETY_TESTS = safety.named_tests()
SAFETY_CASES = 4  # `make check` runs at most this many cases of a parametrized test.


def name_of(item):
    return f"cluster/{item.path.parent.name}/{item.path.name}", item.originalname


def mark_safety_tests(items):
    """Marks the tests that name a safety rule. Of a test with many cases, it marks an evenly spaced few."""
    cases = {name: [] for name in SAFETY_TESTS}
    for item in items:
        cases.get(name_of(item), []).append(item)
    for found in filter(None, cases.values()):
        for place in {(2 * n + 1) * len(found) // (2 * SAFETY_CASES) for n in range(SAFETY_CASES)}:
            found[place].add_marker("safety")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    mark_safety_tests(items)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    """The tests of the safety rules get guests that write without a pause."""
    bootsector.rests = name_of(item) not in SAFETY_TESTS


def pytest_configure(config):
    # A terminated run shall tear down like an interrupted one.
    signals.unify()
    Cluster.leave_unencrypted()
    Cluster.shorten_isolation()
    config.addinivalue_line("markers", "qemu: runs virtual machines, or another heavy load")
    config.addinivalue_line("markers", "safety: the test names a safety rule, so `make check` runs it")


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item):
    """A failure begins with what the daemons have complained of, because their logs may be gone when it is read."""
    cluster = item.funcargs.get("file_cluster")
    item.log_sizes = cluster and (cluster.instance, logs.sizes(cluster.instance))
    yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    crash = getattr(report.longrepr, "reprcrash", None)
    if crash and call.when == "call" and item.log_sizes:
        crash.message = "\n".join([crash.message, *logs.complaints_since(*item.log_sizes)])


def run_cluster(request, cluster):
    """Generator for a fixture: bring up, hand over, always tear down."""
    cluster.down()  # what a killed run may have left
    cluster.up()
    failed = request.session.testsfailed
    try:
        yield cluster
    finally:
        if request.session.testsfailed > failed:
            logs.keep(cluster.instance, ROOT / "build" / "logs" / f"{request.path.stem}-{cluster.instance.name}")
        cluster.down()
        assert leftovers.find(cluster.instance) == []


@pytest.fixture(scope="session")
def instance_name():
    """Name of the instance that the tests may use; more are made by adding to it."""
    return Instance.from_environment("pytest").name


@pytest.fixture(scope="module")
def target_kind(request):
    """The file's choice for Cluster(target=...), or None."""
    return getattr(request.module, "CLUSTER_TARGET", None)


@pytest.fixture(scope="module")
def file_cluster(request, instance_name, target_kind):
    made = Cluster(instance_name, luns=2, target=target_kind)
    made.format_options = getattr(request.module, "FORMAT_OPTIONS", [])
    yield from run_cluster(request, made)


@pytest.fixture(scope="module")
def file_bare_cluster(request, instance_name, target_kind):
    yield from run_cluster(request, Cluster(f"{instance_name}-bare", use_csvfs=False, target=target_kind))


@pytest.fixture
def cluster(file_cluster):
    yield file_cluster
    file_cluster.heal()
    for node in file_cluster.nodes:
        csvfs.restore_path_timeout(node, file_cluster.lun)


@pytest.fixture
def bare_cluster(file_bare_cluster):
    yield file_bare_cluster
    file_bare_cluster.heal()
