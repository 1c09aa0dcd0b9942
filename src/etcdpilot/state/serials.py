"""Records serial numbers, and keeps those that another copy of the state does not know."""

from collections.abc import Iterable, Mapping
from copy import replace
from datetime import datetime

from etcdpilot.model.spec.revocations import union
from etcdpilot.model.state.serials import LeavingMember, OwnedCertificate, Serials
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.places import RecordPlaces
from etcdpilot.state.records import REVOKED, SERIALS


def recorded_serials(state: StateFolder, now: datetime) -> Serials:
    """Return the record, or else one that begins now."""
    if recorded := state.read(SERIALS):
        return recorded
    identity = state.identity()
    return Serials((), began=now if identity and identity.formed else None)


def note_serials(state: LockedState, issued: Iterable[OwnedCertificate], now: datetime) -> None:
    state.write(SERIALS, recorded_serials(state, now).valid_at(now).plus(issued))


def note_leaving(state: LockedState, member: LeavingMember) -> None:
    """Record that a member with known certificates is being removed, or was removed."""
    serials = state.read(SERIALS)
    if serials is not None and serials.of_owner(member.owner):
        others = (each for each in serials.leaving if each.owner != member.owner)
        state.write(SERIALS, replace(serials, leaving=(*others, member)))


def with_own_serials(
    copy: Mapping[str, bytes], own: Mapping[str, bytes], places: RecordPlaces
) -> dict[str, bytes]:
    """Add to the records of a copy what the `own` ones, which it replaces, have issued or revoked.

    So going back to an older state gives no certificate its access back.
    """
    own_list, other_list = (REVOKED.value_of(x.get(REVOKED.name), places) for x in (own, copy))
    own_serials, serials = (SERIALS.value_of(x.get(SERIALS.name), places) for x in (own, copy))
    if serials and own_serials:
        serials = serials.plus(own_serials.certificates)
    merged = {
        REVOKED.name: REVOKED.content_of(union(own_list, other_list)),
        SERIALS.name: SERIALS.content_of(serials or own_serials),
    }
    return dict(copy) | {name: content for name, content in merged.items() if content}
