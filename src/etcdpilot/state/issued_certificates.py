"""Records which client certificates and serial numbers were issued, to know who is affected by a
new authority or a revocation."""

import os
from collections.abc import Iterable, Mapping
from copy import replace
from datetime import datetime
from pathlib import Path

from etcdpilot.model.spec.revocations import union
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.state.serials import LeavingMember, OwnedCertificate, Serials
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import CLIENTS, REVOKED, SERIALS
from etcdpilot.state.store import RecordPlaces


def issued_clients(state: StateFolder) -> tuple[IssuedClient, ...]:
    """By name, the newest one last. A program may have one in several places, for its hosts."""
    newest = {place_of(each): each for each in state.read(CLIENTS) if each.is_written}
    return tuple(sorted(newest.values(), key=lambda each: each.name))


def issued_to(state: StateFolder, name: str, directory: Path) -> IssuedClient | None:
    """Find the record of this place, also if its files were never completely written."""
    place = (name, os.path.realpath(directory))
    return next((each for each in reversed(state.read(CLIENTS)) if place_of(each) == place), None)


def place_of(client: IssuedClient) -> tuple[str, str]:
    """The same for every spelling of its directory."""
    return client.name, os.path.realpath(client.directory)


def forget_clients(state: LockedState, fingerprints: frozenset[str]) -> None:
    """Drop the clients that may use these certificates: they are retired, or are consumers now."""
    clients = issued_clients(state)
    kept = [each for each in clients if fingerprints.isdisjoint(x.fingerprint for x in each.copies)]
    if len(kept) < len(clients):
        state.write(CLIENTS, tuple(kept))


def note_clients(state: LockedState, changed: Iterable[IssuedClient]) -> None:
    """Replace the records of these clients."""
    by_place = {place_of(each): each for each in changed}
    before = issued_clients(state)
    after = tuple(by_place.get(place_of(each), each) for each in before)
    if after != before:
        state.write(CLIENTS, after)


def reserve_place(state: LockedState, client: IssuedClient) -> None:
    """Claim the place of a new client, so that files of an interrupted run count as ours."""
    state.write(CLIENTS, (*issued_clients(state), replace(client, is_written=False)))


def note_client(state: LockedState, client: IssuedClient) -> IssuedClient:
    """Record a certificate whose files are written, and return its record.

    It also succeeds those of the same name whose files are gone, and which may still be in use.
    Only the machine that has written them can see that.
    """

    def is_gone(other: IssuedClient) -> bool:
        is_here = other.machine == client.machine if other.machine else not state.places.is_shared
        return is_here and not Path(other.paths[0]).exists()

    others = [each for each in issued_clients(state) if place_of(each) != place_of(client)]
    gone = [each for each in others if each.name == client.name and is_gone(each)]
    inherited = [copy for each in gone for copy in each.copies]
    client = client.after((*inherited, *client.former))
    state.write(CLIENTS, (*(each for each in others if each not in gone), client))
    return client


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
