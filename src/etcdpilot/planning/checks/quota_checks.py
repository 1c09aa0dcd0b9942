"""Refuses a lower quota that the database has outgrown."""

from collections.abc import Iterable, Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.space import DEFAULT_QUOTA, QUOTA_OPTION, is_full, quota_in
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.database_room import quota_edits
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import DataEffect, Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.units import size
from etcdpilot.platforms.platform_registry import platform_of


def lower_quota_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to start a member with a quota that is full at once, beside members that serve.

    One such member raises NOSPACE, and the whole cluster refuses writes. It is enough to delete
    the option from the cluster file, or to revert a quota that somebody has raised by hand.
    """
    wanted, statuses = inputs.wanted, inputs.observed.etcd.answers.values()
    if not wanted.has_hosts or wanted.abilities.follows_manager:
        return
    needed = max((status.db_size for status in statuses), default=0)
    starting = {name for step in steps for name in restarted_or_added(step)}
    quotas = {x.name: x.quota or DEFAULT_QUOTA for x in wanted.members if x.name in starting}
    tight = {name: quota for name, quota in quotas.items() if is_full(needed, quota)}
    if not tight or any(quota <= min(tight.values()) for quota in running_quotas(inputs)):
        return
    yield Refusal(
        f"The database does not fit into the new quota of {listed(tuple(tight))}.",
        f"It has {size(needed)}, and the quota would be {size(min(tight.values()))}. "
        "The cluster would refuse all writes (NOSPACE).",
        Remedy(
            "Keep a quota with room for the data.",
            *quota_edits(needed, wanted),
            Command("apply", resumes=True),
            "For a lower quota, make the database smaller first. To see what takes the space:",
            Command("kv ls --sizes"),
        ),
        "REF-068",
    )


def restarted_or_added(step: Step) -> Iterable[str]:
    """Name the members that get the cluster's present data and their wanted options."""
    return step.hosts if Trait.RESTARTS in step.traits else step.effects.get(DataEffect.ADMITS, ())


def running_quotas(inputs: PlanningInput) -> Iterator[int]:
    """Yield the quota of each member that runs, unless a negative value has switched it off.

    One from the user's own environment file stays as it is, so it counts as the default.
    """
    platform = platform_of(inputs.wanted)
    for member, host in inputs.observed.with_hosts(inputs.wanted.machines):
        options = platform.comparable_options(member, host, dict(member.options))
        if host.runs and not options.get(QUOTA_OPTION, "").startswith("-"):
            yield quota_in(options)
