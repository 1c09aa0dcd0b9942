"""Refuses commands that an open operation does not allow, and keeps the record of those operations
that have no steps of their own."""

from collections.abc import Iterator
from copy import replace
from typing import TYPE_CHECKING

from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind, ReplacedMember
from etcdpilot.observing.members.member_status import ask, patience_with
from etcdpilot.observing.members.signs import membership
from etcdpilot.observing.state_reading import remember_identity
from etcdpilot.planning.commands.open_operations import Admission, admissions, operation_refusals
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import GIVEN_UP, IMPORTING, KEPT_DATA
from etcdpilot.state.restores import begun

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster_context import ClusterContext, LockedContext


async def require_allowed(context: ClusterContext, command: str) -> None:
    """Raise Refused if an unfinished operation, such as a restore, forbids this command.

    The error names the command that finishes that operation.
    """
    if Admission.REFUSE not in admissions(command).values():
        return  # also if the record is damaged
    members = None
    if context.state.operation(OperationKind.DESTROY):
        recorded = remember_identity(context.identity)
        observed = await ask(context.connection, patience_with(recorded))
        members = membership(context.wanted.roster, observed, recorded)
    binding = binding_operations(context.state, members)
    if refusals := operation_refusals(command, context.wanted.name, binding):
        raise refusals[0].error


def binding_operations(state: StateFolder, members: Membership | None) -> Iterator[OpenOperation]:
    """Yield the unfinished operations that other commands must respect.

    Left out are a restore or recovery that has stopped no member yet, a `destroy` after which all
    `members` still vote, and a first start that is not under way. An import hides all others.
    """
    if importing := state.read(IMPORTING):
        yield importing
        return  # the other records may be those of two different states
    identity = state.identity()
    for operation in state.operations():
        match operation.kind:
            case OperationKind.RESTORE | OperationKind.RECOVERY:
                binds = begun(state) is not None
            case OperationKind.DESTROY:
                binds = members is None or not members.quorum.is_complete
            case OperationKind.FIRST_START:
                binds = identity is not None and not identity.formed
            case _:
                binds = True
        if binds:
            yield operation


def abandon_destruction(context: LockedContext, agreed: Plan) -> None:
    """Forget an interrupted `destroy` if all members still run.

    Otherwise the next member that fails would make all commands demand to finish it.
    """
    if agreed.start.quorum.is_complete:
        forget_destruction(context.state)


def forget_destruction(state: LockedState) -> None:
    """Delete the records of a `destroy`, so that the cluster can be used again."""
    state.write(KEPT_DATA, ())
    if state.is_being_destroyed:
        state.write(GIVEN_UP, ())
        state.close_operation(OperationKind.DESTROY)


def record_open_operations(context: LockedContext, command: str) -> None:
    """Record a first start or member replacements as open operations, before the first step."""
    arguments = ("apply",) if command == "repair" else tuple(command.split())
    if not context.identity.formed:
        context.state.open_operation(OpenOperation(OperationKind.FIRST_START, arguments))
    replaced = tuple(
        ReplacedMember(each.name, each.retire, each.advertise_peer_urls[0])
        for each in context.wanted.members
        if each.retire
    )
    if replaced:
        operation = OpenOperation(OperationKind.REPLACEMENT, arguments, members=replaced)
        context.state.open_operation(operation)


def close_finished_operations(context: LockedContext, command: str, last: Plan) -> None:
    """Close the open operations that a change has completed.

    A first start is complete once the cluster has formed, and a replacement once its member votes
    or has left the cluster file.
    """
    admission = admissions(command)
    state = context.state
    if admission[OperationKind.FIRST_START] is Admission.CONTINUE and context.identity.formed:
        state.close_operation(OperationKind.FIRST_START)

    if admission[OperationKind.REPLACEMENT] is not Admission.CONTINUE:
        return
    replacement = state.operation(OperationKind.REPLACEMENT)
    if not replacement:
        return
    waiting = []
    for member in replacement.members:
        votes = last.end.is_voting(member.name)
        is_dropped = context.wanted.has_hosts and member.name not in context.wanted.names
        if not (votes or is_dropped):
            waiting.append(member)
    if waiting:
        state.open_operation(replace(replacement, members=tuple(waiting)))
    else:
        state.close_operation(OperationKind.REPLACEMENT)
