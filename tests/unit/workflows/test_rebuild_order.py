"""A rebuild of three members loses no write and leaves one cluster, wherever it is killed.

The directories and the scripts are real. A database has one text, and a member is a name in a set.
"""

import asyncio
import shutil
import subprocess
from contextlib import suppress
from itertools import count, groupby
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.hosts.data_directory.disk_usage import MEASURE
from etcdpilot.hosts.data_directory.member_data import BLOCKER, LOOK, MemberData
from etcdpilot.hosts.scripts import file_stamps
from etcdpilot.libs.identifiers import as_hex, cluster_id
from etcdpilot.libs.salvage.new_member import raft_files
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.next_step import Repair
from etcdpilot.model.reports.copies import NO_COPIES
from etcdpilot.model.reports.disk_room import PRUNE
from etcdpilot.model.reports.starts import LogSource, MemberLocation
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.state.restore_record import Programs
from etcdpilot.model.steps.restore_steps import BlockStarts
from etcdpilot.planning.commands.rebuild import unfinished_stamp
from etcdpilot.planning.repair.faults import INTERRUPTED
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.repair.rebuild import rebuild_files
from etcdpilot.workflows.repair.rebuild.preparation import Choice, Preparation
from etcdpilot.workflows.repair.rebuild.rebuild_files import Disks, NewCluster
from etcdpilot.workflows.repair.rebuild.rebuild_loop import rebuild_in_place
from etcdpilot.workflows.repair.rebuild.site import CHART, CONTAINERS, RebuildSite
from tests.unit.workflows.repair.runs import unattended

URLS = {name: (f"http://{name}:2380",) for name in "bac"}  # b has the best data
CHANGES = 27  # calls of a whole rebuild that count for a kill


def text_in(database):
    """Return all of an old database, or the value in a new one."""
    with suppress(Corrupt), BoltFile.open(database) as file:
        return file.table(b"text")[b"text"].decode()
    return database.read_text()


def founders_in(database):
    with BoltFile.open(database) as file:
        return sorted(read_tables(file).members, key=lambda each: each.id)


class Killed(BaseException):
    pass


class Site:
    """Is the supervisor and the shell. `after_call` stands for whatever happens meanwhile."""

    def __init__(self, root):
        self.root, self.running, self.calls = root, set("abc"), []
        self.after_call, self.free_kib = lambda: None, 1 << 20
        self.is_killed, self.waiting, self.round_trips = False, 0, 0
        self.order = "abc"  # in which parallel scripts arrive
        for name in "abc":
            (root / name / "member/wal").mkdir(parents=True)
            self.database(name).parent.mkdir()
        self.write("old")

    def database(self, name):
        return self.root / name / "member/snap/db"

    def startable(self):
        free = (x for x in "abc" if not (self.root / x / "member/wal" / BLOCKER).exists())
        return {name: text_in(self.database(name)) for name in free}

    def write(self, text, names="abc"):
        for name in names:
            self.database(name).write_text(text)

    async def travel(self, name="a"):
        """Let parallel calls share one round trip. After a kill, no call arrives."""
        self.round_trips += not self.waiting
        self.waiting += 1
        for _ in range(1 + self.order.index(name)):
            await asyncio.sleep(0)
        self.waiting -= 1
        for _ in range(len(self.order)):
            await asyncio.sleep(0)
        if self.is_killed:
            raise Killed

    def note(self, call):
        self.calls.append(call)
        self.after_call()

    def called(self, verb):
        return "".join(each[-1] for each in self.calls if each.startswith(verb))

    async def stop(self, name):
        await self.travel()
        was_running = name in self.running
        self.running.discard(name)
        self.note(f"stop {name}")
        return was_running

    async def start(self, name):
        await self.travel()
        assert name in self.startable()
        self.running.add(name)
        self.note(f"start {name}")

    async def run(self, doing, script, *words, stdin=b"", seconds=0):
        await self.travel(doing[-1] if doing[-2] == "/" else "a")
        if script == MEASURE:
            return b"disk\0%d disk 9 9 %d 50%% /\0" % (1, self.free_kib) * 3
        assert not (doing.startswith("replacing") and doing[-1] in self.running)
        command = ["sh", "-c", f"sync() {{ :; }}; truncate() {{ :; }}\n{script}", "sh", *words]
        said = subprocess.check_output(command, input=stdin)
        if not script.endswith(LOOK):
            self.note(doing)
        return said

    def write_database(self, snapshot, database, revision, **options):
        text = f"new at {revision}: {snapshot.read_text()}".encode()
        buckets = {b"key": [(record_name(revision, 0), b"")], b"text": [(b"text", text)]}
        write_snapshot(database, buckets, **options)

    async def choose(self):
        self.calls.append("read b")
        snapshot = self.root / f"snapshot-{len(self.calls)}"
        snapshot.write_text(self.database("b").read_text())
        new = NewCluster(snapshot, self.root / "db", 7, URLS, digest=snapshot.read_text())
        if self.called("read") == "b":
            await Disks(self.site().members, "", PRUNE).require_room_for(new)
        return Choice(Mock(members=NO_COPIES, v2_keys={}), new, (), (), Programs())

    def site(self, rules=CONTAINERS, **options):
        places = (MemberLocation(x, options, str(self.root / x), LogSource()) for x in "abc")
        members = {each.name: MemberData(self.run, each) for each in places}
        return RebuildSite(members, self, rules, AsyncMock())

    async def repair(self, while_asking=lambda: None, rules=CONTAINERS):
        site, run = self.site(rules), unattended()
        run.user.confirm = lambda plan: while_asking()
        self.report = run.report
        with volumes_locked(site.members, self.root / "state") as state:
            await rebuild_in_place(site, run, Repair(INTERRUPTED, Remedy()), state)
        return run.report

    def fail_after(self, number, error, verb=""):
        numbers = count(1)

        def fail():
            if self.calls[-1].startswith(verb) and next(numbers) == number:
                self.is_killed = isinstance(error, Killed)
                raise error

        self.after_call = fail

    async def kill_repair(self, number, verb=""):
        self.fail_after(number, Killed(), verb)
        with pytest.raises(Killed):
            await self.repair()
        self.calls.clear()
        self.is_killed = False

    def assert_serves(self, text, running="abc"):
        assert self.startable() == dict.fromkeys("abc", text)
        assert self.running == set(running)
        assert not list(self.root.glob("*/member.repair"))


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = Site(tmp_path)
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", -1)
    monkeypatch.setattr(rebuild_files, "write_raised_snapshot", site.write_database)
    monkeypatch.setattr(Preparation, "choose", lambda _: site.choose())
    return site


async def test_each_member_founds_the_new_cluster_and_keeps_its_old_data(site):
    report = await site.repair()

    site.assert_serves("new at 7: old")
    order = [verb for verb, _ in groupby(call.split()[0] for call in site.calls)]
    assert order == [
        "read",
        "cleaning",
        "writing",
        "stop",
        "blocking",
        "replacing",
        "start",
        "cleaning",
    ]
    assert site.called("stop").startswith("cab")
    assert len(site.calls) == 1 + CHANGES
    founders = founders_in(site.database("a"))
    assert {x.name: x.peer_urls for x in founders if not x.is_learner} == URLS
    written = WrittenCluster(as_hex(cluster_id(each.id for each in founders)), 7)
    assert report.unverified == dict.fromkeys("abc", written)
    for founder in founders:
        data = site.root / founder.name
        assert [each.read_text() for each in data.glob("member.aside-*/snap/db")] == ["old"]
        raft = {each.name: each.read_bytes() for each in data.glob("member/*/*.*")}
        assert raft == raft_files(founder, founders)


async def test_three_members_take_no_more_round_trips_than_the_steps_need(site):
    await site.repair()
    assert site.round_trips <= 20


@pytest.mark.parametrize("cleaned", [1, 2])
async def test_no_member_is_left_alone_with_the_files_of_an_earlier_attempt(site, cleaned):
    await site.kill_repair(1, "blocking")
    site.order = "cba"
    await site.kill_repair(cleaned, "cleaning")
    await site.repair()
    site.assert_serves("new at 7: old")


async def test_a_stateful_set_is_scaled_once_in_each_step(site):
    site.running = set()
    await site.repair(rules=CHART)
    assert (site.called("stop"), site.called("start")) == ("ba", "a")


async def test_every_attempt_has_new_member_ids(site):
    ids = set()
    for _ in range(2):
        await site.kill_repair(1, "blocking")
        for founder in founders_in(site.root / "a/member.repair/db"):
            assert (site.root / founder.name / "member.repair/id").read_text() == as_hex(founder.id)
            ids.add(founder.id)
    assert len(ids) == 6


async def test_a_write_before_the_stop_is_kept(site):
    await site.repair(while_asking=lambda: site.write("old and late"))
    site.assert_serves("new at 7: old and late")


async def test_staged_files_that_a_start_script_has_deleted_are_staged_again(site):
    def delete_once():
        if site.calls[-1] == "stop c" and not site.called("stop").count("a"):
            shutil.rmtree(site.root / "a/member.repair")

    site.after_call = delete_once
    await site.repair()
    site.assert_serves("new at 7: old")


async def test_files_that_are_too_new_for_a_stamp_are_read_again(site, monkeypatch):
    monkeypatch.setattr(file_stamps, "QUIET_SECONDS", 3600)
    await site.repair()
    assert site.called("read") == "bb" and len(site.calls) == 2 + CHANGES  # it stages once


async def test_old_and_new_data_can_never_start_together(site):
    def check():
        assert len(set(site.startable().values())) <= 1

    site.after_call = check
    await site.repair()


@pytest.mark.parametrize("calls", range(1, CHANGES))
async def test_a_killed_rebuild_is_completed_with_the_writes_since(site, calls):
    await site.kill_repair(calls)
    site.running, startable, expected = set("abc"), site.startable(), "new at 7: old"
    if startable.get("b") == "old":
        site.write("old and late", startable)
        expected += " and late"

    await site.repair()

    site.assert_serves(expected)
    assert bool(site.called("read")) == ("old" in startable.values())
    assert len(list(site.root.glob("*/member.aside-*"))) == 3


async def test_members_with_new_data_are_neither_stopped_nor_swapped_again(site):
    await site.kill_repair(2, "replacing")
    await site.repair()
    assert site.called("stop") == site.called("blocking") == site.called("replacing") == "c"


async def test_staged_files_alone_are_no_unfinished_rebuild(site):
    await site.kill_repair(6, "writing")
    assert unfinished_stamp(await rebuild_files.look(site.site().members)) == ""


async def test_without_room_no_member_stops(site):
    site.free_kib = 300_000  # enough for two of them
    with pytest.raises(Refused, match="not enough space"):
        await site.repair()
    site.assert_serves("old")
    assert not site.called("stop")


async def test_if_the_disk_fills_after_the_plan_no_member_stops(site):
    with pytest.raises(Refused):
        await site.repair(lambda: setattr(site, "free_kib", 0))
    site.assert_serves("old")
    assert not site.called("stop")


async def test_if_newer_data_does_not_fit_those_that_ran_start_again_the_best_first(site):
    def fill_disk():
        site.free_kib *= not site.called("stop")

    site.running, site.after_call = set("bc"), fill_disk
    with pytest.raises(Refused):
        await site.repair(lambda: site.write("old and late"))
    site.assert_serves("old and late", running="bc")
    assert site.called("start") == "bc"


@pytest.mark.parametrize(("verb", "running"), [("stop", "bc"), ("writing", "abc")])
async def test_a_failure_before_the_block_is_taken_back(site, verb, running):
    site.fail_after(2, HostFailed("a", "The engine hangs."), verb)
    with pytest.raises(HostFailed):
        await site.repair()
    site.assert_serves("old", running)


async def test_ctrl_c_before_the_stop_leaves_no_files(site):
    site.fail_after(2, asyncio.CancelledError(), "writing")
    with pytest.raises(asyncio.CancelledError):
        await site.repair()
    site.assert_serves("old")


async def test_a_failure_after_the_block_is_not_taken_back(site):
    site.fail_after(1, HostFailed("a", "The disk fails."), "replacing")
    with suppress(HostFailed):
        await site.repair()
    assert not site.running
    first = (await site.repair()).plans[0].steps[0].step
    assert first == BlockStarts(("a", "b", "c"))


def test_members_that_only_the_options_name_are_found(site):
    founders = {"initial-cluster": "e=http://e?x=y,a=http://a, d=http://d"}
    assert site.site(**founders).other_founders() == ("d", "e")
    assert site.site().other_founders() == ()
