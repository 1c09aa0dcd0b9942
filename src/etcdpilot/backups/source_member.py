"""Chooses the member that provides a snapshot."""

import asyncio
from collections.abc import Iterator, Mapping

from etcdpilot.etcd.call_errors import Denied
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import ClusterFailed, Refused
from etcdpilot.model.etcd.answers import MemberStatus
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.next_step import USE_REPAIR
from etcdpilot.model.state.member_state import Denial
from etcdpilot.model.state.membership import LAGGING
from etcdpilot.observing.members.member_status import denial, note_cluster, require_login

ANSWER_SECONDS = 3.0
Statuses = Mapping[str, Known[MemberStatus] | Unknown]


async def choose_source(connection: ClusterConnection, statuses: Statuses | None = None) -> str:
    """The member to take a snapshot from: healthy, up to date, and not the leader if possible.

    Works without a quorum, too: running members still provide snapshots, until they restart.
    ClusterFailed if no member answers; Refused if they belong to different clusters.
    """
    statuses = statuses or await statuses_of(connection)
    answers = {name: status.value for name, status in statuses.items() if isinstance(status, Known)}
    candidates = {name: status for name, status in answers.items() if not status.is_learner}
    if not candidates:
        require_login(statuses.items())
        whys = "\n".join(
            f"{name}: {status.why}"
            for name, status in statuses.items()
            if isinstance(status, Unknown)
        )
        raise ClusterFailed(
            "No member answers, so no snapshot can be taken.",
            why=whys,
            remedy=Remedy("To see why members that run do not answer:", Command("status"))
            if await connection.listening()
            else USE_REPAIR,
        )
    if len({status.cluster_id for status in candidates.values()}) > 1:
        raise Refused(
            "These members belong to different clusters.",
            why=", ".join(
                f"{name} to {status.cluster_id:x}" for name, status in candidates.items()
            ),
            remedy="Choose one with --member NAME.",
            code="I1",
        )
    foremost = max(status.raft_applied_index for status in candidates.values())
    return max(candidates, key=lambda name: worth(candidates[name], foremost))


def separate_clusters(statuses: Statuses, source: str) -> Iterator[str]:
    """Warn of each member that may have keys which a snapshot of `source` lacks.

    Separate clusters can have the same ID. They show by another leader, or by other users.
    """
    answers = known_values(statuses.items())
    for name, status in answers.items():
        if status.is_leader and status.leader != answers[source].leader:
            yield f"{name} may lead a separate cluster, whose keys this backup lacks. Save it too, with --member {name}"
    for name, refusal in statuses.items():
        if isinstance(refusal, Denial):
            yield (
                f"{name} refuses the login that {source} accepts. It may be in a separate cluster, "
                f"whose keys this backup lacks. See {mention('doctor')}."
            )


def worth(status: MemberStatus, foremost: int) -> tuple[bool, bool, bool, int]:
    corrupt = any("corrupt" in error.lower() for error in status.errors)
    lagging = foremost - status.raft_applied_index > LAGGING
    return not corrupt, not lagging, not status.is_leader, status.raft_applied_index


async def statuses_of(connection: ClusterConnection) -> Statuses:
    async def of(name: str) -> Known[MemberStatus] | Unknown:
        try:
            member = connection.client().at(connection.endpoints[name])
            answer = await member.maintenance.status(timeout=ANSWER_SECONDS)
            return note_cluster(connection, name, answer) or Known(answer)
        except Denied as error:
            return denial(error.why or error.what, connection)
        except ClusterFailed as error:
            return Unknown(error.why or error.what)

    names = list(connection.endpoints)
    return dict(zip(names, await asyncio.gather(*(of(name) for name in names)), strict=True))
