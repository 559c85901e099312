# SPDX-License-Identifier: GPL-2.0-or-later
"""The steps of the walk, and their order. Each step says what its exit code promises, and Guest.check() verifies it."""
import collections
import itertools
import json
import random
import uuid

from commands import adm
from containers import BLOCK, KINDS, container, files_of, make_disk
from daemons import kill_pids, lockd_pids
from harness import csvfs
from harness.instance import MOUNT_POINT

from .guest import EXTRA_BLOCKS, PATIENCE_S

LIFE = 50  # steps, after which the VM is deleted and a new one is started
CHAIN_MAX, EXTRAS_MAX = 4, 2
BUSY = 3


def snapshot(vm):
    if len(vm.chain) == CHAIN_MAX:
        commit(vm)
    overlay = vm.new_path()
    vm.snapshot(overlay)
    vm.chain.append(overlay)


def commit(vm):
    if len(vm.chain) == 1:
        snapshot(vm)
    vm.commit()
    vm.remove(vm.chain[1:])
    del vm.chain[1:]


def copy(vm):
    path = vm.new_path()
    vm.copy(path)
    vm.remove(vm.chain)
    vm.chain = [path]


def resize(vm):
    vm.size += 1 << 20
    vm.resize(vm.size)
    for path in vm.direct:
        assert adm(vm.node, "vhd", "resize", container(path), "--size", str(vm.size))["virtual_size"] == vm.size


def hot_plug(vm):
    if len(vm.extras) == EXTRAS_MAX and not vm.can_unplug:
        return resize(vm)
    if len(vm.extras) == EXTRAS_MAX:
        path = vm.rng.choice(list(vm.extras))
        vm.unplug(path)
        del vm.extras[path]
        return vm.remove(vm.extra_files.pop(path))
    return plug(vm, vm.rng.choice(["raw", *KINDS]))


def plug(vm, kind):
    stem = vm.new_path()
    if kind == "raw":
        path, files = stem, [stem]
        vm.other_node().run(["truncate", "-s", str(EXTRA_BLOCKS * BLOCK), path])
    else:
        path, files = make_disk(vm.other_node(), stem, kind, EXTRA_BLOCKS * BLOCK), files_of(stem, kind)
    vm.plug(path)
    vm.extras[path], vm.extra_files[path] = 0, files
    vm.qemu_io(path, "write -P 77 0 4k")


def suspend(vm):
    vm.resume() if vm.paused else vm.suspend()
    vm.paused, vm.inactive = not vm.paused, False


def save_and_restore(vm):
    state, node = f"{vm.place}/saved", vm.rng.choice(vm.cluster.nodes)
    vm.save_and_restore(state, node)
    vm.node = node
    vm.remove([state])


def backup(vm):
    path, count = vm.new_path(), vm.acknowledged()
    vm.backup(path)
    vm.check_records(path, count)
    vm.remove([path])


def restart_csvlockd(vm):
    node = vm.rng.choice([vm.node, vm.other_node()])
    kill_pids(node, [lockd_pids(node)[1]])
    for each in vm.cluster.nodes:
        csvfs.wait_online(each)


def interfere(vm):
    """A careless command on any node is refused."""
    path = vm.rng.choice([*vm.chain, *map(container, vm.direct), *itertools.chain(*vm.extra_files.values())])
    command = vm.rng.choice([["rm", path], ["truncate", "-s", "0", path], ["cp", "-f", "/etc/hostname", path]])
    done = vm.rng.choice(vm.cluster.nodes).run(["env", "LC_ALL=C", *command], check=False)
    assert done.returncode != 0 and "busy" in done.stderr, (command, done.stderr)


def move(vm, attempt):
    """attempt() returns the node that it has moved the VM to, or None, and what it has printed.

    Two refusals are right: of a VM whose images are inactive, and of one whose definition no longer describes it.
    """
    node, said = attempt()
    if node is None:
        vm.check()
        if vm.inactive and "resume" in said:
            suspend(vm)
        else:
            assert vm.describe(), f"the VM did not move: {said}"
        node, said = attempt()
        assert node, f"the VM did not move after the reason for its refusal was removed: {said}"
    vm.node, vm.inactive = node, vm.paused and vm.activates_late


def migrate(vm):
    node = vm.other_node()

    def attempt():
        done = vm.migrate(node)
        return (node if done.returncode == 0 else None), done.stdout + done.stderr
    move(vm, attempt)


def drain(vm):
    def attempt():
        done = vm.node.run(["csvadm", "--json", "node", "drain"], check=False, timeout=3 * PATIENCE_S)
        assert done.returncode in (0, BUSY), done.stderr
        assert bool(vm.qemus(vm.node)) == (done.returncode == BUSY), done.stdout
        adm(vm.node, "node", "undrain")
        migration, = json.loads(done.stdout)["migrations"]
        return migration["to"] and vm.cluster.node(migration["to"]), done.stdout
    move(vm, attempt)


STEPS = [snapshot, commit, copy, resize, hot_plug, suspend, save_and_restore, backup, restart_csvlockd, interfere,
         drain, migrate, migrate, migrate]
# QEMU 7.2 aborts at these on inactive images, on any filesystem.
NEED_ACTIVE_IMAGES = (snapshot, commit, copy, resize, hot_plug, save_and_restore, backup)


def plan(rng, count):
    """Shuffled decks of STEPS, so that a short walk has every kind of step too."""
    steps = []
    while len(steps) < count:
        steps += rng.sample(STEPS, len(STEPS))
    return steps[:count]


def walk(cluster, make_guest, folder, seed, count):
    """Takes `count` steps. make_guest(cluster, place, folder, rng) gives a Guest. Returns how often each was taken."""
    print(f"seed {seed}: {count} steps", flush=True)
    rng = random.Random(seed)
    steps = plan(rng, count)
    for first in range(0, count, LIFE):
        place = f"{MOUNT_POINT}/{uuid.uuid4().hex[:8]}"
        cluster.nodes[0].run(["mkdir", place])
        vm = make_guest(cluster, place, folder, random.Random(rng.random()))
        try:
            if (seed + first // LIFE) % 2:
                vm.create_direct_disk()
            vm.start()
            plug(vm, vm.rng.choice(KINDS))  # so that every step meets a view
            vm.check()
            for number, step in enumerate(steps[first:first + LIFE], first + 1):
                print(f"{number}: {step.__name__} on {vm.node.name}{', paused' if vm.paused else ''}", flush=True)
                if vm.inactive and step in NEED_ACTIVE_IMAGES:
                    suspend(vm)
                step(vm)
                vm.check()
        finally:
            vm.stop()
        vm.other_node().run(["rm", "-r", place])
    return collections.Counter(step.__name__ for step in steps)
