# SPDX-License-Identifier: GPL-2.0-or-later
"""The released protocols keep their bytes, and this version is ready for a later one.

The files in golden/ describe the releases and never change. Each is checked against its release too.
"""
import re
import shutil
import socket
import struct
import subprocess
from pathlib import Path

import pytest

from versions import NEW, RELEASES, SBIN, V0_1, V0_2, V0_3

HERE = Path(__file__).parent
GOLDEN = HERE / "golden"
# What each release added: the headers of its records, and its group protocol.
HEADERS = {
    V0_1: ("csv/proto.h", "csv/ioctl.h", "csv/disk.h", "lib/brl.h", "lockd/engine/dlm_wire.h", "migrate/core/wire.h"),
    V0_2: ("lib/hello.h", "lib/relay.h", "lib/reload.h", "lib/stats.h", "migrate/core/item.h"),
    V0_3: ("csv/direct.h", "csv/history.h", "csv/relation.h"),
}
GROUP_PROTOCOL = {V0_1: 8, V0_2: 9, V0_3: 9}
VERSIONS = [*RELEASES, NEW]
HELLO, WELCOME, UNKNOWN = 1, 2, 9999
FS, ADMIN, OUT = 1, 2, 3
HEAD = struct.Struct("=IIQII")
each_version = pytest.mark.parametrize("version", VERSIONS, ids=str)


def releases_up_to(version):
    return RELEASES[:VERSIONS.index(version) + 1]


def run(*argv):
    done = subprocess.run(argv, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr
    return done.stdout


def golden_lines(name):
    return [line for line in (GOLDEN / name).read_text(encoding="utf-8").splitlines() if line and line[0] != "#"]


def compile_with(version, *words):
    """Runs the compiler with a tree's headers."""
    standard = "-std=gnu17" if version in RELEASES else "-std=gnu23"
    run("gcc", standard, "-fzero-init-padding-bits=all", "-D_GNU_SOURCE", "-pthread", *words,
        f"-I{version.tree}", f"-I{version.tree}/include")


def locate(version, name):
    """A file of a tree, by the name that a release gave it. Later trees have the files of lib/ in folders."""
    if not name.startswith("lib/") or (version.tree / name).exists():
        return name
    moved, = version.tree.glob(name.replace("lib/", "lib/*/", 1))
    return moved.relative_to(version.tree)


def libraries(version):
    """Linker arguments for everything that a tree has built."""
    def expand(text):
        return run("env", "-u", "MAKEFLAGS", "make", "-s", "--no-print-directory", "-C", version.tree, "--eval",
                   f"libraries: ; @echo {text}", "libraries").split()

    system = expand("$(LIBS_LIB) $(LIBS_LOCKD) $(LIBS_TOOLS)")
    # The Makefile names the archives, because build/ may still hold some of an earlier commit.
    ours = expand("$(realpath $(foreach name,$(filter-out TEST_A,$(filter %_A,$(.VARIABLES))),$($(name))))")
    return ["-Wl,--start-group", *ours, "-Wl,--end-group", *system]


def assertions(line):
    """C assertions for a line of golden/records-*.txt."""
    if "=" in line:
        return [item.replace("=", " == ") for item in line.split()]
    name, size, *fields = line.split()
    found = [] if size == "-" else [f"sizeof(struct {name}) == {size}"]
    for field, offset, length in (item.split(":") for item in fields):
        found += [f"offsetof(struct {name}, {field}) == {offset}", f"sizeof(((struct {name} *)0)->{field}) == {length}"]
    return found


@each_version
def test_records_keep_their_layout(version, tmp_path):
    """Local protocol 7, the DLM helper's records and the ioctls are C structures, so their layout is their bytes."""
    lines = ["#include <stddef.h>"]
    for release in releases_up_to(version):
        lines += [f'#include "{locate(version, header)}"' for header in HEADERS[release]]
        lines += [f'_Static_assert({text}, "{text}");'
                  for line in golden_lines(f"records-{release}.txt") for text in assertions(line)]
    assert len(lines) > 500
    (tmp_path / "layout.c").write_text("\n".join(lines) + "\n")
    compile_with(version, "-fsyntax-only", tmp_path / "layout.c")


@each_version
def test_group_protocols_keep_their_bytes(version, tmp_path):
    compile_with(version, "-o", tmp_path / "group", HERE / "group.c", version.tree / "tests/unit/machine_rig.c",
                 "-Wl,--wrap=csv_machine_step", *libraries(version), "-lcmocka")
    for number in {GROUP_PROTOCOL[release] for release in releases_up_to(version)}:
        sent = [line for line in run(tmp_path / "group", str(number)).splitlines() if line[0] != "#"]
        assert sent == golden_lines(f"group-{number}.txt")


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_golden_bytes_have_every_kind_of_message(release):
    kinds = re.findall(r"X\(\d+, (\w+),", (release.tree / "lockd/core/msg.h").read_text(encoding="utf-8"))
    assert {line.split()[1] for line in golden_lines(f"group-{GROUP_PROTOCOL[release]}.txt")} == set(kinds)


def record(kind, seq, body=b""):
    return (HEAD.pack(kind, 0, seq, 0, 0) + body).ljust(1024, b"\0")


def connect(node, version, role):
    """A connection to the node's csvlockd, and the answer to its HELLO."""
    client = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    client.settimeout(60)
    client.connect(str(node.path("/run/csvfs/lockd.sock")))
    client.send(record(HELLO, 1, struct.pack("=II16s64s64sIII", version, role, b"another volume", b"another",
                                             node.instance.name.encode(), 0, 0, 0)))
    return client, client.recv(2048)


def answer_to(client, seq):
    while HEAD.unpack_from(data := client.recv(2048))[2] != seq:
        pass
    return data


def test_handshake_and_unknown_requests(start_cluster):
    old, new = start_cluster(V0_1, NEW).nodes
    client, refusal = connect(old, 6, ADMIN)
    client.close()
    for node in (old, new):
        client, welcome = connect(node, 7, ADMIN)
        client.close()
        detect_ms, = struct.unpack_from("=I", welcome, HEAD.size + 12)
        assert welcome == record(WELCOME, 1, struct.pack("=4I64s64s16s", 7, node.number, 1, detect_ms,
                                                         node.name.encode(), node.instance.name.encode(), b"cpg"))
    for version in (6, 1000):
        client, answer = connect(new, version, ADMIN)
        client.close()
        assert answer[:HEAD.size] == refusal[:HEAD.size] and f"not {version};".encode() in answer
    for role in (ADMIN, FS, OUT):
        client, welcome = connect(new, 7, role)
        with client:
            assert HEAD.unpack_from(welcome)[0] == WELCOME
            for seq in (1001, 1002):  # the second answer shows that the connection has stayed
                client.send(record(UNKNOWN, seq))
                assert answer_to(client, seq)[:8] == refusal[:8]


def build_next_version(folder):
    """csvlockd and csvadm of this tree, with a local protocol that is one version higher."""
    header = (NEW.tree / "include/csv/proto.h").read_text(encoding="utf-8")
    raised, count = re.subn(r"(?<=#define CSV_PROTO_VERSION )\d+", lambda found: str(int(found[0]) + 1), header)
    assert count == 1
    (folder / "csv").mkdir()
    (folder / "csv" / "proto.h").write_text(raised)
    for program, main, source in (("csvlockd", "lockd", "lockd/daemon/server.c"),
                                  ("csvadm", "tools/csvadm", "lib/client.c")):
        compile_with(NEW, f"-I{folder}", "-o", folder / program, NEW.tree / locate(NEW, source),
                     NEW.tree / "build" / "obj" / main / "main.o", *libraries(NEW))
    shutil.rmtree(folder / "csv")
    return int(re.search(r"#define CSV_PROTO_VERSION (\d+)", raised)[1])


def test_next_local_protocol_works_with_both(start_cluster, tmp_path):
    number = build_next_version(tmp_path)
    cluster = start_cluster(V0_1, NEW)
    for node in cluster.nodes:
        before = node.mount_identity()
        assert "online" in node.run([tmp_path / "csvadm", "status"]).stdout  # it falls back to the older version
        node.run(["install", tmp_path / "csvlockd", SBIN])
        node.replace_lockd()
        assert node.mount_identity() == before
        for version in (7, number):
            client, welcome = connect(node, version, ADMIN)
            client.close()
            assert struct.unpack_from("=I20xI", welcome) == (WELCOME, version)
