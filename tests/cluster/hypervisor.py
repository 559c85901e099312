# SPDX-License-Identifier: GPL-2.0-or-later
"""Writes the configuration of a VM as Hyper-V would, from its keys."""
import base64
import struct
import uuid
import zlib
from xml.etree import ElementTree

VM_ID = "11111111-2222-4333-8444-555555555555"
BIOS = "_ac6b8dc1-3257-4a70-b1b2-a9c9215659ad_"
IDE = "_83f8638b-8dca-4152-9eda-2ca8b33039b4_"
SCSI, CHANNEL = "_aa000000-0000-4000-8000-000000000001_", uuid.UUID("cc000000-0000-4000-8000-000000000001")
PAGE = 4096


def drive(controller, number, path):
    place = f"{controller}/controller0/drive{number}"
    return {f"{place}/pathname": path, f"{place}/type": "ISO" if path.endswith(".iso") else "VHD"}


def machine(name, generation=1, drives=None, switches=(), memory=32):
    """The keys below /configuration. Generation 1 has its first two drives on IDE."""
    keys = {"properties/name": name, "properties/subtype": generation - 1, "properties/type_id": "Virtual Machines",
            "settings/memory/bank/size": memory, "settings/processors/count": 1,
            f"{BIOS}/bios_guid": f"{{{uuid.uuid5(uuid.NAMESPACE_OID, name)}}}".upper(),
            f"{BIOS}/boot/device0": "Optical", f"{BIOS}/boot/device1": "HardDrive",
            f"{SCSI}/ChannelInstanceGuid": f"{{{CHANNEL}}}"}
    for number, path in enumerate([f"D:\\VMs\\{name}\\Virtual Hard Disks\\{name}.vhdx"] if drives is None else drives):
        keys |= drive(IDE if generation == 1 and number < 2 else SCSI, number, path)
    for number, switch in enumerate(switches):
        card = f"_bb000000-0000-4000-8000-00000000000{number}_"
        keys |= {f"{card}/MacAddress": f"00-15-5D-0A-0B-0{number}", f"{card}/Connection/AltSwitchName": switch}
    return keys


def as_xml(keys):
    root = ElementTree.Element("configuration")
    for path, value in keys.items():
        at = root
        for name in path.split("/"):
            found = [child for child in at if child.tag == name]
            at = found[0] if found else ElementTree.SubElement(at, name)
        at.set("type", {bool: "bool", int: "integer", str: "string", bytes: "bytes"}[type(value)])
        at.text = base64.b64encode(value).decode() if isinstance(value, bytes) else str(value)
    return ElementTree.tostring(root, encoding="UTF-16")


def sealed(data, at):
    return data[:at] + struct.pack("<I", zlib.crc32(data)) + data[at + 4:]


def encoded(value):
    if value is None:
        return 9, bytes(12)
    if isinstance(value, int):
        return (8, struct.pack("<i", value)) if isinstance(value, bool) else (3, struct.pack("<q", value))
    data = value if isinstance(value, bytes) else value.encode("utf-16-le")
    return 7 if isinstance(value, bytes) else 6, struct.pack("<I", len(data)) + data


def as_store(keys, top="configuration/", spoil=lambda entry: entry):
    """spoil changes an entry before it gets its checksum."""
    tables, places = [b""], {"": (0, 0)}

    def add(path, value):
        parent, _, name = path.rpartition("/")
        if parent not in places:
            add(parent, None)
        kind, data = encoded(value)
        rest = name.encode() + b"\0" + data
        if 10 + len(tables[-1]) + 21 + len(rest) > PAGE - 22:
            tables.append(b"")
        places[path] = len(tables), 10 + len(tables[-1])
        tables[-1] += sealed(spoil(struct.pack("<BBIHIIIB", kind, 0, 21 + len(rest), *places[parent], 0, 1,
                                               len(name.encode()) + 1) + rest), 12)

    for key, each in keys.items():
        add(top + key, each)
    pages, objects = [], b""
    for index, table in enumerate(tables, 1):
        free = struct.pack("<BBI", 1, 0, PAGE - 10 - len(table))
        pages.append(sealed(struct.pack("<HHHI", 2, index, 1, 0), 6) + table + free)
        objects += sealed(struct.pack("<BIQIB", 2, 0, (3 + index) * PAGE, PAGE, 1), 1)
    headers = [sealed(struct.pack("<IIHIIIIQQI", 0x01282014, 0, sequence, 0x400, 0, 0, PAGE, 3 * PAGE, PAGE, PAGE), 4)
               for sequence in (2, 1)]
    start = [*headers, struct.pack("<II", 0x01110001, len(tables) + 1) + objects, struct.pack("<I", 0x01110003)]
    return b"".join(page.ljust(PAGE, b"\0") for page in [*start, *pages])


def export(folder, keys, suffix="vmcx"):
    """Returns the configuration's file."""
    path = folder / "Virtual Machines" / f"{VM_ID}.{suffix}"
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(as_xml(keys) if suffix == "xml" else as_store(keys))
    return path
