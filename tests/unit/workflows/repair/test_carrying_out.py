"""The last guards of a repair, after its move was chosen."""

import os
from datetime import UTC, datetime
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import Rejoin
from etcdpilot.model.next_step import Repair
from etcdpilot.model.repair_picture import Cure, Move
from etcdpilot.workflows.backup import backups
from etcdpilot.workflows.change import execute
from etcdpilot.workflows.change.change_interface import Change
from etcdpilot.workflows.repair.foreign import foreign_members
from etcdpilot.workflows.repair.foreign.foreign_members import ForeignMembers
from etcdpilot.workflows.repair.managed_members import ManagedMembers
from etcdpilot.workflows.repair.repair_dialog import RepairDialog
from etcdpilot.workflows.repair.repair_interface import Attempts
from etcdpilot.workflows.repair.report import RepairReport
from tests.unit.doctor_evidence import DAY, NOTHING_TO_DO, NOW
from tests.unit.start_evidence import one_down, seen
from tests.unit.workflows.repair.broken_clusters import M2, cluster_of, diagnosed, fault, three
from tests.unit.workflows.repair.runs import unattended

REPLACE = Repair(fault(), Remedy(), Command("member replace m2"), move=Move(Cure.REJOIN, ("m2",)))


@pytest.mark.parametrize("dry_run", [False, True])
async def test_a_dry_run_changes_no_member_of_a_cluster_file(monkeypatch, dry_run):
    monkeypatch.setattr(execute, "execute", AsyncMock())
    monkeypatch.setattr(execute, "preview", AsyncMock())
    platform = Mock(change_for=AsyncMock(), limited=lambda *_: Change("repair"))
    await ManagedMembers.carry_out(platform, REPLACE, unattended(dry_run=dry_run))
    assert execute.execute.called is not dry_run


@pytest.mark.parametrize("dry_run", [False, True])
async def test_a_dry_run_changes_no_unit_of_others(monkeypatch, dry_run):
    monkeypatch.setattr(foreign_members, "correct_in_place", AsyncMock())
    evidence = one_down(seen(2), installed=three())
    platform = ForeignMembers(cluster_of(evidence), diagnosed(evidence), Attempts())
    platform.preview = AsyncMock()
    await platform.carry_out(
        Repair.by_edits(fault(), "", [Rejoin(M2)]), unattended(dry_run=dry_run)
    )
    assert foreign_members.correct_in_place.called is not dry_run


async def test_a_repair_saves_one_snapshot_and_deletes_no_earlier_one(monkeypatch, tmp_path):
    days = [50, 40, 30, 20, 1]
    monkeypatch.setattr(backups, "save", AsyncMock())
    files = {age: tmp_path / f"before-repair-{number}.db" for number, age in enumerate(days)}
    files[99] = tmp_path / "a-backup-of-the-user.db"
    for age, file in files.items():
        file.touch()
        os.utime(file, (0, datetime.now(UTC).timestamp() - age * DAY))
    context = Mock(state=Mock(root=tmp_path), clock=Mock(now=lambda: NOW))
    asking = RepairDialog(AsyncMock(), Mock(), RepairReport(), saves=True)
    await asking.ask(context, NOTHING_TO_DO)
    await asking.ask(context, NOTHING_TO_DO)
    assert (asking.user.ask.call_count, backups.save.call_count) == (2, 1)
    assert [age for age, file in files.items() if file.exists()] == [*days, 99]
