"""Tells `repair` which hosts are known to be lost, and keeps it from giving up any that answer."""

from collections.abc import Collection, Iterable
from copy import replace

from etcdpilot.model.advice import REPAIR_ON_HOSTS, Remedy
from etcdpilot.model.next_step import ManualTask, NextStep, Question, Topic
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import sides_of
from etcdpilot.model.reports.member_view import HostAccess, MemberView
from etcdpilot.model.reports.reachability import LostMemberProbes
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.observing.probes.from_hosts import look_from
from etcdpilot.workflows.change.lost_hosts import (
    assume_back,
    left_out,
    recorded_lost,
)
from etcdpilot.workflows.change.lost_members import probe_lost_members, ways_forward
from etcdpilot.workflows.context.cluster_context import ClusterContext

ALL_HOSTS = Remedy("Name the hosts of all members:", REPAIR_ON_HOSTS)


async def recorded_as_gone(
    context: ClusterContext, diagnosis: Diagnosis, given: Collection[str]
) -> dict[str, LostHost]:
    """Return the records of the silent members about which `repair` need not ask again.

    That of a voter counts only beside the quorum of a single history, which has all its writes.
    One that another host reaches is not lost. For those `given` with --lost, the question stays,
    because that option also allows what follows from it.
    """
    records, former_voters = recorded_lost(context), left_out(context)
    evidence, inputs = diagnosis.evidence, diagnosis.inputs
    assert inputs is not None
    are_writes_safe = inputs.observed.membership.quorum.holds and not sides_of(evidence)
    answering = {member.name for member in evidence.returned}
    names = []
    for member in diagnosis.members:
        has_left = member.name in former_voters and member.seat is not Seat.VOTER
        is_back = member.name in answering and member.seat is not Seat.VOTER
        is_silent = member.host is HostAccess.SILENT and not is_back
        if member.name in records and is_silent and (has_left or are_writes_safe):
            names.append(member.name)
    names = [name for name in names if name not in given]
    alive = (await probe_lost_members(context, names)).alive
    assume_back(context, alive)
    return {name: records[name] for name in names if name not in alive}


def unless_alive(question: Question, probes: LostMemberProbes, remedy: Remedy) -> Question:
    """Return the question about lost hosts, with a caution about those that were not probed.

    If a probe has found a member alive, return a question that only has a task with `remedy`.
    """
    if not probes.alive:
        return replace(question, caution=probes.caution)
    refusal = probes.refusal(remedy)
    task = ManualTask(question.cause, refusal.advice)
    return Question(question.cause, question.topic, f"{refusal.what} {refusal.why}", (task,))


async def probed(step: NextStep, silent: Collection[str], context: ClusterContext) -> NextStep:
    """Probe the silent members before a question about lost hosts. Other steps stay as they are."""
    if not isinstance(step, Question) or step.topic is not Topic.LOST_HOST:
        return step
    probes = await probe_lost_members(context, silent)
    remedy = await ways_forward(context) if probes.alive else Remedy()
    return unless_alive(step, probes, remedy)


async def probed_external(
    question: Question, silent: Iterable[MemberView], evidence: ClusterEvidence, if_up: Remedy
) -> Question:
    """Probe the silent members from the hosts that answer, and return the question about them.

    If one is alive, the question no longer offers to give them up. The probes of the diagnosis are
    reused if they were for the same members and URLs. `if_up` is added to the answer "no".
    """
    wait, *others = question.answers
    question = replace(
        question, answers=(replace(wait, remedy=Remedy(wait.remedy, if_up)), *others)
    )
    urls = {member.name: member.peer_urls for member in silent}
    shells = {member.machine.name: member.machine.run for member in evidence.installed}
    probed_urls = " ".join(f"{name}={','.join(own)}" for name, own in urls.items())
    earlier = dict(evidence.lost_probes).get(probed_urls)
    return unless_alive(question, earlier or await look_from(shells, urls), ALL_HOSTS)
