# SPDX-License-Identifier: GPL-2.0-or-later
"""Runs inside a node: writes records without end and prints the number of each once it is durable.

usage: recorder.py image PATH FIRST [COUNT]    records in an image of records.SLOTS records
       recorder.py direct PATH FIRST [COUNT]   the same as a guest with a direct disk
       recorder.py files FOLDER FIRST [COUNT]  a new file for each record
       recorder.py names FOLDER FIRST [COUNT]  the same by way of another name; records.KEPT files are left
COUNT: after so many it does nothing more, but keeps open what it has open.

It writes without a pause for a second after its start and after each byte of input. Tests strike at such moments. For the
rest of the time it pauses between records, so that it does not take a processor from other tests.
"""
import itertools
import os
import select
import signal
import sys
import time

import records

HURRY_S, PAUSE_S = 1, 0.02


def into_image(path, number):
    fd = os.open(path, os.O_RDWR)
    while True:
        os.pwrite(fd, records.content(number), records.offset(number))
        os.fsync(fd)
        yield number
        number += 1


def into_direct_disk(path, number):
    import frontend
    guest = frontend.Frontend(path)
    while True:
        assert guest.write(records.offset(number), records.content(number)) == frontend.OK
        assert guest.request(frontend.FLUSH) == frontend.OK
        yield number
        number += 1


def new_file(path, number):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
    os.write(fd, records.content(number))
    os.fsync(fd)
    os.close(fd)


def into_files(folder, number):
    directory = os.open(folder, os.O_RDONLY)
    while True:
        new_file(f"{folder}/{number}", number)
        os.fsync(directory)
        yield number
        number += 1


def into_names(folder, number):
    directory = os.open(folder, os.O_RDONLY)
    while True:
        new_file(f"{folder}/{number}.new", number)
        os.rename(f"{folder}/{number}.new", f"{folder}/{number}")
        if number >= records.KEPT:
            os.unlink(f"{folder}/{number - records.KEPT}")
        os.fsync(directory)
        yield number
        number += 1


def main(kind, path, first, count=None):
    into = {"image": into_image, "direct": into_direct_disk, "files": into_files, "names": into_names}[kind]
    hurry_until = time.monotonic() + HURRY_S
    for done in itertools.islice(into(path, int(first)), count and int(count)):
        print(done, flush=True)
        if select.select([0], [], [], 0 if time.monotonic() < hurry_until else PAUSE_S)[0]:
            os.read(0, 4096)
            hurry_until = time.monotonic() + HURRY_S
    signal.pause()


main(*sys.argv[1:])
