# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures: one cluster start serves many tests, each of which may break it.

`cluster`       nodes with csvfs mounted; instance CSV_CLUSTER (default: pytest)
`bare_cluster`  the same without csvfs, for tests of the test bed itself; the
                instance's name ends in -bare, so both may live at once

Every test gets the cluster whole, whatever the one before did to it.  With `-n 2 --dist loadfile` (pytest-xdist) each
worker has clusters of its own, and takes one file after the other; tests marked `qemu` want the machine for themselves.
"""
import os
import sys

import pytest

import safety
from fixtures import load, place, trio  # noqa: F401
from harness import Cluster, Instance, csvfs, leftovers, logs, signals
from harness.instance import ROOT

sys.path.append(str(ROOT / "tests" / "demo"))  # vm: virtual machines on a node


# Files that take more than a minute, the longest first: begun last, one of them would run alone at the end.
LONG = ["handoff_stops", "freeze", "matrix", "deaths", "withdraw", "redirect", "handoff_daemons", "quorum", "rejoin", "groups", "handoff",
        "range_waits", "in_use", "handoff_lost", "grow", "remount", "join", "setup"]
SAFETY_CASES = 4  # `make check` runs at most this many cases of a parametrized test.


def mark_safety_tests(items):
    """Marks the tests that docs/SAFETY.md names. Of a test with many cases, it marks an evenly spaced few."""
    cases = {name: [] for name in safety.named_tests()}
    for item in items:
        cases.get((f"cluster/{item.path.name}", item.originalname), []).append(item)
    for found in filter(None, cases.values()):
        for place in {(2 * n + 1) * len(found) // (2 * SAFETY_CASES) for n in range(SAFETY_CASES)}:
            found[place].add_marker("safety")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    mark_safety_tests(items)
    places = {f"test_{name}": place for place, name in enumerate(LONG)}
    items.sort(key=lambda item: places.get(item.path.stem, len(LONG)))


def pytest_configure(config):
    # A terminated run shall tear down like an interrupted one.
    signals.unify()
    config.addinivalue_line("markers", "qemu: wants the machine for itself, for virtual machines or a load that is measured out")
    config.addinivalue_line("markers", "safety: docs/SAFETY.md names the test, so `make check` runs it")
    worker = os.environ.get("PYTEST_XDIST_WORKER")
    if worker:
        os.environ["CSV_CLUSTER"] = f"{Instance.from_environment('pytest').name}-{worker}"


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item):
    """A failure begins with what the daemons have complained of, because their logs may be gone when it is read."""
    cluster = item.funcargs.get("session_cluster")
    item.log_sizes = cluster and (cluster.instance, logs.sizes(cluster.instance))
    yield


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    crash = getattr(report.longrepr, "reprcrash", None)
    if crash and call.when == "call" and item.log_sizes:
        crash.message = "\n".join([crash.message, *logs.complaints_since(*item.log_sizes)])


def run_cluster(request, cluster):
    """Generator for a session fixture: bring up, hand over, always tear down."""
    cluster.down()  # what a killed run may have left
    cluster.up()
    try:
        yield cluster
    finally:
        if request.session.testsfailed:
            logs.keep(cluster.instance, ROOT / "build" / "logs" / cluster.instance.name)
        cluster.down()
        assert leftovers.find(cluster.instance) == []


@pytest.fixture(scope="session")
def instance_name():
    """Name of the instance that the tests may use; more are made by adding to it."""
    return Instance.from_environment("pytest").name


@pytest.fixture(scope="session")
def session_cluster(request, instance_name):
    yield from run_cluster(request, Cluster(instance_name, luns=2))


@pytest.fixture(scope="session")
def session_bare_cluster(request, instance_name):
    # A short token: the tests wait for deaths to be noticed.
    yield from run_cluster(request, Cluster(f"{instance_name}-bare", token_ms=400, use_csvfs=False))


@pytest.fixture
def cluster(session_cluster):
    yield session_cluster
    session_cluster.heal()
    for node in session_cluster.nodes:
        csvfs.restore_path_timeout(node, session_cluster.lun)


@pytest.fixture
def bare_cluster(session_bare_cluster):
    yield session_bare_cluster
    session_bare_cluster.heal()
