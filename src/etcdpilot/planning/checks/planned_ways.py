"""Gathers from the input of a plan how its cluster gets a new member, for the advice."""

from copy import replace

from etcdpilot.model.etcd.capabilities import without_learners
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.state.member_ways import MemberWays, UpgradeFirst
from etcdpilot.model.state.membership import MemberState


def ways_for(inputs: PlanningInput) -> MemberWays:
    """Return the ways of the cluster for which a plan is made."""
    return MemberWays(inputs.wanted.manager, upgrade_first(inputs))


def gone_for_good(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the cluster file's voters that are down, on a host that is unreachable or empty."""
    hosts = inputs.observed.reachable
    return tuple(
        name
        for name, state in inputs.observed.membership.states
        if state is MemberState.DOWN
        and name in inputs.wanted.names
        and not (name in hosts and hosts[name].data.has_member)
    )


def upgrade_first(inputs: PlanningInput) -> UpgradeFirst | None:
    """Return how to upgrade if a member's etcd is too old for learners (before 3.4), or None.

    If no member answers, the release in the cluster file decides.
    """
    running = [status.version for status in inputs.observed.etcd.answers.values()]
    oldest = without_learners(running or [str(inputs.wanted.version)])
    return advice_for_release(oldest, inputs) if oldest else None


def advice_for_release(oldest: Version, inputs: PlanningInput) -> UpgradeFirst:
    """Gather what the advice to upgrade from this old release needs to know of the cluster."""
    advice = UpgradeFirst.of(inputs.wanted, oldest, gone_for_good(inputs))
    return replace(advice, members=inputs.observed.membership, entries=inputs.entries)
