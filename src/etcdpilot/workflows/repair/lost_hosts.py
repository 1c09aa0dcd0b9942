"""Keeps `repair` from giving up members that the hosts which answer can reach."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from etcdpilot.diagnosing.faults.matched_members import MatchedMember
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Remedy
from etcdpilot.model.next_step import ManualTask, NextStep, Question, Topic
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.lost_member_probes import LostMemberProbes
from etcdpilot.observing.probes.from_hosts import look_from
from etcdpilot.workflows.change.lost_members import ways_forward
from etcdpilot.workflows.context.cluster_context import ClusterContext

ALL_HOSTS = Remedy("Name the hosts of all members:", REPAIR_ON_HOSTS)


def unless_alive(question: Question, probes: LostMemberProbes, remedy: Remedy) -> Question:
    """Return the question about lost hosts, with a caution about those that were not probed.

    If a probe has found a member alive, return a question that only has a task with `remedy`.
    """
    if not probes.alive:
        return replace(question, caution=probes.caution)
    refusal = probes.refusal(remedy)
    task = ManualTask(question.cause, refusal.advice)
    return Question(question.cause, question.topic, f"{refusal.what} {refusal.why}", (task,))


async def probed(step: NextStep, probes: LostMemberProbes, context: ClusterContext) -> NextStep:
    """Apply the probes of silent members to a question about lost hosts.

    Other steps stay as they are.
    """
    if not isinstance(step, Question) or step.topic is not Topic.LOST_HOST:
        return step
    remedy = await ways_forward(context) if probes.alive else Remedy()
    return unless_alive(step, probes, remedy)


async def probed_external(
    question: Question, silent: Iterable[MatchedMember], evidence: ClusterEvidence
) -> Question:
    """Probe the silent members from the hosts that answer, and return the question about them.

    If one is alive, the question no longer offers to give them up. The probes of the diagnosis are
    reused if they were for the same members and URLs.
    """
    urls = {member.name: member.peer_urls for member in silent}
    shells = {member.machine.name: member.machine.run for member in evidence.installed}
    probed_urls = " ".join(f"{name}={','.join(own)}" for name, own in urls.items())
    earlier = dict(evidence.lost_probes).get(probed_urls)
    return unless_alive(question, earlier or await look_from(shells, urls), ALL_HOSTS)
