"""Compares the keys of the voters while a learner fills, and removes the learner if they differ.

`workflows/change/late_comparison.py` says when a plan does that.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.applying.members import entry_of, promote, remove
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import VotersDiffer
from etcdpilot.model.etcd.comparison import Effort, differences
from etcdpilot.model.knowledge import Unknown, known_values
from etcdpilot.model.steps.member_steps import PromoteLearner, RemoveMember, voters_to_compare
from etcdpilot.observing.members.digests import AnsweringMember, Digests, digests_of
from etcdpilot.observing.members.member_status import ask_only

if TYPE_CHECKING:
    from etcdpilot.applying.context import StepContext


@asynccontextmanager
async def comparing_meanwhile(context: StepContext) -> AsyncIterator[None]:
    """Compare the voters during the block and until that is done, if a promotion waits for it."""
    voters = voters_to_compare(each.step for each in context.planned)
    if not voters:
        yield
        return
    comparing = asyncio.create_task(read_digests(voters, context))
    try:
        yield
        context.show_wait("comparing the keys of the members")
        context.digests = await comparing
    finally:
        await cancel_all(comparing)


async def read_digests(voters: tuple[str, ...], context: StepContext) -> Digests:
    """Return a digest of each voter's keys. A snapshot that is due serves for its member."""
    connection = context.connection
    statuses = (await ask_only(connection, voters)).answers  # a later snapshot has their revision
    saved = await context.save_snapshot() if context.save_snapshot else None
    files = {}
    if saved and not saved.manifest.encryption:
        files[saved.manifest.member] = Path(saved.where)
    members = {}
    for name in (each for each in voters if each in statuses):
        client = connection.client().at(connection.endpoints[name])
        members[name] = AnsweringMember(client, statuses[name], files.get(name))
    silent: Digests = dict.fromkeys(voters, Unknown("it does not answer"))
    return silent | await digests_of(members, Effort.COMPLETE) if len(members) > 1 else silent


async def promote_if_equal(step: PromoteLearner, context: StepContext) -> None:
    """Promote a learner, after the comparison of the voters if the step asks for one."""
    if step.if_equal:
        await require_equal_voters(step, context)
    await promote(step, context)


async def require_equal_voters(step: PromoteLearner, context: StepContext) -> None:
    """Remove the learner and raise VotersDiffer, if the voters have different keys.

    It has copied the leader, which may be the wrong one. Its copy stays on its disk. So the next
    plan of a repair would give up data, and compares the voters before it does anything. Other
    commands end here.
    """
    digests = context.digests or await read_digests(step.if_equal, context)
    for difference in differences(known_values(digests.items())):
        entry = await entry_of(step.member, context)
        if entry is not None and entry.is_learner:
            context.tell(f"! {step.member} is removed again: the others have different keys.")
            await remove(RemoveMember(step.member, as_hex(entry.id), ""), context)
            await context.driver(step.member).stop()  # or it would seem to block its own port
        raise VotersDiffer(
            f"{step.member} was not promoted, because the members have different keys.",
            why=f"{difference.culprits}; {difference.text}.",
            remedy=Remedy("To choose whose data to keep:", Command("repair")),
        )
    for name, digest in digests.items():
        if isinstance(digest, Unknown):
            context.problems.append(f"the keys of {name} were not compared: {digest.why}")
