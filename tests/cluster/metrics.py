# SPDX-License-Identifier: GPL-2.0-or-later
"""The output of `csvadm metrics`, checked by promtool and parsed."""
import re
import subprocess

LINE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
LABEL = re.compile(r'(\w+)="((?:[^"\\]|\\.)*)"')


def unescape(value):
    return re.sub(r"\\(.)", lambda m: "\n" if m[1] == "n" else m[1], value)


class Metrics:
    """One scrape. `only` keeps the series that have these labels or lack them: other tests have mounts too."""

    def __init__(self, text, lint=True, **only):
        if lint:
            done = subprocess.run(["promtool", "check", "metrics"], input=text, capture_output=True, text=True,
                                  check=False, timeout=120)
            assert (done.returncode, done.stdout + done.stderr) == (0, "")
        self.text, self.series = text, {}
        for line in text.rstrip("\n").split("\n"):
            if line.startswith("#"):
                continue
            name, labels, value = LINE.fullmatch(line).groups()
            labels = {key: unescape(text) for key, text in LABEL.findall(labels or "")}
            key = name, frozenset(labels.items())
            assert key not in self.series, f"promtool accepts a repeated series, but node_exporter does not: {line}"
            if all(labels.get(label, wanted) == wanted for label, wanted in only.items()):
                self.series[key] = float(value)

    def select(self, name, **labels):
        """(labels, value) of each matching series."""
        return [(dict(have), value) for (series, have), value in self.series.items()
                if series == name and have >= set(labels.items())]

    def __call__(self, name, **labels):
        """The value of the one matching series; None if there is none."""
        found = self.select(name, **labels)
        assert len(found) <= 1, found
        return found[0][1] if found else None

    def state(self):
        state, = (labels["state"] for labels, value in self.select("csvfs_volume_state") if value)
        return state

    def assert_not_behind(self, earlier):
        """No counter or histogram of the earlier scrape has decreased."""
        for key, value in earlier.series.items():
            if key[0].endswith(("_total", "_bucket", "_sum", "_count")):
                assert self.series.get(key, value) >= value, key
