"""Files that only a process still has are copied before it is stopped."""

import shutil
import subprocess
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying.cluster_switch import keep_deleted_files
from etcdpilot.hosts.data_directory.deleted_files import keep_open_files
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.processes import is_suspended
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.copies import NO_COPIES
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.observing.clock import SystemClock
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.repair.rebuild import rebuild_files
from etcdpilot.workflows.repair.rebuild.preparation import Preparation
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import CONTAINERS, RebuildSite
from etcdpilot.workflows.repair.report import RepairReport
from tests.unit.workflows.repair.runs import unattended

FILES = {"snap/db": "keys", "wal/1.wal": "older", "wal/2.wal": "newer"}


@pytest.fixture
def holder(tmp_path):
    """Yield a process whose data directory was deleted."""
    opened = []
    for name, text in FILES.items():
        path = tmp_path / "data/member" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        opened.append(path.open())
    with subprocess.Popen(["sleep", "600"], pass_fds=[each.fileno() for each in opened]) as process:
        for each in opened:
            each.close()
        shutil.rmtree(tmp_path / "data")
        yield process
        process.kill()


def files_in(folder):
    return {str(each.relative_to(folder)): each.read_text() for each in Path(folder).glob("*/*")}


async def test_the_copy_is_a_data_directory_and_the_process_goes_on(holder, tmp_path):
    kept = await keep_open_files(LocalMachine().run, "a", holder.pid, f"{tmp_path}/data", "aside")
    assert kept == f"{tmp_path}/data.aside" and files_in(f"{kept}/member") == FILES
    assert not is_suspended(holder.pid)


async def test_a_failed_copy_leaves_nothing_behind_and_the_process_goes_on(holder, tmp_path):
    (in_the_way := tmp_path / "data.aside").touch()
    with pytest.raises(HostFailed, match="no member was stopped"):
        await keep_open_files(LocalMachine().run, "a", holder.pid, f"{tmp_path}/data", "aside")
    assert list(tmp_path.glob("data*")) == [in_the_way] and not is_suspended(holder.pid)


async def test_the_copy_stays_if_the_process_cannot_be_resumed(holder, tmp_path):
    """It may have been killed meanwhile, and then the copy is all that is left."""

    def run(doing, script, *arguments):
        return LocalMachine().run(doing, 'kill() { [ "$1" != -CONT ]; }' + script, *arguments)

    kept = await keep_open_files(run, "a", holder.pid, f"{tmp_path}/data", "aside")
    assert files_in(f"{kept}/member") == FILES


async def test_a_copy_that_takes_too_long_does_not_leave_the_process_suspended(
    holder, tmp_path, monkeypatch
):
    (slow_copy := tmp_path / "cp").write_text("#!/bin/sh\nexec sleep 60\n")
    slow_copy.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    run = partial(LocalMachine().run, seconds=1)
    with pytest.raises(HostFailed, match="took longer"):
        await keep_open_files(run, "a", holder.pid, f"{tmp_path}/data", "aside")
    assert not is_suspended(holder.pid)


@pytest.mark.parametrize("inside", [False, True])
async def test_the_report_of_a_repair_leads_to_the_copy(holder, tmp_path, inside):
    step, report = KeepDeletedFiles("a", holder.pid, f"{tmp_path}/data"), RepairReport()
    run = LocalMachine().run
    kept = await keep_open_files(run, "a", step.pid, step.data, "1-rescued", inside=inside)
    report.note_step(step)
    ((_, pattern),) = report.kept
    assert kept in subprocess.check_output(["bash", "-c", f"echo {pattern}"], text=True).split()


async def test_a_rebuild_in_place_copies_them_before_the_stop(holder, tmp_path, monkeypatch):
    monkeypatch.setattr(rebuild_files, "holder_at", AsyncMock(return_value=holder.pid))
    place = MemberLocation("a", {}, f"{tmp_path}/data", LogSource(container=("docker", "a")))
    site = RebuildSite(
        {"a": MemberData(LocalMachine().run, place)}, Mock(), CONTAINERS, AsyncMock()
    )
    site.supervisor.stop = AsyncMock(side_effect=lambda _: holder.kill())
    choice = Mock(**{"new.peer_urls": {"a": ()}, "survivors.members": NO_COPIES})
    monkeypatch.setattr(Preparation, "choose", AsyncMock(return_value=choice))
    monkeypatch.setattr(rebuild_files, "stage", AsyncMock(side_effect=EOFError))
    run = unattended()

    with volumes_locked(site.members, tmp_path / "state") as state, pytest.raises(EOFError):
        await rebuild_in_place(site, run, Repair(INTERRUPTED, Remedy()), state)

    ((_, kept),) = run.report.kept
    assert Path(kept).parent == tmp_path / "data" and files_in(kept) == FILES


def step_context():
    driver = Mock(at_data=lambda changes: nullcontext(LocalMachine().run))
    return Mock(driver=lambda _: driver, clock=SystemClock(), problems=[], installed=())


async def test_a_restore_says_that_the_files_have_ended_with_their_process(holder, tmp_path):
    holder.kill()
    holder.wait()
    context = step_context()
    await keep_deleted_files(KeepDeletedFiles("a", holder.pid, f"{tmp_path}/data"), context)
    assert "are gone" in context.problems[0] and not list(tmp_path.glob("data*"))


async def test_a_restore_needs_the_first_copy_but_not_the_second(holder, tmp_path):
    (tmp_path / "file").touch()
    step, context = KeepDeletedFiles("a", holder.pid, f"{tmp_path}/file/data"), step_context()
    with pytest.raises(HostFailed, match="no member was stopped"):
        await keep_deleted_files(step, context)
    await keep_deleted_files(step.repeated(), context)
    assert context.problems
