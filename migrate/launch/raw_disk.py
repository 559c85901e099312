# SPDX-License-Identifier: GPL-2.0-or-later
"""Decides whether QEMU's raw driver gets a file itself or the view of a container.

The first release had no views. It gave every file to the guest as it is, and hid the footer of a fixed VHD by `size`.
Each disk that worked then must look the same to its guest now, because VMs migrate between the releases.
"""
from pathlib import Path

from . import containers
from .containers import Container
from .errors import LaunchError
from .files import File
from .images import Layer
from .rights import WRITE

FOOTER = 512  # bytes at the end of a fixed VHD


def as_view(container: Container, size: int | None, csvadm: Path, where: str) -> Layer:
    """The disk inside a container. A fixed VHD also runs where there are no views."""
    containers.check_chain(container, csvadm, where)
    if container.is_ambiguous and container.file.access & WRITE:
        raise LaunchError(f"{where}: {container.file.path.name!a:.200} is a {container.kind}; rename it to end in"
                          f" .{container.kind.split()[-1].lower()}")
    parents = containers.open_parents(container, where)
    if size and size > container.size:
        raise LaunchError(f"{where} size: {size} is more than the disk's {container.size} bytes; remove size")
    view = containers.view_of(container.file)
    if view:
        # A fixed VHD with `size` has always ignored discards, and so kept the space that was reserved for it.
        return Layer(view, "raw", size, container, parents, discards=not (size and container.is_fixed_vhd))
    if not container.is_fixed_vhd:
        raise containers.lacks_view(container, where)
    return Layer(container.file, "raw", size or container.size)


def was_raw(container: Container, size: int | None) -> bool:
    """Whether the first release ran this disk properly, and a view would show something else or nothing."""
    length = container.file.entry.status.st_size
    if not container.is_fixed_vhd:
        # A file without a valid header that is as long as its disk is raw, or a fixed VHD with a bad footer.
        return not container.size and size is not None and 0 <= length - size <= FOOTER
    # `vhd create` made a fixed VHD under any name, and only the suffix .vhd required `size`.
    if size is None:
        return container.file.path.name.lower().endswith(containers.VHDX_SUFFIXES)
    return size > container.size or container.is_ambiguous


def as_file(file: File, size: int | None, where: str) -> Layer:
    """The file itself."""
    if size is None and file.path.suffix.lower() == ".vhd":
        raise LaunchError(f"{where}: size is missing, and {file.path.name!a:.200} has no VHD footer or has been used"
                          f" as a raw disk; set size if it is a raw disk, and otherwise format = vhd")
    if size and size > file.entry.status.st_size:
        raise LaunchError(f"{where} size: {size} is more than the file's {file.entry.status.st_size} bytes")
    return Layer(file, "raw", size)


def open_top(file: File, declared: bool, size: int | None, csvadm: Path, where: str) -> Layer:
    """The file that a [disk] section names. declared: its format is vhd or vhdx."""
    viewed = containers.behind(file)
    if viewed or declared:
        return as_view(containers.require(viewed or file, csvadm, where), size, csvadm, where)
    if not containers.has_suffix(file.path):
        return as_file(file, size, where)
    container = containers.examine(file, csvadm)
    if container and not containers.is_marked_raw(file) and not was_raw(container, size):
        return as_view(container, size, csvadm, where)
    layer = as_file(file, size, where)
    layer.misnamed = True
    if size is None or (container and not container.is_fixed_vhd):
        layer.warning = (f"{where}: {file.path.name!a:.200} runs as a raw disk in spite of its name; rename it to end"
                         f" in .raw, or set format = vhd or vhdx if it is such a file")
    return layer


def open_backing(layer: Layer, csvadm: Path, where: str) -> Layer:
    """A raw backing file. Every program reads it by the name in the overlay, so only that name can select the view."""
    file = layer.file
    if viewed := containers.behind(file):
        return as_view(containers.require(viewed, csvadm, where), layer.size, csvadm, where)
    if containers.has_suffix(file.path) and not containers.is_marked_raw(file):
        container = containers.examine(file, csvadm)
        if container and container.size and not container.is_fixed_vhd:
            raise LaunchError(f"{where}: the backing file {file.path.name!a:.200} is a {container.kind}; add @raw to"
                              f" its name with qemu-img rebase -u -F raw -b")
    return layer
