"""Stops members that are back with the data from before a restore or a recovery.

They stop before any other step, because they may have a quorum of their own. Then their data is
renamed. For the rest of the plan their hosts are empty: those in the cluster file join as new
members, and the others are freed.
"""

from collections.abc import Iterator
from copy import replace

from etcdpilot.model.advice import THEN_AGAIN, Act, Command, Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.membership import MemberState
from etcdpilot.model.state.observation import BEFORE_RESTORE, DataObservation, HostObservation
from etcdpilot.model.steps.steps import DisableService, Step
from etcdpilot.planning.checks.data_checks import set_aside
from etcdpilot.planning.checks.stopped import is_started
from etcdpilot.planning.converge.member_changes import is_used_again
from etcdpilot.platforms.platform_registry import platform_of


def returned_names(inputs: PlanningInput) -> tuple[str, ...]:
    """Name the members whose hosts are back with the data from before a restore.

    Voters of this cluster whose hosts have gone back to such data are left out: they have lost
    their own data, and must be replaced.
    """
    wanted, recorded = inputs.wanted, inputs.recorded
    return tuple(
        name
        for name, host in inputs.observed.reachable.items()
        if host.data.cluster_id in recorded.former_ids
        and inputs.observed.membership.state_of(name) in (MemberState.ABSENT, MemberState.ADDED)
        and (name in wanted.names or not is_used_again(name, host, wanted, recorded))
    )


def stop_steps(inputs: PlanningInput) -> Iterator[Step]:
    """Yield the steps that stop and disable the members with data from before a restore."""
    for name in returned_names(inputs):
        if is_started(inputs.wanted, inputs.observed.reachable[name]):
            yield DisableService(name, because=f"it belongs to the cluster {BEFORE_RESTORE}")


def set_aside_steps(inputs: PlanningInput) -> Iterator[Step]:
    """Yield the steps that stop members with data from before a restore, and rename that data."""
    yield from stop_steps(inputs)
    for name in returned_names(inputs):
        yield set_aside(inputs.wanted, name, f"it is {BEFORE_RESTORE}")


def once_set_aside(inputs: PlanningInput) -> PlanningInput:
    """Predict the inputs after the returned members have stopped and their data is renamed."""
    names = returned_names(inputs)
    if not names:
        return inputs
    hosts = []
    for name, host in inputs.observed.hosts:
        if name in names and isinstance(host, Known):
            host = Known(emptied(host.value))
        hosts.append((name, host))
    return replace(inputs, observed=replace(inputs.observed, hosts=tuple(hosts)))


def emptied(host: HostObservation) -> HostObservation:
    """Predict a host's observation after its etcd has stopped and its data is renamed."""
    data = DataObservation(exists=False, has_member=False, foreign=False, last_index=0)
    return replace(host.once_stopped(), data=data)


def returned_refusals(inputs: PlanningInput) -> Iterator[Refusal]:
    """Refuse if a member with data from before a restore was started by hand: we cannot stop it."""
    for name in returned_names(inputs):
        if pid := platform_of(inputs.wanted).started_by_hand(inputs.observed.reachable[name]):
            yield Refusal(
                f"{name} runs with the data {BEFORE_RESTORE}, and etcdpilot cannot stop it.",
                "It was started by hand, not by systemd.",
                Remedy(
                    f"Stop it on {inputs.wanted.machine(name).host}:",
                    Command.shell("kill {}", pid).doing(Act.STOP, on=[name]),
                    THEN_AGAIN,
                ),
                "I1",
                members=(name,),
            )


def returned_warnings(inputs: PlanningInput) -> Iterator[str]:
    """Warn that members are back with data from before a restore, which will be set aside."""
    if names := returned_names(inputs):
        yield (
            f"{listed(names)} {'is' if len(names) == 1 else 'are'} back with the data {BEFORE_RESTORE}. Writes that the old "
            f"cluster has accepted since then are not in {inputs.wanted.name}. They are only in the data that is "
            f"{platform_of(inputs.wanted).wording.data_is_kept_in_place}."
        )
