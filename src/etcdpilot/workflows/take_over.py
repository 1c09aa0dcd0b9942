"""Store copies of the state directory with backups, and take over the management of a cluster on
another machine."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING

from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.errors import Busy, HostFailed, Refused, SpecError
from etcdpilot.model.spec.users import ROOT
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.controller import begin_generation
from etcdpilot.state.declaring import file_record
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.export import import_state
from etcdpilot.state.lock import locked
from etcdpilot.state.records import CONTROLLER, IDENTITY
from etcdpilot.state.sealed_copy import generation_of, open_copy, private_key_for, seal_state

if TYPE_CHECKING:
    from pathlib import Path

    from etcdpilot.backups.interface import SnapshotStore, StoredFile
    from etcdpilot.libs.snapshot.values import Manifest
    from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec

COMMAND = "state take-over"
LARGEST = 64 * 2**20
AT_ONCE = 8


async def keep_state_copy(
    wanted: ClusterSpec, root: Path, store: SnapshotStore, manifest: Manifest
) -> str:
    """Store an encrypted copy of the state directory next to a backup, if the cluster file has a
    recovery key. Returns why there is none although there should be, or nothing."""
    public = wanted.backup.recovery_key if wanted.backup else ""
    state = StateFolder(root)
    if not public or state.identity() is None:
        return ""
    try:
        with locked(state, "backup save", SystemClock().now()):
            copy = seal_state(state, public)
    except Busy:
        return "the state directory was not copied, because another command is changing it"
    await store.replace(manifest.state_name, copy)
    return ""


async def take_over(
    wanted: ClusterSpec, root: Path, store: SnapshotStore, secret: Callable[[str], str]
) -> str:
    """Bring the newest copy of the state directory here. From now on this machine manages the
    cluster, and the hosts refuse the one before. Returns the name of the copy.

    `secret` returns the key or the passphrase for a public key.
    """
    public = wanted.backup.recovery_key if wanted.backup else ""
    present = StateFolder(root)
    if present.places.is_shared and present.read(file_record(IDENTITY.name)):
        raise Refused(
            f"There is nothing to take over: the state is in {present.places.whole}.",
            why="Every machine with access to it manages the cluster. A copy may be older.",
            remedy=Remedy("To see the cluster:", Command("status")),
        )
    if not public:
        raise SpecError(
            "The cluster file has no recovery key, so the backups contain no copy of the state directory.",
            remedy=Remedy(
                f"If you have a file that {mention('state export')} wrote:",
                Command("state import FILE"),
            ),
        )
    copies = await stored_copies(store, wanted.name)
    private = private_key_for(public, secret(public))
    operator = ROOT if wanted.tls.issuer.issues_here else ""
    trusted = await trusted_by_members(wanted)
    name, found = newest_of_cluster(copies, private, trusted, operator)
    clock = SystemClock()
    with locked(StateFolder(root), COMMAND, clock.now()) as state:
        before = state.read(CONTROLLER).generation
        import_state(state, wanted.name, found, name)
        begin_generation(state, max(before, state.read(CONTROLLER).generation), clock.now())
    return name


async def stored_copies(store: SnapshotStore, cluster: str) -> list[tuple[str, bytes]]:
    """Names and contents."""
    from etcdpilot.backups.interface import read_all

    gate = asyncio.Semaphore(AT_ONCE)

    async def read(name: str) -> tuple[str, bytes]:
        async with gate:
            return name, await read_all(store, name, LARGEST)

    names = [each.name for each in await store.list(f"{cluster}/") if may_be_a_copy(each)]
    copies = await asyncio.gather(*map(read, names))
    if not copies:
        raise SpecError(
            f"There is no copy of the state directory of {cluster} in {store.url}.",
            why="Backups contain one only if `backup: {recovery-key: …}` was in the cluster file when they were taken.",
        )
    return copies


def may_be_a_copy(file: StoredFile) -> bool:
    """Others may be able to write to the store."""
    from etcdpilot.backups.interface import NAME

    is_named_so = file.name.endswith(".state") and NAME.fullmatch(file.name) is not None
    return is_named_so and file.size <= LARGEST


async def trusted_by_members(wanted: ClusterSpec) -> tuple[bytes, ...]:
    """What each host that can be reached has as the authorities of clients. HostFailed if none can
    be. Empty without TLS."""
    from etcdpilot.drivers.choosing import driver_of
    from etcdpilot.hosts.cluster_hosts import hosts_of

    if not wanted.encrypted:
        return ()
    hosts = hosts_of(wanted)

    async def read(member: MemberSpec) -> bytes:
        driver = driver_of(wanted, member.name, hosts)
        return await driver.read(wanted.certificate_paths(member).client_ca)

    try:
        found = await asyncio.gather(*map(read, wanted.members), return_exceptions=True)
    finally:
        await hosts.close()
    files = tuple(each for each in found if isinstance(each, bytes))
    if not files:
        failed = next((each for each in found if isinstance(each, HostFailed)), None)
        raise failed or SpecError(
            f"No host has the certificate authority of {wanted.name}.",
            why="So it cannot be checked whether a copy of the state directory belongs to this cluster.",
            remedy=Remedy("Create new authorities:", Command("pki rescue --new-ca")),
        )
    return files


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
    problem: SpecError | None = None
    ranked = ((generation_of(copy, private), name, copy) for name, copy in copies)
    for _, name, copy in sorted(ranked, reverse=True):
        try:
            found = open_copy(copy, private, name)
            if not trusted or is_accepted(found, trusted, operator):
                return name, found
            raise SpecError(
                f"{name} does not belong to this cluster: its members do not accept the certificate in it.",
                why="Somebody else may have written it, or the authorities were replaced after it was made.",
                remedy=Remedy(
                    "If there is no other copy, create new authorities:",
                    Command("pki rescue --new-ca"),
                ),
            )
        except SpecError as error:
            problem = problem or error
    assert problem is not None
    raise problem


def is_accepted(found: Mapping[str, bytes], trusted: Sequence[bytes], operator: str) -> bool:
    """Whether most members accept the certificate of etcdpilot in this copy.

    The recovery key is public. With it and write access to the store, an attacker can make a copy
    that contains other authorities.
    """
    from etcdpilot.pki.reading import chain, key_matches, read_certificate

    certificate, key = found.get("client.crt"), found.get("client.key")
    if not certificate or not key or not key_matches(key, certificate):
        return False
    if operator and read_certificate(certificate).common_name != operator:
        return False
    return 2 * sum(bool(chain(certificate, each)) for each in trusted) > len(trusted)


async def claim_hosts(wanted: ClusterSpec, root: Path, store: SnapshotStore, name: str) -> None:
    """Note on the hosts that this machine manages the cluster. Raises what the lock raises.

    Then the copy `name` is replaced by one of this machine, so that a third one would continue from
    here.
    """
    from etcdpilot.workflows import opening
    from etcdpilot.workflows.locking import at_work

    async with opening.open_cluster(wanted, root) as context, at_work(context, COMMAND):
        assert wanted.backup is not None
        await store.replace(name, seal_state(context.state, wanted.backup.recovery_key))
