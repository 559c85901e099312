# SPDX-License-Identifier: GPL-2.0-or-later
"""What csvadm vm import asks. Each answer is one JSON object, with the key "error" if the import must end.

read PATH [WINDOWS-PATH=PATH]...   the VM
check-libvirt NAME UUID            whether libvirt can take it
define FILE                        the last step of an import for libvirt; libvirt.define() describes the file
"""
import json
import re
from pathlib import Path

from launch.errors import LaunchError

from . import disks, files, libvirt, machine, notes
from .machine import Machine
from .names import plain_name
from .problem import Problem

CDS_MAX = 2
CODES = {"invalid": "inval", "missing": "noent", "exists": "exist", "failed": "io"}  # include/csv/err.h


def find_drives(vm: Machine, finder: disks.Finder) -> list[dict[str, object]]:
    found: dict[Path, dict[str, object]] = {}
    for drive in vm.drives:
        found_as = finder.find(drive)
        path = found_as.resolve() if found_as else None
        if drive.is_cd and (not path or path in found or sum(each["cd"] is True for each in found.values()) == CDS_MAX):
            vm.notes.append(f"the CD {drive.path}" + ("" if path else ", which was not found"))
        elif not path:
            raise finder.missing(drive)
        elif path in found:
            raise Problem("missing", f"{path} cannot be both {found[path]['windows_path']} and {drive.path}",
                          "copy the missing disk too, and say where it is with --map 'WINDOWS-PATH=PATH'")
        else:
            if drive.is_cd:
                disks.check_iso(path)
            found[path] = {"cd": drive.is_cd, "path": str(path), "found_as": str(found_as), "windows_path": drive.path,
                           "boot": vm.boot_order.index(drive) + 1 if drive in vm.boot_order else 0}
    return list(found.values())


def describe(given: str, pairs: list[str]) -> dict[str, object]:
    mapping = {windows: Path(path).absolute() for windows, _, path in (pair.partition("=") for pair in pairs)}
    real = Path(given).resolve(strict=True)
    path = files.find_configuration(real)
    config = files.read(path)
    vm = machine.interpret(config)
    if not config.is_of_vm() or path.parent.name.lower() == files.CHECKPOINTS:
        raise Problem("invalid", f"{path.name} describes a checkpoint of {vm.name}",
                      "give the VM's folder, or the file in its folder Virtual Machines")
    vm.notes += notes.of_settings(config, vm)
    finder = disks.Finder(path, mapping)
    drives = find_drives(vm, finder)
    if files.has_saved_memory(path, config):
        vm.notes.insert(0, "the saved memory, so the guest boots as after a power cut")
    # csvadm checks the rights of all who can change a "found_as" path, so those keep their symbolic links.
    return {"source": str(path), "found_as": str(Path(given).absolute() / path.relative_to(real)),
            "title": vm.name, "name": plain_name(vm.name), "generation": vm.generation,
            "memory_mib": vm.memory_mib, "cpus": vm.cpus, "uuid": vm.machine_id, "secure_boot": vm.secure_boot,
            "tpm": vm.tpm, "drives": drives, "cards": [vars(card) for card in vm.cards], "notes": vm.notes,
            "checkpoints": config.number("global_settings/snapshots/list/size"), "warnings": finder.warnings}


def printable(value: object) -> object:
    """jansson refuses a NUL and a lone surrogate, which stands for a byte of a name that is not UTF-8."""
    if isinstance(value, str):
        return re.sub("[\0\ud800-\udfff]", "\ufffd", value)
    if isinstance(value, dict):
        return {key: printable(each) for key, each in value.items()}
    return list(map(printable, value)) if isinstance(value, list) else value


def answer(words: list[str], programs: Path) -> dict[str, object]:
    try:
        if words[0] == "read":
            return describe(words[1], words[2:])
        if words[0] == "check-libvirt":
            libvirt.check(words[1], words[2])
        else:
            libvirt.define(Path(words[1]))
        return {}
    except Problem as problem:
        return {"error": {"code": CODES[problem.kind], "message": str(problem), "hint": problem.hint},
                "warnings": list(problem.details)}
    except LaunchError as error:  # from open_regular()
        return {"error": {"code": CODES["invalid"], "message": str(error), "hint": "copy the file itself from Hyper-V"}}
    except OSError as error:
        return {"error": {"code": "noent" if isinstance(error, FileNotFoundError) else "io",
                          "message": f"cannot read {error.filename or words[1]}: {error.strerror}", "hint": ""}}


def main(words: list[str], programs: Path) -> int:
    print(json.dumps(printable(answer(words, programs))))
    return 0
