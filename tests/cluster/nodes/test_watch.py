# SPDX-License-Identifier: GPL-2.0-or-later
"""csvadm top and csvadm metrics on a cluster: lock waits, recoveries, handoffs, outages and permissions."""
import contextlib
import errno
import json
import re
import shutil

import pytest

from agents import Agent, errno_of
from commands import adm, volume
from daemons import kill_program, lockd_pids
from harness import csvfs
from harness.instance import BIN, MOUNT_POINT, ROOT, VOLUME
from harness.wait import wait_until
from metrics import Metrics

CSVADM = BIN / "csvadm"
CONF = "/etc/csvfs/csvfs.conf"
NOBODY, GROUP = "65534", "adm"
WITNESS = "csvfs_cluster_witness_voting"  # Only a cluster with a quorum device has it, as in test_setup.py.


def scrape(node, lint=False):
    return Metrics(node.run([CSVADM, "metrics"]).stdout, lint, mountpoint=MOUNT_POINT)


def scrape_until(node, what, check):
    return wait_until(what, lambda: check(metrics := scrape(node)) and metrics, 60)


def top(node):
    return adm(node, "top", "--interval", "0.1", "--count", "1")


def test_a_vm_its_lock_wait_and_the_names_in_rules_and_manual(cluster, place):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    n2.run(["sh", "-ec", f"""mkdir -p {MOUNT_POINT}/vms/idle; cd {MOUNT_POINT}/vms/idle; truncate -s 1M a.raw
        printf '[vm]\\nname = idle\\nmemory = 32\\n[disk 0]\\npath = a.raw\\n' >idle.ini
        {CSVADM} vm backup --all --to /run/unmounted || rm -r {MOUNT_POINT}/vms"""])  # for the metrics of backups
    with Agent(n2, vm="watched") as vm:
        vm.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
        vm.fill("disk", 3 << 20)
        before = scrape(n2, lint=True)
        labels = {"volume": VOLUME, "vm": "watched", "disk": f"{place}/disk.img"[len(MOUNT_POINT) + 1:]}
        assert before("csvfs_disk_io_bytes_total", op="write", **labels) == 3 << 20
        assert "watched" in [each["name"] for each in top(n2)["vms"]]
        adm(n1, "volume", "freeze", VOLUME, "--timeout", "600")
        try:
            vm.begin("pwrite", "disk", "waits", 0)
            waiting = scrape_until(n2, "the write to wait for a lock", lambda m: m("csvfs_lock_waiters") >= 1 and
                                   m("csvfs_disk_io_pending_requests", op="write", **labels) == 1)
            report = adm(n2, "top", "--interval", "0.3", "--count", "1")
        finally:
            adm(n1, "volume", "thaw", VOLUME)
        vm.finish()
        after = scrape(n2)
    assert waiting.state() == "frozen"
    assert [each["pending"] for each in report["vms"] if each["name"] == "watched"] == [1]
    # The lock was held through top's interval, so the wait cannot be in a bucket below that.
    slow = [m("csvfs_lock_wait_seconds_count") - m("csvfs_lock_wait_seconds_bucket", le="0.25")
            for m in (before, after)]
    assert slow[1] > slow[0] and after("csvfs_lock_wait_seconds_sum") > before("csvfs_lock_wait_seconds_sum") + 0.3
    after.assert_not_behind(before)
    assert after("csvfs_lockd_up") == after("csvfs_cluster_quorate") == 1
    assert after("csvfs_cluster_nodes", state="member") == 3

    rules = (ROOT / "dist/prometheus/csvfs.rules.yml").read_text()
    for name, matchers in re.findall(r"(csvfs_\w+)(?:\{(.*?)\})?", rules):
        assert bool(after.select(name)) != (name == WITNESS), name
        for label, operator, values in re.findall(r'(\w+)(=~|!=|=)"(.*?)"', matchers):
            present = {labels[label] for labels, _ in after.select(name)}
            assert operator == "!=" or set(values.split("|")) <= present, (name, label)
    assert set(re.findall(r"\$labels\.(\w+)", rules)) <= {label for _, labels in after.series for label, _ in labels}
    listed = re.findall(r"^\| `(csvfs_\w+)` \| (\w+) ", (ROOT / "docs/MONITORING.md").read_text(), re.MULTILINE)
    assert set(listed) == set(re.findall(r"# TYPE (\w+) (\w+)", after.text)) | {(WITNESS, "gauge")}


def test_two_handoffs_at_once_both_count_their_blackout(cluster, place):
    n1, n2 = cluster.node("n1"), cluster.node("n2")
    before, handoffs = scrape(n1), {}
    with contextlib.ExitStack() as stack:
        targets = {}
        for name in ("a.img", "b.img"):
            source, target = (stack.enter_context(Agent(node, vm=name)) for node in (n1, n2))
            targets[name] = target
            source.open(name, f"{place}/{name}", "O_RDWR|O_CREAT")
            source.pwrite(name, "last", 0)
            handoffs[name] = adm(n1, "handoff", "prepare", f"{place}/{name}", "--to", "n2")["id"]
            target.open(name, f"{place}/{name}", "O_RDWR")
            assert adm(n1, "handoff", "commit", handoffs[name])["outcome"] == "moved"
        for name, target in targets.items():
            target.pwrite(name, "first", 0)
        blackouts = [wait_until("the blackout", lambda i=ident: adm(n1, "handoff", "status", i)["ms"]["blackout"], 30)
                     for ident in handoffs.values()]
        after = scrape(n1)
        for ident in handoffs.values():
            adm(n1, "handoff", "finish", ident)
    gained = {name: after(f"csvfs_migration_{name}") - before(f"csvfs_migration_{name}")
              for name in ("blackout_seconds_count", "blackout_seconds_sum", "handoff_duration_seconds_count")}
    assert list(gained.values()) == pytest.approx([2, sum(blackouts) / 1000, 2], abs=0.001)


def test_a_lost_path_a_fence_and_its_recovery(cluster, place):
    n1, n2, n3 = cluster.nodes
    before = [scrape(node) for node in (n1, n2)]
    with Agent(n3, vm="victim") as vm:
        vm.open("disk", f"{place}/disk.img", "O_RDWR|O_CREAT")
        vm.fill("disk", 1 << 20)
        cluster.lun_cut("n3")
        vm.begin("pwrite", "disk", "waits", 0)
        cut = scrape_until(n3, "the write to wait for the path",
                           lambda m: m("csvfs_disk_io_pending_requests", op="write", vm="victim") == 1)
        assert cut("csvfs_volume_free_bytes") > 0
        assert [each["pending"] for each in top(n3)["vms"] if each["name"] == "victim"] == [1]
        cluster.lun_heal("n3")
        vm.finish()
        adm(n1, "node", "fence", "n3", "--yes")
        scrape_until(n3, "n3 to be fenced", lambda m: m.state() == "fenced")
        assert errno_of(vm.pwrite, "disk", "refused", 0) == errno.EIO
        fenced = scrape(n3, lint=True)
    assert fenced("csvfs_disk_io_errors_total", op="write", vm="victim") == 1
    fenced.assert_not_behind(cut)
    after = [scrape(node) for node in (n1, n2)]
    gained = [new("csvfs_recoveries_total") - old("csvfs_recoveries_total") for old, new in zip(before, after)]
    assert sorted(gained) == [0, 1]
    who = gained.index(1)
    seconds = [m[who]("csvfs_recovery_step_duration_seconds_sum", step="replay") for m in (before, after)]
    replay_ms = volume(cluster.nodes[who])["recovery"]["replay_ms"]
    assert seconds[1] - seconds[0] == pytest.approx(replay_ms / 1000, abs=1e-5)
    assert sum(m("csvfs_recovery_step_duration_seconds_count", step="fence") for m in after) > \
        sum(m("csvfs_recovery_step_duration_seconds_count", step="fence") for m in before)
    adm(n3, "node", "rejoin")
    assert scrape(n3).state() == "online"


def test_without_csvlockd_and_only_for_root_and_the_group(cluster):
    node = cluster.node("n3")
    shutil.copy(CSVADM, node.path("/run/csvadm"))  # the checkout may be closed to other users

    def as_nobody(groups, *words):
        return node.run(["setpriv", "--reuid", NOBODY, "--regid", NOBODY, groups, "/run/csvadm", *words], check=False)

    def assert_only_the_group_reads(state):
        done = as_nobody(f"--groups={GROUP}", "metrics")
        metrics = Metrics(done.stdout, lint=False, mountpoint=MOUNT_POINT)
        assert (metrics.state(), metrics("csvfs_volume_statistics_available")) == (state, 1)
        assert json.loads(as_nobody(f"--groups={GROUP}", "top", "--json", "-i", "0.1", "-n", "1").stdout)["volumes"]
        assert_refused("--clear-groups")
        return metrics

    def assert_refused(groups):
        for command in ("metrics", "top"):
            done = as_nobody(groups, command)
            assert (done.returncode, done.stdout) == (1, "") and "permission denied" in done.stderr

    def stop_lockd():
        pids = lockd_pids(node)
        kill_program(node, "csvlockd")
        wait_until("csvlockd to end", lambda: not set(pids) & set(node.named("csvlockd")), 30)

    assert_refused(f"--groups={GROUP}")
    before = scrape(node)
    node.run(["install", "-D", "-m", "644", "/dev/stdin", CONF], input=f"[node]\ngroup = {GROUP}\n")
    try:
        stop_lockd()
        csvfs.begin_lockd(node)
        csvfs.wait_lockd(node)
        csvfs.wait_online(node)
        assert assert_only_the_group_reads("online")("csvfs_migration_blackout_seconds_count") == 0
        stop_lockd()
        scrape_until(node, "csvfs to miss csvlockd", lambda m: m.state() == "paused")
        down = assert_only_the_group_reads("paused")
    finally:
        node.remove_file(CONF)
        cluster.kill("n3")  # the others may have given it up meanwhile
    assert (down("csvfs_lockd_up"), down("csvfs_cluster_quorate")) == (0, None)
    down.assert_not_behind(before)
