"""Keeps `repair` from giving up members that the hosts which answer can reach."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.matched_members import MatchedMember
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.advice import REPAIR_ON_HOSTS, Command, Remedy
from etcdpilot.model.next_step import ManualTask, NextStep, Question, Topic
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.lost_member_probes import LostMemberProbes
from etcdpilot.observing.probes.from_hosts import KNOCK_SECONDS, look_from
from etcdpilot.workflows.change.lost_members import ways_forward
from etcdpilot.workflows.context.cluster_context import ClusterContext

if TYPE_CHECKING:
    from etcdpilot.workflows.repair.rebuild import Rebuild

ALL_HOSTS = Remedy("Name the hosts of all members:", REPAIR_ON_HOSTS)
REJOIN_INSTEAD = Remedy(
    "If they have a quorum, let this member rejoin. To see how:",
    Command("doctor --endpoints URL", selects=False),
)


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


async def require_left_out_lost(
    rebuild: Rebuild,
    left_out: Collection[str],
    stored: Iterable[StoredMember],
    remedy: Remedy = ALL_HOSTS,
    seconds: float = KNOCK_SECONDS,
) -> str:
    """Probe the members that a rebuild leaves out from its hosts, and raise Refused if one runs.

    Return a caution about those that could not be probed.
    """
    shells = {
        member.place.host or "this machine": member.run_script
        for member in rebuild.members.values()
    }
    probes = await look_from(shells, left_out_urls(rebuild, left_out, stored), seconds)
    if probes.alive:
        raise probes.refusal(remedy)
    return probes.caution


def left_out_urls(
    rebuild: Rebuild, left_out: Collection[str], stored: Iterable[StoredMember]
) -> dict[str, set[str]]:
    """Return the peer URLs at which to probe each member that a rebuild leaves out.

    They come from the `stored` member list, or from `initial-cluster` for a member that it lacks.
    URLs of the rebuilt members are dropped, and so is a member at whose URL another cluster
    answers.
    """
    known: dict[str, Iterable[str]] = {}
    taken: set[str] = set()
    for member in rebuild.members.values():
        taken.update(member.place.peer_urls)
        for pair in member.place.options.get("initial-cluster", "").split(","):
            name, _, url = pair.strip().partition("=")
            known[name] = (url,)
    known |= {entry.name or f"{entry.id:x}": entry.peer_urls for entry in stored}
    asked = (each for each in left_out if rebuild.foreign_urls.isdisjoint(known.get(each, ())))
    return {name: set(known.get(name, ())) - taken for name in asked}
