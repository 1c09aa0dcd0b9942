"""Members that are slow to check a password are not taken for unreachable."""

import asyncio

import pytest

from etcdpilot.etcd.call_errors import Failure
from etcdpilot.etcd.cluster_connection import ClientConfig
from etcdpilot.etcd.transport.calls import Calls
from etcdpilot.etcd.transport.failures import error_of
from etcdpilot.etcd.transport.methods import AUTHENTICATE
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.workflows.context.external import open_endpoints
from lab.support.extent import only_long
from lab.support.local.changing import Cluster

pytestmark = pytest.mark.local
CHECK_SECONDS = 8


@pytest.fixture
def config(tmp_path):
    cluster = Cluster.at(tmp_path).begin_with(1, "--no-tls")
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        cluster.run("ctl", "--", *words.split())
    yield ClientConfig((f"http://127.0.0.1:{cluster.ports[0][0]}",), user="root", password="secret")
    cluster.destroy()


@only_long
async def test_a_login_that_outlasts_every_probe_is_awaited(config, monkeypatch):
    monkeypatch.delenv("ETCDPILOT_PROBE_SCALE", raising=False)
    unary = Calls.unary

    async def slowly(calls, method, request, timeout=None, **more):
        if method is AUTHENTICATE:
            await asyncio.sleep(min(timeout, CHECK_SECONDS))
            if timeout < CHECK_SECONDS:
                failure = Failure(str(calls.endpoints[0]), "DEADLINE_EXCEEDED", "Deadline Exceeded")
                raise error_of(method.name, (failure,), changes_something=False)
        return await unary(calls, method, request, timeout, **more)

    monkeypatch.setattr(Calls, "unary", slowly)
    async with open_endpoints(config) as connection:
        (member,) = (await look_at_members(connection)).members
    assert member.signs.proves_quorum
