# SPDX-License-Identifier: GPL-2.0-or-later
"""Fixtures: each test file starts a fresh lab, which its tests share and may break.

The files of a `pytest-joint` job of tests/run share one lab, which has the default arguments.
"""
import os
import sys

import pytest

from bed import Lab
from fixtures import load, place, trio  # noqa: F401
from harness import Instance, leftovers, logs, signals, wait
from harness.instance import ROOT, TEST_FOLDERS
from safety import named_tests

sys.path.append(str(ROOT / "tests" / "demo"))  # vm: what the imported tests import
sys.path += TEST_FOLDERS

# Tests of the cluster that test_cluster.py has imported.
pytest.register_assert_rewrite("test_backup", "test_coherence", "test_deaths", "test_exclusion", "test_handoff",
                               "test_migrate", "test_silent_session")

JOINT = "CSV_JOINT" in os.environ


def pytest_configure(config):
    # A terminated run shall tear down like an interrupted one.
    signals.unify()
    wait.rest_factor = 10
    Lab.shorten_isolation()
    config.addinivalue_line("markers", "qemu: of the cluster's tests, some of which are imported here")
    config.addinivalue_line("markers", "safety: the test names a safety rule, so `make lab-safety` runs it")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    named = named_tests()
    for item in items:
        if (f"lab/{item.path.name}", item.originalname) in named:
            item.add_marker("safety")


@pytest.fixture(scope="session" if JOINT else "module")
def file_lab(request):
    """A file that needs another lab sets LAB to its own arguments of Lab, or of its LAB_CLASS."""
    module = None if JOINT else request.module
    options = getattr(module, "LAB", {"use_csvfs": True, "fencing": True})
    lab = getattr(module, "LAB_CLASS", Lab)(Instance.from_environment("pytest-lab").name, **options)
    lab.down()  # what a killed run may have left
    lab.up()
    failed = request.session.testsfailed
    try:
        yield lab
    finally:
        if request.session.testsfailed > failed:
            name = "joint" if JOINT else request.path.stem
            logs.keep(lab.instance, ROOT / "build" / "logs" / f"{name}-{lab.instance.name}")
        lab.down()
        assert leftovers.find(lab.instance) == []


@pytest.fixture
def lab(request, file_lab):
    """Three machines with the volume mounted, all well."""
    yield file_lab
    if request.node is not request.session.items[-1]:  # Healing may boot a machine, which nobody would use then.
        file_lab.heal()


@pytest.fixture
def cluster(lab):
    """What the cluster's tests call it."""
    return lab
