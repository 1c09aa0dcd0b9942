"""When the client gives up on members that have gone silent."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.etcd.api import leases
from etcdpilot.etcd.transport.channels import SETTINGS
from etcdpilot.model.etcd.answers import Lease
from tests.unit.virtual_time import VirtualTime

TTL = 20


@pytest.mark.parametrize("renewals", [0, 2])
def test_a_lease_is_lost_before_etcd_can_let_it_expire(monkeypatch, renewals):
    clock = VirtualTime()
    monkeypatch.setattr(leases, "now", clock.monotonic)
    expiries = []

    async def answer_slowly(*_, **__):
        if len(expiries) > renewals:
            await asyncio.Event().wait()
        expiries.append(clock.seconds + TTL)
        await asyncio.sleep(3)
        return Lease(1, TTL)

    async def hold():
        stream = Mock(write=AsyncMock(), read=answer_slowly)
        calls = Mock(spawn=asyncio.create_task, stream=lambda *_: nullcontext(stream))
        async with leases.KeptLease(calls, AsyncMock(grant=answer_slowly), TTL) as lease:
            await lease.lost.wait()

    clock.run(hold())
    assert len(expiries) == renewals + 1
    assert expiries[-1] - TTL / 2 < clock.seconds < expiries[-1]


def test_pings_detect_a_silent_member_within_15_seconds():
    settings = dict(SETTINGS)
    timeout = max(settings["grpc.keepalive_timeout_ms"], settings["grpc.http2.ping_timeout_ms"])
    assert settings["grpc.keepalive_time_ms"] + timeout < 15_000
