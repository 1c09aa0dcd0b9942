"""Plans timers on the hosts that take snapshots."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.plans import Plan, PlanningInput, Refusal
from etcdpilot.model.steps import Step, WriteFiles
from etcdpilot.model.upkeep import StartTimers, StopTimers
from etcdpilot.planning.adopted import is_as_found, is_untouched, not_taken_over
from etcdpilot.planning.files import all_changes
from etcdpilot.planning.general_checks import plan_of
from etcdpilot.rendering.schedule import enabled_timer, member_schedule, timer_unit

WHY = "members take backups on a schedule"


def with_member_schedules(inputs: PlanningInput, steps: Sequence[Step]) -> tuple[Step, ...]:
    """The steps, and those that keep the timers on all members, once `backup schedule --on-members`
    has installed them.

    Last, because new members have etcdctl and their certificates by then.
    """
    wanted, hosts = inputs.wanted, inputs.observed.reachable
    if not inputs.recorded.members_back_up:
        return tuple(steps)
    members = [
        member
        for member in wanted.members
        if member.name in hosts
        and not member.is_static_pod
        and not is_as_found(wanted, hosts[member.name])
    ]
    kept = list(steps)
    if changes := all_changes(
        inputs, {each.name: member_schedule(wanted, each) for each in members}
    ):
        kept.append(WriteFiles(tuple(changes.items()), because=WHY))
    stopped = [each for each in members if hosts[each.name].file(enabled_timer(each)) is None]
    kept += [StartTimers(names, timer) for timer, names in timers(stopped)]
    return tuple(kept)


def schedule_plan(inputs: PlanningInput, *, access_control: bool) -> Plan:
    """Always starts the timers, because starting a running one changes nothing.

    `access_control`: whether etcd's auth is enabled, so that only its users may take snapshots.
    """
    wanted = inputs.wanted
    files = {member.name: member_schedule(wanted, member) for member in wanted.members}
    steps: list[Step] = [StartTimers(names, timer) for timer, names in timers(wanted.members)]
    if changes := all_changes(inputs, files):
        steps.insert(0, WriteFiles(tuple(changes.items()), because=WHY))
    refusals = [
        not_taken_over(name, "Its backups need programs and certificates that etcdpilot installs.")
        for name, host in inputs.observed.reachable.items()
        if is_untouched(wanted, host)
    ]
    if access_control:
        refusals += access_refusals(wanted)
    return plan_of(inputs, steps, refusals)


def access_refusals(wanted: ClusterSpec) -> Iterator[Refusal]:
    """The timers use the members' own certificates, which do not belong to a user of etcd."""
    if wanted.tls.has_client_file:
        return
    here = Remedy("Let this machine take the backups:", Command("backup schedule"))
    if wanted.issues_certificates:
        here = Remedy(
            "Put a client certificate for root on the hosts: write `client-file: client` below `tls` in the "
            "cluster file. Then run:",
            Command("apply"),
            Command("backup schedule --on-members"),
            "Or let this machine take the backups:",
            Command("backup schedule"),
        )
    yield Refusal(
        "The members are not allowed to take snapshots.",
        "etcd's access control is on, and only a user with the role root may take snapshots.",
        here,
    )


def unschedule_plan(inputs: PlanningInput) -> Plan:
    """Only stops the timers. Their snapshots and files stay."""
    return plan_of(
        inputs, [StopTimers(names, timer) for timer, names in timers(inputs.wanted.members)]
    )


def timers(members: Iterable[MemberSpec]) -> list[tuple[str, tuple[str, ...]]]:
    """Each timer's name, and the members that have it."""
    found: dict[str, tuple[str, ...]] = {}
    for member in members:
        timer = f"{timer_unit(member)}.timer"
        found[timer] = (*found.get(timer, ()), member.name)
    return list(found.items())
