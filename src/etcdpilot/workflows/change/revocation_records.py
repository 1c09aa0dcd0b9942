"""Brings the revocation list and the serial numbers up to what a look has shown.

The results are only assumed. They are written when the user agrees to a change.
"""

from copy import replace

from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.spec.revocations import RevocationList, union
from etcdpilot.model.state.serials import Serials
from etcdpilot.planning.converge import revocation_changes
from etcdpilot.platforms.member_files import all_files
from etcdpilot.rendering.certificate_files import can_have_list
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.issued_certificates import issued_clients, recorded_serials
from etcdpilot.state.records import CLIENTS, REVOKED, SERIALS


def with_whole_list(state: StateFolder, inputs: PlanningInput) -> PlanningInput:
    """Add what the hosts list, and the members that have left, to the recorded list.

    So no plan shortens a list, even if the state is an older copy.
    """
    if not can_have_list(inputs.wanted):
        return inputs
    revoked = union(
        inputs.recorded.revoked, state.read(REVOKED), revocation_changes.list_of_hosts(inputs)
    )
    serials = state.read(SERIALS)
    if serials is not None and serials.leaving:
        serials, revoked = revocation_changes.with_departures(serials, revoked, inputs)
        inputs = with_list(state, inputs, revoked)  # first: it is written in this order
        state.assume(SERIALS, serials)
    return with_list(state, inputs, revoked)


def with_list(
    state: StateFolder, inputs: PlanningInput, revoked: RevocationList | None
) -> PlanningInput:
    """Return the inputs for a plan that gives all members this list."""
    if revoked != state.read(REVOKED):
        state.assume(REVOKED, revoked)
    if revoked is not None and revoked.withdrawn:
        forget_revoked_clients(state, revoked)
    recorded = replace(inputs.recorded, revoked=revoked, clients=issued_clients(state))
    if revoked == inputs.recorded.revoked:
        return replace(inputs, recorded=recorded) if revoked and revoked.withdrawn else inputs
    return replace(inputs, recorded=recorded, files=all_files(inputs.wanted, recorded))


def forget_revoked_clients(state: StateFolder, revoked: RevocationList) -> None:
    """Drop the clients whose newest certificate is revoked, so that no renewal lets them in."""
    certificates = (state.read(SERIALS) or Serials(())).certificates
    ended = {each.fingerprint for each in certificates if each.serial in revoked.serials}
    clients = state.read(CLIENTS)
    kept = tuple(each for each in clients if each.fingerprint not in ended)
    if kept != clients:
        state.assume(CLIENTS, kept)


def note_seen_certificates(state: StateFolder, inputs: PlanningInput) -> None:
    """Note the serial numbers that an earlier release did not record, before their files go."""
    if inputs.wanted.issues_certificates and inputs.recorded.formed:
        before = recorded_serials(state, inputs.now)
        after = revocation_changes.with_seen_certificates(before, inputs)
        if after != before:
            state.assume(SERIALS, after)
