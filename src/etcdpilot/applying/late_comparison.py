"""Lets a learner vote only if the voters are known to have the same keys.

Every promotion asks `model/plans/agreement.py`. The digests come from the gate, or are read while
the learner fills (`workflows/change/comparison_timing.py` says when). If they do not settle the
question, or an earlier plan has added the learner, nobody knows whom it has copied. Then its own
keys are compared with those of the voters.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from copy import replace
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.members import entry_of, promote, remove, until_caught_up
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import VotersDiffer
from etcdpilot.model.etcd.comparison import Difference, Digests
from etcdpilot.model.plans.agreement import unread_refusal
from etcdpilot.model.steps.member_steps import AddLearner, PromoteLearner, RemoveMember
from etcdpilot.model.steps.step_facts import DataEffect, Trait, affected
from etcdpilot.model.steps.steps import Step
from etcdpilot.observing.members.voter_keys import AskedMembers, ask_members

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext

COMPARING = "comparing the keys of the members"


@asynccontextmanager
async def comparing_meanwhile(step: Step, context: StepContext) -> AsyncIterator[None]:
    """Compare the voters during a step and until that is done, if it starts a new learner."""
    if not step.traits & (Trait.STARTS | Trait.RESTARTS):
        yield
        return
    context.compared = context.compared.without(step.hosts)
    promotions = (each for each in steps_after(step, context) if isinstance(each, PromoteLearner))
    promotion = next((each for each in promotions if each.member in step.hosts), None)
    if promotion is None or not is_added_by_plan(promotion.member, context):
        yield
        return
    comparing = asyncio.create_task(compare_voters(promotion, context))
    try:
        yield
        if not comparing.done():
            context.show_wait(COMPARING)
        await comparing
    finally:
        await cancel_all(comparing)


async def compare_voters(promotion: PromoteLearner, context: StepContext) -> None:
    """Read the digests of the voters, unless the gate has read all that this promotion needs."""
    asked = await members_at(promotion, context)
    if not asked.voters.are_settled_by(context.compared.digests):
        context.compared = replace(context.compared, digests=await read_digests(asked, context))


async def promote_if_equal(step: PromoteLearner, context: StepContext) -> None:
    """Promote a learner if the voters have the same keys.

    Raises Refused if that is not known. The learner then stays, so that a later run goes on.
    """
    asked, digests = await members_at(step, context), context.compared.digests
    if not (is_added_by_plan(step.member, context) and asked.voters.are_settled_by(digests)):
        asked = await with_learner(step, asked, context)
        context.show_wait(COMPARING)
        digests = await read_digests(asked, context)
    if difference := asked.voters.difference(digests):
        await remove_learner(step.member, context)
        raise voters_differ(step.member, difference)
    if unread := asked.voters.unread(digests):
        what = f"{step.member} stays a learner, because the members could not be compared."
        raise unread_refusal(what, unread, asked.voters).error
    await promote(step, context)


async def members_at(promotion: PromoteLearner, context: StepContext) -> AskedMembers:
    """Ask the members, and note which voters do not stay after this promotion."""
    asked = await ask_members(context.connection, context.wanted.roster)
    removed = affected(steps_after(promotion, context), DataEffect.REMOVES)
    leaving = context.compared.outvoted.union(removed)
    return replace(asked, voters=replace(asked.voters, leaving=leaving))


async def with_learner(
    step: PromoteLearner, asked: AskedMembers, context: StepContext
) -> AskedMembers:
    """Wait until the learner has the writes that the voters have now, and add it to the comparison.

    Members are compared at the lowest of their revisions, so one that lags would hide writes.
    """
    revision = min(
        (asked.members[name].status.revision for name in asked.voters.answering), default=0
    )

    async def has_caught_up() -> str:
        """Return an empty text if the learner has that revision, or else why it must wait."""
        nonlocal asked
        learner = asked.members.get(step.member)
        if learner is not None and learner.status.revision >= revision:
            return ""
        asked = await members_at(step, context)
        if learner is None:
            return "it does not answer"
        return f"it is at revision {learner.status.revision} of {revision}"

    await until_caught_up(step.member, has_caught_up, context)
    if step.member in asked.voters.answering:  # somebody else has promoted it
        return asked
    return replace(asked, voters=replace(asked.voters, learner=step.member))


async def read_digests(asked: AskedMembers, context: StepContext) -> Digests:
    """Return a digest of each member's keys. A snapshot that is due serves for its member.

    It is saved after the members were asked, so that it has their revision.
    """
    saved = await context.save_snapshot() if context.save_snapshot else None
    if saved and not saved.manifest.encryption:
        asked = asked.with_snapshot(saved.manifest.member, Path(saved.where))
    return await asked.digests()


async def remove_learner(name: str, context: StepContext) -> None:
    """Remove a learner, because it has copied the leader, which may be the wrong one.

    Its copy stays on its disk. So the next plan of a repair would give up data, and compares the
    voters before it does anything. Other commands end here.
    """
    entry = await entry_of(name, context)
    if entry is None or not entry.is_learner:
        return
    context.tell(f"! {name} is removed again: the members have different data.")
    await remove(RemoveMember(name, as_hex(entry.id), ""), context)
    if context.wanted.has_hosts:
        await context.driver(name).stop()  # or it would seem to block its own port


def voters_differ(name: str, difference: Difference) -> VotersDiffer:
    """Build the error for a learner that was not promoted beside members with different keys."""
    return VotersDiffer(
        f"{name} was not promoted, because the members have different {difference.subject}.",
        why=f"{difference.culprits}; {difference.text}.",
        remedy=Remedy("To choose whose data to keep:", Command("repair")),
    )


def is_added_by_plan(name: str, context: StepContext) -> bool:
    """Tell whether the present plan adds this learner, so that it has copied the present voters."""
    return any(isinstance(step, AddLearner) and step.member == name for step in context.steps)


def steps_after(step: Step, context: StepContext) -> list[Step]:
    """Return the steps that follow this one in the present plan."""
    steps = context.steps
    position = next(number for number, each in enumerate(steps, 1) if each is step)
    return steps[position:]
