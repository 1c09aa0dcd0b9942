"""Decides which edits of the members' objects a plan reverts, and tells the user of all."""

from collections.abc import Iterator

from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.files import Files
from etcdpilot.model.state.membership import MemberState
from etcdpilot.platforms.registry import platform_of


def with_reverts(inputs: PlanningInput, changes: Files) -> Files:
    """Add the files whose writing reverts the drift of working members.

    A member that is down gets its objects when it starts. An open operation is finished first, so
    that no restart comes between its steps.
    """
    if inputs.recorded.has_open_operation:
        return changes
    platform, changes = platform_of(inputs.wanted), dict(changes)
    for member, host in inputs.observed.with_hosts(inputs.wanted.members):
        is_voting = inputs.observed.membership.state_of(member.name) is MemberState.VOTING
        if is_voting and any(not each.may_be_old for each in platform.drift(host)):
            changed = changes.get(member.name, ())
            reverting = filter(platform.reverts_drift, inputs.files[member.name])
            changes[member.name] = (*changed, *(x for x in reverting if x not in changed))
    return changes


def drift_warnings(inputs: PlanningInput) -> Iterator[Advice]:
    """Name each edited object once, although all members see those that they share."""
    platform = platform_of(inputs.wanted)
    hosts = (host for _, host in inputs.observed.with_hosts(inputs.wanted.members))
    for drift in dict.fromkeys(each for host in hosts for each in platform.drift(host)):
        if drift.may_be_old:
            yield Remedy(drift.sentence, platform.way_to_release(drift))
        elif inputs.recorded.has_open_operation:
            yield f"{drift.sentence} It is reverted after the open operation."
        else:
            yield f"{drift.sentence} This plan reverts that."
