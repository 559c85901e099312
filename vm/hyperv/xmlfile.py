# SPDX-License-Identifier: GPL-2.0-or-later
"""Reads the XML configuration that Hyper-V wrote up to Windows Server 2012 R2. It has the same keys as a .vmcx file."""
import base64
import codecs
import re
from xml.etree import ElementTree

from .problem import damaged
from .storage import Keys, Value

DEPTH_MAX = 64


def decode(data: bytes) -> str:
    """An editor may have saved the file as UTF-8 and left its declaration of UTF-16."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        text = data.decode("utf-16")
    else:
        text = data.decode("utf-16-le" if data[1:2] == b"\0" else "utf-8-sig")
    return re.sub(r"\A\s*<\?xml[^>]*\?>", "", text).rstrip("\0")


def value_of(element: ElementTree.Element) -> Value:
    text, kind = element.text or "", element.get("type")
    if kind == "integer":
        return int(text)
    if kind == "bool":
        return text.strip().lower() == "true"
    return base64.b64decode(text) if kind == "bytes" else text


def add(keys: Keys, element: ElementTree.Element, path: str) -> None:
    if path.count("/") > DEPTH_MAX:
        raise ValueError("its elements are nested too deeply")
    if not len(element):
        keys[path] = value_of(element)
    tags = [child.tag.lower() for child in element]
    if tags.count("drive0") > 1:  # Packer gives all drives of a controller this name.
        tags = [f"drive{number}" if tag.startswith("drive") else tag for number, tag in enumerate(tags)]
    for tag, child in zip(tags, element):
        add(keys, child, f"{path}/{tag}")


def read(data: bytes, name: str) -> Keys:
    keys: Keys = {}
    try:
        text = decode(data)
        if "<!DOCTYPE" in text:  # Its entities could expand to any size.
            raise ValueError("it has a DOCTYPE, which Hyper-V does not write")
        root = ElementTree.fromstring(text)
        add(keys, root, root.tag.lower())
    except (ValueError, ElementTree.ParseError) as error:
        raise damaged(name, str(error)[:100]) from error
    return keys
