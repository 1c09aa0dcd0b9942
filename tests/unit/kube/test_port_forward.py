"""Forwarded ports, with an API server that is slow."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from etcdpilot.etcd.transport import dialer
from etcdpilot.kube import port_forward


class SlowApi:
    inside = False

    def __init__(self, seconds: float) -> None:
        self.seconds, self.now = seconds, 0.0

    async def forward(self, namespace, pod, port):
        self.now += self.seconds
        return SimpleNamespace(read=asyncio.Event().wait, close=lambda: asyncio.sleep(0))


@pytest.mark.parametrize(("needs", "gets"), [(0.1, 3), (2, 10), (60, 15)])
async def test_members_get_the_time_that_the_api_server_needs(monkeypatch, needs, gets):
    api = SlowApi(needs)
    monkeypatch.setattr(port_forward, "time", SimpleNamespace(monotonic=lambda: api.now))
    with port_forward.through_pods(api, "n"):
        forwarded = dialer.DETOURS[-1].socket_to("etcd-0.etcd.n.svc", 2379, for_http=False)
        (await asyncio.wrap_future(forwarded)).close()
        assert dialer.opening_seconds() == gets


@pytest.mark.parametrize("host", ["localhost", "127.0.0.1", "0.0.0.0"])
async def test_the_loopback_address_of_a_pod_does_not_lead_to_this_machine(host):
    with port_forward.through_pods(SlowApi(0), "n", {"etcd-0": "etcd-0"}):
        assert dialer.DETOURS[-1].address_for(host, 2379) == dialer.NOWHERE
        with pytest.raises(ConnectionAbortedError):
            await dialer.connect(host, 2379)
