"""A rebuild of other people's services, with real files and a manager that only takes notes."""

import asyncio
import fcntl
import os
import shutil
from copy import replace
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from etcdpilot.applying.nodes import ControlPlanes
from etcdpilot.hosts.data_directory import member_data
from etcdpilot.hosts.data_directory.member_data import BLOCKER, VACATE
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.errors import (
    Busy,
    ClusterFailed,
    HostFailed,
    LockLost,
    Refused,
)
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.reports.starts import LogReport
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.model.state.observation import Process
from etcdpilot.model.state.rebuild_record import has_joined_as
from etcdpilot.workflows.change.machine_locks import machines_locked
from etcdpilot.workflows.repair.foreign import service_supervisor
from etcdpilot.workflows.repair.foreign.service_supervisor import ServiceSupervisor
from etcdpilot.workflows.repair.rebuild import rebuild_clients
from tests.unit.start_evidence import seen
from tests.unit.workflows import stopped_members
from tests.unit.workflows.repair.broken_clusters import Host
from tests.unit.workflows.repair.rebuild_platforms import SERVICES, BrokenSite
from tests.unit.workflows.repair.runs import asked
from tests.unit.workflows.stopped_members import request, stopped_member

DOWN_AND_UP = ["stop control plane", "stop old", "start old", "start control plane"]


@pytest.fixture
def data(tmp_path):
    return stopped_member(tmp_path, "old", 2, [request(4, b"precious", b"kept")])


def as_installed(data):
    return InstalledMember("", {"data-dir": data.place.data}, PLAIN, LogSource(), LocalMachine())


@pytest.fixture
def node(tmp_path, monkeypatch):
    """One of two members is left, beside a control plane."""
    site = BrokenSite(SERVICES, tmp_path / "site", monkeypatch, names=("old",))

    async def note(what):
        site.notes.append(f"{what} control plane")

    monkeypatch.setattr(ControlPlanes, "names", ("old",))
    monkeypatch.setattr(ControlPlanes, "stop", lambda _: note("stop"))
    monkeypatch.setattr(ControlPlanes, "start", lambda _: note("start"))
    monkeypatch.setattr(ControlPlanes, "wait", AsyncMock(return_value=""))
    monkeypatch.setattr(rebuild_clients, "wait_for_new_cluster", AsyncMock())
    return site


WITHOUT_NEW = "--rebuild --lost new"


async def test_the_control_plane_is_down_throughout(node):
    await node.rebuild(WITHOUT_NEW)
    assert node.notes == DOWN_AND_UP and b"precious" in node.new_data()


async def test_no_control_plane_starts_beside_unverified_data(node):
    rebuild_clients.wait_for_new_cluster.side_effect = [ClusterFailed("No quorum."), None]
    with pytest.raises(ClusterFailed):
        await node.rebuild(WITHOUT_NEW)
    assert "start control plane" not in node.notes
    await node.rebuild("")
    assert node.notes == DOWN_AND_UP


async def test_the_timeout_of_a_lost_host_passes_during_the_steps_and_a_late_answer_counts(node):
    is_staged, patience = asyncio.Event(), []

    async def answer_slowly(shells, urls, seconds):
        patience.append((seconds, bool(list(node.folder.glob("old/member.repair")))))
        if seconds < 1 or len(patience) == 1:
            return LostMemberProbes()
        await is_staged.wait()
        return LostMemberProbes({"new": ("h1", "http://new:2380")})

    node.probe.side_effect, node.after_staging = answer_slowly, is_staged.set
    with pytest.raises(Refused, match="new is not lost"):
        await node.rebuild(WITHOUT_NEW)
    assert patience == [(2, False), (2, False)] and node.notes == DOWN_AND_UP


async def test_no_directory_is_created_while_its_member_could_start_in_it(node, monkeypatch):
    node.names = ("old", "new")
    shutil.rmtree(node.folder / "new")
    existed, stop = [], node.stop
    node.stop = lambda name: existed.append((name, (node.folder / "new").exists())) or stop(name)
    await node.rebuild()
    assert existed[0] == ("new", False) and node.database("new").exists()


async def test_a_link_to_the_data_of_a_running_member_is_no_other_data(node, tmp_path):
    (tmp_path / "link").symlink_to(node.folder / "old")
    node.changes = {"process": Process(os.getpid(), "etcd", (), (), data=str(tmp_path / "link"))}
    await node.rebuild(WITHOUT_NEW)
    assert b"precious" in node.new_data()


async def test_the_log_leads_to_the_newer_data_of_a_stopped_member(node, tmp_path):
    real = shutil.copytree(node.folder / "old", tmp_path / "real")
    log = Known(LogReport(served_with={"data-dir": str(real)}))
    node.seen = (seen(1, location=node.data()["old"].place, log=log),)
    await node.rebuild(WITHOUT_NEW, dry_run=True)
    os.utime(node.database(), (1, 1))
    with pytest.raises(Refused, match="has last used the data in"):
        await node.rebuild(WITHOUT_NEW)


@pytest.mark.parametrize("is_swapped", [False, True])
async def test_a_returned_member_calls_an_interrupted_rebuild_off_until_the_swap(
    node, monkeypatch, is_swapped
):
    before = node.database().read_bytes()
    with monkeypatch.context() as patch, pytest.raises(HostFailed):
        patch.setattr(member_data, "SWAP", f"{member_data.SWAP * is_swapped}\nexit 1")
        await node.rebuild(WITHOUT_NEW)
    node.names = ("old", "new")
    await node.rebuild("")
    assert (node.database().read_bytes() != before) is is_swapped
    assert node.notes[-1] == "start control plane"
    assert BLOCKER not in os.listdir(node.folder / "old/member/wal")


@pytest.mark.parametrize("port", [2380, 2390])
async def test_the_peer_url_at_which_a_member_listens_counts(node, port):
    node.options = {
        "initial-advertise-peer-urls": "http://old:2390",
        "listen-peer-urls": f"http://0.0.0.0:{port}",
    }
    await node.rebuild(WITHOUT_NEW)
    assert f"http://old:{port}".encode() in node.new_data()


async def test_a_host_that_fails_after_the_stop_keeps_no_other_member_down(tmp_path, monkeypatch):
    site = BrokenSite(SERVICES, tmp_path, monkeypatch)
    site.after_stop = lambda: setattr(site, "lock", b"free")
    site.start = AsyncMock(side_effect=[HostFailed("h1", "It is off."), None])
    with pytest.raises(HostFailed):
        await site.rebuild()
    assert sorted(call.args[0] for call in site.start.call_args_list) == ["new", "old"]


async def test_a_restore_unites_no_members_of_unrelated_clusters(tmp_path, monkeypatch):
    site = BrokenSite(SERVICES, tmp_path, monkeypatch, names=("old", "vault"))
    site.backup = shutil.copy(site.database(), tmp_path / "member.aside-1")
    stranger = StoredMember(7, "vault", ("http://vault:2380",), (), False)
    monkeypatch.setattr(stopped_members, "MEMBERS", {"vault": stranger})
    stopped_member(tmp_path, "vault", 2, [request(4, b"secret", b"1")], cluster_id=2)
    with pytest.raises(Refused, match="belong to 2 clusters"):
        await site.rebuild("--rebuild --accept-data-loss --lost new")
    assert not site.notes


async def test_another_machine_sees_which_data_an_interrupted_rebuild_has(node, monkeypatch):
    kept = shutil.copy(node.database(), node.folder / "member.aside-1")
    with monkeypatch.context() as patch, pytest.raises(HostFailed):
        patch.setattr(member_data, "SWAP", "exit 1")
        await node.rebuild(WITHOUT_NEW)
    shutil.rmtree(node.folder / "state")
    node.backup = kept
    await node.rebuild(WITHOUT_NEW)
    assert node.run.restores and "comes first" in node.told


async def test_a_single_member_needs_the_option_too(node):
    with pytest.raises(Refused):
        await node.rebuild("")
    assert asked(node.run) == ["--lost new --rebuild"]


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
