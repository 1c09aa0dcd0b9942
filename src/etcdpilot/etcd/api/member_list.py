"""The members: list, add, promote, update, remove."""

from __future__ import annotations

from collections.abc import Iterable

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.api import responses
from etcdpilot.etcd.transport import methods
from etcdpilot.etcd.transport.calls import Part
from etcdpilot.model.etcd.answers import MemberAdded, MemberList


class ClusterService(Part):
    """A change that times out may still happen (UnknownOutcome): list the members before you repeat
    it.

    Right after a change, or when a member has just returned, etcd may answer `unhealthy cluster`.
    That raises NotYet: wait and try again.
    """

    async def list(self, *, linearizable: bool = True, timeout: float | None = None) -> MemberList:
        """The member list. Without `linearizable`, the member answers from its own copy, which also
        works without quorum.

        etcd 3.4 always answers from the member's own copy.
        """
        method = methods.MEMBER_LIST if linearizable else methods.MEMBER_LIST_LOCAL
        answer = await self._calls.unary(
            method, pb.MemberListRequest(linearizable=linearizable), timeout
        )
        return MemberList(responses.header(answer.header), responses.members(answer.members))

    async def add(
        self, peer_urls: Iterable[str], *, learner: bool = False, timeout: float | None = None
    ) -> MemberAdded:
        """With `learner`, raises Unsupported if a member runs etcd before 3.4, which would add a
        voter instead."""
        from etcdpilot.etcd.api.learner_proof import require_learners, withdraw_voter

        request = pb.MemberAddRequest(peer_urls=peer_urls, is_learner=learner)
        if learner:
            await require_learners(self._calls, timeout)
        answer = await self._calls.unary(methods.MEMBER_ADD, request, timeout)
        if learner and not answer.member.is_learner:
            await withdraw_voter(self._calls, answer.member.id, timeout)
        return MemberAdded(
            responses.header(answer.header),
            responses.member(answer.member),
            responses.members(answer.members),
        )

    async def add_learner(
        self, peer_urls: Iterable[str], *, timeout: float | None = None
    ) -> MemberAdded:
        """Add a member without a vote. It does not count for quorum while it copies the log.

        Raises Unsupported if a member runs etcd before 3.4, which has no learners.
        """
        return await self.add(peer_urls, learner=True, timeout=timeout)

    async def promote(self, member_id: int, *, timeout: float | None = None) -> MemberList:
        """Make a learner a voting member. Raises NotYet if it is not in sync. (etcd also promotes a
        learner that has stopped.)"""
        answer = await self._calls.unary(
            methods.MEMBER_PROMOTE, pb.MemberPromoteRequest(id=member_id), timeout
        )
        return MemberList(responses.header(answer.header), responses.members(answer.members))

    async def update(
        self, member_id: int, peer_urls: Iterable[str], *, timeout: float | None = None
    ) -> MemberList:
        request = pb.MemberUpdateRequest(id=member_id, peer_urls=peer_urls)
        answer = await self._calls.unary(methods.MEMBER_UPDATE, request, timeout)
        return MemberList(responses.header(answer.header), responses.members(answer.members))

    async def remove(self, member_id: int, *, timeout: float | None = None) -> MemberList:
        """Remove a member permanently. Raises NotFound if it is not in the list."""
        answer = await self._calls.unary(
            methods.MEMBER_REMOVE, pb.MemberRemoveRequest(id=member_id), timeout
        )
        return MemberList(responses.header(answer.header), responses.members(answer.members))
