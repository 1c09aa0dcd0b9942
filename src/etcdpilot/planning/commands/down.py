"""Plans the stop of all members."""

from __future__ import annotations

from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.steps.steps import StopAndDisable, StopMembers
from etcdpilot.planning.checks.adopted import not_taken_over
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.ownership import runs_for_another
from etcdpilot.planning.converge.destroy import is_started, not_reached
from etcdpilot.platforms.registry import platform_of


def stop_plan(inputs: PlanningInput, because: str) -> Plan:
    """All members together, because the last ones would otherwise wait for a quorum.

    On hosts, they do not start at the next boot either, until `apply` or `up` enables them again.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    running = tuple(
        name
        for name, host in hosts.items()
        if is_started(wanted, host)
        and not runs_for_another(wanted, wanted.machine(name), host, inputs.recorded)
    )
    refusals: list[Refusal] = []
    for member in wanted.members:
        if member.name in hosts and member.name not in running:
            refusals += platform_of(wanted).stop_refusals(inputs, member, hosts[member.name])
            if platform_of(wanted).started_by_hand(hosts[member.name]):
                why = "It was started by hand, so systemd cannot stop it."
                refusals.append(not_taken_over(member.name, why))
    stop = StopAndDisable if wanted.abilities.starts_at_boot else StopMembers
    steps = [stop(running, because)] if running else []
    without: OptOuts = {
        "ownership": "Only members of this cluster stop, whatever else is on their hosts.",
        "login": "Only the hosts are needed.",
        "one cluster": "All members stop, and no data is chosen.",
        "stopped majority": "The user has asked to stop the cluster.",
    }
    unseen = not_reached(inputs.observed, frozenset())
    return plan_of(inputs, steps, refusals, unseen, without=without)
