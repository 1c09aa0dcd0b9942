"""A member joins anew, whenever the scripts of its chart act. Only the volume is real."""

from __future__ import annotations

import asyncio
import shutil
import subprocess
from contextlib import suppress
from copy import replace
from itertools import count
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.applying.volume_rejoin import VolumeRejoin
from etcdpilot.console.repair.repair_summary import report_text
from etcdpilot.etcd.call_errors import NotYet
from etcdpilot.hosts.data_directory.member_data import LOOK, MemberData
from etcdpilot.model.errors import StalePlanError
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.reports.starts import LogSource, MemberLocation
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.member_steps import AddEmptyMember, EmptyVolume
from etcdpilot.planning.converge.rejoin import rejoin_steps
from etcdpilot.planning.repair.volumes import VolumeJoiner
from etcdpilot.workflows.repair.foreign.pod_volume_repair import PodVolume
from etcdpilot.workflows.repair.report import RepairReport

URLS = ("http://m:2380",)
READY = {"metadata": {"name": "m"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}


class Release:
    """Is both the member list and the pods. The script adds itself after the step `moment`."""

    def __init__(self, volume, chart, working=2, moment=None):
        self.volume, self.data, self.chart, self.moment = volume, volume / "data", chart, moment
        self.others = [MemberEntry(x, "other", (), (), False) for x in range(working)]
        self.ids, self.steps, self.added = count(10), count(), []
        self.entry = self.new_entry()
        (self.data / "member/snap").mkdir(parents=True)
        (self.data / "member/snap/db").touch()

    def new_entry(self, learner=False):
        return MemberEntry(next(self.ids), "", URLS, (), learner)

    def step(self):
        if next(self.steps) == self.moment:
            shutil.rmtree(self.data)
            self.entry = self.new_entry()

    def start(self):
        logs = [*self.data.glob("member/wal/*")]
        if not (self.entry and logs and all(each.is_file() for each in logs)):
            return
        if int((self.data / "member_id").read_text(), 16) == self.entry.id:
            is_learner = self.entry.is_learner and self.chart >= 11  # `member update`
            self.entry = replace(self.entry, name="m", is_learner=is_learner)

    async def list(self):
        self.start()
        return SimpleNamespace(members=[*self.others, *filter(None, [self.entry])])

    async def add(self, _urls, learner):
        self.entry = self.new_entry(learner)
        self.added.append(self.entry)
        self.step()
        return SimpleNamespace(member=self.added[-1], header=SimpleNamespace(cluster_id=1))

    async def remove(self, _id):
        self.entry = None

    async def promote(self, _id):
        self.entry = replace(self.entry, is_learner=False)

    async def renew(self, _pod):
        if self.chart < 11:  # the stop hook
            self.entry = None
        self.step()

    async def release(self, pod):
        self.step()

    async def pods(self):
        return [READY]

    async def mark(self, _note):
        pass

    async def run(self, _doing, script, *words, stdin, seconds):
        command = ["sh", "-c", f"sync() {{ :; }}\n{script}", "sh", *words]
        said = await asyncio.to_thread(subprocess.check_output, command, input=stdin)
        if LOOK not in script:
            self.step()
        return said

    def context(self, *clients, working=2):
        """Describe this release to the steps, which send their requests to `clients`."""
        options = {"initial-advertise-peer-urls": URLS[0]}
        place = MemberLocation("m", options, str(self.data), LogSource(), "m")
        volume = PodVolume(MemberData(self.run, place, str(self.volume)), self, self.chart >= 11)
        endpoints = dict(enumerate(clients or [SimpleNamespace(cluster=self)]))
        connection = SimpleNamespace(endpoints=endpoints, client_of=endpoints.get)
        voters = Membership.from_states(dict.fromkeys(map(str, range(working)), MemberState.VOTING))
        known = {"volumes": {"m": volume}, "connection": connection, "before_step": voters}
        return Mock(**known, added={}, clock=AsyncMock(), **{"state.read.return_value": ()})

    async def rejoin(self):
        context = self.context()
        for attempt in count(1):
            joiner = VolumeJoiner("m", URLS, self.chart >= 11, through=(0,), attempt=attempt)
            with suppress(StalePlanError):
                for step in rejoin_steps(context.before_step, (), joiner):
                    await VolumeRejoin(step, context).carry_out()
                break
        return context.kept_at


@pytest.mark.parametrize("moment", [None, *range(7)])
@pytest.mark.parametrize("chart", [10, 12])
async def test_it_joins_whenever_the_script_empties_the_volume(tmp_path, chart, moment):
    release = Release(tmp_path, chart, moment=moment)
    aside = await release.rejoin()
    assert release.entry == MemberEntry(release.added[-1].id, "m", URLS, (), False)
    assert len(release.added) == (1 if moment is None else 2)
    assert release.added[-1].is_learner == (chart >= 11)
    assert (tmp_path / aside / "snap/db").exists()


@pytest.mark.parametrize("kills", [1, 2])
async def test_a_repeated_rejoin_names_the_data_that_a_killed_one_has_moved(tmp_path, kills):
    release = Release(tmp_path, 12)
    (release.data / "member/snap/db").write_text("precious")
    for _ in range(kills):
        await release.context().volumes["m"].data.set_aside()
        (release.data / "member/snap/db").touch()  # as a blocked start does
    assert (tmp_path / await release.rejoin() / "snap/db").read_text() == "precious"


@pytest.mark.parametrize("again", ["", "/data/member.aside-1"])
def test_the_next_summary_has_the_old_files_of_a_killed_rejoin_once(tmp_path, monkeypatch, again):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    killed, finishing, later = RepairReport(), RepairReport(), RepairReport()
    killed.continue_earlier("these pods")
    killed.note_step(EmptyVolume("m", ()), "/data/member.aside-1")

    finishing.continue_earlier("these pods")
    if again:
        finishing.note_step(EmptyVolume("m", ()), again)
    assert finishing.kept == [("m", "/data/member.aside-1")]
    assert "Old files: m: /data/member.aside-1" in report_text(finishing)

    finishing.note_shown()
    later.continue_earlier("these pods")
    assert not later.kept


async def test_another_member_is_asked_if_one_goes_on_saying_unhealthy_cluster(tmp_path):
    release = Release(tmp_path, 12)
    refuse = AsyncMock(side_effect=NotYet("Cluster/MemberAdd", "etcdserver: unhealthy cluster"))
    refusing = SimpleNamespace(
        cluster=SimpleNamespace(list=release.list, add=refuse, remove=refuse)
    )
    context = release.context(refusing, refusing, SimpleNamespace(cluster=release))
    await VolumeRejoin(AddEmptyMember("m", (0, 1, 2)), context).carry_out()
    assert release.added == [release.entry]


async def test_no_voter_is_added_to_a_list_that_a_script_has_enlarged(tmp_path):
    release = Release(tmp_path, 10, working=3)
    step = AddEmptyMember("m", (0,), as_voter=True)
    with pytest.raises(StalePlanError):
        await VolumeRejoin(step, release.context(working=2)).carry_out()
    assert not release.added
