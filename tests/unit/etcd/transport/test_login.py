"""Calls that need a token at the same time."""

import asyncio
from types import SimpleNamespace

import pytest

from etcdpilot.etcd.call_errors import EtcdError, Failure
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.transport.failures import error_of
from etcdpilot.etcd.transport.token_login import LEARNER, MemberLogin, TokenLogin

READ = SimpleNamespace(name="Range")


class MemberCalls:
    def __init__(self, name, *, hangs=False):
        self.endpoints, self.hangs, self.logins = (name,), hangs, 0

    async def unary(self, method, request, timeout=None):
        self.logins += 1
        await asyncio.sleep(timeout if self.hangs else 0)
        if self.hangs:
            failure = Failure(*self.endpoints, "DEADLINE_EXCEEDED", "no answer")
            raise error_of(method.name, (failure,), changes_something=False)
        return SimpleNamespace(token="abc")


async def test_calls_to_several_members_share_one_login():
    login, members = TokenLogin("root", "secret"), [MemberCalls(name) for name in "aabc"]
    headers = await asyncio.gather(*(login.metadata(each, READ, 60) for each in members))
    assert headers == [(("token", "abc"),)] * 4
    assert sum(each.logins for each in members) == 1


async def test_calls_that_waited_for_a_failed_login_do_not_each_try_again():
    login, member = TokenLogin("root", "secret"), MemberCalls("a", hangs=True)
    calls = (login.metadata(member, READ, 0.3) for _ in range(5))
    results = await asyncio.gather(*calls, return_exceptions=True)
    assert all(isinstance(each, EtcdError) for each in results) and member.logins == 1
    member.hangs = False
    assert await login.metadata(member, READ, 60) == (("token", "abc"),)


async def test_a_member_that_hangs_does_not_block_the_login_at_another():
    login = TokenLogin("root", "secret")
    hanging = asyncio.ensure_future(login.metadata(MemberCalls("a", hangs=True), READ, 60))
    await asyncio.sleep(0)
    assert await login.metadata(MemberCalls("b"), READ, 0.1) == (("token", "abc"),)
    assert hanging.cancel()


class Issuer:
    def __init__(self, token, refusal=""):
        self.endpoints, self.token, self.refusal = (token,), token, refusal

    async def unary(self, method, request, timeout=None):
        await asyncio.sleep(0)
        if self.refusal:
            failure = Failure(self.token, "UNAVAILABLE", self.refusal)
            raise error_of(method.name, (failure,), changes_something=False)
        return SimpleNamespace(token=self.token)


@pytest.mark.parametrize(
    ("of_cluster", "refusal", "used"),
    [
        ("long.90", "", "short.7"),
        ("long.90", LEARNER, "long.90"),
        ("long.90", "no leader", None),
        ("a.jwt.token", "no leader", "a.jwt.token"),
    ],
)
async def test_a_member_gets_no_token_for_which_it_might_wait(of_cluster, refusal, used):
    shared, cluster = TokenLogin("root", "secret"), Issuer(of_cluster)
    own = MemberLogin(shared, cluster)
    calls = shared.metadata(cluster, READ, 60), own.metadata(Issuer("short.7", refusal), READ, 60)
    await asyncio.gather(*calls, return_exceptions=True)
    assert (shared.trusted_token, own.trusted_token) == (of_cluster, used)
    own.doubt()
    assert (shared.trusted_token, own.trusted_token) == (None, None)


async def test_the_members_of_a_cluster_connection_have_their_own_logins():
    urls = {"a": "http://127.0.0.1:1", "b": "http://127.0.0.1:2"}
    async with ClusterConnection(urls, None, user="root", password="x").client() as client:
        assert len({client._login, *(client.at(x)._calls._login for x in urls.values())}) == 3
