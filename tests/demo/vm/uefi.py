# SPDX-License-Identifier: GPL-2.0-or-later
"""The shell of Debian's UEFI firmware as a guest: over its serial line it writes NVRAM and TPM, and reads a CD."""
import os
import re
import struct
import tempfile
import time
from pathlib import Path

from . import qmp

CODE = Path("/usr/share/OVMF/OVMF_CODE_4M.fd")
VARS = Path("/usr/share/OVMF/OVMF_VARS_4M.fd")
VENDOR = "5c5f5c00-0000-4000-8000-000000000001"  # of our variables
LOOK_S = 0.01
DEADLINE_S = 400  # the firmware's start, with an emulated processor
ESCAPE = re.compile(r"\x1b\[[0-9;=?]*[A-Za-z]")
DUMP = re.compile(r"^ *[0-9A-F]{8}: ((?:[0-9A-F]{2}[ -])+)", re.M)

# The command response buffer of a PC's TPM, locality 0, and what TPM 2.0 calls its tags, commands and handles.
CRB_LOC_CTRL, CRB_CTRL_REQ, CRB_CTRL_START, CRB_DATA = (0xFED40000 + at for at in (0x08, 0x40, 0x4C, 0x80))
ST_NO_SESSIONS, ST_SESSIONS = 0x8001, 0x8002
CC_NV_DEFINE_SPACE, CC_NV_READ_PUBLIC = 0x12A, 0x169
RH_OWNER, RS_PW, NV_INDEX_FIRST = 0x40000001, 0x40000009, 0x01000000
ALG_SHA256, NV_OWNER_READ_WRITE = 0x000B, 0x00020002


class Shell:
    """The serial line of the VM with this monitor; booting: its shell has yet to come.

    The line is laid to files in `folder`: the firmware drops what a socket does not take at once.
    """

    def __init__(self, monitor, folder, booting=False, chardev="serial0"):
        folder = Path(tempfile.mkdtemp(dir=folder))
        os.mkfifo(folder / "in")
        self.keys = open(folder / "in", "r+b", buffering=0)
        with qmp.Client(monitor) as client:
            client.execute("chardev-change", id=chardev,
                           backend={"type": "file", "data": {end: str(folder / end) for end in ("in", "out")}})
        self.screen = open(folder / "out", encoding="latin-1")
        if booting:
            self.read_until("any other key to continue")
            self.run("")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.keys.close()
        self.screen.close()

    def read_until(self, words):
        """All that the guest says up to these words, as plain text."""
        said, deadline = "", time.monotonic() + DEADLINE_S
        while words not in ESCAPE.sub("", said):
            assert time.monotonic() < deadline, f"no {words!r} after {said[-200:]!r}"
            time.sleep(LOOK_S)
            said += self.screen.read()
        return ESCAPE.sub("", said)

    def run(self, command):
        """What a command prints."""
        self.keys.write(command.encode() + b"\r")
        return self.read_until("Shell> ")

    def dump(self, command):
        """The bytes that a command prints."""
        return bytes.fromhex("".join(DUMP.findall(self.run(command))).replace("-", " "))

    def set_variable(self, name, value):
        """Writes bytes into the NVRAM."""
        self.run(f"setvar {name} -guid {VENDOR} -nv -bs ={value.hex()}")

    def variable(self, name):
        """Its bytes; none if there is no such variable."""
        return self.dump(f"dmpstore {name} -guid {VENDOR}")

    def cd_sector(self, number):
        """2048 bytes of the CD."""
        drive = re.search(r"(BLK\d+): Alias\(s\):\s+\S+/Sata", self.run("map"))[1]
        return self.dump(f"dblk {drive} {number:x} 1")

    def tpm(self, tag, code, body):
        """Sends the TPM a command; its response code."""
        command = struct.pack(">HII", tag, 10 + len(body), code) + body
        for register in (CRB_LOC_CTRL, CRB_CTRL_REQ):
            self.run(f"mm {register:x} 1 -w 4 -n")
        for at in range(0, len(command), 8):
            self.run(f"mm {CRB_DATA + at:x} {int.from_bytes(command[at:at + 8], 'little'):x} -w 8 -n")
        self.run(f"mm {CRB_CTRL_START:x} 1 -w 4 -n")
        assert any(not self.dump(f"dmem {CRB_CTRL_START:x} 1")[0] for _ in range(100)), "the TPM does not answer"
        return struct.unpack(">HII", self.dump(f"dmem {CRB_DATA:x} a"))[2]

    def tpm_define(self, index):
        """Makes an index of 8 bytes in the TPM's non-volatile memory, by the owner's empty password."""
        session = struct.pack(">IHBH", RS_PW, 0, 0, 0)
        public = struct.pack(">IHIHH", NV_INDEX_FIRST + index, ALG_SHA256, NV_OWNER_READ_WRITE, 0, 8)
        body = struct.pack(">II", RH_OWNER, len(session)) + session + struct.pack(">HH", 0, len(public)) + public
        assert self.tpm(ST_SESSIONS, CC_NV_DEFINE_SPACE, body) == 0

    def tpm_has(self, index):
        """Whether that index was made."""
        return self.tpm(ST_NO_SESSIONS, CC_NV_READ_PUBLIC, struct.pack(">I", NV_INDEX_FIRST + index)) == 0
