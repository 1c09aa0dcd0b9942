"""Lets a client use members that joined after it was created. So it continues to work even if all
members that it was given are replaced."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import EtcdError
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.calls import Calls
from etcdpilot.etcd.transport.failures import TryFailed
from etcdpilot.etcd.transport.methods import MEMBER_LIST
from etcdpilot.model.errors import SpecError

FIRST_SECONDS = 1.0  # a short program needs no list of members
EVERY_SECONDS = 60.0
LIMIT_SECONDS = 2.0


class JoinedMembers:
    """Reads the member list once a minute, and soon after a member did not answer.

    A URL of the list is used only if the member that it belongs to answers there: members often
    advertise addresses that clients cannot reach, or that lead to another cluster.
    """

    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._given = calls.endpoints
        self._failed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def connected(self) -> None:
        if self._task is None:
            self._task = self._calls.spawn(self._follow())

    def failed(self) -> None:
        self._failed.set()

    async def _follow(self) -> None:
        while True:
            await asyncio.sleep(FIRST_SECONDS)
            self._failed.clear()
            with suppress(EtcdError):
                await self.refresh()
            with suppress(TimeoutError):
                async with asyncio.timeout(EVERY_SECONDS):
                    await self._failed.wait()

    async def refresh(self) -> None:
        """Use the given endpoints, and those of the present members."""
        request = pb.MemberListRequest(linearizable=True)
        beside = self._calls.beside()
        before = beside.current.endpoint
        answer = await beside.unary(MEMBER_LIST, request, LIMIT_SECONDS)
        self._calls.follow(beside, before)
        if any(not member.id for member in answer.members):  # a proxy lists itself, without an ID
            self._calls.has_proxy = True
        urls = {
            member.id: endpoints_of(member) for member in answer.members if not member.is_learner
        }
        advertised = {each for several in urls.values() for each in several}
        kept = [each for each in self._calls.endpoints if each in advertised]
        if advertised - set(kept):
            # A member may have been given by its name, and advertise its address.
            reached = {await self._member_at(each) for each in {*self._given, *kept}}
            for member_id, several in urls.items():
                if member_id not in reached:
                    kept += [each for each in several if await self._member_at(each) == member_id]
        found = tuple(dict.fromkeys((*self._given, *kept)))
        if found != self._calls.endpoints:
            self._calls.use(found)

    async def _member_at(self, endpoint: Endpoint) -> int | None:
        """The ID of the member that answers there. No password is sent."""
        if endpoint.secure != self._given[0].secure:
            return None
        try:
            return (await self._calls.header_at(endpoint, LIMIT_SECONDS)).member_id
        except TryFailed:
            return None


def endpoints_of(member: pb.Member) -> list[Endpoint]:
    found = []
    for url in member.client_urls:
        with suppress(SpecError):  # etcd also takes unix://
            found.append(Endpoint.parse(url))
    return found
