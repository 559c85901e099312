# SPDX-License-Identifier: GPL-2.0-or-later
"""An iSCSI proxy that gives the answers of real arrays, which tgtd never gives.

usage: fault_proxy.py TARGET_ADDRESS PORT...
       fault_proxy.py --profile NAME LISTEN_ADDRESS

The second form is one portal with a profile, in front of a tgtd at 127.0.0.1. It runs until it is killed.

In the first, each PORT on 127.0.0.1 is a portal in a portal group of its own. The proxy reads one command a line
from its standard input, answers each with one line, and ends with its input. Numbers are written as in Python.

    answer PORT MATCH status=N [sense=HEX]     answer the command without executing it
    append PORT MATCH status=N [sense=HEX]     execute it, then replace its status
    short PORT MATCH bytes=N [residual=N]      transfer only the first N bytes, and report the residual
    hold PORT MATCH                            neither execute nor answer it
    redirect PORT to=ADDRESS detail=N          answer each login with "moved" (1: temporarily, 2: permanently)
    hangup PORT after=N                        let N connections through, and close the next one at once
    event PORT code=N                          send an asynchronous message (1: logout request, 2: connection drop)
    profile PORT name=NAME                     take on the habits of another target (target_profiles.py)
    clear PORT                                 remove the port's faults
    hits PORT                                  how many commands and logins met a fault since the last `clear`
    writes PORT                                how many WRITE commands were executed through it

MATCH is [ops=N,N...] [but=N,N...] [fua=1] [count=N]: operation codes, and how many commands (default: all).
"""
import asyncio
import sys

from target_profiles import PROFILES, REGISTER_AND_MOVE, RESERVE_OUT

# RFC 7143 11.2.1.2
NOP_OUT, COMMAND, LOGIN, DATA_OUT = 0x00, 0x01, 0x03, 0x05
NOP_IN, RESPONSE, LOGIN_RESPONSE, DATA_IN, ASYNC = 0x20, 0x21, 0x23, 0x25, 0x32
FINAL, UNDERFLOW, HAS_STATUS = 0x80, 0x02, 0x01
NO_TAG = 0xffffffff
WRITE16, SECTOR = 0x8a, 512
ISID_FOLLOWS = b",i,0x"  # in a TransportID


class Pdu:
    """A header and a data segment. No digests are negotiated."""

    def __init__(self, header=bytes(48), data=b""):
        self.header = bytearray(header)
        self.data = data

    @classmethod
    async def read(cls, stream):
        header = await stream.readexactly(48)
        length = int.from_bytes(header[5:8], "big")
        return cls(header, (await stream.readexactly(length + -length % 4))[:length])

    @classmethod
    def new(cls, opcode, flags, tag, data=b""):
        pdu = cls(data=data)
        pdu.header[0:2] = opcode, flags
        pdu.put(16, tag)
        return pdu

    def write(self, stream):
        self.header[5:8] = len(self.data).to_bytes(3, "big")
        stream.write(bytes(self.header) + self.data + bytes(-len(self.data) % 4))

    def get(self, at):
        return int.from_bytes(self.header[at:at + 4], "big")

    def put(self, at, value):
        self.header[at:at + 4] = value.to_bytes(4, "big")

    @property
    def opcode(self):
        return self.header[0] & 0x3f

    @property
    def tag(self):
        return self.get(16)


class Fault:
    """One of answer, append, short and hold."""

    def __init__(self, kind, options):
        self.kind = kind
        self.options = options
        self.left = self.number("count", -1)

    def number(self, name, default=0):
        return int(self.options[name], 0) if name in self.options else default

    def codes(self, name):
        return [int(word, 0) for word in self.options.get(name, "").split(",") if word]

    def matches(self, command):
        operation = command.header[32]
        if self.left == 0 or operation in self.codes("but") or operation not in (self.codes("ops") or [operation]):
            return False
        if self.number("fua") and not command.header[33] & 0x08:
            return False
        return self.kind != "short" or command.get(20) > self.number("bytes")


class Connection:
    """An initiator's connection and its continuation to the target."""

    def __init__(self, portal, initiator, target):
        self.portal = portal
        self.initiator = initiator
        self.target = target
        self.habits = portal.profile(portal.shared)
        self.pending = {}  # task tag: (fault, residual)
        self.numbers = bytes(12)  # StatSN, ExpCmdSN, MaxCmdSN of the target's last response

    def from_initiator(self, pdu):
        if pdu.opcode == LOGIN:
            pdu.header[13] ^= self.portal.number  # another ISID: a login elsewhere does not end this session
            self.habits.login(pdu)
        elif pdu.opcode == COMMAND:
            pdu = self.command(pdu)
        elif pdu.opcode == DATA_OUT and pdu.tag in self.pending and self.pending[pdu.tag][0].kind in ("answer", "hold"):
            return
        pdu.write(self.target)

    def command(self, pdu):
        if (pdu.header[32], pdu.header[33] & 0x1f) == (RESERVE_OUT, REGISTER_AND_MOVE) and ISID_FOLLOWS in pdu.data:
            pdu.data = bytearray(pdu.data)  # it names the session by its ISID
            pdu.data[pdu.data.index(ISID_FOLLOWS) + len(ISID_FOLLOWS) + 5] ^= self.portal.number
        refusal = self.habits.command(pdu)
        fault = Fault("answer", refusal) if refusal else self.portal.fault_for(pdu)
        kind = fault.kind if fault else None
        if fault:
            self.pending[pdu.tag] = fault, fault.number("residual", pdu.get(20) - fault.number("bytes"))
        if kind in ("answer", "hold"):
            # A ping uses up the command's sequence number, and its answer brings the numbers for ours.
            ping = Pdu.new(NOP_OUT, FINAL, pdu.tag)
            ping.put(20, NO_TAG)
            ping.header[24:32] = pdu.header[24:32]
            return ping
        if kind == "short":
            pdu.put(20, fault.number("bytes"))
            pdu.put(42, fault.number("bytes") // SECTOR)
            pdu.data = pdu.data[:fault.number("bytes")]
        self.portal.writes += pdu.header[32] == WRITE16
        return pdu

    def from_target(self, pdu):
        if pdu.opcode == DATA_IN:
            self.habits.data(pdu)
        last = pdu.opcode in (RESPONSE, NOP_IN) or (pdu.opcode == DATA_IN and pdu.header[1] & HAS_STATUS)
        if last:
            self.numbers = bytes(pdu.header[24:36])
        if not last or pdu.tag not in self.pending:
            pdu.write(self.initiator)
            return
        fault, residual = self.pending.pop(pdu.tag)
        if pdu.opcode == DATA_IN:
            pdu.header[1] = FINAL
            pdu.write(self.initiator)
        if fault.kind != "hold":
            self.respond(pdu.tag, fault, residual)

    def respond(self, tag, fault, residual):
        sense = bytes.fromhex(fault.options.get("sense", ""))
        response = Pdu.new(RESPONSE, FINAL, tag, len(sense).to_bytes(2, "big") + sense if sense else b"")
        response.header[3] = fault.number("status")
        response.header[24:36] = self.numbers
        if fault.kind == "short":
            response.header[1] |= UNDERFLOW
            response.put(44, residual)
        response.write(self.initiator)

    def event(self, code):
        message = Pdu.new(ASYNC, FINAL, NO_TAG)
        message.header[24:36] = self.numbers
        message.header[36] = code
        message.header[43] = 30  # seconds that the initiator has for it
        message.write(self.initiator)
        if code in (2, 3):
            self.initiator.close()


async def relay(stream, handle):
    try:
        while True:
            handle(await Pdu.read(stream))
    except (asyncio.IncompleteReadError, ConnectionError):
        pass


class Portal:
    """A listening port and its faults."""

    def __init__(self, number, target_address):
        self.number = number
        self.target_address = target_address
        self.connections = set()
        self.faults = []
        self.moved = None
        self.before_hangup = -1
        self.profile, self.shared = PROFILES["tgt"], {}
        self.hits = self.writes = 0

    def fault_for(self, command):
        fault = next((fault for fault in self.faults if fault.matches(command)), None)
        if fault:
            fault.left -= 1
            self.hits += 1
        return fault

    def redirect(self, login, initiator):
        response = Pdu.new(LOGIN_RESPONSE, 0, login.tag, f"TargetAddress={self.moved['to']}\0".encode())
        response.header[8:16] = login.header[8:16]
        response.header[36:38] = 1, int(self.moved["detail"])
        response.write(initiator)
        self.hits += 1

    async def serve(self, from_initiator, initiator):
        self.before_hangup -= 1
        if self.before_hangup == -1:
            self.hits += 1
            initiator.close()
            return
        if self.moved:
            await relay(from_initiator, lambda login: self.redirect(login, initiator))
            initiator.close()
            return
        from_target, target = await asyncio.open_connection(self.target_address, 3260)
        connection = Connection(self, initiator, target)
        self.connections.add(connection)
        relays = [asyncio.create_task(relay(from_initiator, connection.from_initiator)),
                  asyncio.create_task(relay(from_target, connection.from_target))]
        await asyncio.wait(relays, return_when=asyncio.FIRST_COMPLETED)
        self.connections.remove(connection)
        initiator.close()
        target.close()
        await asyncio.wait(relays)

    def control(self, verb, options):
        if verb in ("hits", "writes"):
            return getattr(self, verb)
        if verb in ("answer", "append", "short", "hold"):
            self.faults.append(Fault(verb, options))
        elif verb == "redirect":
            self.moved = options
        elif verb == "hangup":
            self.before_hangup = int(options["after"])
        elif verb == "profile":
            self.profile, self.shared = PROFILES[options["name"]], {}
        elif verb == "event":
            for connection in self.connections:
                connection.event(int(options["code"]))
        elif verb == "clear":
            self.faults, self.moved, self.hits, self.profile = [], None, 0, PROFILES["tgt"]
        else:
            raise ValueError(f"unknown command {verb}")
        return 0


async def main(target_address, *ports):
    portals = {port: Portal(number, target_address) for number, port in enumerate(ports, 1)}
    for port, portal in portals.items():
        await asyncio.start_server(portal.serve, "127.0.0.1", int(port))
    while line := await asyncio.get_running_loop().run_in_executor(None, sys.stdin.readline):
        verb, port, *words = line.split()
        print(portals[port].control(verb, dict(word.split("=") for word in words)), flush=True)


async def serve_profile(name, address):
    portal = Portal(0, "127.0.0.1")
    portal.control("profile", {"name": name})
    await (await asyncio.start_server(portal.serve, address, 3260)).serve_forever()


if __name__ == "__main__":
    asyncio.run(serve_profile(*sys.argv[2:]) if sys.argv[1] == "--profile" else main(*sys.argv[1:]))
