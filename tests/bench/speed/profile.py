# SPDX-License-Identifier: GPL-2.0-or-later
"""Where the machine's processor time goes during a sample, by perf."""
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable

from harness import HarnessError

from .candidates import run

NAMED = 6


def shares(counts: Counter[str], total: int) -> str:
    return ", ".join(f"{name} {count / total:.0%}" for name, count in counts.most_common(NAMED))


def profile(sample: Callable[[], object], hertz: int = 4000) -> str:
    with tempfile.TemporaryDirectory() as folder:
        with subprocess.Popen(["perf", "record", "-qaBN", "--no-bpf-event", "-e", "cpu-clock", "-F", str(hertz),
                               "-o", f"{folder}/data", "--", "sh", "-c", "echo; read line"],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE) as perf:
            assert perf.stdout
            if not perf.stdout.readline():
                raise HarnessError("perf cannot record on this machine")
            sample()
        lines = run("perf", "report", "-q", "-i", f"{folder}/data", "-t", "\t", "-F", "sample,comm,sym").splitlines()
    programs: Counter[str] = Counter()
    functions: Counter[str] = Counter()
    for count, program, symbol, *_ in (map(str.strip, line.split("\t")) for line in lines if line.strip()):
        if program == "csvfs":
            functions[symbol[4:]] += int(count)
            program += " in the kernel" if symbol.startswith("[k]") else " itself"
        programs["idle" if program == "swapper" else program.partition("/")[0]] += int(count)
    return f"{shares(programs, programs.total())}. In csvfs: {shares(functions, programs.total())}"
