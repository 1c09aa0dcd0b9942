"""Lists the runs: every operation with every fault. Chooses a version of etcd for each run."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from lab.generators.faults import faults
from lab.generators.faults.faults import FAULTS, Fault
from lab.generators.faults.operations import OPERATIONS, Operation, Words, possible
from lab.generators.faults.running import PlannedRun

TIMES = {"controller killed": 2}  # this fault runs twice as often as the others


def cells(
    seed: int, times: int, only: str = "", fault_named: str = "", version: str = ""
) -> Iterator[PlannedRun]:
    """All runs that match the arguments. `only` is the beginning of a run's name."""
    for operation in OPERATIONS:
        there = tuple(each for each in possible(operation) if version in ("", each))
        for fault in FAULTS if there else ():
            if not fits(operation, fault) or fault_named not in ("", fault.name):
                continue
            for turn in range(how_often(fault, times)):
                cell = PlannedRun(
                    operation, fault, version_of(seed, operation, fault, turn, there), turn, seed
                )
                if cell.name.startswith(only):
                    yield cell


def fits(operation: Operation, fault: Fault) -> bool:
    return operation.newcomer is not None or not fault.newcomers_only


def how_often(fault: Fault, times: int) -> int:
    if fault in (faults.NONE, faults.KILLED_AT_EVERY_STEP):
        return 1
    return TIMES.get(fault.name, 1) * times


def version_of(seed: int, operation: Operation, fault: Fault, turn: int, there: Words) -> str:
    """For about half of the runs, the first version, which is the usual one. For the others, a
    random other one."""
    if fault is faults.NONE or len(there) == 1:
        return there[0]
    chance = Random(f"{seed}/{operation.name}/{fault.name}/{turn}/version")
    return there[0] if chance.random() < 0.5 else chance.choice(there[1:])
