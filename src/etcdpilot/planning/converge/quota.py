"""Decides whether a higher quota in the cluster file ends the alarm NOSPACE."""

from __future__ import annotations

from collections.abc import Iterator

from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.etcd.space import DEFAULT_QUOTA, FULL, QUOTA_OPTION
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.steps.space_steps import DisarmNoSpace
from etcdpilot.planning.checks.last_runs import running_releases
from etcdpilot.planning.converge.services import differing_options


def disarm_steps(inputs: PlanningInput) -> Iterator[DisarmNoSpace]:
    """Disarm it after the last restart, because a member with the old quota would raise it again.

    After an interruption at that point, only the record of the rollout shows the change.
    """
    wanted, etcd = inputs.wanted, inputs.observed.etcd
    if {alarm.type for alarm in etcd.alarms} != {AlarmType.NOSPACE}:
        return
    if wanted.version and set(running_releases(inputs.observed).values()) != {wanted.version}:
        return
    sizes = [status.value.db_size for _, status in etcd.statuses if isinstance(status, Known)]
    quotas = (member.quota or DEFAULT_QUOTA for member in wanted.members)
    if any(0 < FULL * quota <= max(sizes, default=0) for quota in quotas):
        return
    running = {name for name, host in inputs.observed.reachable.items() if host.runs} & wanted.names
    changes = any(QUOTA_OPTION in differing_options(inputs, name) for name in running)
    if changes or inputs.recorded.rollout is not None:
        yield DisarmNoSpace((wanted.name,))
