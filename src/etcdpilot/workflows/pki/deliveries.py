"""Records what a person says about clients: that one has its new certificate, or is retired."""

import asyncio
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from copy import replace
from pathlib import Path

from etcdpilot.applying.certificate_issuing import keep_client_serials
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.reports.certificate_rows import ISSUED
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.state.recorded_state import IssuedClient
from etcdpilot.model.units import time_text
from etcdpilot.observing.certificates.issued_client_files import SeenClient, look_at_clients
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.issued_certificates import (
    forget_clients,
    issued_clients,
    note_clients,
    place_of,
)
from etcdpilot.state.journal import Journal
from etcdpilot.state.lock import locked, user
from etcdpilot.state.upkeep_notes import TASKS, end_problems
from etcdpilot.workflows.change.state_in_backups import renew_state_copy
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.dry_run import end_if_dry

RESTART = (
    "Patroni reads its certificate files again by itself. Restart kube-apiserver, flannel, CoreDNS, and other programs that "
    "read them only when they start."
)


def confirm_delivery(
    chosen: Cluster, name: str, directory: Path | None, fingerprint: str, *, in_place: bool
) -> IssuedClient:
    """Stop watching the certificates before the one with this fingerprint, or before the newest."""

    def confirmed(state: StateFolder) -> IssuedClient:
        seen = find_client(state, name, directory, Command("pki delivered {}", name))
        return used_in_place(seen) if in_place else delivered(seen.record, fingerprint)

    confirmed(StateFolder(chosen.state))
    end_if_dry(f"Would record that {name} uses its new certificate.")
    with changing_clients(chosen, "pki delivered") as state:
        client = confirmed(state)
        note_clients(state, [client])
        write_journal(state, "delivered", f"record that {name} uses {client.copies[0].fingerprint}")
    return client


def forget_client(chosen: Cluster, name: str, directory: Path | None) -> IssuedClient:
    """Stop renewing and watching the certificate of a client. Its files stay."""
    command = Command("pki forget {}", name)
    client = find_client(StateFolder(chosen.state), name, directory, command).record
    end_if_dry(f"Would stop renewing and watching {client.paths[0]}.")
    with changing_clients(chosen, "pki forget") as state:
        records = (each for each in issued_clients(state) if place_of(each) == place_of(client))
        forget_clients(state, frozenset(each.fingerprint for each in records))
        write_journal(state, "forget", f"forget the client certificate {client.paths[0]}")
    return client


def delivered(client: IssuedClient, fingerprint: str) -> IssuedClient:
    if client.fingerprint.startswith(fingerprint):
        return replace(client, former=(), announced=True)
    for position, copy in enumerate(client.former):
        if copy.fingerprint.startswith(fingerprint):
            return replace(client, former=client.former[position:])
    raise SpecError(
        f"No certificate of {client.name} with the fingerprint {fingerprint} is watched.",
        remedy=Remedy(f"If the client uses what {client.paths[0]} has now:", client.confirmation),
    )


def used_in_place(seen: SeenClient) -> IssuedClient:
    if seen.facts is None:
        raise SpecError(
            f"{seen.record.paths[0]} is not on this machine, so it cannot be used in place.",
            remedy=Remedy("If the client has a copy of it:", seen.record.confirmation),
        )
    return replace(seen.record, former=(), announced=True, in_place=True)


def find_client(
    state: StateFolder, name: str, directory: Path | None, command: Command
) -> SeenClient:
    """Find the one client that is meant. Otherwise raise SpecError, which completes `command`."""
    clients = look_at_clients(state)
    named = [each for each in clients if each.record.name == name]
    if not named:
        names = tuple(dict.fromkeys(each.record.name for each in clients))
        raise SpecError(
            f"No client certificate {name} is on record.",
            why=f"On record: {listed(names)}." if names else "",
            remedy=Remedy("To list all certificates:", Command("pki status")),
        )
    meant = named
    if directory is not None:
        meant = [x for x in named if place_of(x.record) == (name, os.path.realpath(directory))]
    if len(meant) == 1:
        return meant[0]
    what = "certificates in several directories" if meant else f"no certificate in {directory}"
    choices = (command.option("--out", each.record.directory) for each in named)
    raise SpecError(f"{name} has {what}.", remedy=Remedy("Name the one that you mean:", *choices))


@contextmanager
def changing_clients(chosen: Cluster, command: str) -> Iterator[LockedState]:
    """Lock the state. No host is changed, so the hosts are not locked."""
    with locked(StateFolder(chosen.state), command, SystemClock().now()) as state:
        before = watched_labels(state)
        keep_client_serials(state, SystemClock().now())
        yield state
        if ended := before - watched_labels(state):
            end_problems_of(ended, state)
        if is_rotating(state):
            asyncio.run(back_up_clients(chosen.wanted, state))


def watched_labels(state: StateFolder) -> set[str]:
    clients = (each.record for each in look_at_clients(state))
    return {client.label(copy) for client in clients for copy in client.copies}


def end_problems_of(labels: set[str], state: StateFolder) -> None:
    """End the open problems of certificates that no client uses any more."""
    endings = tuple(f" {ISSUED} {label}" for label in labels)
    keys = (each.key for each in state.read(TASKS).problems)
    end_problems(state, [key for key in keys if key.endswith(endings)])


def is_rotating(state: StateFolder) -> bool:
    try:
        return state.rotation() is not None
    except SpecError:  # these commands work with a damaged record
        return False


async def back_up_clients(wanted: ClusterSpec, state: LockedState) -> None:
    """Renew the copy of the state in the backups. A machine that takes over during a rotation must
    know which clients have followed."""
    if wanted.backup is not None and wanted.backup.recovery_key:
        await renew_state_copy(wanted, state)


def write_journal(state: LockedState, run: str, words: str) -> None:
    Journal(state, run=run, by=state.places.author(user())).write(
        "done", words, SystemClock().now()
    )


def delivery_steps(clients: Sequence[IssuedClient]) -> Remedy:
    """Say which of the renewed files to copy, by when, and how to confirm it."""
    lines: list[str | Command] = []
    for client in clients:
        ends = [each.not_after for each in client.former if not each.is_estimate]
        if not ends:
            lines.append(f"{client.name} has its new certificate in {client.directory}.")
            continue
        until = time_text(min(ends))
        if any(each.authority_key_id != client.authority_key_id for each in client.former):
            until = f"members stop trusting its CA, or {until}"
        lines.append(
            f"The former certificate of {client.name} works only until {until}. "
            "Copy these files to the client:"
        )
        lines += (f"    {path}" for path in client.paths)
        lines += (f"Once {client.name} uses them on all of its hosts, say so:", client.confirmation)
    return Remedy(*lines)
