"""The start of somebody else's member shows damage, and the next round cannot read that again."""

import json
from copy import replace
from dataclasses import dataclass
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying.correcting_members import restart_or_roll_back
from etcdpilot.diagnosing.rules import diagnosis_of
from etcdpilot.hosts.scripts.failed_start_scripts import READ_LOG
from etcdpilot.model.advice import Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import ServiceEdit
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.model.reports.starts import Probe
from etcdpilot.model.steps.correction_steps import CorrectMembers
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.loop import RepairLoop
from tests.unit.start_evidence import LINES, one_down, seen
from tests.unit.workflows.repair.broken_clusters import (
    M2,
    Host,
    cluster_of,
    fault,
    installed,
    three,
)
from tests.unit.workflows.repair.runs import unattended

START = ServiceEdit(M2, "etcd.service")
UNREAD = Unknown("a program was killed")


@dataclass
class CrashingHost(Host):
    """Has no process after a start, and `last_line` in its journal."""

    last_line: str = ""

    async def run(self, doing, script, *arguments, **options):
        if script != READ_LOG:
            return b""
        entry = json.dumps({"MESSAGE": self.last_line, "__REALTIME_TIMESTAMP": "1000000"})
        return f"journal\0{entry}\0end\0yes\0".encode()


async def start_m2(last_line):
    """Start it as `repair` does, and return the problems that are left to the next round."""
    member = replace(installed(2), machine=CrashingHost("h2", last_line=last_line))
    start = MemberCorrection(M2, (START,), "stamp", "/var/lib/etcd", "", name="m2")
    clock = Mock(monotonic=lambda: 0.0, sleep=AsyncMock())
    context = Mock(installed=(member,), clock=clock, uncorrected={"m2": start}, problems=[])
    await restart_or_roll_back(CorrectMembers((start.name,), (start,)), context)
    return context.problems


def round_without_evidence(attempts):
    failed = frozenset({Probe.LOG, Probe.DATA})
    unread = replace(seen(2), log=UNREAD, data=UNREAD, failed_probes=failed)
    evidence = one_down(unread, installed=three())
    return ForeignMembers(cluster_of(evidence), diagnosis_of(evidence), attempts)


def must_rejoin_after(error):
    """Tell whether the round after this failed start gives the data of m2 up for lost."""
    run = unattended()
    start = Repair(fault(), Remedy(), edits=(START,), move=Move(Cure.START, ("m2",)))
    RepairLoop(run).go_on_after(error, start, round_without_evidence(run.attempts))
    return round_without_evidence(run.attempts).picture.member("m2").must_rejoin


async def test_the_damage_is_named_and_counts_in_the_next_round():
    with pytest.raises(ClusterFailed, match="m2 did not start") as failed:
        await start_m2(LINES["DATA-016"])
    assert "m2: its database is damaged" in failed.value.why
    assert must_rejoin_after(failed.value)
    assert not must_rejoin_after(ClusterFailed("m2 did not start."))


async def test_another_cause_of_a_failed_start_is_no_damage():
    assert await start_m2(LINES["CLU-034"]) == ["m2 did not come up"]
