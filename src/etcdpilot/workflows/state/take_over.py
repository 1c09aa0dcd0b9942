"""Takes over the management of a cluster on another machine."""

import secrets
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from etcdpilot.backups.interface import SnapshotStore
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.local_files import Need
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.locks import Controller
from etcdpilot.model.state.operations import OpenOperation, OperationKind
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.generations import read_generations
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.export import import_state
from etcdpilot.state.lock import locked
from etcdpilot.state.places import LAST_COPY_FILE, RecordPlaces
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import CONTROLLER, IDENTITY, IMPORTING
from etcdpilot.state.schedules import is_gone
from etcdpilot.state.sealed_copy import needs_passphrase
from etcdpilot.state.shared_problems import StateFault
from etcdpilot.state.shared_store import RecordVault
from etcdpilot.state.shelf import DirectoryShelf
from etcdpilot.state.vault import BEGUN
from etcdpilot.workflows.change.cluster_lock import hosts_locked, write_pending_records
from etcdpilot.workflows.change.generations import publish, supersede
from etcdpilot.workflows.change.returned_members import HOST_SECONDS
from etcdpilot.workflows.change.state_in_backups import renew_state_copy
from etcdpilot.workflows.context.cluster import Cluster, require_records
from etcdpilot.workflows.context.cluster_context import open_cluster
from etcdpilot.workflows.context.missing_files import missing_files, missing_files_finding
from etcdpilot.workflows.state.records_from_hosts import (
    assume_identity,
    catch_up,
    trusted_by_members,
)
from etcdpilot.workflows.state.share import share, shared_records
from etcdpilot.workflows.state.stored_states import (
    StateRequest,
    believed_copy,
    copies_of_lineage,
    newest_of_cluster,
    present_signers,
    without_clones,
    without_hosts,
)

COMMAND = "state take-over"
CLAIM = OpenOperation(OperationKind.TAKE_OVER, ("state", "take-over", "--this-copy"))


def require_local_files(
    wanted: ClusterSpec, url: str | None, key_file: str | None, *, reads_store: bool
) -> None:
    """Raise SpecError with all missing files, if the take-over itself needs one of them."""
    from etcdpilot.hosts.connection.sudo_password import needs_no_file  # it loads asyncssh

    missing = missing_files(wanted)
    needs = {Need.LOGIN, Need.STATE}
    first = wanted.backup.store if wanted.backup else ""
    if reads_store and (url or first).rstrip("/") == first.rstrip("/"):
        needs.add(Need.STORE)
    if not needs_no_file():
        needs.add(Need.SUDO)
    if not any(file.need in needs for file in missing):
        return
    finding = missing_files_finding(wanted, missing)
    key = ""
    public = wanted.backup.recovery_key if wanted.backup else ""
    if (
        reads_store
        and public
        and not needs_passphrase(public)
        and (not key_file or is_gone(key_file))
    ):
        key = "The private recovery key is missing too. Name its file with --decrypt-with."
    raise SpecError(finding.what, why=finding.why, remedy=Remedy(finding.remedy, key))


async def fetch_state(
    cluster: Cluster, stores: Sequence[SnapshotStore], request: StateRequest
) -> str:
    """Import the newest copy of the state, and return its name. `claim` follows."""
    wanted = cluster.wanted
    trusted: Sequence[bytes] = ()
    with suppress(SpecError):  # no host has a CA
        trusted = await trusted_by_members(wanted)
    on_hosts = await cluster_ids_on_hosts(wanted)
    stored, copies = await copies_of_lineage(stores, wanted.name, request, has_proof=bool(trusted))
    copies = without_clones(copies, request.private, on_hosts)
    if wanted.encrypted and not trusted:
        name, found = believed_copy(copies, present_signers(wanted, stored.own), request)
        found = without_hosts(found)
    else:
        operator = ROOT if wanted.tls.issuer.issues_here else ""
        name, found = newest_of_cluster(copies, request.private, trusted, operator)
    share_again(cluster, request.tell)
    with locked(StateFolder(cluster.state), COMMAND, SystemClock().now()) as state:
        then = CLAIM if wanted.abilities.has_shell else None
        import_state(state, wanted.name, found, name, tuple(map(str, request.again.words)), then)
    return name


async def cluster_ids_on_hosts(wanted: ClusterSpec) -> set[str]:
    """Return those of the members' data. It is empty if no host shows a member."""
    hosts = hosts_of(wanted)
    try:
        seen = await look_at_hosts(wanted, dict.fromkeys(wanted.names, ()), hosts, HOST_SECONDS)
    finally:
        await hosts.close()
    data = (host.value.data for _, host in seen if isinstance(host, Known))
    return {each.cluster_id for each in data if each.has_member}


def has_lost_shared_state(state: StateFolder, *, or_directory: bool = True) -> bool:
    """Tell whether its store is empty, or is a directory that is gone."""
    if not isinstance(state.store, RecordVault) or not (problem := state.store.sight().problem):
        return False
    shelf = state.store.vault.shelf
    is_gone = or_directory and isinstance(shelf, DirectoryShelf) and not shelf.store.exists()
    return is_gone or problem.fault is StateFault.EMPTY


def share_again(cluster: Cluster, tell: Callable[[Advice], None]) -> None:
    """Re-create a lost shared state. Its signing key was lost too, so the cluster file changes."""
    if has_lost_shared_state(StateFolder(cluster.state)):
        shared_records(cluster).folder.write(BEGUN, b"")
        if share(cluster, lambda plan: None).edits_file:
            tell(f"! The shared state was re-created. Commit `state.signed-by` in {cluster.file}.")


def require_no_shared_state(cluster: Cluster) -> None:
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


def require_own_copy(chosen: Cluster) -> None:
    operation = StateFolder(chosen.state).read(IMPORTING)
    if operation is not None and operation.kind is OperationKind.IMPORT:
        raise refusal_by(operation, chosen.wanted.name).error
    if chosen.wanted.issues_certificates:  # otherwise the hosts can tell what is needed
        require_records(chosen, "There is no state on this machine to take over with.")
    if chosen.wanted.abilities.holds_state and StateFolder(chosen.state).identity() is not None:
        raise nothing_to_take_over(chosen.places)


async def record_identity_of_pods(chosen: Cluster) -> None:
    """Begin a lost state again. Without CAs of its own, the members have all that it needs."""
    with locked(StateFolder(chosen.state), COMMAND, SystemClock().now()) as state:
        async with open_cluster(chosen.wanted, state) as opened:
            await assume_identity(opened)
            state.keep_assumed()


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
                write_pending_records(context)
                on_hosts = await read_generations(context.wanted, context.hosts)
                await publish(context, supersede(state, on_hosts, clock.now()), on_hosts)
        if wanted.backup is not None and wanted.backup.recovery_key:
            await renew_state_copy(wanted, state)  # a third machine would continue from here


def begin_generation(state: LockedState, after: int, now: datetime) -> None:
    """This machine manages the cluster from now on. The generation is the time, which is later than
    that of every machine before, whether or not it has left a copy of its state. Hosts refuse the
    lock to all earlier ones."""
    name = f"{socket.gethostname()}, since {now.isoformat(timespec='seconds')}"
    controller = Controller(max(after + 1, int(now.timestamp())), secrets.token_hex(8), name)
    state.write(CONTROLLER, controller)
