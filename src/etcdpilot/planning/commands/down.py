"""Plans the stop of all members, or of one."""

from collections.abc import Iterator

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.plans.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.steps.steps import StopAndDisable, StopForMaintenance, StopMembers
from etcdpilot.planning.checks.adopted import not_taken_over
from etcdpilot.planning.checks.general_checks import OptOuts, plan_of
from etcdpilot.planning.checks.ownership import runs_for_another
from etcdpilot.planning.checks.proof import short_of, start_first
from etcdpilot.planning.checks.stopped import is_started, stopped_members
from etcdpilot.planning.converge.destroy import not_reached
from etcdpilot.planning.converge.members import hand_over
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
    others = (each.name for each in wanted.members if each.name not in running)
    refusals = [each for name in others for each in foreign_process_refusals(inputs, name)]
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


def foreign_process_refusals(inputs: PlanningInput, name: str) -> Iterator[Refusal]:
    platform = platform_of(inputs.wanted)
    if host := inputs.observed.reachable.get(name):
        yield from platform.stop_refusals(inputs, inputs.wanted.member(name), host)
        if platform.started_by_hand(host):
            yield not_taken_over(name, "It was started by hand, so systemd cannot stop it.")


def member_stop_plan(inputs: PlanningInput, name: str) -> Plan:
    """Stop one voter, after it has handed over. The others must have a quorum without it."""
    if name in stopped_members(inputs):
        return plan_of(inputs)
    stop = StopForMaintenance(name, because="it was requested")
    refusals = list(foreign_process_refusals(inputs, name))
    left = stop.after(inputs.observed.membership).quorum
    if not left.holds:
        what = f"Cannot stop {name}: the quorum needs it."
        whole = Remedy(
            "Stopping one member needs a cluster of at least three. To stop the whole cluster:",
            Command("down"),
        )
        remedy = whole if left.voters < 3 else start_first(inputs.wanted)
        refusals.append(Refusal(what, f"Without it, {short_of(left)}.", remedy, "I2"))
    return plan_of(inputs, [] if refusals else [*hand_over(name, inputs), stop], refusals)
