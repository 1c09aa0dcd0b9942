"""An attempt that outlives its caller would print a traceback when it fails."""

import asyncio

from etcdpilot.etcd.cluster_connection import connect_once
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport import dialer


def test_a_cancelled_probe_ends_its_attempt_to_connect(monkeypatch):
    async def is_ended() -> bool:
        attempt = asyncio.Future()
        monkeypatch.setattr(dialer, "connect", lambda *_: attempt)
        probe = asyncio.create_task(connect_once(Endpoint.parse("http://127.0.0.1:1"), 60))
        await asyncio.sleep(0)
        probe.cancel()
        await asyncio.wait((probe,))
        return attempt.cancelled()

    assert asyncio.run(is_ended())
