# SPDX-License-Identifier: GPL-2.0-or-later
"""The man pages and bash completion, as `make install` leaves them, and the links of the manual."""
import json
import os
import re
import subprocess

import pytest

from conftest import BIN, ROOT


def output(*argv, **more):
    done = subprocess.run(argv, capture_output=True, text=True, timeout=120, check=True, **more)
    assert done.stderr == ""
    return done.stdout


def make(target, top):
    output("env", "-u", "MAKEFLAGS", "make", "-s", "-C", ROOT, "--assume-old=all", target,
           f"DESTDIR={top}", "PREFIX=/p")


@pytest.fixture(name="share", scope="module")
def _share(tmp_path_factory):
    top = tmp_path_factory.mktemp("installed")
    make("install-man", top)
    yield top / "p" / "share"
    make("uninstall-man", top)
    assert [path for path in top.rglob("*") if not path.is_dir()] == []


def page(path):
    """The words of a man page. A warning of groff fails the test."""
    return " ".join(output("groff", "-man", "-ww", "-Tascii", "-P-cbou", "-rLL=5000n", "-Kutf8", path).split())


def test_every_program_has_a_page(share):
    helpers = [f"{name}.csvfs" for name in ("mkfs", "fsck", "mount", "mount.fuse", "umount.fuse")]
    for name in [*(program.name for program in BIN.glob("csv*")), *helpers]:
        assert name in page(share / "man" / "man8" / f"{name}.8").partition("SYNOPSIS")[0]
    assert "[timeouts] evict_ms" in page(share / "man/man5/csvfs.conf.5")
    assert "[vm] memory" in page(share / "man/man5/csvfs-vm.5")


def test_csvadm_page_has_every_command_and_option(share):
    text = page(share / "man/man8/csvadm.8")
    for command in json.loads(output(BIN / "csvadm", "help", "--json"))["commands"]:
        assert f"csvadm {command['usage']}" in text
        assert all(option["usage"] in text for option in command["options"])
    assert "JSON keys of volume grow: volume, uuid, old_size, size" in text
    assert "5 noquorum, nocluster, notconn" in text


def anchors(path):
    text = re.sub(r"^ *```.*?```$", "", path.read_text(encoding="utf-8"), flags=re.M | re.S)
    return {re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-") for title in re.findall(r"^#+ (.*)", text, re.M)}


def test_every_link_of_the_manual_has_a_target():
    broken = []
    for source in [*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")]:
        for file, anchor in re.findall(r"\]\((?!https:)([^)#]*)#?([^)]*)\)", source.read_text(encoding="utf-8")):
            target = source.parent / file if file else source
            if not target.exists() or anchor and anchor not in anchors(target):
                broken.append(f"{source.relative_to(ROOT)}: {file}#{anchor}")
    assert broken == []


def test_the_index_names_every_page():
    """A page without a title only points to the page that has replaced it."""
    for folder, index in (("docs", "README.md"), ("docs/internals", "DESIGN.md")):
        pages = {page.name for page in (ROOT / folder).glob("*.md") if anchors(page)}
        assert pages - set(re.findall(r"\]\(([\w-]+\.md)", (ROOT / folder / index).read_text())) == {index}


def test_the_chart_shows_the_recorded_figures():
    """After a change of the table, run tests/bench/speed/chart.py >docs/speed.svg"""
    assert (ROOT / "docs/speed.svg").read_text() == output(ROOT / "tests/bench/speed/chart.py")


@pytest.mark.parametrize("name", ["VMS.md", "LIBVIRT.md"])
def test_the_listed_refusals_are_real_messages(name):
    sources = "".join(path.read_text() for path in ROOT.glob("vm/*/*.py"))
    joined = re.sub(r'"\n\s*f?"', "", sources)
    table = (ROOT / "docs" / name).read_text().partition("| Message | Cause | Remedy |")[2].partition("\n\n")[0]
    quoted = re.findall(r"^\| `(.*?)` \|", table, re.M)
    assert len(quoted) > 3 and [message for message in quoted if message not in joined] == []


def test_each_attribute_is_named_once_and_is_in_the_format():
    names = re.findall(r'^#define .* "(.*)"', (ROOT / "include/csv/attributes.h").read_text(), re.M)
    page = (ROOT / "docs/internals/FORMAT.md").read_text()
    assert len(names) > 27 and re.findall(r"^\| `(\w+\.csvfs\.[^`]*)`", page, re.M) == names
    sources = [path for top in ("include", "lib", "fs", "lockd", "migrate", "vm", "tools", "ha")
               for path in (ROOT / top).rglob("*") if path.suffix in (".c", ".h", ".py")]
    assert {path.name for path in sources if re.search(r'"(user|trusted)\.csvfs\.\w', path.read_text())} \
        == {"attributes.h", "headers.py"}


def test_python_has_the_values_of_the_headers():
    printed = subprocess.run([ROOT / "tools/dev/python-headers"], capture_output=True, text=True, check=True).stdout
    assert (ROOT / "vm/launch/headers.py").read_text() == printed


@pytest.mark.parametrize("line, offered", [
    ("csvadm vol", "volume"), ("csvadm --json volume fr", "freeze"), ("csvadm help vhd cr", "create"),
    ("csvadm migrate h", "history"), ("csvadm migrate web1 --d", "--definition --dry-run"),
    ("csvadm status --js", "--json"), ("csvadm vhd create x --type=f", "fixed"), ("csvadm vhd info ", "FILES"),
    ("csvadm mount iscsi://host:3260/iqn.x:y/1 /m", "FILES"), ("csvadm volume grow ./", "FILES"),
    ("csvadm vm ha e", "enable"),
    ("csvadm --config ", "FILES"), ("csvadm format x --slots ", ""), ("csvadm status ", "")])
def test_completion(share, line, offered):
    script = 'compopt() { echo FILES; }; . "$0"; COMP_POINT=${#COMP_LINE}; _csvadm "$1"; echo "${COMPREPLY[@]}"'
    said = output("bash", "-c", script, share / "bash-completion/completions/csvadm", BIN / "csvadm",
                  env=os.environ | {"COMP_LINE": line, "CSV_RUN_DIR": "/nonexistent"})
    assert sorted(set(said.split())) == offered.split()
