# SPDX-License-Identifier: GPL-2.0-or-later
"""O_TMPFILE, file handles and flock as seen from another node."""
import subprocess

LINK_AND_WAIT = """
import os, sys
fd = os.open(sys.argv[1], os.O_TMPFILE | os.O_RDWR)
os.write(fd, b"content")
print(flush=True)
input()
os.link(f"/proc/self/fd/{fd}", sys.argv[1] + "/named", src_dir_fd=fd, follow_symlinks=True)
print(flush=True)
input()
print(os.fstat(fd).st_nlink, os.pread(fd, 100, 0).decode())
"""
HANDLE = """
import ctypes, os, struct, sys
libc = ctypes.CDLL(None, use_errno=True)
if len(sys.argv) == 2:
    handle = ctypes.create_string_buffer(struct.pack("I", 128), 136)
    assert libc.name_to_handle_at(-100, sys.argv[1].encode(), handle, ctypes.byref(ctypes.c_int()), 0) == 0
    print(handle.raw.hex())
else:
    fd = libc.open_by_handle_at(os.open(sys.argv[1], os.O_RDONLY), bytes.fromhex(sys.argv[2]), os.O_RDONLY)
    print(os.read(fd, 100).decode() if fd >= 0 else os.strerror(ctypes.get_errno()))
"""


def python(node, script, *arguments):
    return node.run(["/usr/bin/python3", "-c", script, *arguments]).stdout.strip()


def test_temporary_file_appears_with_its_link(cluster, place):
    other = cluster.node("n2")
    with cluster.node("n1").popen(["/usr/bin/python3", "-c", LINK_AND_WAIT, place], stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE, text=True) as writer:
        assert writer.stdout.readline()
        assert other.run(["ls", "-A", place]).stdout == ""
        print(file=writer.stdin, flush=True)
        assert writer.stdout.readline()
        assert other.run(["cat", f"{place}/named"]).stdout == "content"
        other.run(["rm", f"{place}/named"])
        assert writer.communicate("\n")[0] == "0 content\n"


def test_file_handle_works_on_another_node(cluster, place):
    one, two = cluster.node("n1"), cluster.node("n2")
    one.run(["sh", "-c", f"echo content >{place}/file"])
    handle = python(one, HANDLE, f"{place}/file")
    assert python(two, HANDLE, place, handle) == "content"
    one.run(["rm", f"{place}/file"])
    cluster.wait_until("the handle to go stale", lambda: python(two, HANDLE, place, handle) == "Stale file handle", 30)


def test_flock_spans_nodes_for_files_only(cluster, place):
    """docs/LIMITS.md says so."""
    cluster.node("n1").run(["touch", f"{place}/file"])
    for path, conflicts in ((f"{place}/file", {"n1", "n2"}), (place, {"n1"})):
        with cluster.node("n1").popen(["flock", path, "sh", "-c", "echo; cat"], stdin=subprocess.PIPE,
                                      stdout=subprocess.PIPE, text=True) as holder:
            assert holder.stdout.readline()
            assert conflicts == {name for name in ("n1", "n2")
                                 if cluster.node(name).run(["flock", "-n", path, "true"], check=False).returncode}
