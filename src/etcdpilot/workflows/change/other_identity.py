"""Explains members that answer with a cluster ID which this machine's state does not know.

Most often another machine has restored the cluster. So no command may call them another cluster
before the generation on the hosts has ruled that out.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, NotInCharge, Outdated, SpecError
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.sentences import listed

if TYPE_CHECKING:
    from etcdpilot.model.state.generations import Outdatedness
    from etcdpilot.workflows.context.cluster_context import ClusterContext


def unknown_ids(context: ClusterContext) -> tuple[str, ...]:
    """Return the cluster IDs of the members' last answers, unless one of them is the state's."""
    answered = set(context.connection.cluster_ids.values()) - context.connection.former_ids
    if not (answered and context.wanted.abilities.records_generation):
        return ()
    try:
        identity = context.state.identity()
    except SpecError:  # a damaged record: the commands that depend on it report that
        return ()
    if identity is None or not identity.formed or identity.cluster_id in answered:
        return ()
    return tuple(sorted(answered))


async def outdated_identity(context: ClusterContext) -> Outdatedness | None:
    """Say that the state is outdated or may be, if the members have answered with another ID.

    Only then does it ask the hosts, and it waits for slow ones.
    """
    if not (ids := unknown_ids(context)):
        return None
    from etcdpilot.model.state.generations import Outdatedness
    from etcdpilot.workflows.change.outdated_copies import ask_for_newest_patiently

    answer, _ = await ask_for_newest_patiently(context)
    match answer:
        case Known(outdated):
            return outdated
        case Absent():
            return None
        case Unknown(why, remedy):
            return Outdatedness(
                f"The state of {context.wanted.name} on this machine may be outdated.",
                f"The members have the cluster ID {listed(ids)}, as after a restore on another "
                f"machine. This state has {context.identity.cluster_id}. {why}",
                Remedy(remedy, "When they answer:", Command("doctor")),
                misleads=True,
            )


async def require_known_identity(context: ClusterContext) -> None:
    """Raise Outdated if the members have answered with an ID that the state is too old to know."""
    if outdated := await outdated_identity(context):
        raise outdated.error from None


@asynccontextmanager
async def outdated_before_errors(context: ClusterContext) -> AsyncIterator[None]:
    """Turn an error in the block into Outdated, if the members have an ID that is new to us."""
    try:
        yield
    except Busy, NotInCharge, Outdated:
        raise
    except EtcdpilotError:
        await require_known_identity(context)
        raise
