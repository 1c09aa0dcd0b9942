"""Refuses to add or promote a learner if etcd cannot do that."""

from collections.abc import Iterator, Sequence

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.capabilities import (
    ADDS_A_VOTER,
    FIRST_WITH_LEARNERS,
    NEVER_VOTES,
    HiddenLearner,
)
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.plans.plans import PlannedStep, PlanningInput, Refusal
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_ways import START_EMPTY, UPGRADE_FIRST
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner, RemoveMember
from etcdpilot.model.steps.steps import Step
from etcdpilot.planning.checks.planned_ways import advice_for_release, ways_for
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.planning.checks.running_releases import last_run_of


def learner_support_refusals(inputs: PlanningInput, due: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to add a learner unless all voters are known to run etcd 3.4 or newer.

    Every member applies the change of the member list, so all that stay until then count, not only
    the one that receives the request. Members restart with a new release only afterwards.
    """
    steps = tuple(planned_steps(due, inputs.observed.membership))
    adding = [each for each in steps if isinstance(each.step, AddLearner)]
    if not adding:
        return
    joining = tuple(each.step.member for each in steps if isinstance(each.step, AddLearner))
    staying = sorted(adding[0].relies_on.voters)
    releases = {name: release_of(name, inputs) for name in staying}
    known = {name: release for name, release in releases.items() if release is not None}
    if old := {name: each for name, each in known.items() if each.line < FIRST_WITH_LEARNERS}:
        yield too_old(joining, old, inputs, steps)
        return
    unknown = tuple(name for name in staying if name not in known)
    # Members work only with those of the next minor release. So beside a member of 3.5, one that
    # does not answer has at least 3.4.
    is_implied = any(release.line > FIRST_WITH_LEARNERS for release in known.values())
    states = inputs.observed.membership
    if is_implied:
        unknown = tuple(name for name in unknown if not states.is_down(name))
    if unknown and adding[0].relies_on.quorum.holds:  # without a quorum, that is the reason
        yield Refusal(
            f"Cannot add {listed(joining)}: the etcd release of {listed(unknown)} is unknown.",
            ADDS_A_VOTER,
            Remedy(
                "All members must answer, and run etcd 3.4 or newer. To see which do not:",
                Command("status"),
            ),
            "I5",
        )


def promotion_refusals(inputs: PlanningInput, steps: Sequence[Step]) -> Iterator[Refusal]:
    """Refuse to promote a learner that etcd lists as a voter, unless it gets a new ID first."""
    added = {step.member for step in steps if isinstance(step, AddLearner)}
    promoted = {step.member for step in steps if isinstance(step, PromoteLearner)}
    for name in sorted(promoted - added):
        if isinstance(inputs.entries.get(name), HiddenLearner):
            yield Refusal(
                f"etcd lists {name} as a voter, but raft keeps it as a learner.",
                NEVER_VOTES,
                Remedy("Let it rejoin:", ways_for(inputs).to(Command("member replace {}", name))),
                "I5",
                discards=name,
            )


def release_of(name: str, inputs: PlanningInput) -> Version | None:
    """Return the etcd release that a member reports, or its last one if it does not answer.

    Returns None if neither is known, or if the reported version cannot be parsed.
    """
    entry = inputs.entries.get(name)
    for _, status in inputs.observed.etcd.statuses:
        if isinstance(status, Known) and entry is not None and status.value.member_id == entry.id:
            text = status.value.version
            return Version.parse(text) if PATTERN.fullmatch(text) else None
    is_ours = name in inputs.wanted.names or name in inputs.observed.reachable
    run = last_run_of(inputs, name) if is_ours else None
    return run.release if run else None


def too_old(
    joining: tuple[str, ...],
    old: dict[str, Version],
    inputs: PlanningInput,
    steps: Sequence[PlannedStep],
) -> Refusal:
    """Build the refusal to add members while the `old` ones run an etcd without learners."""
    oldest = min(old.values())
    names = tuple(plain_name(name) for name in old if old[name] == oldest)
    removed = {each.step.member for each in steps if isinstance(each.step, RemoveMember)}
    replaced = tuple(name for name in joining if {name, retired(name)} & removed)
    new = tuple(name for name in joining if name not in replaced)
    advice = advice_for_release(oldest, inputs)
    remedy = Remedy("Follow these steps:", advice.steps(joining, replaced), UPGRADE_FIRST)
    if len(joining) == 1 and replaced:
        name, entry = joining[0], inputs.entries.get(joining[0])
        (urls,) = (each.step.peer_urls for each in steps if isinstance(each.step, AddLearner))
        if rejoin := advice.as_voter(name, moves=not (entry and entry.is_at(urls))):
            remedy = Remedy("Follow these steps:", rejoin, START_EMPTY.on(name))
    if new and inputs.wanted.has_hosts:
        them = "it" if len(new) == 1 else "them"
        remedy = f"If the cluster file lists {listed(new)}, take {them} out. " + remedy
    return Refusal(
        f"Cannot add {listed(joining)}: {listed(names)} {'runs' if len(names) == 1 else 'run'} etcd {oldest}.",
        ADDS_A_VOTER,
        remedy,
        "I5",
    )
