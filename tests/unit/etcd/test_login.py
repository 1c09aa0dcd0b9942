"""Calls that need a token at the same time."""

import asyncio
from types import SimpleNamespace

from etcdpilot.etcd.errors import EtcdError, Failure
from etcdpilot.etcd.failures import error_of
from etcdpilot.etcd.login import TokenLogin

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
