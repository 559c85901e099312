# SPDX-License-Identifier: GPL-2.0-or-later
"""A job is one cmocka program, one pytest file or one command. It runs in a sandbox and leaves a list of results."""
import contextlib
import functools
import itertools
import os
import shlex
import shutil
import signal
import subprocess
import time
import xml.etree.ElementTree as xml
from dataclasses import dataclass

from . import BUILD, ROOT, sandbox, slow

# A job that hangs is a failure. The limit leaves room for a machine that is slow and busy.
LIMIT_SECONDS = int(os.environ.get("CSV_TEST_SECONDS", "3000"))
CLEANUP_SECONDS = 60
# Small volumes are checked, replayed and mounted some 10,000 times, each time with MiB of buffers. If those came from
# the kernel anew each time, its page faults would be most of what these tests take.
MALLOC = "glibc.malloc.mmap_threshold=67108864:glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=16777216"
PYTEST = ["/usr/bin/python3", "-m", "pytest", "-q", "-p", "no:cacheprovider", f"--rootdir={ROOT}"]
# Each file has its own process, so none should load plugins or compile the harness again.
PYTEST_ENV = {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTHONDONTWRITEBYTECODE": ""}
SHOWN = 6000  # characters of a failure
NUMBERS = itertools.count(1)


@dataclass
class Result:
    """One test."""
    name: str
    seconds: float
    failure: str | None = None


class Job:
    """A shell command, which passes if it exits with 0."""

    private = False  # A command may need the network, for example to download packages.
    mounts = False  # whether it may mount volumes

    def __init__(self, part, name):
        self.part, self.name = part, name
        self.id = f"t{os.getpid():x}-{next(NUMBERS)}"  # also the name of its cluster
        self.folder = BUILD / "jobs" / self.id
        self.child = self.began = self.interrupted = None
        self.wall = self.cpu = 0.0
        self.results, self.notes = [], []

    def argv(self):
        return ["/bin/sh", "-c", self.name]

    def environment(self):
        return {}

    def read_results(self, code, output):
        return [Result(self.name, self.wall)] if code == 0 else []

    def start(self):
        shutil.rmtree(self.folder, ignore_errors=True)
        self.folder.mkdir(parents=True)
        self.began = time.monotonic()
        with open(self.folder / "output", "wb") as output:
            self.child = subprocess.Popen(sandbox.command(self.folder, self.private, self.argv()), cwd=ROOT,
                                          env=os.environ | self.environment(), stdin=subprocess.DEVNULL,
                                          stdout=output, stderr=output, start_new_session=True)

    def send(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, number)

    def interrupt(self):
        """SIGINT lets pytest take its clusters down. poll() kills the job if that takes too long."""
        if not self.interrupted:
            self.interrupted = time.monotonic()
            self.send(signal.SIGINT)

    def poll(self):
        """Returns whether the job has ended. Its times and results are then set."""
        pid, status, usage = os.wait4(self.child.pid, os.WNOHANG)
        now = time.monotonic()
        if pid:
            self.child.returncode = os.waitstatus_to_exitcode(status)
            self.wall, self.cpu = now - self.began, usage.ru_utime + usage.ru_stime
            self.finish(self.child.returncode)
        elif self.interrupted and now > self.interrupted + CLEANUP_SECONDS:
            self.send(signal.SIGKILL)
        elif now > self.began + LIMIT_SECONDS:
            self.interrupt()
        return bool(pid)

    def finish(self, code):
        output = (self.folder / "output").read_text(errors="replace")
        self.results = self.read_results(code, output)
        if self.interrupted:
            self.fail(f"interrupted after {self.interrupted - self.began:.0f} s\n{output[-SHOWN:]}")
        elif not self.results or (code != 0 and not self.failed):
            self.fail(f"exit {code}\n{output[-SHOWN:]}")
        if left := self.remove_leftovers():
            self.fail("".join(f"left behind: {line}\n" for line in left))
        if not self.failed:
            shutil.rmtree(self.folder)

    def remove_leftovers(self):
        """Returns what the sandbox has found, and the state directories of clusters that were not taken down."""
        listed = self.folder / "leftovers"
        left = listed.read_text().splitlines() if listed.exists() else []
        for state in [*BUILD.glob(f"cluster-{self.id}"), *BUILD.glob(f"cluster-{self.id}-*")]:
            left.append(f"directory {state}")
            shutil.rmtree(state, ignore_errors=True)
        return left

    def fail(self, text):
        self.results.append(Result(self.name, 0, text))

    @property
    def failed(self):
        return [result for result in self.results if result.failure is not None]

    def read_xml(self, prefix):
        """The results in the JUnit-like files that cmocka and pytest write."""
        results = []
        for file in sorted(self.folder.glob("*.xml")):
            try:
                cases = list(xml.parse(file).getroot().iter("testcase"))
            except xml.ParseError:
                results.append(Result(self.name, 0, "its results cannot be read"))
                continue
            for case in filter(lambda case: case.get("name"), cases):  # An interrupted test has no name.
                bad = [element for element in case if element.tag in ("failure", "error", "skipped")]
                text = f"{bad[0].tag}: {bad[0].get('message') or ''}\n{bad[0].text or ''}" if bad else None
                results.append(Result(f"{prefix}::{case.get('name')}", float(case.get("time") or 0), text))
        return results


class CmockaJob(Job):
    private = True

    def argv(self):
        return [ROOT / self.name]

    def environment(self):
        return {"CMOCKA_MESSAGE_OUTPUT": "xml", "CMOCKA_XML_FILE": f"{self.folder}/%g.xml", "GLIBC_TUNABLES": MALLOC}

    def read_results(self, code, output):
        self.notes = [f"    {os.path.basename(self.name)}: {line}" for line in output.splitlines()
                      if line.startswith(("#", "seed", "SEED"))]
        results = self.read_xml(self.name)
        if any(result.failure for result in results):
            self.notes.append(output[-SHOWN:])
        return results


def pytest_environment(target):
    return PYTEST_ENV | ({"CSV_TARGET": target} if target else {})


class PytestJob(Job):
    private = mounts = True

    def __init__(self, part, name, tests, target=None):
        super().__init__(part, name)
        self.tests, self.target = tests, target

    def argv(self):
        return [*PYTEST, "--tb=short", f"--junitxml={self.folder}/pytest.xml", f"--basetemp={self.folder}/pytest",
                *self.tests]

    def environment(self):
        # CSV_LOG is for mounts that name no log. They would write to the host's.
        return pytest_environment(self.target) | {"CSV_CLUSTER": self.id, "CSV_LOG": f"{self.folder}/csvfs.log"}

    def read_results(self, code, output):
        return self.read_xml(f"{self.target}:{self.name}" if self.target else self.name)


class JointJob(PytestJob):
    """Several files. CSV_JOINT tells their conftest.py to set up only once."""

    def environment(self):
        return super().environment() | {"CSV_JOINT": "1"}


class PartError(Exception):
    """A part names no tests, or its tests cannot be loaded."""


def cmocka_jobs(part, words):
    """A word is a program, or a folder of programs."""
    programs = []
    for word in shlex.split(words):
        path = ROOT / word
        found = [path] if path.is_file() else [file for file in sorted(path.glob("test_*")) if not file.suffix]
        if not found:
            raise PartError(f"{word} has no test program")
        programs += found
    return [CmockaJob(part, os.path.relpath(program, ROOT)) for program in programs]


def pytest_jobs(part, words, target=None, is_slow=None):
    """One job for each file in which pytest selects a test. is_slow chooses the tests in tests/slow, or the others."""
    done = subprocess.run([*PYTEST, "--collect-only", *shlex.split(words)], cwd=ROOT,
                          env=os.environ | pytest_environment(target),
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    if done.returncode != 0:
        raise PartError(f"pytest cannot collect {words}:\n{done.stdout[-SHOWN:]}")
    selected = list(itertools.takewhile(bool, done.stdout.splitlines()))
    if is_slow is not None:
        listed = slow.entries()
        if stale := slow.stale(listed, selected):
            raise PartError(f"tests/slow lists tests that {words} does not have: {', '.join(stale)}")
        selected = [test for test in selected if bool(listed & slow.names_of(test)) == is_slow]
    files = {}
    for test in selected:
        files.setdefault(test.partition("::")[0], []).append(test)
    return [PytestJob(part, file, tests, target) for file, tests in files.items()]


def joint_job(part, words):
    """One job for all selected tests. It is named after their folder."""
    jobs = pytest_jobs(part, words)
    folder = os.path.commonpath([os.path.dirname(job.name) for job in jobs])
    return [JointJob(part, folder, [test for job in jobs for test in job.tests])]


KINDS = {"cmocka": cmocka_jobs, "pytest": pytest_jobs, "pytest-lio": functools.partial(pytest_jobs, target="lio"),
         "pytest-quick": functools.partial(pytest_jobs, is_slow=False),
         "pytest-slow": functools.partial(pytest_jobs, is_slow=True),
         "pytest-joint": joint_job, "cmd": lambda part, command: [Job(part, command)]}
