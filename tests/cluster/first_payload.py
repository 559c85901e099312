# SPDX-License-Identifier: GPL-2.0-or-later
"""first_payload.py INTERFACE FILE: creates FILE when it listens, and writes the first TCP payload over IPv4 to it."""
import socket
import sys

IPV4 = 0x0800

if __name__ == "__main__":
    with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as capture:
        capture.bind((sys.argv[1], IPV4))
        with open(sys.argv[2], "wb") as out:
            while not out.tell():
                packet = capture.recv(1 << 17)
                if packet[9] == socket.IPPROTO_TCP:
                    segment = packet[(packet[0] & 15) * 4:int.from_bytes(packet[2:4], "big")]
                    out.write(segment[(segment[12] >> 4) * 4:])
