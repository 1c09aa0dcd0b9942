"""Takes over the management of a cluster on another machine."""

import asyncio
import secrets
import socket
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from datetime import datetime
from pathlib import Path

from etcdpilot.backups.store_interface import SnapshotStore
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.call_errors import Denied
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.errors import ClusterFailed, HostFailed, Refused, SpecError
from etcdpilot.model.knowledge import Known
from etcdpilot.model.sentences import listed, quoted
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.local_files import Need
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.generations import LOGINS as LOGINS_PART
from etcdpilot.model.state.generations import Generation
from etcdpilot.model.state.locks import Controller
from etcdpilot.model.state.observation import Observation
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.observing.clock import SystemClock
from etcdpilot.observing.host_generations import read_generations
from etcdpilot.observing.lost_state import identity_of_hosts, marker
from etcdpilot.observing.state_reading import open_connection
from etcdpilot.planning.checks.outdated import outdated_file
from etcdpilot.planning.commands.open_operations import refusal_by
from etcdpilot.rendering.process_options import running_options
from etcdpilot.state import records
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.export import import_state, move_records
from etcdpilot.state.generation_records import digests_of_parts
from etcdpilot.state.lock import locked
from etcdpilot.state.record_types import file_record
from etcdpilot.state.records import CONTROLLER, IDENTITY, IMPORTING
from etcdpilot.state.restores import note_former
from etcdpilot.state.schedules import is_gone
from etcdpilot.state.sealed_copy import needs_passphrase
from etcdpilot.state.shared_problems import StateFault
from etcdpilot.state.shared_store import RecordVault
from etcdpilot.state.shelf import DirectoryShelf
from etcdpilot.state.store import LAST_COPY_FILE, RecordPlaces
from etcdpilot.state.user_passwords import digest_of, note_login, password_of, password_record
from etcdpilot.state.vault import BEGUN
from etcdpilot.workflows.change import planning_input
from etcdpilot.workflows.change.cluster_lock import hosts_locked, write_pending_records
from etcdpilot.workflows.change.lost_identity import assume_identity_of_hosts
from etcdpilot.workflows.change.outdated_copies import cluster_ids_of, latest, needed_edits
from etcdpilot.workflows.change.recording_generations import publish, supersede
from etcdpilot.workflows.change.returned_members import HOST_SECONDS
from etcdpilot.workflows.change.state_in_backups import renew_state_copy
from etcdpilot.workflows.context.cluster import Cluster, require_records
from etcdpilot.workflows.context.cluster_context import ClusterContext, open_cluster
from etcdpilot.workflows.context.machines import document_of
from etcdpilot.workflows.context.missing_files import missing_files, missing_files_finding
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

# Of those in an outdated copy, a later change has finished these.
PASSING = (OperationKind.FIRST_START, OperationKind.REPLACEMENT, OperationKind.RESTORE)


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


# Before a machine takes over with an outdated state: what the hosts can tell replaces its records,
# and keys and passwords that the cluster does not accept any more are put aside. So its next plan
# takes nothing back.


async def catch_up(
    context: ClusterContext, state: LockedState, tell: Callable[[Advice], None]
) -> None:
    """Refused if the cluster file is outdated, or the hosts have another cluster."""
    wanted, own = context.wanted, state.read(records.GENERATION)
    if state.identity() is None or not context.identity.formed:
        await assume_identity(context)
    on_hosts = await read_generations(wanted, context.hosts)
    newest = latest(state, on_hosts)
    file, applied = wanted.file, newest.file if newest else None
    if file and applied and (edits := needed_edits(context, file, applied)):
        found = outdated_file(file.name, applied, edits, can_revert=False)
        raise found.error
    state.keep_assumed()
    parts = digests_of_parts(state)
    is_current = newest is not None and (newest == own or newest.parts == parts)
    if is_current or not wanted.abilities.records_generation:
        return
    ids = set(cluster_ids_of(state))
    if on_hosts.newest_of(ids) is None and any(on_hosts.found.values()):
        raise of_another_cluster(wanted.name)
    if wanted.abilities.follows_manager:  # each command reads the rest from the nodes
        if newest is not None:
            take_cluster_id(context, state, newest)
        return
    observed = (await planning_input.look(context)).observed
    has_its_cas = await keep_trusted_authorities(context, state, tell)
    if newest is not None or has_its_cas:
        await take_identity(context, state, observed, newest)
    if newest is not None:
        take_machines(context, state, observed)
        for kind in PASSING if newest.parts else ():
            state.close_operation(kind)
    if newest is None or newest.parts.get(LOGINS_PART) != parts[LOGINS_PART]:
        await keep_accepted_passwords(context, state, tell)


async def assume_identity(context: ClusterContext) -> None:
    """For a state that has none."""
    if not await assume_identity_of_hosts(context) and context.state.identity() is None:
        raise SpecError(
            f"Neither this machine nor the hosts have the identity of {context.wanted.name}.",
            why="It was not created yet, or its hosts have different ones.",
            remedy=Remedy("To see which:", Command("plan")),
        )


def of_another_cluster(name: str) -> Refused:
    return Refused(
        f"This state belongs to another cluster named {name} than the one on the hosts.",
        why="That one was created from scratch, not restored from the cluster of this state.",
        remedy=Remedy("Import the state that it was created with:", Command("state import FILE")),
        code="I1",
    )


def take_cluster_id(context: ClusterContext, state: LockedState, newest: Generation) -> None:
    """Take the ID that a restore has given the cluster from the generation, where hosts have no
    markers."""
    before, present = context.identity, newest.cluster_ids[-1]
    if present != before.cluster_id:
        former = {each.cluster_id: each for each in (*state.read(records.FORMER), *newest.former)}
        state.write(records.FORMER, tuple(former.values()))
        note_former(state, before, context.clock.now().isoformat())
        state.write(records.IDENTITY, replace(before, cluster_id=present))


async def take_identity(
    context: ClusterContext, state: LockedState, observed: Observation, newest: Generation | None
) -> None:
    """The token and the IDs, which a restore or a recovery has replaced. Hosts that have missed it
    still have earlier ones."""
    wanted, before = context.wanted, context.identity
    former = {
        x.cluster_id: x for x in (*state.read(records.FORMER), *(newest.former if newest else ()))
    }
    markers = {name: marker(wanted, host) for name, host in observed.reachable.items()}
    ids = {name: each.cluster_id for name, each in markers.items() if each and each.cluster_id}
    counted = Counter(each for each in ids.values() if each not in former)
    present = max(counted, key=lambda x: (x != before.cluster_id, counted[x]), default="")
    hosts = tuple(each for each in observed.hosts if ids.get(each[0]) == present)
    if identity := await identity_of_hosts(wanted, replace(observed, hosts=hosts), context.hosts):
        state.write(records.FORMER, tuple(former.values()))
        if identity.cluster_id != before.cluster_id:
            note_former(state, before, context.clock.now().isoformat())
        if newest is not None or identity.cluster_id != before.cluster_id:
            state.write(records.IDENTITY, identity)


def take_machines(context: ClusterContext, state: LockedState, observed: Observation) -> None:
    """Members may run elsewhere by now, and with another release."""
    wanted, voters = context.wanted, dict(context.identity.member_ids)
    markers = {name: marker(wanted, host) for name, host in observed.reachable.items()}
    known = {each["name"]: each for each in state.read(records.MACHINES) if each["name"] in voters}
    for member in wanted.members:
        is_there = markers.get(member.name) is not None or member.name not in markers
        if member.name in voters and is_there and not member.retire:
            known[member.name] = document_of(member)
    state.write(records.MACHINES, tuple(known.values()))
    state.write(records.LAST_RUNS, {})


async def trusted_by_members(wanted: ClusterSpec, *, with_peers: bool = False) -> tuple[bytes, ...]:
    """What each host that can be reached has as the CAs of clients, and perhaps of peers.
    HostFailed if none can be. Empty without TLS."""
    if not wanted.encrypted:
        return ()
    hosts = hosts_of(wanted)

    async def read(member: MemberSpec) -> bytes:
        driver = driver_of(wanted, member.name, hosts)
        paths = wanted.certificate_paths(member)
        clients, peers = paths.client_ca, paths.peer_ca
        if wanted.adopted is not None and (process := (await driver.inspect()).process):
            options = running_options(process)  # it may still have the files that it came with
            clients = options.get("trusted-ca-file", clients)
            peers = options.get("peer-trusted-ca-file", clients)
        return await driver.read(clients) + (await driver.read(peers) if with_peers else b"")

    try:
        found = await asyncio.gather(*map(read, wanted.members), return_exceptions=True)
    finally:
        await hosts.close()
    files = tuple(each for each in found if isinstance(each, bytes))
    if not files:
        failed = next((each for each in found if isinstance(each, HostFailed)), None)
        raise failed or SpecError(f"No host has the CA of {wanted.name}.")
    return files


async def keep_trusted_authorities(
    context: ClusterContext, state: LockedState, tell: Callable[[Advice], None]
) -> bool:
    """False if they were put aside. A plan would install retired CAs again."""
    wanted = context.wanted
    if not wanted.encrypted or not state.authorities():
        return True
    try:
        files = await trusted_by_members(wanted, with_peers=True)
    except SpecError:  # no host has a CA, so there is no newer one
        return True
    pairs = (state.authority(name) for name in state.authorities())
    own = [each.certificate.encode().partition(b"-----END")[0] for each in pairs if each]
    if 2 * sum(all(each in file for each in own) for file in files) > len(files):
        return True
    families = (records.AUTHORITIES, records.NEXT_AUTHORITIES)
    names = [family[name].name for family in families for name in state.names(family)]
    others = (records.CLIENT_CA, *records.OPERATOR)
    folder = move_records(state, (*names, *(each.name for each in others)), "before-take-over")
    state.close_operation(OperationKind.ROTATION)
    tell(
        Remedy(
            f"The members do not trust the CAs of this state any more. They are in {folder} now.",
            "Create new ones. Every client then needs a new certificate:",
            Command("pki rescue --new-ca"),
        )
    )
    return False


async def keep_accepted_passwords(
    context: ClusterContext, state: LockedState, tell: Callable[[Advice], None]
) -> None:
    """No password is set again. Those that the cluster rejects are put aside, because consumers
    would get them."""
    wanted = context.wanted
    if wanted.auth is None:
        return
    rejected = []
    connection = open_connection(wanted, state, context.hosts.routes)
    try:
        for user in wanted.users:
            if (password := password_of(state, user)) is None or user.password_file:
                continue
            note_login(state, user.name, digest_of(context.identity.cluster_id, password))
            try:
                if password and await connection.listening():
                    await connection.client().auth.check_password(user.name, password)
            except ClusterFailed as error:
                rejected += [user.name] if isinstance(error, Denied) else []
    finally:
        await connection.close()
    for name in rejected:
        note_login(state, name, "")
    names = (password_record(name).name for name in rejected)
    if folder := move_records(state, names, "before-take-over"):
        needs_root = ROOT in rejected and not wanted.encrypted
        tell(
            Remedy(
                f"The password of {listed(tuple(map(quoted, rejected)))} was changed after this copy was made, "
                f"and stays as it is. The old one is in {folder} now.",
                "etcdpilot needs the password of root. To set a new one:" if needs_root else "",
                Command("recover password") if needs_root else "",
            )
        )
