# SPDX-License-Identifier: GPL-2.0-or-later
"""The settings of a whole VM that are not carried over. Each note continues the words "not carried over:"."""
import re
from collections.abc import Iterator

from .machine import Configuration, Machine

HOST_DEVICES = re.compile(r"fibre ?channel|remotefx|3d|gpu|pci express|pmem|persistent memory", re.I)
DESCRIPTION_MAX = 200
# A key, the values that need no note, and the note. Hyper-V counts processor time in thousandths of a percent.
SETTINGS = (
    ("security/settings/tpm_enabled", (0,), "the TPM's content, so BitLocker will ask for its recovery key"),
    ("settings/memory/bank/dynamic_memory_enabled", (0,),
     "dynamic memory, so the VM keeps its startup memory of {memory} MiB"),
    ("settings/memory/bank/priority", (0, 5000), "the memory's weight of {value}"),
    ("settings/memory/sgx/enabled", (0,), "the memory for SGX enclaves"),
    ("settings/processors/nested_virtualization/enabled", (0,), "nested virtualization"),
    ("settings/processors/limit", (0, 100000), "the processors' limit of {percent:g}%"),
    ("settings/processors/reservation", (0,), "the processors' reserve of {percent:g}%"),
    ("settings/processors/weight", (0, 100), "the processors' weight of {value}"),
    ("settings/processors/cpu_group_id", (0,), "the CPU group"),
    ("settings/processors/features/limit", (0,), "the processors' compatibility mode"),
    ("settings/processors/limit_cpuid", (0,), "the processors' mode for older operating systems"),
    ("global_settings/snapshots/list/size", (0,),
     "the list of Hyper-V's checkpoints, whose files stay as parents of the disks"),
    ("global_settings/power/host_startup/action", (0,), "the automatic start with the host"),
    ("global_settings/power/host_shutdown/action", (0, 1), "the automatic shutdown of the guest with the host"),
    ("properties/highly_available", (0,), "high availability, so no other node starts the VM after a failure"),
)


def of_settings(config: Configuration, machine: Machine) -> Iterator[str]:
    for key, usual, note in SETTINGS:
        if (value := config.number(key)) not in usual:
            yield note.format(value=value, percent=value / 1000, memory=machine.memory_mib)
    if any(config.number(f"security/settings/{key}") for key in ("shielding_requested", "ksd_enabled")):
        yield "the VM's shielding or key storage drive, so the guest will ask for the keys of its disks"
    if description := " ".join(config.text("properties/notes").split()):
        yield f"the description: {description[:DESCRIPTION_MAX]}"
    for key in sorted(config.keys):
        if re.fullmatch(r"_[^/]+_/port\d/connection", key) and config.text(key):
            yield f"the serial port's pipe {config.text(key)}"
        if re.fullmatch(r"manifest/\w+/name", key) and HOST_DEVICES.search(config.text(key)):
            yield f"the device {config.text(key)}"
