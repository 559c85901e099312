# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs the scripts in commands/, and finds where a later result would break a program written for an earlier one.

A later version may add JSON keys, lines and trailing columns, and may reword text for people. Nothing else may differ.
"""
import json
import re
import signal
from dataclasses import dataclass
from pathlib import Path

from guest import QEMU
from harness.instance import MOUNT_POINT
from harness.wait import wait_until
from versions import SBIN, VM_LAUNCH
from vm import bootsector, disk

HERE = Path(__file__).parent
FUNCTIONS = f"""
adm() {{ csvadm $FORM "$@"; }}
launch() {{ CSV_VM_EXEC={SBIN}/csv-vm-exec {VM_LAUNCH} "$@"; }}
keep_id() {{ tee $T/json && grep -o -m 1 '[0-9a-f]\\{{32\\}}' $T/json >$T/id; }}
# csvadm 0.1.0 sometimes reports its own lease, because csvfs learns of a close only after close(2) has returned.
create_vhd() {{
    for attempt in 1 2 3 4 5; do
        rm -f $1 && adm vhd create "$@" >$T/created || return
        grep -q exclusive $T/created || break
        while csvadm vhd info $1 | grep -q exclusive; do :; done
    done
    cat $T/created
}}
hold_disk() {{
    mkfifo $T/pipe
    csv-vm-exec h$RUN sh -c 'exec 3<>$D/disk.vhd; echo $$ >$T/pipe; exec sleep 600' >/dev/null 2>&1 &
    cat $T/pipe >$T/pid
}}
"""
# Values that differ from run to run, and text for people. Only their type is compared.
VARYING = re.compile(r"uuid|old_uuid|id|pid|since|frozen_since|started|incarnation|pr_key|inode|generation|handle|free"
                     r"|used|extents|bytes|\w+_ms|drain|journal|home|messages|blackout|incoming|uri|by"
                     r"|cluster_msgs_sent|lock_requests|reads|writes|blocks_written|flushes|version"
                     r"|message|hint|text|why|reason")
# Lists whose length depends on timing or caching. Only the keys of their items are compared.
UNORDERED = {"locks", "ranges", "notes"}
PROSE = {"text", "why", "reason", "notes"}
# In plain output: a key, an id, a MAC address, a number, or what stands for a number that is not known.
FIGURE = re.compile(r"\b(0x[0-9a-f]+|[0-9a-f]{32}|[0-9a-f-]{36}|52:54(:[0-9a-f]{2}){4}|null)\b"
                    r"|(?<=[ :])-(?= |$)|\d+(\.\d+)?(e-?\d+)?")


@dataclass(frozen=True)
class Step:
    node: str
    code: int
    command: str
    varying: tuple = ()  # more JSON paths, or ends of them, of which only the type is compared


def steps(*scripts):
    found = []
    for name in scripts:
        text = (HERE / "commands" / f"{name}.txt").read_text(encoding="utf-8")
        varying = tuple(" ".join(re.findall(r"^varying (.*)", text, re.M)).split())
        parts = [line.split(" ", 2) for line in text.splitlines() if line and not line.startswith(("#", "varying "))]
        found += [Step(node, int(code), command, varying) for node, code, command in parts]
    return found


def prepare_vm(node, outside, inside, run):
    """A disk and the definition of a VM on the volume."""
    disk.create_raw(outside / "vm.raw", bootsector.DISK_SIZE)
    bootsector.install(outside / "vm.raw")
    node.run(["install", "-D", "-m", "644", outside / "vm.raw", f"{inside}/vm.raw"])
    node.write(f"{inside}/vm.ini", bootsector.definition(run, "vm.raw"))


def record(cluster, script, folder, run, form):
    """Runs every step; returns its exit code, standard output and standard error. `run` is a name not used before."""
    n1, outside, inside = cluster.nodes[0], folder / run, f"{MOUNT_POINT}/{run}"
    outside.mkdir()
    if cluster.use_csvfs:
        prepare_vm(n1, outside, inside, run)
    variables = {"RUN": run, "FORM": form, "T": str(outside), "D": inside, "HERE": str(HERE),
                 "LUN": cluster.lun, "SPARE": cluster.instance.lun_url(2)}
    results = []
    for step in script:
        node = cluster.node(step.node)
        done = node.run(["sh", "-c", FUNCTIONS + step.command], check=False, timeout=120,
                        env=node.environment() | variables)
        output = re.sub(r'"\d+:\d+"', '"PID:START"', done.stdout.replace(run, "RUN"))  # a VM without a name
        output = re.sub(r"(backup-\d+)-[0-9a-f]{8}", r"\1-RANDOM", output)  # the checkpoint of a backup
        results.append((done.returncode, output, done.stderr))
    (folder / f"{run}.json").write_text(json.dumps(results, indent=1))  # for whoever looks into a failure
    for node in cluster.nodes if cluster.use_csvfs else []:
        node.signal(node.named(QEMU), signal.SIGKILL)
        wait_until("the VM to close its files", lambda n=node: not n.adm("handle", "list")["handles"], 60)
    return results


def kind(value):
    return "number" if type(value) in (int, float) else type(value).__name__


def json_differences(old, new, varying, path=""):
    key = path.rpartition(".")[2]
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            if name in new:
                yield from json_differences(value, new[name], varying, f"{path}.{name}")
            else:
                yield f"{path}.{name} is missing"
    elif isinstance(old, list) and isinstance(new, list):
        yield from list_differences(old, new, varying, path, key)
    elif (VARYING.fullmatch(key) or path.endswith(varying)) and (None in (old, new) or kind(old) == kind(new)):
        return
    elif old != new or kind(old) != kind(new):
        yield f"{path} was {old!r}, is {new!r}"


def list_differences(old, new, varying, path, key):
    if key in UNORDERED:
        if old and isinstance(old[0], dict) and not (new and old[0].keys() <= new[0].keys()):
            yield f"{path} had items like {old[0]}, has {new[:1]}"
        return
    if key == "checks" or key == "findings" and old and "check" in old[0]:  # a later version may check more
        new = [item for item in new if item["check"] in {each["check"] for each in old}]
    if len(old) != len(new):
        yield f"{path} had {len(old)} items, has {len(new)}: {new}"
        return
    for one, other in zip(old, new):
        yield from json_differences(one, other, varying, path)


def rows(text):
    """The words of each line, with numbers masked and without the columns and fields that hold prose."""
    found, width, table = [], None, False
    for line in text.splitlines():
        words = FIGURE.sub("#", line).split()
        if words and words[0].endswith(":"):
            table, name = False, words[0][:-1].rpartition(".")[2]
            if name in PROSE or name.endswith("_ms") or words[0].startswith(("ms.", "handoff.ms.")):
                words = words[:1] if name in PROSE else []  # a time that was not measured has no line
        elif not table or words[:1] in (["name"], ["resource"], ["inode"]):
            table, width = True, words.index("text") if "text" in words else 1 if words[:1] == ["resource"] else None
        else:
            words = words[:width]
        found += [words] if words else []
    return found


def text_differences(old, new):
    """Each old line must start a new line, in the same order."""
    remaining = iter(rows(new))
    for words in rows(old):
        if not any(line[:len(words)] == words for line in remaining):
            yield f"the line {' '.join(words)!r} is missing or out of order in:\n{new}"
            return


def with_imported_disk_kept(out):
    """Release 0.3.0 said that an imported VM's disks would be lost, but left them. Later releases correct that."""
    if not (disk := re.search(r'("[^"]*/hv/disks/os.vhdx"),\s*', out)):
        return out
    return re.sub(r'(kept"?: )(\[]|none)', lambda kept: f"{kept[1]}[{disk[1]}]", out.replace(disk[0], "", 1))


def differences(step, old, new):
    """What is incompatible in the result `new` of a step that gave `old` before."""
    (old_code, old_out, old_err), (new_code, new_out, new_err) = old, new
    if '"clones"' not in old_out:  # Since release 0.3.0, a new volume has one feature more.
        new_out = re.sub(r'("features": )\[\s*"clones"\s*]', r"\1[]", new_out)
        new_out = new_out.replace('features: ["clones"]', "features: none")
    if " vm delete " in step.command:
        new_out = with_imported_disk_kept(new_out)
    if new_code != old_code:
        yield f"exit code was {old_code}, is {new_code}: {new_err}"
    elif old_out.startswith("{"):
        if new_out.startswith("{"):
            yield from json_differences(json.loads(old_out), json.loads(new_out), step.varying)
        else:
            yield f"printed JSON, now prints {new_out!r}"
    elif not old_out and new_out:
        yield f"printed nothing, now prints {new_out!r}"
    elif " lock dump " in step.command:  # its rows depend on what is cached
        yield from text_differences(*("\n".join(re.findall(r"^(?:resource|inode) .*", out, re.M))
                                      for out in (old_out, new_out)))
    else:
        yield from text_differences(old_out, new_out)
    if old_code and old_err and new_err.partition(":")[0] != old_err.partition(":")[0]:
        yield f"standard error was {old_err!r}, is {new_err!r}"


class Comparison:
    """Records a script under a release, and compares later passes with that. `form` is "--json" or ""."""

    def __init__(self, cluster, script, folder, form="--json"):
        self.cluster, self.script, self.folder, self.form = cluster, script, folder, form
        self.passes, self.problems = 0, []
        self.released = self.run(script)
        wrong = [(step.command, result) for step, result in zip(script, self.released) if result[0] != step.code]
        assert not wrong, "the release does not do what the script says:\n" + "\n".join(map(str, wrong))

    def run(self, script):
        self.passes += 1
        name = f"{'json' if self.form else 'text'}pass{self.passes}"
        return record(self.cluster, script, self.folder, name, self.form)

    def repeat(self, stage, first=None):
        """Runs the script again, or only so many of its first steps."""
        for step, old, new in zip(self.script, self.released, self.run(self.script[:first])):
            self.problems += [f"{stage}: {step.command}: {text}" for text in differences(step, old, new)]

    def assert_compatible(self):
        assert not self.problems, "\n".join(self.problems)
