# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads and changes Pacemaker's configuration and state, the CIB, with its command-line tools.

Where a resource runs or would run is always asked of Pacemaker's own scheduler, and never worked out here.
"""
import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree
from xml.etree.ElementTree import Element

from . import programs
from .programs import HaError

SAVED = Path("/var/lib/pacemaker/cib/cib.xml")
SETTLE_S = 60
POLL_S = 0.05
NOT_CONNECTED = 102  # the exit status of Pacemaker's tools
PENDING = "-1"       # op-status of an action that has not ended


def value(parent: Element, path: str, name: str, default: str = "") -> str:
    pair = parent.find(f"{path}/nvpair[@name='{name}']")
    return default if pair is None else pair.get("value", default)


def is_true(text: str) -> bool:
    return text.lower() in ("true", "yes", "on", "y", "1")


@dataclass
class Vm:
    """A resource of ocf:csvfs:vm. wanted: Pacemaker is to keep it running."""
    id: str
    name: str
    definition: str
    wanted: bool


@dataclass
class Cib:
    """The CIB at one moment."""
    xml: Element

    def primitives(self) -> list[Element]:
        return self.xml.findall("configuration/resources//primitive")

    def has_resource(self, resource: str) -> bool:
        return any(each.get("id") == resource for each in self.primitives())

    def of_agent(self, kind: str) -> list[Element]:
        return [each for each in self.primitives() if (each.get("provider"), each.get("type")) == ("csvfs", kind)]

    def fence_agents(self) -> set[str]:
        return {each.attrib["type"] for each in self.primitives() if each.get("class") == "stonith"}

    def vms(self) -> dict[str, Vm]:
        found = [Vm(each.attrib["id"], value(each, "instance_attributes", "name"),
                    value(each, "instance_attributes", "definition"),
                    value(each, "meta_attributes", "target-role").lower() != "stopped") for each in self.of_agent("vm")]
        return {vm.name: vm for vm in sorted(found, key=lambda vm: vm.name)}

    def option(self, name: str, default: str) -> str:
        return value(self.xml, "configuration/crm_config/cluster_property_set", name, default)

    def online(self) -> dict[str, Element]:
        """The state of each node that runs Pacemaker. Later versions have a time in `crmd`, and 0 for offline."""
        return {node.get("uname", ""): node for node in self.xml.findall("status/node_state")
                if node.get("join") == "member" and node.get("crmd") not in ("offline", "0")}

    def pending(self) -> list[str]:
        """Members of corosync that do not run Pacemaker. It starts a resource only after a probe on every member."""
        return [node.get("uname") or node.attrib["id"] for node in self.xml.findall("status/node_state")
                if node.get("in_ccm", "false") not in ("false", "0") and node.get("uname") not in self.online()]

    def attributes(self, node: str) -> dict[str, str]:
        state = self.online().get(node)
        pairs = [] if state is None else state.findall("transient_attributes//nvpair")
        return {pair.attrib["name"]: pair.get("value", "") for pair in pairs}

    def has_failed(self, resource: str, node: str) -> bool:
        return any(name.startswith(f"fail-count-{resource}#") and count not in ("", "0")
                   for name, count in self.attributes(node).items())

    def history(self, resource: str) -> list[Element]:
        """The resource's actions on the nodes that are online."""
        return [action for node in self.online().values()
                for action in node.findall(f"lrm//lrm_resource[@id='{resource}']/lrm_rsc_op")]

    def migration_op(self, resource: str) -> Element | None:
        return self.xml.find(f"configuration/resources//primitive[@id='{resource}']/operations/op[@name='migrate_to']")

    def blocked_on(self, resource: str) -> str | None:
        """The node on which Pacemaker leaves the VM alone, because its migration could not finish."""
        op = self.migration_op(resource)
        if op is None or op.get("on-fail") != "block":
            return None
        path = f"lrm//lrm_resource[@id='{resource}']/lrm_rsc_op[@operation='migrate_to']"
        return next((name for name, node in self.online().items() for action in node.findall(path)
                     if action.get("op-status") != PENDING and action.get("rc-code") != "0"), None)

    def under_way(self, resource: str) -> set[str]:
        """The actions that have not ended, without recurring monitors.

        If the first run of such a monitor fails, Pacemaker 2.1.5 keeps it as pending for ever.
        """
        return {action.attrib["operation"] for action in self.history(resource)
                if action.get("op-status") == PENDING and action.get("interval") == "0"}


class Pacemaker:
    """The running Pacemaker, or with `file` a copy of its CIB."""

    def __init__(self, file: Path | None = None) -> None:
        self.env = {"CIB_file": str(file)} if file else {}

    def tool(self, *words: str, text: str = "") -> str:
        done = programs.run(words, text, env=self.env)
        if done.returncode == NOT_CONNECTED:
            raise HaError("nocluster", "Pacemaker does not run on this node",
                          "run systemctl enable --now pacemaker on every node")
        if done.returncode:
            raise HaError("io", f"{words[0]} failed: {programs.complaint(done)}", "see Pacemaker's log")
        return done.stdout

    def read(self) -> Cib:
        return Cib(ElementTree.fromstring(self.tool("cibadmin", "--query")))

    def merge(self, configuration: Element) -> None:
        """Adds or updates all elements in one step."""
        self.tool("cibadmin", "--modify", "--allow-create", "--scope", "configuration", "--xml-pipe",
                  text=ElementTree.tostring(configuration, "unicode"))

    def delete(self, xpath: str) -> None:
        """Deletes all matches in one step. There may be none."""
        self.tool("cibadmin", "--delete-all", "--force", "--xpath", xpath)

    def set_wanted(self, vm: Vm, wanted: bool) -> None:
        if vm.wanted != wanted:
            self.tool("crm_resource", "--resource", vm.id, "--meta", "--set-parameter", "target-role",
                      "--parameter-value", "Started" if wanted else "Stopped")

    def set_blocking(self, cib: Cib, resource: str, block: bool) -> None:
        """Sets on-fail of the resource's migrate_to."""
        op = cib.migration_op(resource)
        if op is not None and (op.get("on-fail") == "block") != block:
            change = Element("op", {"id": op.attrib["id"], "on-fail": "block" if block else "restart"})
            self.tool("cibadmin", "--modify", "--xml-pipe", text=ElementTree.tostring(change, "unicode"))

    def count_failed_migration(self, resource: str, node: str) -> None:
        """Pacemaker 2.1.5 does not count it. Without a count, a failure expires 60 s after its action began, in spite
        of on-fail, and a long migration would be repeated without a break.
        """
        values = {f"last-failure-{resource}#migrate_to_0": str(int(time.time())),
                  f"fail-count-{resource}#migrate_to_0": "1"}
        for name, text in values.items():
            self.tool("attrd_updater", "--name", name, "--update", text)
        self.wait("recorded the failure", lambda cib: values.items() <= cib.attributes(node).items())

    def resources(self) -> dict[str, Element]:
        """crm_mon's view of each resource."""
        status = ElementTree.fromstring(self.tool("crm_mon", "--output-as=xml", "--inactive", "--exclude=fencing"))
        return {each.attrib["id"]: each for each in status.findall("resources//resource")}

    def nodes_of(self, resource: str) -> list[str]:
        found = self.resources().get(resource)
        return [] if found is None else [node.attrib["name"] for node in found.findall("node")]

    def wait(self, what: str, check: Callable[[Cib], bool]) -> Cib:
        """A check may run the scheduler, so it is repeated only when the CIB has changed."""
        deadline, checked = time.monotonic() + SETTLE_S, ""
        while True:
            text = self.tool("cibadmin", "--query")
            if text != checked and check(cib := Cib(ElementTree.fromstring(text))):
                return cib
            checked = text
            if time.monotonic() > deadline:
                raise HaError("timeout", f"Pacemaker has not {what} after {SETTLE_S} s", "see crm_mon -1")
            time.sleep(POLL_S)

    def settle(self, resource: str) -> Cib:
        """Waits until Pacemaker neither runs nor plans an action of the resource."""
        return self.wait(f"finished its work on {resource}", lambda cib: is_idle(cib, resource))


@contextlib.contextmanager
def copy_of(cib: Cib) -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="csv-ha-") as directory:
        file = Path(directory) / "cib.xml"
        ElementTree.ElementTree(cib.xml).write(file, encoding="utf-8")
        yield file


def is_idle(cib: Cib, resource: str) -> bool:
    if cib.under_way(resource):
        return False
    with copy_of(cib) as file:
        graph = file.with_name("graph.xml")
        Pacemaker().tool("crm_simulate", "--xml-file", str(file), "--run", "--quiet", "--save-graph", str(graph))
        return ElementTree.parse(graph).find(f"synapse/action_set/rsc_op/primitive[@id='{resource}']") is None


def predict(cib: Cib, resource: str, change: Callable[[Pacemaker], None]) -> list[str]:
    """The nodes on which the resource would run after a change."""
    with copy_of(cib) as file:
        change(Pacemaker(file))
        after = file.with_name("after.xml")
        Pacemaker().tool("crm_simulate", "--xml-file", str(file), "--simulate", "--quiet", "--save-output", str(after))
        return Pacemaker(after).nodes_of(resource)


def saved_cib() -> Cib:
    """What a Pacemaker that does not run has left on this node. It may be out of date."""
    try:
        return Cib(ElementTree.parse(SAVED).getroot())
    except (OSError, ElementTree.ParseError):
        return Cib(Element("cib"))
