"""A rebuild notices a member that returns, also behind a slow link or a partition."""

import asyncio
import socket
from unittest.mock import AsyncMock

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.observing.probes.from_hosts import KNOCK_SECONDS
from etcdpilot.workflows.repair import left_out_watch
from etcdpilot.workflows.repair.left_out_watch import LAST_KNOCK_SECONDS, FirstKnocks, LeftOutWatch


async def test_a_member_that_returns_behind_a_slow_link_is_noticed(monkeypatch):
    monkeypatch.setattr(left_out_watch, "PAUSE_SECONDS", 0)
    timeouts, has_answered = [], asyncio.Event()

    async def probe(seconds):
        timeouts.append(seconds)
        if len(timeouts) > 2 and seconds > LAST_KNOCK_SECONDS:
            has_answered.set()
            raise Refused("b is not lost", code="REF-044")
        return ""

    watch = LeftOutWatch(probe, {}, FirstKnocks())
    watch.begin()
    await asyncio.wait_for(has_answered.wait(), 30)
    with pytest.raises(Refused, match="b is not lost"):
        await watch.require_still_lost()


@pytest.mark.parametrize("caution", ["", "No host could probe b."])
async def test_the_short_probe_counts_only_if_it_was_made(caution, monkeypatch):
    monkeypatch.setattr(left_out_watch, "PAUSE_SECONDS", 3600)
    probe = AsyncMock(return_value=caution)
    await LeftOutWatch(probe, {}, FirstKnocks()).require_still_lost()
    probe.assert_awaited_with(KNOCK_SECONDS if caution else LAST_KNOCK_SECONDS)


@pytest.mark.parametrize("was_open", [True, False])
async def test_a_port_that_only_this_machine_reaches_counts_if_it_is_new(was_open, monkeypatch):
    monkeypatch.setattr(left_out_watch, "is_own_machine", lambda _: False)
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        url, knocks = f"http://127.0.0.1:{port.getsockname()[1]}", FirstKnocks()
        if was_open:
            port.listen()
        knocks.add([url])
        assert await knocks.was_open(url) is was_open
        port.listen()
        watch = LeftOutWatch(AsyncMock(return_value=""), {"b": [url]}, knocks)
        (outcome,) = await asyncio.gather(watch.require_still_lost(), return_exceptions=True)
        await watch.close()
    assert outcome is None if was_open else "This machine reaches b" in outcome.why
