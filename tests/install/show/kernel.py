# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps on the kernel's stack: cluster init --lock dlm and volume add --open-iscsi, with CHAP and two portals."""
import dataclasses
import json
import re

import guide
from harness import wait_until
from harness.instance import ROOT
from vm import bootsector

from . import checks, guest, steps
from .site import IQN, MOUNT, PATIENCE_S, PORTAL, SECOND_PORTAL, Host, Site

URL = f"'iscsi://{PORTAL},{SECOND_PORTAL}/{IQN}/1?chap=san'"
OLD_SECRET, SECRET, TARGET_SECRET = "the-first-secret", "a=long#secret", "another-long-secret"
CHAP = f"user = hypervisors\nsecret = {SECRET}\ntarget_user = array\ntarget_secret = {TARGET_SECRET}\n"
SPY = '#!/bin/sh\necho "$*" >>/root/iscsiadm.log\nexec /usr/sbin/iscsiadm "$@"\n'
# All that volume add --open-iscsi may change. Multipath's list of WWIDs gets its comments at the first use.
STORAGE = """cd /; find etc/iscsi/nodes var/lib/iscsi/nodes etc/multipath/conf.d etc/multipath.conf etc/csvfs/chap \
    etc/fstab var/lib/csvfs/open-iscsi.json -type f 2>/dev/null | sort | xargs grep -v '^#' /dev/null
    grep -s ^/ etc/multipath/wwids; ls -d sys/class/iscsi_session/* sys/block/dm-* 2>/dev/null; true"""
CLUSTER = "cat /etc/corosync/corosync.conf /etc/dlm/dlm.conf /etc/csvfs/csvfs.conf 2>&1 || true"


def put(node: Host, path: str, text: str, mode: str = "600") -> None:
    node.run(["install", "-D", "-m", mode, "/dev/stdin", path], input=text)


def refused(node: Host, command: str, *parts: str) -> None:
    """The command fails with these words, and leaves the node as it was. It has no terminal on which to ask."""
    before = node.ask(f"{CLUSTER}; {STORAGE}")
    said = node.type(f"! {command} </dev/null")
    after = node.ask(f"{CLUSTER}; {STORAGE}")
    node.transcript.check(f"the error says: {', '.join(parts)}", all(part in said for part in parts), said)
    node.transcript.check(f"{node.name} is unchanged", after == before, f"{before}\n-- and then --\n{after}")


def take_apart(site: Site, lock: str) -> None:
    """Take all nodes out of the cluster, and empty the LUN"""
    for node in reversed(site.nodes):
        node.type(f"csvadm volume remove {MOUNT} && csvadm cluster leave && rm -f /var/log/csvfs/vm/*")
    site.target.stop()
    site.target.erase(1)
    site.target.start()


def require_chap(site: Site) -> None:
    for user, secret, *outgoing in (("hypervisors", OLD_SECRET), ("array", TARGET_SECRET, "--outgoing")):
        site.target.tgtadm(["--op", "new", "--mode", "account", "--user", user, "--password", secret])
        site.target.admin("bind", "account", "--user", user, *outgoing)
    put(site.node("n1"), "/etc/csvfs/chap/san", CHAP.replace(SECRET, OLD_SECRET))


def follow_guide(site: Site, nodes: list[str], first: str, last: str) -> None:
    """The guide's blocks from the one with the text `first` to that with `last`, with CHAP in each URL."""
    blocks = guide.blocks(steps.INSTALL, nodes, {"dlm"})
    begin, end = (next(place for place, block in enumerate(blocks) if part in block.text) for part in (first, last))
    steps.follow(site, [dataclasses.replace(block, text=re.sub(r"iscsi://\S+", r"'\g<0>?chap=san'", block.text))
                        for block in blocks[begin:end + 1] if block.nodes])


def install_packages(site: Site, lock: str) -> None:
    """Install the packages. Without them, the options are refused"""
    n1 = site.node("n1")
    bootsector.rests = True
    steps.upload(site)
    site.at_once(site.nodes, lambda node: node.type("command -v csvadm || apt install -y ./csvfs_*.deb"))
    refused(n1, "csvadm cluster init hv --lock dlm --address 10.0.2.1", "apt install dlm-controld")
    refused(n1, f"csvadm volume add {URL} {MOUNT} --open-iscsi", "apt install open-iscsi")
    follow_guide(site, ["n1", "n2"], "dlm-controld", "dlm-controld")
    site.at_once(site.nodes, lambda node: put(node, "/usr/local/sbin/iscsiadm", SPY, "755"))


def set_up(site: Site, lock: str) -> None:
    """Follow docs/INSTALL.md for the kernel's stack on n1 and n2"""
    require_chap(site)
    follow_guide(site, ["n1", "n2"], "--lock dlm", "csvadm migrate")


def join_later(site: Site, lock: str) -> None:
    """n3 joins, and gets the DLM and the volume"""
    n3 = site.node("n3")
    refused(n3, "csvadm cluster join 10.0.2.1", "apt install dlm-controld")
    follow_guide(site, ["n3"], "dlm-controld", "cluster join")


def faults_of(node: Host) -> list[str]:
    """What csvadm doctor says against the logins."""
    findings = json.loads(node.run(["csvadm", "--json", "doctor"], check=False, timeout=PATIENCE_S).stdout)["findings"]
    return [finding["check"] for finding in findings
            if re.fullmatch("iscsi-(record|session|account)", finding["check"])]


def change_secret(site: Site, lock: str) -> None:
    """Change the CHAP secret while web1 writes on n2, and then break that node's connections"""
    n1, n2, _ = site.nodes
    add = f"csvadm volume add {URL} {MOUNT} --open-iscsi"
    site.at_once([n1, n2], lambda node: put(node, "/etc/csvfs/chap/san", CHAP))  # n3's copy follows n1's file.
    site.transcript.check("doctor finds both old records", faults_of(n2) == ["iscsi-record"] * 2)
    sessions = n1.ask("iscsiadm -m session")
    said = n1.type(f"echo y | script -qc \"{add} --local\" /dev/null")
    site.transcript.check("before the target has the secret, the sessions stay",
                          "the old session stays" in said and n1.ask("iscsiadm -m session") == sessions, said)
    site.transcript.check("doctor finds that session", faults_of(n1) == ["iscsi-account", "iscsi-record"])
    site.target.admin("unbind", "account", "--user", "hypervisors")
    site.target.tgtadm(["--op", "delete", "--mode", "account", "--user", "hypervisors"])
    site.target.tgtadm(["--op", "new", "--mode", "account", "--user", "hypervisors", "--password", SECRET])
    site.target.admin("bind", "account", "--user", "hypervisors")
    said = n2.type(f"echo y | script -qec \"{add} --local\" /dev/null")
    site.transcript.check("one question covers both portals", said.count("Continue?") == 1, said)
    n1.type(f"{add} --yes")
    site.transcript.check("doctor is content", not any(site.at_once(site.nodes, faults_of)))
    guest.check_writes(n2, "web1")
    n2.type("ss -Htn --kill state established dport :3260")
    guest.check_writes(n2, "web1")
    checks.wait_online(n2)


def has_stack(node: Host) -> None:
    checks.healthy(node, "dlm")
    lun = node.csvadm("status")["volumes"][0]["lun"]
    table = wait_until(f"both paths on {node.name}", lambda: re.fullmatch(
        r".* multipath .* 8:\d+ .* 8:\d+ .*", node.ask(f"dmsetup table {lun}")), PATIENCE_S, every=2)[0]
    node.transcript.check(f"{node.name} has two paths, and does not queue without one", "queue_if" not in table, table)
    users = node.ask("cd /sys/class/iscsi_session && cat */username */username_in").split()
    node.transcript.check("both sessions use mutual CHAP", users == ["hypervisors"] * 2 + ["array"] * 2, users)
    calls = node.ask("cat /root/iscsiadm.log; journalctl -q")
    node.transcript.check("no command line and no log has a secret",
                          "--login" in calls and SECRET not in calls and TARGET_SECRET not in calls)
    readable = node.ask(f"grep -rlF '{SECRET}' /etc /var/lib/csvfs /var/lib/iscsi | xargs stat -c %a | sort -u")
    node.transcript.check("only root can read the files with the secret", readable == "600", readable)


def inspect_stack(site: Site, lock: str) -> None:
    """Check the DLM and the logins"""
    steps.inspect(site, "dlm")
    site.at_once(site.nodes, has_stack)
    n2 = site.node("n2")
    n2.type("csvadm doctor")
    before = n2.ask(f"{CLUSTER}; {STORAGE}; pgrep -x dlm_controld")
    n2.type(f"csvadm cluster init --lock dlm && csvadm volume add {URL} {MOUNT} --open-iscsi")
    site.transcript.check("both commands can be run again",
                          n2.ask(f"{CLUSTER}; {STORAGE}; pgrep -x dlm_controld") == before)


def reboot_stack(site: Site, lock: str) -> None:
    """Reboot n2 while web1 runs there"""
    steps.reboot(site, "dlm")
    has_stack(site.node("n2"))


def boot_without_portal(site: Site, lock: str) -> None:
    """Reboot n3 while the first portal does not answer logins, and while it has a ring of its own"""
    n3 = site.node("n3")
    site.target.run(["nft", "-f", "-"], input="table inet silent { chain in { type filter hook input priority 0;"
                    f" ip daddr {PORTAL} tcp flags syn drop; }}; }}\n")
    try:
        n3.popen(["systemctl", "reboot"]).wait()
        n3.wait_off()
        site.net_cut("n3")
        site.power_on([n3])
        n3.ask("until pgrep -f '^[^ ]*csv-dlm-space csv'; do sleep 1; done")
        n3.type("dlm_tool ls")
        site.net_heal("n3")
        checks.mounts_by_itself(n3)
        for node in site.nodes:
            node.type(f"timeout 60 sh -c 'hostname >>{MOUNT}/writers'")
        n3.type("journalctl -b -o short-monotonic -u open-iscsi -u csv-vol1.mount _PID=1 | cat")
        site.transcript.check("doctor finds the missing session", faults_of(n3) == ["iscsi-session"])
    finally:
        site.target.run(["nft", "delete", "table", "inet", "silent"])
    wait_until("open-iscsi.service to recover", lambda: n3.ask("systemctl is-active open-iscsi || true") == "active",
               PATIENCE_S, every=3)
    has_stack(n3)


def leave(site: Site, lock: str) -> None:
    """n3 removes the volume and leaves"""
    n1, _, n3 = site.nodes
    before = checks.recoveries(n1)
    n3.type(f"csvadm volume remove {MOUNT} && csvadm cluster leave")
    left = n3.ask(STORAGE)
    site.transcript.check("nothing of the login is left", left == "etc/fstab:/dev/vda / ext4 defaults 0 0", left)
    dlm = n3.ask("cat /etc/dlm/dlm.conf 2>/dev/null; systemctl is-active dlm; systemctl is-enabled dlm; true").split()
    site.transcript.check("the DLM is off", dlm == ["inactive", "disabled"], dlm)
    n1.type(f"echo left >{MOUNT}/note && sync {MOUNT}/note")
    site.transcript.check("no node had to recover it", checks.recoveries(n1) == before)


def keep_own_settings(site: Site, lock: str) -> None:
    """n3 returns with settings of its administrator"""
    n3 = site.node("n3")
    join, add = "csvadm cluster join 10.0.2.1", f"csvadm volume add {URL} {MOUNT} --open-iscsi --local"
    put(n3, "/etc/dlm/dlm.conf", "fence_all /usr/sbin/dlm_stonith\n", "644")
    refused(n3, join, "fence_all /usr/sbin/dlm_stonith")
    put(n3, "/etc/dlm/dlm.conf", "log_debug=1\n", "644")
    put(n3, "/etc/csvfs/chap/san", CHAP.replace(SECRET, "a-wrong-secret"))
    refused(n3, add, "has refused the login")
    put(n3, "/etc/csvfs/chap/san", CHAP)
    put(n3, "/etc/multipath.conf", "overrides {\n no_path_retry queue\n}\n", "644")
    refused(n3, add, "/etc/multipath.conf", "--yes")
    n3.type(f"iscsiadm -m node -T {IQN} -p {PORTAL},1 -o new")
    refused(n3, add, "replacement_timeout", "--yes")
    wwid = site.node("n1").ask("grep ^/ /etc/multipath/wwids").strip("/")
    n3.type(f"multipath -a {wwid}")
    own = n3.ask(STORAGE)
    n3.type(f"{join} --yes")
    has_stack(n3)
    site.transcript.check("dlm.conf has kept its line", "log_debug=1" in n3.ask("cat /etc/dlm/dlm.conf"))
    n3.type(f"csvadm volume remove {MOUNT}")
    site.transcript.check("the administrator's settings are back", n3.ask(STORAGE) == own, n3.ask(STORAGE))
    n3.type(f"multipath -w {wwid}")
    n3.type(f"csvadm volume add 'iscsi://{SECOND_PORTAL}/{IQN}/1?chap=san' {MOUNT} --open-iscsi --local")
    lun = n3.csvadm("status")["volumes"][0]["lun"]
    timeout = n3.ask("cat /sys/class/iscsi_session/*/recovery_tmo")
    site.transcript.check("one portal gives a plain disk with a timeout of 30 s", "/wwn-" in lun and timeout == "30",
                          (lun, timeout))


def restart_by_pacemaker(site: Site, lock: str) -> None:
    """Follow docs/HA.md, and cut the power of the VM's node"""
    n1, *others = site.nodes
    install, enable = guide.blocks(ROOT / "docs" / "HA.md", [node.name for node in site.nodes], set())[:2]
    steps.follow(site, [install])
    wait_until("Pacemaker to see all nodes", lambda: "Online: [ n1 n2 n3 ]" in n1.ask("crm_mon -1 || true"),
               PATIENCE_S, every=5)
    # A guest would take most of an emulated processor, and Pacemaker slows down on a busy node.
    steps.follow(site, [enable])
    n1.type("rm -f /var/log/csvfs/vm/web1.log && csvadm vm start web1")
    guest.check_writes(n1, "web1")
    boots = [boots_on(node) for node in others]
    n1.type(f"echo flushed >{MOUNT}/note && sync {MOUNT}/note")
    n1.kill()
    site.transcript.write("n1 is off.")
    heir = wait_until("Pacemaker to restart web1",
                      lambda: next((node for node, old in zip(others, boots) if boots_on(node) > old), None),
                      PATIENCE_S, every=5)
    wait_until("web1 to write", lambda: "\nR 20 " in guest.serial_log(heir, "web1").rpartition("BOOT")[2], PATIENCE_S,
               every=2)
    site.transcript.check(f"web1 writes on {heir.name}, which reads what n1 had flushed",
                          heir.ask(f"cat {MOUNT}/note") == "flushed")
    history = heir.type("stonith_admin --history n1")
    site.transcript.check("Pacemaker has fenced n1", re.search("succe|was able", history), history)
    site.at_once(others, lambda node: checks.healthy(node, "dlm"))


def remove_dead_node(site: Site, lock: str) -> None:
    """Remove n1, and switch the others to lock=cpg"""
    _, n2, n3 = site.nodes
    heir = site.node(n2.csvadm("vm", "list")["vms"][0]["node"])
    heir.type("csvadm vm ha disable web1 && csvadm vm stop web1 --force")
    site.at_once([n2, n3], lambda node: node.type("systemctl disable --now pacemaker"))
    n2.type(f"csvadm cluster remove n1 && echo removed >{MOUNT}/note")
    site.at_once([n2, n3], lambda node: checks.healthy(node, "dlm"))
    refused(n2, "csvadm cluster init --lock cpg", f"csvadm umount {MOUNT}")
    for command in (f"umount {MOUNT}", "csvadm cluster init --lock cpg", f"mount {MOUNT}"):
        for node in (n2, n3):
            node.type(command)
    site.at_once([n2, n3], lambda node: checks.healthy(node, "cpg"))
    site.transcript.check("n3 reads what n2 has written", n3.ask(f"cat {MOUNT}/note") == "removed")


def boots_on(node: Host) -> int:
    return node.ask("cat /var/log/csvfs/vm/web1.log 2>/dev/null || true").count("BOOT")


STEPS = [install_packages, set_up, join_later, change_secret, inspect_stack, reboot_stack, boot_without_portal,
         leave, keep_own_settings, restart_by_pacemaker, remove_dead_node]
