# SPDX-License-Identifier: GPL-2.0-or-later
"""Packer writes a short form of the XML configuration for Vagrant, in which no setting lies below a device's ID."""
import re

from .machine import BIOS, IDE
from .storage import Keys

ROOT = "configuration/"
DRIVE = re.compile(r"(?:vm-controllers/)?(scsi/)?(controller\d+/drive\d+/\w+)")
MOVED = {"secure_boot_enabled": f"{BIOS}/secure_boot_enabled", "tpm_enabled": "security/settings/tpm_enabled",
         "altswitchname": "_card_/connection/altswitchname", "notes": "properties/notes"}
NOTE = "what Packer's short form leaves out: the BIOS GUID, the boot order, MAC addresses and all cards but the first"


def is_short_form(keys: Keys) -> bool:
    return any(DRIVE.fullmatch(key.removeprefix(ROOT)) for key in keys)


def expand(keys: Keys) -> Keys:
    """The same keys where Hyper-V has them."""
    expanded: Keys = {}
    for key, value in keys.items():
        key = key.removeprefix(ROOT)
        drive = DRIVE.fullmatch(key)
        expanded[f"{'_scsi_' if drive[1] else IDE}/{drive[2]}" if drive else MOVED.get(key, key)] = value
    if MOVED["altswitchname"] in expanded:
        expanded["_card_/macaddress"] = ""
    return expanded
