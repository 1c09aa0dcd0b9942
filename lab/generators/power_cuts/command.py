"""Goes through the story twice: with a cut right after each command, then with one during each."""

from __future__ import annotations

import argparse
import random
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import islice
from pathlib import Path

from lab.generators.power_cuts import image
from lab.generators.power_cuts.story import DATA, NEWER, OLDER, SHELL, SITE, STORE, STORY, Chapter
from lab.generators.power_cuts.virtual_machine import PATIENCE, QEMU, VirtualMachine, output_of
from lab.hosts.laboratory import Lab
from lab.hosts.preparing import install
from lab.support.programs import LabError, run

# Reading syncs nothing. etcd changes its own data, so only the names at its top are listed.
LIST_FILES = f"""set -- {SITE} {STORE} /etc/etcd /etc/systemd/system /usr/local
find "$@" ! -name "*lock" ! -type d -printf '%p %m %u %s %l\\n'
find "$@" ! -name "*lock" -type f -size -9M -exec cksum {{}} +
find {DATA} -maxdepth 1
"""


def command() -> int:
    parser = argparse.ArgumentParser(prog="lab/bin/power-cuts", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="chooses the moments of the cuts")
    moments = random.Random(parser.parse_args().seed)
    if shutil.which(QEMU) is None:
        install(["qemu-system-x86"])
    writes: dict[Chapter, int] = {}
    failures: list[LabError] = []
    with Lab.up(1, purpose="power cuts") as lab:
        clean = lab.folder / "clean"
        image.build(clean, (OLDER, NEWER))
        with booted_copy(lab, clean) as machine:
            for chapter in STORY:
                with noting(failures, machine):
                    writes[chapter] = run_whole(machine, chapter)
                    cut_after(machine, chapter)
                if chapter not in writes:
                    return 1  # the later commands build on this one
        with booted_copy(lab, clean) as machine:
            for chapter, count in writes.items():
                with noting(failures, machine):
                    cut_during(machine, chapter, moments.randint(1, max(1, count * 3 // 4)))
    print(f"{2 * len(writes)} power cuts, {len(failures)} failures")
    return 1 if failures else 0


@contextmanager
def noting(failures: list[LabError], machine: VirtualMachine) -> Iterator[None]:
    try:
        yield
    except LabError as failure:
        failures.append(failure)
        print(f"FAILED: {failure}")
        print(machine.run(f"{SHELL}journalctl -n 20 -u etcd; etcdpilot doctor || true"))


@contextmanager
def booted_copy(lab: Lab, clean: Path) -> Iterator[VirtualMachine]:
    folder = lab.folder / "machine"
    run(["cp", "-a", str(clean), str(folder)], timeout=600)
    machine = VirtualMachine(lab, folder)
    try:
        machine.power_on()
        yield machine
    finally:
        machine.power_cut()
        shutil.rmtree(folder)


def run_whole(machine: VirtualMachine, chapter: Chapter) -> int:
    """Return how often the command was seen to write."""
    running = start(machine, chapter)
    writes = sum(1 for _ in writes_of(machine, running))
    output_of(running)
    return writes


def cut_after(machine: VirtualMachine, chapter: Chapter) -> None:
    """Require that a cut changes no file."""
    before = set(machine.run(LIST_FILES).splitlines())
    machine.power_cut()
    machine.power_on()
    after = set(machine.run(LIST_FILES).splitlines())
    require_effect(machine, chapter)
    if before != after:
        raise LabError(f"lost {sorted(before - after)}, and found {sorted(after - before)}")
    print("cut after its end; no file has changed")


def cut_during(machine: VirtualMachine, chapter: Chapter, write: int) -> None:
    """Cut the power at this write, and require that the same command finishes the job."""
    running = start(machine, chapter)
    is_interrupted = len(list(islice(writes_of(machine, running), write))) == write
    machine.power_cut()
    output, _ = running.communicate(timeout=PATIENCE)
    print(f"cut at write {write}" if is_interrupted else "cut after its end", end="; ", flush=True)
    machine.power_on()
    if running.returncode != 0 and not is_interrupted:
        raise LabError(output)
    if running.returncode != 0:
        machine.run(SHELL + chapter.command)
    require_effect(machine, chapter)
    print("finished")


def start(machine: VirtualMachine, chapter: Chapter) -> subprocess.Popen[str]:
    print(f"{chapter.name}: ", end="", flush=True)
    machine.run(f"{SHELL}{chapter.preparation}\nsync")
    return machine.start(SHELL + chapter.command)


def writes_of(machine: VirtualMachine, running: subprocess.Popen[str]) -> Iterator[int]:
    """Yield whenever a disk was written, until the command ends."""
    seen, deadline = machine.last_write(), time.monotonic() + PATIENCE
    while running.poll() is None and time.monotonic() < deadline:
        time.sleep(0.01)
        if seen != machine.last_write():
            seen = machine.last_write()
            yield seen


def require_effect(machine: VirtualMachine, chapter: Chapter) -> None:
    if chapter.keys is not None:
        keys = tuple(machine.run(f"{SHELL}ctl get '' --prefix --keys-only").split())
        if keys != chapter.keys:
            raise LabError(f"etcd has the keys {keys} instead of {chapter.keys}")
    machine.run(SHELL + chapter.proof)
