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


def unless_alive(question: Question, probes: LostMemberProbes, ways: Remedy) -> Question:
    """Take away the answers that give up a member, if it runs."""
    if not probes.alive:
        return replace(question, caution=probes.caution)
    refusal = probes.refusal(ways)
    task = ManualTask(question.cause, refusal.advice)
    return Question(question.cause, question.topic, f"{refusal.what} {refusal.why}", (task,))


async def probed(step: NextStep, probes: LostMemberProbes, context: ClusterContext) -> NextStep:
    if not isinstance(step, Question) or step.topic is not Topic.LOST_HOST:
        return step
    ways = await ways_forward(context) if probes.alive else Remedy()
    return unless_alive(step, probes, ways)


async def probed_external(
    question: Question, silent: Iterable[MatchedMember], evidence: ClusterEvidence
) -> Question:
    urls = {each.name: each.peer_urls for each in silent}
    shells = {each.machine.name: each.machine.run for each in evidence.installed}
    earlier = dict(evidence.lost_probes).get(" ".join(f"{x}={','.join(urls[x])}" for x in urls))
    return unless_alive(question, earlier or await look_from(shells, urls), ALL_HOSTS)


async def require_left_out_lost(
    rebuild: Rebuild,
    left_out: Collection[str],
    stored: Iterable[StoredMember],
    ways: Remedy = ALL_HOSTS,
    seconds: float = KNOCK_SECONDS,
) -> str:
    """Return what could not be probed. Raises Refused if a member runs that a rebuild lacks."""
    shells = {x.place.host or "this machine": x.run_script for x in rebuild.members.values()}
    probes = await look_from(shells, left_out_urls(rebuild, left_out, stored), seconds)
    if probes.alive:
        raise probes.refusal(ways)
    return probes.caution


def left_out_urls(
    rebuild: Rebuild, left_out: Collection[str], stored: Iterable[StoredMember]
) -> dict[str, set[str]]:
    """Return their peer URLs, without those that another member or cluster has now."""
    members = rebuild.members.values()
    lists = (each.place.options.get("initial-cluster", "") for each in members)
    pairs = (pair.strip().partition("=") for each in lists for pair in each.split(","))
    known: dict[str, Iterable[str]] = {name: (url,) for name, _, url in pairs}
    known |= {each.name or f"{each.id:x}": each.peer_urls for each in stored}
    taken = {url for each in members for url in each.place.peer_urls}
    asked = (x for x in left_out if rebuild.foreign_urls.isdisjoint(known.get(x, ())))
    return {name: set(known.get(name, ())) - taken for name in asked}
