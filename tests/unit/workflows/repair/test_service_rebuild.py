"""A rebuild of other people's services, with real files and a manager that only takes notes."""

import asyncio
import fcntl
import os
import shutil
from dataclasses import dataclass, field, replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.hosts.member_data import BLOCKER, VACATE
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import (
    Busy,
    ClusterFailed,
    HostFailed,
    LockLost,
    Refused,
    StalePlanError,
)
from etcdpilot.model.knowledge import Known
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.lost_member_probes import LostMemberProbes
from etcdpilot.model.reports.starts import LogReport
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.model.state.observation import Process
from etcdpilot.model.state.rebuild_record import has_joined_as, rebuild_record_of
from etcdpilot.model.steps.volume_steps import VolumeAction
from etcdpilot.workflows.repair import service_rebuild, service_supervisor
from etcdpilot.workflows.repair.machine_locks import machines_locked
from etcdpilot.workflows.repair.rebuild import Rebuild
from etcdpilot.workflows.repair.rebuild_change import require_readable
from etcdpilot.workflows.repair.service_rebuild import (
    ServiceRebuild,
    require_distinct,
)
from etcdpilot.workflows.repair.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.symptoms import INTERRUPTED
from tests.unit.start_evidence import all_down, seen
from tests.unit.workflows.repair.broken_clusters import Host
from tests.unit.workflows.repair.runs import asked, unattended
from tests.unit.workflows.stopped_members import request, stopped_member

DOWN_AND_UP = ["stop control plane", "stop old", "start old", "start control plane"]


@dataclass
class Kubelet:
    members: dict
    notes: list = field(default_factory=list)
    control_planes = ("old",)

    async def stop(self, name):
        self.notes += [f"stop {name}"] * (f"stop {name}" not in self.notes)
        return True

    async def start(self, name):
        self.notes.append(f"start {name}")

    async def require_data_in_use(self, served):
        await ServiceSupervisor(self.members).require_data_in_use(served)

    async def stop_control_planes(self):
        self.notes.append("stop control plane")

    async def start_control_planes(self):
        self.notes.append("start control plane")

    async def wait_for_control_planes(self, context):
        pass


@pytest.fixture
def data(tmp_path):
    return stopped_member(tmp_path, "old", 2, [request(4, b"precious", b"kept")])


@pytest.fixture
def probe(monkeypatch):
    probe = AsyncMock(return_value=LostMemberProbes())
    monkeypatch.setattr("etcdpilot.workflows.repair.lost_hosts.look_from", probe)
    return probe


def as_installed(data):
    return InstalledMember("", {"data-dir": data.place.data}, PLAIN, LogSource(), LocalMachine())


@pytest.fixture
async def change(data, probe, tmp_path):
    """One of two members is left."""
    kubelet = Kubelet({"old": as_installed(data)})
    change = ServiceRebuild(
        unattended("--rebuild --lost new"),
        Repair(INTERRUPTED, Remedy()),
        Rebuild({"old": data}, kubelet),
        AsyncMock(),
        supervisor=kubelet,
        config=ClientConfig(()),
        evidence=all_down(),
        edits={},
    )
    change.work, change.locks, change.context = tmp_path / "work", AsyncMock(), Mock()
    change.wait_for_new_cluster = AsyncMock()
    yield change
    await change.end_probing()  # or its watch would call the probe of a later test


async def take_all(change, before_staging=lambda: None):
    for step in await change.steps():
        if step.action is VolumeAction.STAGE:
            before_staging()
        await change.take(step)


async def test_the_control_plane_is_down_throughout_and_the_old_cluster_is_recorded(change, data):
    await take_all(change)
    assert change.supervisor.notes == DOWN_AND_UP
    record, written = rebuild_record_of(as_installed(data)), change.rebuild.written["old"]
    assert (record.former_ids, record.left_out) == (("1",), {"new": ""})
    assert record.cluster_id == written.cluster_id != "1" and written.revision > 10**6
    assert b"precious" in Path(data.place.database).read_bytes()


async def test_a_rebuild_that_has_lost_its_lock_replaces_no_data(change, data):
    before, host = await data.look(), Host("h1", output=b"ours")
    async with machines_locked([host]) as change.locks:
        with pytest.raises(LockLost):
            await take_all(change, lambda: setattr(host, "output", b"free"))
    assert await data.look() == before


async def test_no_control_plane_starts_beside_unverified_data(change):
    change.wait_for_new_cluster.side_effect = ClusterFailed("No quorum.")
    with pytest.raises(ClusterFailed):
        await take_all(change)
    assert "start control plane" not in change.supervisor.notes
    assert VolumeAction.START_CONTROL_PLANE in [each.action for each in await change.steps()]


async def test_a_lost_member_that_returns_in_time_calls_the_rebuild_off(change, data, probe):
    before = await data.look()
    back = LostMemberProbes({"new": ("h1", "http://new:2380")})
    with pytest.raises(Refused):
        await take_all(change, lambda: probe.configure_mock(return_value=back))
    assert change.supervisor.notes == DOWN_AND_UP and await data.look() == before


async def test_the_timeout_of_a_lost_host_passes_during_the_steps_and_a_late_answer_counts(
    change, probe
):
    stop, stage, *_ = await change.steps()
    is_stopped, patience = asyncio.Event(), []

    async def answer_slowly(shells, urls, seconds):
        patience.append(seconds)
        if seconds < 1:
            return LostMemberProbes()
        await is_stopped.wait()
        return LostMemberProbes({"new": ("h1", "http://new:2380")})

    probe.side_effect = answer_slowly
    await change.take(stop)
    assert patience == [2]
    is_stopped.set()
    with pytest.raises(Refused, match="new is not lost"):
        await change.take(stage)
    await change.end_probing()
    assert change.supervisor.notes == DOWN_AND_UP


async def test_data_that_changes_after_it_was_read_is_not_replaced(change, data):
    with pytest.raises(StalePlanError):
        await take_all(change, lambda: os.utime(data.place.database, (1, 1)))
    assert change.supervisor.notes == DOWN_AND_UP and not (await data.look()).stamp


async def test_no_directory_is_created_while_its_member_could_start_in_it(change, data, tmp_path):
    place = replace(data.place, name="new", data=str(tmp_path / "gone"))
    change.rebuild.members["new"] = replace(data, place=place)
    await change.take((await change.steps())[0])
    assert "stop new" in change.supervisor.notes and not (tmp_path / "gone").exists()


async def test_an_earlier_copy_is_not_taken_for_the_data_of_a_running_member(
    change, data, tmp_path
):
    def running_in(folder):
        process = Process(os.getpid(), "etcd", (), (), data=str(folder))
        change.supervisor.members["old"] = replace(as_installed(data), process=process)

    (tmp_path / "link").symlink_to(data.place.data)
    running_in(tmp_path / "link")
    assert await change.steps()
    running_in(shutil.copytree(data.place.data, tmp_path / "real"))
    with pytest.raises(Refused, match="has last used the data in"):
        await change.steps()


async def test_the_log_leads_to_the_newer_data_of_a_stopped_member(change, data, tmp_path):
    real = shutil.copytree(data.place.data, tmp_path / "real")
    log = Known(LogReport(served_with={"data-dir": str(real)}))
    change.evidence = all_down(seen(1, location=data.place, log=log))
    assert await change.steps()
    os.utime(data.place.database, (1, 1))
    with pytest.raises(Refused, match="has last used the data in"):
        await change.steps()


async def test_data_that_is_behind_what_a_member_has_served_needs_consent(change, monkeypatch):
    monkeypatch.setattr(
        service_rebuild, "answering_copies", lambda _: [DataCopy("old", "1", revision=9)]
    )
    with pytest.raises(Refused):
        await change.steps()
    assert asked(change.run) == ["--accept-data-loss"]


@pytest.mark.parametrize(("taken", "is_called_off"), [(3, True), (4, False)])
async def test_a_returned_member_calls_an_interrupted_rebuild_off_until_the_swap(
    change, data, tmp_path, taken, is_called_off
):
    before = await data.look()
    for step in (await change.steps())[:taken]:
        await change.take(step)
    change.rebuild.members["new"] = stopped_member(tmp_path, "new", 3, [])
    await take_all(change)
    assert (await data.look() == before) is is_called_off
    assert change.supervisor.notes[-1] == "start control plane"
    assert BLOCKER not in os.listdir(data.place.wal)


@pytest.mark.parametrize("port", [2380, 2390])
async def test_the_peer_url_at_which_a_member_listens_counts(change, data, port):
    options = {
        "name": "old",
        "initial-advertise-peer-urls": "http://old:2390",
        "listen-peer-urls": f"http://0.0.0.0:{port}",
    }
    change.rebuild.members["old"] = replace(data, place=replace(data.place, options=options))
    change.evidence = all_down(installed=(replace(as_installed(data), options=options),))
    assert (await change.choose()).peer_urls == {"old": (f"http://old:{port}",)}


async def test_yes_alone_rebuilds_nothing(change):
    change.run = unattended()
    with pytest.raises(Refused):
        await change.steps()
    assert asked(change.run) == ["--lost new --rebuild"]


async def test_an_etcd_that_outlasts_its_unit_is_not_taken_for_stopped(monkeypatch, data):
    unit = AsyncMock(process=AsyncMock(return_value="7"))
    monkeypatch.setattr(service_supervisor, "ForeignMember", lambda _: unit)
    monkeypatch.setattr(service_supervisor.asyncio, "sleep", AsyncMock())
    supervisor = ServiceSupervisor({"old": as_installed(data)})
    with Path(data.place.database).open() as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        with pytest.raises(Refused, match="an etcd still uses"):
            await supervisor.stop("old")
    assert await supervisor.stop("old")


async def test_two_repairs_do_not_work_on_one_host():
    ours, theirs = Host("h1", output=b"ours"), Host("h2", output=b"held\n3\nrepair by somebody")
    with pytest.raises(Busy, match="h2: repair by somebody"):
        async with machines_locked([ours, theirs]):
            pass
    async with machines_locked([ours]) as locks:
        ours.output = b"free"
        with pytest.raises(LockLost):
            await locks.confirm()


@pytest.mark.parametrize("url", ["http://localhost:2380", "http://10.0.0.1:2380"])
def test_no_cluster_is_founded_whose_members_cannot_find_each_other(url):
    with pytest.raises(Refused, match=url):
        require_distinct({"a": ("http://10.0.0.1:2380",), "b": (url,)}, {"h1", "h2"})


def test_a_backup_of_a_newer_release_is_refused():
    require_readable(Mock(etcd="3.6.0"), ["3.5", "3.6.16"])
    require_readable(Mock(etcd="3.6.0"), ["3.0", ""])
    with pytest.raises(Refused, match=r"etcd 3\.9"):
        require_readable(Mock(etcd="3.9.0"), ["3.6"])


def link_to_disk(folder, disk):
    folder.rename(disk)
    folder.symlink_to(disk)


@pytest.mark.parametrize("linked", ["", "member", "member/wal", "member/snap"])
async def test_a_rejoin_keeps_the_old_data_and_leaves_links_in_place(data, tmp_path, linked):
    folder = Path(data.place.data)
    (folder / ".bashrc").touch()
    link_to_disk(folder / linked, tmp_path / "disk")
    for _ in range(2):
        await data.run("emptying", VACATE, "aside-1")
    assert os.listdir(data.place.wal) == [BLOCKER] and not os.listdir(data.place.snap)
    assert await data.begin_anew(0xAB, b"new") and not await data.begin_anew(0xAB, b"again")
    assert [x.read_bytes()[:4] for x in Path(data.place.wal).iterdir()] == [b"new\0"]
    (old,) = folder.glob("member.*/wal/*.wal")
    assert b"precious" in old.read_bytes() and (folder / "member.aside-1/snap/db").exists()
    assert (folder / linked).is_symlink() and (folder / ".bashrc").exists()
    assert has_joined_as(as_installed(data), 0xAB) and not has_joined_as(as_installed(data), 0xA)


async def test_a_rejoin_creates_a_missing_directory_where_its_link_leads(data, tmp_path):
    (tmp_path / "link").symlink_to(tmp_path / "disk/etcd")
    place = replace(data.place, data=str(tmp_path / "link"), options={"wal-dir": data.place.wal})
    await replace(data, place=place).run("emptying", VACATE, "aside-1")
    assert (tmp_path / "disk/etcd/member/snap").is_dir() and os.listdir(place.wal) == [BLOCKER]
    assert os.listdir(f"{place.wal}.aside-1")


async def test_a_sync_without_options_will_do_but_a_failing_disk_is_reported(tmp_path):
    program = tmp_path / "sync"
    script = f'PATH={tmp_path}:$PATH; sync -f -- "$1"'
    program.write_text('#!/bin/sh\n[ "$#" = 0 ] && echo all\n')
    program.chmod(0o755)
    assert await LocalMachine().run("syncing", script, "/data") == b"all\n"
    program.write_text('#!/bin/sh\n[ "$3" != /data ]\n')
    with pytest.raises(HostFailed):
        await LocalMachine().run("syncing", script, "/data")
