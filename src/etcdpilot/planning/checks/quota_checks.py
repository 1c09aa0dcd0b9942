"""Refuses a lower quota that the database has outgrown."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.etcd.space import MIB, QUOTA_OPTION, is_full, quota_in
from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.reports.database_room import quota_edits, roomy_quota
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.step_facts import DataEffect, Trait
from etcdpilot.model.steps.steps import Step
from etcdpilot.model.units import size
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.options import variable
from etcdpilot.rendering.process_options import options_in_force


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
    own_options = options_of_the_user(inputs)
    quotas = {
        member.name: quota_of(own_options.get(member.name, {}) | dict(member.options))
        for member in wanted.members
        if member.name in starting
    }
    tight = {name: quota for name, quota in quotas.items() if is_full(needed, quota)}
    if not tight or any(0 < quota <= min(tight.values()) for quota in running_quotas(inputs)):
        return
    edits: Iterable[SpecEdit | str] = quota_edits(needed, wanted)
    if any(QUOTA_OPTION in options for options in own_options.values()):
        edits = [edit_for(inputs, name, needed) for name in tight]
    yield Refusal(
        f"The database does not fit into the new quota of {listed(tuple(tight))}.",
        f"It has {size(needed)}, and the quota would be {size(min(tight.values()))}. "
        "The cluster would refuse all writes (NOSPACE).",
        Remedy(
            "Keep a quota with room for the data.",
            *edits,
            Command("apply", resumes=True),
            "For a lower quota, make the database smaller first. To see what takes the space:",
            Command("kv ls --sizes"),
        ),
        "REF-068",
    )


def restarted_or_added(step: Step) -> Iterable[str]:
    """Name the members that get the cluster's present data and their wanted options."""
    return step.hosts if Trait.RESTARTS in step.traits else step.effects.get(DataEffect.ADMITS, ())


def options_of_the_user(inputs: PlanningInput) -> dict[str, dict[str, str]]:
    """Return what each member's next start reads from files that etcdpilot does not write."""
    platform = platform_of(inputs.wanted)
    members = inputs.observed.with_hosts(inputs.wanted.members)
    return {member.name: platform.options_of_the_user(member, host) for member, host in members}


def running_quotas(inputs: PlanningInput) -> list[int]:
    """Return the quota of each member that runs."""
    members = inputs.observed.with_hosts(inputs.wanted.machines)
    return [quota_of(options_in_force(host)) for _, host in members if host.runs]


def quota_of(options: Mapping[str, str]) -> int:
    """Return the quota in bytes, or 0 if a negative value switches it off."""
    return 0 if options.get(QUOTA_OPTION, "").startswith("-") else quota_in(options)


def edit_for(inputs: PlanningInput, name: str, needed: int) -> SpecEdit | str:
    """Raise the quota of one member. etcd refuses an option that is a variable and a flag too."""
    member, mebibytes = inputs.wanted.member(name), roomy_quota(needed)
    file = platform_of(inputs.wanted).file_of_the_user(member)
    if member.quota or not file:
        return SpecEdit(f"options.{QUOTA_OPTION}", f"{mebibytes}MiB", name, is_guess=True)
    return f"On {member.host}, set {variable(QUOTA_OPTION)}={mebibytes * MIB} in {file}."
