# SPDX-License-Identifier: GPL-2.0-or-later
"""The XML that csvfs puts into Pacemaker's configuration.

A VM's resource is csvfs-vm-NAME. Every other id is csvfs.PART.NAME, so that no two VMs can need the same id.
"""
from collections.abc import Mapping
from xml.etree.ElementTree import Element, SubElement

from . import node_agent, vm_agent

FENCE, NODE = "csvfs-fence", "csvfs-node"
PREFERENCE, DESTINATION = "csvfs.prefer.", "csvfs.destination."
# Pacemaker starts nothing on a node with a negative score. Stickiness outweighs the penalty, so a VM that runs is not
# moved when its node is drained. It also outweighs the scores of paths, and that of a migration's destination.
PENALTY, DESTINATION_SCORE, STICKINESS = "-1000", "10000", "100000"
RETRY = {"failure-timeout": "60s"}


def add_values(parent: Element, tag: str, owner: str, values: Mapping[str, str]) -> None:
    values_element = SubElement(parent, tag, id=f"csvfs.{tag}.{owner}")
    for name, value in values.items():
        SubElement(values_element, "nvpair", id=f"csvfs.{name}.{owner}", name=name, value=value)


def add_primitive(parent: Element, resource: str, kind: str, operations: Mapping[str, Mapping[str, str]]) -> Element:
    primitive = SubElement(parent, "primitive", {"id": resource, "class": "ocf", "provider": "csvfs", "type": kind})
    section = SubElement(primitive, "operations")
    for name, times in operations.items():
        SubElement(section, "op", {"id": f"csvfs.{name}.{resource}", "name": name, "interval": "0s", **times})
    return primitive


def new_configuration() -> tuple[Element, Element, Element]:
    """An empty change, and its sections for resources and for constraints."""
    top = Element("configuration")
    return top, SubElement(top, "resources"), SubElement(top, "constraints")


def add_fence(section: Element) -> None:
    primitive = SubElement(section, "primitive", {"id": FENCE, "class": "stonith", "type": "fence_csvfs"})
    add_values(primitive, "instance_attributes", FENCE, {"pcmk_reboot_action": "off"})
    add_values(primitive, "meta_attributes", FENCE, RETRY)


def add_node(section: Element) -> None:
    clone = SubElement(section, "clone", id=f"{NODE}-clone")
    add_values(add_primitive(clone, NODE, "node", node_agent.OPERATIONS), "meta_attributes", NODE, RETRY)


def vm_id(name: str) -> str:
    return vm_agent.ID_PREFIX + name


def add_vm(section: Element, name: str, definition: str, runs: bool) -> None:
    """After three failures, or one failed start, the VM leaves a node until a minute has passed without one."""
    resource = vm_id(name)
    primitive = add_primitive(section, resource, "vm", vm_agent.OPERATIONS)
    add_values(primitive, "instance_attributes", resource, {"name": name, "definition": definition})
    add_values(primitive, "meta_attributes", resource, {
        "target-role": "Started" if runs else "Stopped", "allow-migrate": "true", "resource-stickiness": STICKINESS,
        "migration-threshold": "3", **RETRY})


def add_volume_rules(section: Element, resource: str, uuid: str) -> None:
    attribute = node_agent.ATTRIBUTE_PREFIX + uuid
    location = SubElement(section, "rsc_location", id=f"csvfs.volume.{resource}", rsc=resource)
    rule = SubElement(location, "rule", {"id": f"csvfs.rule.{resource}", "score": PENALTY, "boolean-op": "or"})
    SubElement(rule, "expression", id=f"csvfs.unmounted.{resource}", attribute=attribute, operation="not_defined")
    SubElement(rule, "expression", id=f"csvfs.not-ready.{resource}", attribute=attribute, operation="ne",
               value=node_agent.READY)
    score = node_agent.SCORE_PREFIX + uuid
    location = SubElement(section, "rsc_location", id=f"csvfs.path.{resource}", rsc=resource)
    rule = SubElement(location, "rule", {"id": f"csvfs.path-rule.{resource}", "score-attribute": score})
    SubElement(rule, "expression", id=f"csvfs.has-path.{resource}", attribute=score, operation="defined")


def preference(resource: str, node: str, kind: str = PREFERENCE) -> Element:
    """A change that puts the resource on that node, or with DESTINATION keeps its migration going there."""
    top, _, constraints = new_configuration()
    SubElement(constraints, "rsc_location", id=kind + resource, rsc=resource, node=node,
               score=DESTINATION_SCORE if kind == DESTINATION else "INFINITY")
    return top


def preference_xpath(resource: str, kind: str = PREFERENCE) -> str:
    return f"//constraints/rsc_location[@id='{kind}{resource}']"
