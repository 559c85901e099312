# SPDX-License-Identifier: GPL-2.0-or-later
"""Compares csvadm's JSON output with man/json-keys, from which csvadm(8) is generated. RECORD=1 updates that file.

A row is `COMMAND: key, object{key, ...}, list[], objects[{key, ...}]`. If a value is null or empty in the output, the
row keeps the keys that it has below it.
"""
import os
import re
from typing import Any

from harness.instance import ROOT

FILE = ROOT / "man" / "json-keys"


def split(keys: str) -> dict[str, str]:
    """The outermost keys of a row, each with the text that follows its name."""
    found, depth, key = {}, 0, ""
    for token in re.findall(r"\w+|.", keys):
        if not depth and token[0].isalnum():
            key, found[token] = token, ""
        elif depth or token in "[{":
            found[key] += token
            depth += (token in "[{") - (token in "]}")
    return found


def describe(value: Any, known: str) -> str:
    """The notation for the structure of a value. `known` is the one that has been recorded."""
    if isinstance(value, list):
        objects = [item for item in value if isinstance(item, dict)]
        if not objects:
            return known if known.startswith("[") and not value else "[]"
        merged: dict[str, Any] = {}
        for item in objects:
            merged |= {key: each for key, each in item.items() if each or merged.get(key) is None}
        return f"[{describe(merged, known[1:-1])}]"
    if isinstance(value, dict):
        below = split(known[1:-1])
        return "{" + ", ".join(key + describe(item, below.get(key, "")) for key, item in value.items()) + "}"
    return known if value is None else ""


def check(command: str, output: dict[str, Any]) -> None:
    text = FILE.read_text(encoding="utf-8")
    row = re.search(rf"^{re.escape(command)}: (.*)\n", text, re.M)
    known = row[1] if row else ""
    found = describe({key: value for key, value in output.items() if key != "schema"}, "{" + known + "}")[1:-1]
    if os.environ.get("RECORD") == "1":
        before, after = (text[:row.start()], text[row.end():]) if row else (text, "")
        FILE.write_text(f"{before}{command}: {found}\n{after}", encoding="utf-8")
    else:
        assert found == known, f"The keys of csvadm {command} have changed. RECORD=1 updates man/json-keys."
