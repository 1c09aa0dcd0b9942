"""Fills the state directory of an adopted cluster from its hosts, where nothing is changed."""

import asyncio
import posixpath
import secrets
import socket
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from etcdpilot.applying.ca_signer import read as read_signer_file
from etcdpilot.applying.certificate_issuing import new_operator
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.files.user_files import clean_pem
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.libs.pem import private_key
from etcdpilot.libs.pem_text import mentions_key
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import Remedy
from etcdpilot.model.edits import SpecEdit
from etcdpilot.model.errors import ClusterFailed, EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.spec.certificates import CertificateSpec
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.logins import HostArgument
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.adoptable import address_of
from etcdpilot.model.state.generations import AppliedFile, Authorship, Generation
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.observation import Marker
from etcdpilot.model.state.rebuild_record import RebuildRecord, parse_rebuild_record, record_path
from etcdpilot.model.state.recorded_state import LastRun
from etcdpilot.model.state.restore_record import Former
from etcdpilot.observing.host_generations import read_generations
from etcdpilot.observing.installed.adoptable_members import (
    content_of,
    members_on,
    timer_on,
    with_authority,
)
from etcdpilot.observing.lost_state import marker
from etcdpilot.observing.state_reading import operator
from etcdpilot.pki.authority import issue, key_names, load_authority
from etcdpilot.pki.certificate_parser import load_certificates, pem, read_certificates
from etcdpilot.pki.private_keys import load_key, public_key_digest
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.state import records
from etcdpilot.state.adoptions import adopted_text
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.lock import user
from etcdpilot.workflows.context.cluster_file import interpret
from etcdpilot.workflows.context.machines import document_of

ABOUT_TO_EXPIRE = timedelta(days=1)


async def fill_state(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    """Fill the state directory of an adopted cluster from its hosts. The records are only assumed,
    the identity last: without it, they are fetched again.

    Markers show that etcdpilot manages the cluster already. If it has replaced the identity or the
    CA since, or the CA key has stayed on a former host, only the other state directory has them.
    Then this one stays empty, and plans say so, as for a cluster that etcdpilot has built.
    """
    assert wanted.adopted is not None
    markers = (await markers_of(wanted, hosts)).values()
    if any(each.cluster_id not in ("", wanted.adopted.cluster_id) for each in markers):
        return
    try:
        await assume_certificates(wanted, state, hosts)
    except ClusterFailed, HostFailed, SpecError:
        if markers and wanted.issues_certificates:
            return
        raise
    newest = (await read_generations(wanted, hosts)).newest_of({wanted.adopted.cluster_id})
    printed = None if newest or markers else as_printed(wanted)
    found = printed or wanted
    if found.version is not None:  # of the running members, which `adopt` has found
        runs = {each.name: LastRun(found.version, each.paths.data) for each in found.members}
        state.assume(records.LAST_RUNS, dict(sorted(runs.items())))
    members = map(with_http, found.members) if creates_first_ca(found) else found.members
    state.assume(records.MACHINES, tuple(map(document_of, members)))
    if not markers:
        await assume_rebuild(found, state, hosts)
    if newest is not None and not newest.has_passwords:  # all else was just read from the hosts
        state.assume(records.GENERATION, newest)
    elif printed is not None:
        state.assume(records.GENERATION, first_generation(printed))
    ids = max((each.member_ids for each in markers), key=len, default=())
    ids = ids or tuple(each for each in wanted.adopted.member_ids if each[0] in found.names)
    state.assume(
        records.IDENTITY,
        records.Identity(wanted.name, wanted.token, wanted.adopted.cluster_id, ids, True),
    )


async def assume_rebuild(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    """Take over the former cluster IDs and left-out members of the rebuild that founded a cluster.

    Commands then recognize its old members if they return.
    """
    from etcdpilot.clusterfile.edit import add_member

    async def read(member: MemberSpec) -> RebuildRecord | None:
        with suppress(HostFailed, OSError):
            driver = driver_of(wanted, member.name, hosts)
            return parse_rebuild_record(await driver.read(record_path(member.paths.data)))
        return None

    assert wanted.adopted is not None and wanted.file is not None
    noted = filter(None, await asyncio.gather(*map(read, wanted.members)))
    record = next((each for each in noted if each.cluster_id == wanted.adopted.cluster_id), None)
    if record is None:
        return
    left = []
    for name, url in record.left_out.items():
        host = address_of([url])
        if host and name not in wanted.names and not is_own_machine(host):
            with suppress(SpecError):  # another member may have its host now
                text = add_member(wanted.file.text, {"name": name, "host": host})
                left.append(document_of(interpret(text, Path(wanted.file.path))[0].member(name)))
    now = datetime.now(UTC).isoformat()
    state.assume(
        records.FORMER, tuple(Former(x, "", now, may_run=False) for x in record.former_ids)
    )
    state.assume(records.LEFT, tuple(left))


def as_printed(wanted: ClusterSpec) -> ClusterSpec | None:
    """Return the cluster as `adopt` has printed it on this machine, or None.

    There is none for kubeadm's members, which get no settings from the file.
    """
    assert wanted.adopted is not None
    text = adopted_text(wanted.name, wanted.adopted.cluster_id)
    if text is None or wanted.file is None or wanted.abilities.follows_manager:
        return None
    with suppress(SpecError):
        printed, _ = interpret(text, Path(wanted.file.path))
        if printed.adopted == wanted.adopted:
            return printed
    return None


def first_generation(printed: ClusterSpec) -> Generation:
    """Build a record in which the printed file is the applied one, so that edits are pending."""
    from etcdpilot.clusterfile.written_settings import settings_of

    assert printed.file is not None and printed.adopted is not None
    made = Authorship("adopt", user(), socket.gethostname(), datetime.now(UTC))
    applied = AppliedFile(made, printed.file.digest, settings_of(printed.file.text))
    cluster_ids = (printed.adopted.cluster_id,)
    return Generation(0, secrets.token_hex(6), made, cluster_ids=cluster_ids, file=applied)


async def markers_of(wanted: ClusterSpec, hosts: ClusterHosts) -> dict[str, Marker]:
    """Of the members for which etcdpilot has installed its files, if their hosts answer."""

    async def read(name: str) -> Marker | None:
        with suppress(HostFailed, ValueError):
            texts = (wanted.member(name).paths.marker,)
            return marker(wanted, await driver_of(wanted, name, hosts).inspect(texts))
        return None

    names = [member.name for member in wanted.members]
    found = await asyncio.gather(*map(read, names))
    return {name: each for name, each in zip(names, found, strict=True) if each}


async def assume_certificates(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    assert wanted.adopted is not None
    if creates_first_ca(wanted):
        members = await found_members(wanted, hosts, with_tls=False)
        if any(member.is_encrypted for _, member in members):
            raise missing_ca_key(wanted)
    elif wanted.tls.issuer.borrows_operator or (wanted.encrypted and not wanted.adopted.ca_key):
        await copy_certificate(wanted, state, hosts)
    elif wanted.encrypted:
        members = await found_members(wanted, hosts)
        trust, now = await best_trust(members), datetime.now().astimezone()
        if periods(trust.ca)[0][1] <= now:  # its key is of no use, so a repair creates a new CA
            assume_member(state, trust)
            return
        own = signing_pair(trust.ca, await ca_key_of(wanted, hosts))
        if own is None:
            raise SpecError(
                f"{wanted.adopted.ca_key} is not the key of the CA of {wanted.name}.",
                why=f"Its members trust the CA in {members[0][1].authority}.",
                remedy="Correct adopted.ca-key in the cluster file.",
            )
        place = records.AUTHORITIES.pair(client_authority(wanted))
        state.assume(place.key, own.key.encode())
        state.assume(place.certificate, own.certificate.encode())
        assume_operator(state, *new_operator(wanted, state, now))


def creates_first_ca(wanted: ClusterSpec) -> bool:
    """Tell whether the file names no CA to go on with, as for members that were found with http."""
    assert wanted.adopted is not None
    names_ca = wanted.adopted.ca_key or wanted.adopted.ca_key_lost
    return wanted.encrypted and wanted.tls.issuer.creates_authorities and not names_ca


def with_http(member: MemberSpec) -> MemberSpec:
    lists: dict[str, Any] = {}
    for key in (name for name in member.__struct_fields__ if name.endswith("_urls")):
        lists[key] = tuple(url.replace("https:", "http:") for url in getattr(member, key))
    return replace(member, **lists)


def missing_ca_key(wanted: ClusterSpec) -> SpecError:
    return SpecError(
        f"adopted.ca-key is missing, but needed to issue certificates that {wanted.name} trusts.",
        remedy="Write it into the cluster file, or set tls.certificates to installed.",
    ).with_facts(setting="adopted.ca-key")


def assume_operator(state: StateFolder, pair: KeptPair, client_ca: str) -> None:
    state.assume(records.CLIENT_CA, client_ca.encode())
    state.assume(records.NEW_OPERATOR, (pair.certificate, pair.key))


async def copy_certificate(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    """If somebody else issues the certificates, etcdpilot connects with that of a member."""
    assume_member(state, await best_trust(await found_members(wanted, hosts)))


def assume_member(state: StateFolder, trust: TlsCredentials) -> None:
    pair = KeptPair(trust.certificate.decode(), trust.key.decode())
    assume_operator(state, pair, trust.ca.decode())


async def renew_copy(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    if needs_new_copy(state):
        with suppress(HostFailed, ClusterFailed):  # no host answers, or no member runs
            await copy_certificate(wanted, state, hosts)


def needs_new_copy(state: StateFolder) -> bool:
    """Whether the copy of a member's certificate has expired or is about to, or an earlier release
    has copied a key with it."""
    own, pair = operator(state), state.operator()
    return (
        own is None
        or pair is None
        or own.not_after - datetime.now(UTC) < ABOUT_TO_EXPIRE
        or mentions_key(pair.certificate.encode())
    )


async def found_members(
    wanted: ClusterSpec, hosts: ClusterHosts, *, with_tls: bool = True
) -> list[tuple[SshHost, InstalledMember]]:
    """As they run or would start, on the hosts that can be reached."""
    failures: list[str] = []

    async def on(member: MemberSpec) -> list[tuple[SshHost, InstalledMember]]:
        try:
            host = await hosts.ssh(member.name)
            found = await members_on(host, HostArgument("", "", member.host, 0))
            own = [x for x in found if x.data == member.paths.data or x.name == member.name]
            own = [x for x in own if "cert-file" in x.options or not with_tls]
            return [(host, await with_authority(host, each)) for each in own]
        except HostFailed as failed:
            failures.append(failed.what)
            return []

    if members := [x for each in await asyncio.gather(*map(on, wanted.members)) for x in each]:
        return members
    raise ClusterFailed(
        f"No member of {wanted.name} was found on its hosts, so its certificates cannot be found.",
        why="".join(failures[:1]),
        remedy="If you have changed paths or units in the cluster file, set them back until the first change is done. "
        "Otherwise start one member as it was started before. Then run this again.",
    ).with_facts(setting="adopted")


async def ca_key_of(wanted: ClusterSpec, hosts: ClusterHosts) -> bytes:
    adopted = wanted.adopted
    assert adopted is not None
    if adopted.ca_key_here:
        return read_signer_file(adopted.ca_key, is_key=True).encode()
    for member in wanted.members:
        try:
            host = await hosts.ssh(member.name)
            return await content_of(host, adopted.ca_key)
        except HostFailed:
            continue
    raise SpecError(
        f"The key {adopted.ca_key} was not found on the hosts of {wanted.name}.",
        why=" ".join(f"The host of {x} cannot be reached." for x in sorted(hosts.not_reached)),
        remedy=Remedy(
            "Start the host that has it, correct adopted.ca-key, or set adopted.ca-key-file to a file on this "
            "machine. If the key is lost, all clients will need a new CA:",
            SpecEdit("adopted.ca-key-lost", True, is_guess=True),
            SpecEdit("adopted.ca-key", None, is_guess=True),
        ),
    ).with_facts(setting="adopted.ca-key")


async def trust_of(host: SshHost, member: InstalledMember) -> TlsCredentials:
    """The authorities of the cluster, and the certificate of a member, which etcd uses as a client
    itself. If its timer for snapshots has another one, that is taken: it is the one of root."""

    async def read(path: str, *, is_key: bool = False) -> bytes:
        return clean_pem(await content_of(host, path), f"{path} on {host.name}", is_key=is_key)

    authority, timer = await read(member.authority), await timer_on(host, member)
    if timer and timer.is_enabled and timer.certificate and timer.key:
        with suppress(EtcdpilotError, OSError):  # without `auth`, the member's own is enough
            return TlsCredentials(
                authority, await read(timer.certificate), await read(timer.key, is_key=True)
            )
    return TlsCredentials(
        authority,
        await read(member.options["cert-file"]),
        await read(member.options["key-file"], is_key=True),
    )


async def best_trust(members: Sequence[tuple[SshHost, InstalledMember]]) -> TlsCredentials:
    """The certificate that lasts longest: those of some hosts may be damaged, or have expired."""
    found = await asyncio.gather(*(trust_of(*each) for each in members), return_exceptions=True)
    if sound := [each for each in found if isinstance(each, TlsCredentials)]:
        return max(sound, key=lambda each: periods(each.certificate)[0][1])
    raise next(each for each in found if isinstance(each, BaseException))


async def first_access(
    members: Sequence[tuple[SshHost, InstalledMember]], ca_key: str, now: datetime
) -> tuple[TlsCredentials | None, str]:
    """For `adopt`: how it connects, and the path of the CA key. With that key it is root, as
    etcdpilot will be later. `ca_key`: a file on this machine, or empty."""
    encrypted = [(host, member) for host, member in members if "cert-file" in member.options]
    if not encrypted:
        return None, ""
    trust, trusted = await best_trust(encrypted), encrypted[0][1].authority
    if ca_key:
        own = signing_pair(trust.ca, read_signer_file(ca_key, is_key=True).encode())
        if own is None:
            raise SpecError(
                f"{ca_key} is not the key of the cluster's CA.",
                why=f"Its members trust the CA in {trusted}.",
                remedy="Name the right file with --ca-key, or leave this option out.",
            )
    else:
        ca_key, own = await find_ca_key([host for host, _ in encrypted], trusted, trust.ca)
    if own is None or periods(trust.ca)[0][1] <= now:
        return trust, ca_key
    authority = load_authority(own.certificate.encode(), own.key.encode())
    root = issue(authority, CertificateSpec.of_client(ROOT, lifetime=timedelta(hours=1)), now)
    return TlsCredentials(trust.ca, root.certificate_pem, root.key_pem), ca_key


async def find_ca_key(
    hosts: Sequence[SshHost], trusted: str, authority: bytes
) -> tuple[str, KeptPair | None]:
    """The path of this authority's key, and the pair, if the key lies next to it on a host."""
    folder, name = posixpath.split(trusted)
    for ending in key_names(name):
        for host in hosts:
            path = f"{folder}/{ending}"
            try:
                key = await content_of(host, path)
            except HostFailed:
                continue
            if pair := signing_pair(authority, key):
                return path, pair
    return "", None


def signing_pair(authorities: bytes, key: bytes) -> KeptPair | None:
    """The authority with its key. None if the key belongs to another one, or if there are several,
    which etcdpilot could not all keep trusting."""
    found = read_certificates(authorities)
    try:
        public = public_key_digest(load_key(key).public_key())
    except SpecError:
        return None
    if [each.public_key for each in found] != [public]:
        return None
    return KeptPair(pem(load_certificates(authorities)[0]).decode(), private_key(key).decode())
