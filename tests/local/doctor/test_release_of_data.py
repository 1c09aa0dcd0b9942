"""An older binary lowers the version in the database before it refuses the data."""

import asyncio

import pytest

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.starts.data_files import data_at
from lab.generators.salvage.server import running
from lab.support.local.raw_etcd import found_binaries
from lab.support.waits import until

pytestmark = pytest.mark.local


def test_data_needs_its_release_also_after_an_older_one_has_tried_it(tmp_path):
    releases = {each.line: each for each in found_binaries()}
    if not {(3, 4), (3, 5)} <= releases.keys():
        pytest.skip("needs etcd 3.4 and 3.5")
    place = MemberLocation("a", {}, str(tmp_path / "a.etcd"), LogSource())

    def needed():
        return asyncio.run(data_at(LocalMachine().run, place, runs=False)).value.version

    for minor in (4, 5):
        with running(releases[3, minor], tmp_path) as (member, session):
            until(lambda minor=minor: needed() == f"3.{minor}", 60)
            session.call("Put", key=b"a")
            session.call("Put", key=b"b")

    # It commits each entry at once, as it does by the clock while it replays a long WAL.
    member.binaries = releases[3, 4]
    member.start(f"a={member.peer_url}", "new", "--backend-batch-limit=1")
    try:
        member.process.wait(60)
    finally:
        member.kill()

    assert "cannot be downgraded" in member.log
    assert needed() == "3.5"
