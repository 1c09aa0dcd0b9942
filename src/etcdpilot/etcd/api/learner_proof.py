"""Makes sure that a member that was added as a learner is one."""

from __future__ import annotations

import asyncio
from typing import NoReturn

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.etcd.call_errors import EtcdError, Unsupported
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.transport.calls import Calls
from etcdpilot.etcd.transport.joined_members import LIMIT_SECONDS, endpoints_of
from etcdpilot.etcd.transport.methods import MEMBER_ADD, MEMBER_LIST_LOCAL, MEMBER_REMOVE, STATUS
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.etcd.capabilities import ADDS_A_VOTER, without_learners

UPGRADE = instruct("Upgrade all members to etcd 3.4 or newer, then add the member.", Act.UPGRADE)


async def require_learners(calls: Calls, timeout: float | None) -> None:
    """Raise Unsupported if a member reports a release before 3.4.

    All members apply the change, so each is asked. Those that this client cannot reach are left
    out: members often advertise addresses that are only for their own network.
    """
    status = await calls.unary(STATUS, pb.StatusRequest(), timeout)
    listed = await calls.unary(MEMBER_LIST_LOCAL, pb.MemberListRequest(), timeout)
    advertised = {
        endpoint
        for member in listed.members
        if member.id != status.header.member_id
        for endpoint in endpoints_of(member)
        if endpoint.secure == calls.endpoints[0].secure
    }
    # Behind tunnels, the advertised URLs are reached through the given endpoints.
    given = {str(each): each for each in calls.endpoints}
    asked = (given.get(str(each), each) for each in advertised)
    others = await asyncio.gather(
        *(release_at(each, status.header.cluster_id, calls) for each in asked)
    )
    if oldest := without_learners((status.version, *others)):
        raise Unsupported(
            MEMBER_ADD.name,
            f"Cannot add a learner: a member runs etcd {oldest}.",
            why=ADDS_A_VOTER,
            remedy=UPGRADE,
        )


async def release_at(endpoint: Endpoint, cluster_id: int, calls: Calls) -> str | None:
    """None if no member of this cluster answers there. No login is sent, because the URL may lead
    to another server. etcd before 3.4 needs none for this call."""
    try:
        status = await calls.without_login(endpoint, LIMIT_SECONDS).unary(
            STATUS, pb.StatusRequest()
        )
    except EtcdError:
        return None
    return status.version if status.header.cluster_id == cluster_id else None


async def withdraw_voter(calls: Calls, member_id: int, timeout: float | None) -> NoReturn:
    """Remove a member that etcd has added as a voter, and raise Unsupported. If it cannot be
    removed, the error says so."""
    try:
        await calls.unary(MEMBER_REMOVE, pb.MemberRemoveRequest(id=member_id), timeout)
    except EtcdError as error:
        raise added_as_voter(member_id) from error
    raise Unsupported(
        MEMBER_ADD.name,
        "etcd added the new member as a voter, not as a learner. It was removed again.",
        why="etcd before 3.4 has no learners.",
        remedy=UPGRADE,
    )


def added_as_voter(member_id: int) -> EtcdError:
    return EtcdError(
        MEMBER_ADD.name,
        f"etcd added the new member ({member_id:x}) as a voter, not as a learner.",
        why="It counts for the quorum although it does not run. etcd before 3.4 has no learners.",
        remedy=Remedy(
            "Start the new member. Or remove it, if the cluster still has a quorum. To find out:",
            Command("status"),
        ),
    )
