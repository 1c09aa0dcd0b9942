"""The probes that ask the members one question, and so need only a moment."""

from __future__ import annotations

__lazy_modules__ = [
    "etcdpilot.model.spec.embedded_etcd",
    "etcdpilot.observing.members.cluster_observation",
    "etcdpilot.observing.members.external_endpoints",
    "etcdpilot.observing.probes.http_pages",
]

import asyncio
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import members_of, quorum_of, standing, standings_of_voters
from etcdpilot.etcd.transport.probe_deadlines import scaled
from etcdpilot.libs.prompts import timeout_after_questions
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
)
from etcdpilot.model.spec.embedded_etcd import manager_shown_by
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.observing.members.brief_answers import ask_briefly
from etcdpilot.observing.members.cluster_observation import look as look_at_host
from etcdpilot.observing.members.external_endpoints import find_cluster
from etcdpilot.observing.members.leader_calls import try_leader_calls
from etcdpilot.observing.members.member_status import ANSWER_SECONDS
from etcdpilot.observing.members.signs import with_processes
from etcdpilot.observing.probes.http_pages import (
    options_at,
    options_in,
)
from etcdpilot.workflows.change.first_answers import brief_answers
from etcdpilot.workflows.change.returned_members import HOST_SECONDS

if TYPE_CHECKING:
    from etcdpilot.workflows.doctor.look import Look

NOTHING_RECORDED = RecordedState(token="", cluster_id="", member_ids=())


async def once(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask each member once. Raises ClusterFailed if they must be found, and none answers."""
    if look.own:
        return with_answers(evidence, await brief_answers(look.own))
    cluster = await find_cluster(look.connection)
    look.connection.use(cluster.endpoints)
    answers = await ask_briefly(cluster.roster, look.connection, NOTHING_RECORDED)
    return with_answers(evidence, answers)


def with_answers(evidence: ClusterEvidence, answers: ClusterEvidence) -> ClusterEvidence:
    """Copy what the members have said. A cluster without a name is called by its ID."""
    return replace(
        evidence,
        name=evidence.name or answers.name,
        now=answers.now,
        asked_at=answers.asked_at,
        members=answers.members,
        entries=answers.entries,
        alarms=answers.alarms,
        entrances=answers.entrances,
        returned=answers.returned,
    )


async def processes(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Ask whether etcd runs for the members that seem gone, if their hosts would answer at once.

    The sign of that is a closed client port, or a tunnel. Members that never started are left out.
    """
    context, endpoints = look.context, look.connection.endpoints

    async def host_of(name: str) -> tuple[str, Known[HostObservation] | Unknown]:
        try:
            async with timeout_after_questions(HOST_SECONDS):
                return name, await look_at_host(context.wanted, name, (), context.hosts)
        except TimeoutError:
            return name, Unknown("it did not answer in time")

    names = []
    for member in members_of(evidence):
        if member.name not in context.wanted.names or member.signs.never_started:
            continue
        has_tunnel = member.name in endpoints and endpoints[member.name].behind
        if standing(member, evidence).is_gone and (
            member.signs.client_port.is_closed or has_tunnel
        ):
            names.append(member.name)
    hosts = await asyncio.gather(*map(host_of, names))
    return replace(evidence, members=with_processes(evidence.members, tuple(hosts)))


async def manager(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Recognise by the members' command lines what manages them, such as kubeadm or k3s.

    A glance reads that of one member, and only if it may have to advise on another.
    """
    command_lines = [
        options_in(x.arguments) for x in evidence.members if isinstance(x.arguments, Known)
    ]
    if look.depth.is_brief and not quorum_of(evidence).is_complete:
        endpoints, within = look.connection.endpoints, scaled(ANSWER_SECONDS)
        for name in [x.name for x in evidence.members if x.answers and x.name in endpoints][:1]:
            command_lines = [await options_at(endpoints[name], look.connection, within)]
    for options in filter(None, command_lines):
        if shown := manager_shown_by(options):
            return replace(evidence, shown_manager=shown)
    return evidence


async def leader_calls(evidence: ClusterEvidence, look: Look) -> ClusterEvidence:
    """Add whether each voter reaches the leader, unless one has a plainer fault."""
    quorum = quorum_of(evidence)
    has_failed = any(each.has_failed for each in standings_of_voters(evidence).values())
    if quorum.voters < 2 or not quorum.holds or has_failed:
        return evidence
    return replace(evidence, leader_calls=await try_leader_calls(look.connection, evidence.members))
