"""Takes over the management of a cluster on another machine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from etcdpilot.backups.catalogue import list_backups
from etcdpilot.backups.interface import NAME, SnapshotStore
from etcdpilot.backups.lineage import REQUESTED, Attribution, Lineage, timeline_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.generations import read_generations
from etcdpilot.pki.certificate_parser import chain, key_matches, read_certificate
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.state.controller import begin_generation
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.export import import_state
from etcdpilot.state.lock import locked
from etcdpilot.state.places import LAST_COPY_FILE, RecordPlaces
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import (
    ABOUT_HOSTS,
    CONTROLLER,
    GENERATION,
    IDENTITY,
    IMPORTING,
    OPERATIONS,
)
from etcdpilot.state.restores import note_former
from etcdpilot.state.sealed_copy import is_signed_copy, open_copy
from etcdpilot.state.shared_problems import StateFault
from etcdpilot.state.shared_store import RecordVault
from etcdpilot.state.shelf import DirectoryShelf
from etcdpilot.state.vault import BEGUN
from etcdpilot.workflows.change.cluster_lock import hosts_locked, keep_findings
from etcdpilot.workflows.change.generations import publish, supersede
from etcdpilot.workflows.change.state_in_backups import read_copy, renew_state_copy
from etcdpilot.workflows.context.cluster_context import open_cluster
from etcdpilot.workflows.context.selected_cluster import SelectedCluster, require_records
from etcdpilot.workflows.state.records_from_hosts import catch_up, trusted_by_members
from etcdpilot.workflows.state.share import share, shared_records

COMMAND = "state take-over"
CLAIM = OpenOperation(OperationKind.TAKE_OVER, ("state", "take-over", "--this-copy"))
AT_ONCE = 8


class NoStateCopy(SpecError):
    """The stores have no copy of this cluster's state."""


@dataclass(frozen=True, slots=True)
class StateRequest:
    """Says how to get the state from a store. `private`: the recovery key. `again` repeats the
    command. `believes` decides on a copy that nothing proves. `backup` selects its lineage."""

    private: str = field(repr=False)
    again: Command
    believes: Callable[[str], bool]
    tell: Callable[[Advice], None]
    backup: str = ""


async def fetch_state(
    cluster: SelectedCluster,
    stores: Sequence[SnapshotStore],
    request: StateRequest,
    *,
    is_site_lost: bool = False,
) -> str:
    """Import the newest copy of the state, and return its name. `claim` or a restore follows."""
    wanted = cluster.wanted
    trusted: Sequence[bytes] = ()
    with suppress(SpecError):  # no host has a CA
        trusted = () if is_site_lost else await trusted_by_members(wanted)
    copies = [each for store in stores for each in await stored_copies(store, wanted.name)]
    own: list[Manifest] = []
    if REQUESTED.get() or not trusted:
        own, foreign = await split_by_lineage(stores, wanted.name, request.backup, bool(trusted))
        copies = [(name, copy) for name, copy in copies if not name.startswith(foreign)]
    if not copies:
        raise NoStateCopy(
            f"There is no copy of the state directory of {wanted.name} in {stores[0].url}.",
            why="Backups contain one only if `backup: {recovery-key: …}` was in the cluster file when they were taken.",
        )
    if is_site_lost or (wanted.encrypted and not trusted):
        name, found = believed_copy(copies, present_signers(wanted, own), request)
        found = without_hosts(found)
    else:
        operator = ROOT if wanted.tls.issuer.issues_here else ""
        name, found = newest_of_cluster(copies, request.private, trusted, operator)
    share_again(cluster, request.tell)
    with locked(StateFolder(cluster.state), COMMAND, SystemClock().now()) as state:
        then = CLAIM if wanted.abilities.has_shell and not is_site_lost else None
        import_state(state, wanted.name, found, name, tuple(map(str, request.again.words)), then)
        if is_site_lost:
            record_later_timelines(state, own)
    return name


def record_later_timelines(state: LockedState, manifests: Sequence[Manifest]) -> None:
    """Add the restores that are newer than the imported copy, so that their backups are not taken
    for another cluster's."""
    later = Attribution(Lineage.of(state)).later_timelines(manifests)
    for manifest in sorted(manifests, key=lambda each: each.taken_at):
        if timeline_of(manifest) in later and (identity := state.identity()):
            later.remove(timeline_of(manifest))
            note_former(state, identity, manifest.taken_at.isoformat())
            state.write(IDENTITY, replace(identity, cluster_id=as_hex(manifest.cluster_id or 0)))


def present_signers(wanted: ClusterSpec, manifests: Sequence[Manifest]) -> tuple[str, ...]:
    """Leave out a key that `backup sign` has replaced: its copies would bring it back into use."""
    listed = wanted.backup.keys.signed_by if wanted.backup else ()
    used = {each.signature.key for each in manifests if each.signature}
    return () if used and used.isdisjoint(listed) else listed


def believed_copy(
    copies: Sequence[tuple[str, bytes]], signers: tuple[str, ...], request: StateRequest
) -> tuple[str, dict[str, bytes]]:
    """Return the newest signed copy. Without one, the user must vouch for the newest."""
    signed = [each for each in copies if is_signed_copy(each[1], request.private, signers)]
    name, found = newest_of_cluster(signed or copies, request.private)
    if (last := max(copies)[0]) != name:
        request.tell(f"! The later {last} is damaged, outdated, or not signed by a trusted key.")
        request.tell("  If the CAs or passwords were changed in between, the former ones return.")
    what = f"No key in `backup.signed-by` has signed {name}."
    why = "Whoever can write to the store could have forged this copy of the state, with its CAs."
    if signed or request.believes(f"{what} {why}"):
        return name, found
    trusting = request.again.plus("--trust-state-copy")
    raise Refused(what, why=why, remedy=Remedy("If you trust the store:", trusting), code="BAK-015")


def without_hosts(found: dict[str, bytes]) -> dict[str, bytes]:
    """Leave out what a state knows of its lost hosts, and the unfinished work on them."""
    operations = OPERATIONS.value_of(found.get(OPERATIONS.name), RecordPlaces(Path()))
    kept = {name: content for name, content in found.items() if name not in ABOUT_HOSTS}
    if rotations := OPERATIONS.content_of(tuple(each for each in operations if each.rotation)):
        kept[OPERATIONS.name] = rotations  # its phase decides which CA signs
    if generation := GENERATION.value_of(found.get(GENERATION.name), RecordPlaces(Path())):
        # Only the hosts knew which cluster file was applied last.
        kept[GENERATION.name] = GENERATION.content_of(replace(generation, file=None)) or b""
    return kept


def has_lost_shared_state(state: StateFolder, *, or_directory: bool = True) -> bool:
    """Tell whether its store is empty, or is a directory that is gone."""
    if not isinstance(state.store, RecordVault) or not (problem := state.store.sight().problem):
        return False
    shelf = state.store.vault.shelf
    is_gone = or_directory and isinstance(shelf, DirectoryShelf) and not shelf.store.exists()
    return is_gone or problem.fault is StateFault.EMPTY


def share_again(cluster: SelectedCluster, tell: Callable[[Advice], None]) -> None:
    """Begin a lost shared state anew. Its signing key was lost too, so the cluster file changes."""
    if has_lost_shared_state(StateFolder(cluster.state)):
        shared_records(cluster).folder.write(BEGUN, b"")
        if share(cluster, lambda plan: None).edits_file:
            tell(f"! The shared state begins anew. Commit `state.signed-by` in {cluster.file}.")


async def split_by_lineage(
    stores: Sequence[SnapshotStore], cluster: str, backup: str, has_proof: bool
) -> tuple[list[Manifest], tuple[str, ...]]:
    """Return one cluster's backups, and the others' names. The state here may be outdated."""
    manifests: list[Manifest] = []
    for store in stores:
        store.keyring = replace(store.keyring, state=None)
        manifests += (await list_backups(store, cluster)).manifests
    attribution = Attribution.of(Lineage(), manifests)
    if named := [each for each in manifests if each.name.partition("/")[2] in backup]:
        attribution = replace(attribution, requested=timeline_of(named[0]))
    selected = {timeline_of(each) for each in manifests if attribution.selects_backup(each)}
    if not has_proof:  # the hosts also recognize a copy whose manifest is unreadable
        attribution.require_one(selected, map(timeline_of, manifests))
    foreign = tuple(each.name for each in manifests if timeline_of(each) not in selected)
    return [each for each in manifests if timeline_of(each) in selected], foreign


def require_no_shared_state(cluster: SelectedCluster) -> None:
    """Refuse if there is one, or a last copy of it. A missing directory may be only unmounted."""
    state = StateFolder(cluster.state)
    has_copy = (state.root / LAST_COPY_FILE).exists()
    if has_lost_shared_state(state, or_directory=False) and not has_copy:
        return
    if (
        state.places.is_shared
        and state.read(file_record(IDENTITY.name))
        and not state.read(IMPORTING)
    ):
        raise nothing_to_take_over(state.places)


def nothing_to_take_over(places: RecordPlaces) -> Refused:
    return Refused(
        f"There is nothing to take over: the state is in {places.whole}.",
        why="Every machine with access to it manages the cluster. A copy may be older.",
        remedy=Remedy("To see the cluster:", Command("status")),
        code="REF-011",
    )


def require_own_copy(chosen: SelectedCluster) -> None:
    operation = StateFolder(chosen.state).read(IMPORTING)
    if operation is not None and operation.kind is OperationKind.IMPORT:
        raise refusal_by(operation, chosen.wanted.name).error
    if chosen.wanted.issues_certificates:  # otherwise the hosts can tell what is needed
        require_records(chosen, "There is no state on this machine to take over with.")
    if chosen.wanted.pods is not None:
        raise nothing_to_take_over(chosen.places)


async def stored_copies(store: SnapshotStore, cluster: str) -> list[tuple[str, bytes]]:
    """Names and contents."""
    gate = asyncio.Semaphore(AT_ONCE)

    async def read(name: str) -> tuple[str, bytes]:
        async with gate:
            return name, await read_copy(store, name)

    names = [each.name for each in await store.list(f"{cluster}/") if NAME.fullmatch(each.name)]
    return await asyncio.gather(*(read(name) for name in names if name.endswith(".state")))


def newest_of_cluster(
    copies: Sequence[tuple[str, bytes]],
    private: str,
    trusted: Sequence[bytes] = (),
    operator: str = "",
) -> tuple[str, dict[str, bytes]]:
    """The newest copy of the last machine that managed this cluster: one that was replaced may have
    gone on taking backups. Others may be damaged, or for an earlier key.
    SpecError if there is none.

    `trusted`: the authorities on each host. `operator`: the common name of etcdpilot, or empty.
    """
    opened, errors = [], []
    for name, copy in sorted(copies, reverse=True):
        try:
            files = open_copy(copy, private, name)
            opened.append((rank_of(files), name, files))
        except SpecError as error:
            errors.append(error)
    if not opened:
        raise errors[0]
    opened.sort(key=lambda each: each[0], reverse=True)
    for _, name, files in opened:
        if not trusted or is_accepted(files, trusted, operator):
            return name, files
    raise SpecError(
        f"{opened[0][1]} does not belong to this cluster: its members do not accept the certificate in it.",
        why="Somebody else may have written it, or the CAs were replaced after it was made.",
        remedy=Remedy("If there is no other copy, create new CAs:", Command("pki rescue --new-ca")),
    )


def rank_of(files: Mapping[str, bytes]) -> tuple[int, float]:
    """Order copies by the machine that has made them, and then by their last change."""
    controller = CONTROLLER.value_of(files.get(CONTROLLER.name), RecordPlaces(Path()))
    generation = GENERATION.value_of(files.get(GENERATION.name), RecordPlaces(Path()))
    return controller.generation, generation.made.at.timestamp() if generation else 0


def is_accepted(found: Mapping[str, bytes], trusted: Sequence[bytes], operator: str) -> bool:
    """Whether most members accept the certificate of etcdpilot in this copy.

    The recovery key is public. With it and write access to the store, an attacker can make a copy
    that contains other authorities.
    """
    certificate, key = found.get("client.crt"), found.get("client.key")
    if not certificate or not key or not key_matches(key, certificate):
        return False
    if operator and read_certificate(certificate).common_name != operator:
        return False
    return 2 * sum(bool(chain(certificate, each)) for each in trusted) > len(trusted)


async def claim(wanted: ClusterSpec, root: Path, tell: Callable[[Advice], None]) -> None:
    """From now on this machine manages the cluster, with the state that it has, however old that
    is. `tell` gets what that state lacks. Raises what the lock on the hosts raises.

    The state is made the newest one before the hosts are locked. If most of them are lost, a
    recovery from this machine is not refused then.
    """
    clock = SystemClock()
    with locked(StateFolder(root), COMMAND, clock.now()) as state:
        async with open_cluster(wanted, state) as opened:
            await catch_up(opened, state, tell)
            begin_generation(state, state.read(CONTROLLER).generation, clock.now())
            supersede(state, await read_generations(opened.wanted, opened.hosts), clock.now())
            state.note(IMPORTING, None)
            async with hosts_locked(opened, state) as context:
                keep_findings(context)
                on_hosts = await read_generations(context.wanted, context.hosts)
                await publish(context, supersede(state, on_hosts, clock.now()), on_hosts)
        if wanted.backup is not None and wanted.backup.recovery_key:
            await renew_state_copy(wanted, state)  # a third machine would continue from here
