"""A rebuild notices a member that returns, also behind a slow link or a partition."""

import asyncio
import socket
from unittest.mock import AsyncMock

import pytest

from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.errors import Refused
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.observing.probes.from_hosts import KNOCK_SECONDS
from etcdpilot.workflows.repair.rebuild import left_out_watch
from etcdpilot.workflows.repair.rebuild.left_out_watch import LAST_KNOCK_SECONDS, LeftOutWatch
from etcdpilot.workflows.repair.rebuild.site import CONTAINERS, RebuildSite
from tests.unit.workflows.repair.broken_clusters import installed


def watch_of(url, **more):
    """Watch for b, which only the options of the member a name."""
    place = MemberLocation("a", {"initial-cluster": f"b={url}"}, "/data", LogSource())
    members = {"a": MemberData(LocalMachine().run, place)}
    return LeftOutWatch(RebuildSite(members, None, CONTAINERS, AsyncMock(), **more))


async def watching(from_hosts, url="unix://b", **more):
    watch = watch_of(url, **more)
    watch._from_hosts = from_hosts
    await watch.require_lost(("b",), ())
    return watch


async def test_a_member_is_left_out_only_once_its_peer_port_is_closed():
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{port.getsockname()[1]}"
        assert await watch_of(url).require_lost(("b",), ()) == ""
        port.listen()
        with pytest.raises(Refused, match="b is not lost"):
            await watch_of(url).require_lost(("b",), ())


async def test_a_member_that_cannot_be_probed_is_named():
    assert "No host could probe b" in await watch_of("unix://b").require_lost(("b",), ())


async def test_a_member_that_returns_behind_a_slow_link_is_noticed(monkeypatch):
    monkeypatch.setattr(left_out_watch, "PAUSE_SECONDS", 0)
    timeouts, has_answered = [], asyncio.Event()

    async def probe(seconds):
        timeouts.append(seconds)
        if len(timeouts) > 3 and seconds > LAST_KNOCK_SECONDS:
            has_answered.set()
            raise Refused("b is not lost", code="REF-044")
        return ""

    watch = await watching(probe)
    watch.begin()
    await asyncio.wait_for(has_answered.wait(), 30)
    with pytest.raises(Refused, match="b is not lost"):
        await watch.require_still_lost()


@pytest.mark.parametrize("caution", ["", "No host could probe b."])
async def test_the_short_probe_counts_only_if_it_was_made(caution, monkeypatch):
    monkeypatch.setattr(left_out_watch, "PAUSE_SECONDS", 3600)
    probe = AsyncMock(return_value=caution)
    await (await watching(probe)).require_still_lost()
    probe.assert_awaited_with(KNOCK_SECONDS if caution else LAST_KNOCK_SECONDS)


@pytest.mark.parametrize("was_open", [True, False])
async def test_a_port_that_only_this_machine_reaches_counts_if_it_is_new(was_open, monkeypatch):
    monkeypatch.setattr(left_out_watch, "is_own_machine", lambda _: False)
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{port.getsockname()[1]}"
        if was_open:
            port.listen()
        watch = await watching(AsyncMock(return_value=""), url, installed={"a": installed(1)})
        assert bool(await watch._knocks[url]) is was_open
        port.listen()
        (outcome,) = await asyncio.gather(watch.require_still_lost(), return_exceptions=True)
        await watch.close()
    assert outcome is None if was_open else "This machine reaches b" in outcome.why
