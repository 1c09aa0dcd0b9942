"""Records which client certificates were issued, to know who is affected by a new authority."""

from __future__ import annotations

import json
import os
from dataclasses import asdict, replace
from pathlib import Path

from etcdpilot.files.permissions import make_directory
from etcdpilot.files.writing import write_json
from etcdpilot.model.recorded_state import IssuedClient

CLIENTS = "clients.json"


def issued_clients(root: Path) -> tuple[IssuedClient, ...]:
    """By name, the newest one last. A program may have one in several places, for its hosts. Empty
    if the file is missing or damaged."""
    try:
        found = [IssuedClient(**each) for each in json.loads((root / CLIENTS).read_text())]
    except (FileNotFoundError, ValueError, TypeError):
        return ()
    newest = {place_of(each): each for each in found}
    return tuple(sorted(newest.values(), key=lambda each: each.name))


def issued_to(root: Path, name: str, directory: Path) -> IssuedClient | None:
    return next(
        (
            each
            for each in issued_clients(root)
            if place_of(each) == (name, os.path.realpath(directory))
        ),
        None,
    )


def place_of(client: IssuedClient) -> tuple[str, str]:
    """The same for every spelling of its directory."""
    return client.name, os.path.realpath(client.directory)


def forget_clients(root: Path, fingerprints: frozenset[str]) -> None:
    """The clients with these certificates are renewed in another way from now on."""
    clients = issued_clients(root)
    kept = [each for each in clients if each.fingerprint not in fingerprints]
    if len(kept) < len(clients):
        write_json(root / CLIENTS, [asdict(each) for each in kept])


def note_announced(root: Path) -> None:
    """The user was told to use the certificates that a rotation has renewed."""
    clients = issued_clients(root)
    if not all(each.announced for each in clients):
        write_json(root / CLIENTS, [asdict(replace(each, announced=True)) for each in clients])


def note_client(root: Path, client: IssuedClient) -> None:
    """One with the same name replaces it if its own files are gone."""
    others = [
        each
        for each in issued_clients(root)
        if each.name != client.name
        or (
            each.directory != client.directory and Path(each.directory, f"{each.name}.crt").exists()
        )
    ]
    make_directory(root)
    write_json(root / CLIENTS, [asdict(each) for each in (*others, client)])
