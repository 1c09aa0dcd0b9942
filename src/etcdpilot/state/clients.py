"""Records which client certificates were issued, to know who is affected by a new authority."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.records import CLIENTS


def issued_clients(state: StateFolder) -> tuple[IssuedClient, ...]:
    """By name, the newest one last. A program may have one in several places, for its hosts."""
    newest = {place_of(each): each for each in state.read(CLIENTS)}
    return tuple(sorted(newest.values(), key=lambda each: each.name))


def issued_to(state: StateFolder, name: str, directory: Path) -> IssuedClient | None:
    place = (name, os.path.realpath(directory))
    return next((each for each in issued_clients(state) if place_of(each) == place), None)


def place_of(client: IssuedClient) -> tuple[str, str]:
    """The same for every spelling of its directory."""
    return client.name, os.path.realpath(client.directory)


def forget_clients(state: LockedState, fingerprints: frozenset[str]) -> None:
    """The clients with these certificates are renewed in another way from now on."""
    clients = issued_clients(state)
    kept = [each for each in clients if each.fingerprint not in fingerprints]
    if len(kept) < len(clients):
        state.write(CLIENTS, tuple(kept))


def note_announced(state: LockedState) -> None:
    """The user was told to use the certificates that a rotation has renewed."""
    clients = issued_clients(state)
    if not all(each.announced for each in clients):
        state.write(CLIENTS, tuple(replace(each, announced=True) for each in clients))


def note_client(state: LockedState, client: IssuedClient) -> None:
    """It replaces one with the same name in the same directory, or whose files are gone. Only the
    machine that has written them can see that."""

    def is_gone(other: IssuedClient) -> bool:
        is_here = other.machine == client.machine if other.machine else not state.places.is_shared
        return is_here and not Path(other.directory, f"{other.name}.crt").exists()

    others = [
        each
        for each in issued_clients(state)
        if each.name != client.name or not (each.directory == client.directory or is_gone(each))
    ]
    state.write(CLIENTS, (*others, client))
