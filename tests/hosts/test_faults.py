"""A sample of the runs of `lab/bin/faults`. `make faults` does all of them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from lab.generators.faults.cells import cells
from lab.generators.faults.command import one
from lab.generators.faults.running import PlannedRun
from lab.generators.faults.stages import SavedClusters
from lab.hosts import Lab
from lab.support.etcd_versions import all_versions
from lab.support.extent import some

SEED = 1
VERSION = "3.5.30"
SHORT = (
    "changed option/leader partitioned/0",
    "member remove/controller killed/0",
)
# How many lines each command writes to its journal if nothing fails. The fault begins at one of
# these lines.
LINES = {"member add": 14, "changed option": 14, "member remove": 10}


@pytest.fixture(scope="module")
def stages() -> Iterator[SavedClusters]:
    if VERSION not in [each.version for each in all_versions()]:
        pytest.skip(f"needs etcd {VERSION}: run lab/bin/binaries")
    with Lab.up(4, purpose="faults") as lab:
        yield SavedClusters(lab)


def cell_named(name: str) -> PlannedRun:
    return next(cells(SEED, 1, only=name, version=VERSION))


@pytest.mark.parametrize("name", some(list(SHORT), 0))
@pytest.mark.timeout(300)
def test_after_a_fault_during_a_change_one_more_apply_finishes_it_without_data_loss(
    stages: SavedClusters, name: str
) -> None:
    found = one(stages, cell_named(name), dict(LINES))
    assert found.reached and not found.broken, "\n".join([*found.broken, *found.said])
