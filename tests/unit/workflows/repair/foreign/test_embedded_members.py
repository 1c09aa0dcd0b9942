"""A snapshot for k3s, RKE2 or k0s is built only on request, and only of stopped members."""

from contextlib import suppress
from copy import replace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import LeftUnhealthy, Refused
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.spec.embedded_etcd import K0s, K3s, Rke2
from etcdpilot.workflows.repair.foreign.embedded import EmbeddedMembers
from etcdpilot.workflows.repair.rebuild.preparation import Preparation
from etcdpilot.workflows.repair.repair_interface import Attempts
from tests.unit.data_copies import salvaged
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import (
    DAMAGED,
    cluster_of,
    diagnosed,
    fault,
    installed,
    outcome,
    three,
)
from tests.unit.workflows.repair.runs import foreign_next_step, unattended

OUTAGE = all_down(seen(1), seen(2), seen(3))
BUILD = Repair(fault(), Remedy(), move=Move(Cure.REBUILD))


def servers(last_unit):
    hosts = (*three(K3s(), output=b"inactive\n")[:2], installed(3, K3s(), output=last_unit))
    evidence = replace(OUTAGE, installed=hosts)
    return EmbeddedMembers(cluster_of(evidence), diagnosed(evidence), Attempts(), None)


@cases(
    "unit, etcd_runs, is_refused",
    {
        "stopped": (b"inactive\n", False, False),
        "failed": (b"failed\n", False, False),
        "no systemd": (b"", False, False),
        "both run": (b"active\n", True, True),
        "only the unit runs": (b"active\n", False, True),
        "etcd outlasts the unit": (b"inactive\n", True, True),
        "between two crashes": (b"activating\n", False, True),
        "still stopping": (b"deactivating\n", False, True),
    },
)
@pytest.mark.parametrize("has_usable_data", [True, False])
async def test_a_server_is_stopped_only_if_neither_its_unit_nor_its_etcd_runs(
    monkeypatch, unit, etcd_runs, is_refused, has_usable_data
):
    survivors = Mock(members=[salvaged("m1", 2, 9, None)])
    processes = AsyncMock(side_effect=[Mock(runs=False), Mock(runs=etcd_runs)])
    monkeypatch.setattr("etcdpilot.workflows.repair.foreign.embedded.examine", processes)
    if has_usable_data:
        survivors.members.append(salvaged("m3", 2, 9, None, runs=etcd_runs))
    with refused_if(is_refused):
        assert await servers(unit).is_still_stopped(survivors)


@pytest.mark.parametrize("manager", [K3s(), Rke2(), K0s()], ids=["k3s", "RKE2", "k0s"])
@cases(
    "evidence, options, expected",
    {
        "an outage": (OUTAGE, "", "a person"),
        "damaged data": (all_down(*(seen(n, data=DAMAGED) for n in (1, 2, 3))), "", "a person"),
        "other options": (OUTAGE, "--accept-data-loss --member m1", "a person"),
        "on request": (OUTAGE, "--rebuild", "REBUILD"),
        "a quorum serves": (one_down(seen(2)), "--rebuild", "a person"),
    },
)
async def test_only_the_user_gives_up_a_cluster_and_only_without_a_quorum(
    manager, evidence, options, expected
):
    evidence = replace(evidence, installed=three(manager))
    diagnosis = diagnosed(evidence, fault())
    _, step = await foreign_next_step(
        cluster_of(evidence), diagnosis, Attempts(), unattended(options)
    )
    assert outcome(step) == expected


@cases(
    "unit, dry_run, is_read, is_sent",
    {
        "stopped": (b"inactive", False, True, True),
        "a dry run": (b"inactive", True, True, False),
        "one server runs": (b"active", False, False, False),
    },
)
async def test_a_snapshot_reaches_a_host_only_if_all_are_stopped(
    monkeypatch, unit, dry_run, is_read, is_sent
):
    platform = servers(unit)
    monkeypatch.setattr(Preparation, "choose", AsyncMock())
    platform.send_snapshot = AsyncMock(return_value=LeftUnhealthy("Restore it."))
    with suppress(Refused, LeftUnhealthy):
        await platform.carry_out(BUILD, unattended(dry_run=dry_run))
    assert (Preparation.choose.called, platform.send_snapshot.called) == (is_read, is_sent)
