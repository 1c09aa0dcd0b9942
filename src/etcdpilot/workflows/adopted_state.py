"""Fills the state directory of an adopted cluster from its hosts, where nothing is changed."""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta

from etcdpilot.applying.certificates import new_operator
from etcdpilot.applying.signing import read as read_signer_file
from etcdpilot.drivers.choosing import driver_of
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.files.pem_files import clean_pem
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.ssh import SshHost
from etcdpilot.hosts.survey import FoundEtcd
from etcdpilot.libs.pem import mentions_key, private_key
from etcdpilot.model.errors import ClusterFailed, HostFailed, SpecError
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.last_run import LastRun
from etcdpilot.model.state.observation import Marker
from etcdpilot.observing.lost_state import marker
from etcdpilot.observing.recorded_state import operator
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.rendering.running import running_options
from etcdpilot.state.directory import KeptPair, StateFolder
from etcdpilot.state.records import (
    AUTHORITIES,
    CLIENT_CA,
    IDENTITY,
    LAST_RUNS,
    MACHINES,
    NEW_OPERATOR,
    Identity,
)
from etcdpilot.workflows.machines import document_of

LARGEST = 1 << 20
TRUST_OPTIONS = ("trusted-ca-file", "cert-file", "key-file")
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
    except (ClusterFailed, HostFailed, SpecError):
        if markers and wanted.issues_certificates:
            return
        raise
    if wanted.version is not None:  # of the running members, which `adopt` has found
        runs = {each.name: LastRun(wanted.version, each.paths.data) for each in wanted.members}
        state.assume(LAST_RUNS, dict(sorted(runs.items())))
    state.assume(MACHINES, tuple(map(document_of, wanted.members)))
    ids = max((each.member_ids for each in markers), key=len, default=())
    state.assume(
        IDENTITY, Identity(wanted.name, wanted.token, wanted.adopted.cluster_id, ids, True)
    )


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
    if wanted.tls.issuer.borrows_operator:
        await copy_certificate(wanted, state, hosts)
    elif wanted.encrypted:
        host, options = await any_running(wanted, hosts)
        trust = await trust_of(host, options)
        own = signing_pair(trust.ca, await ca_key_of(wanted, hosts))
        if own is None:
            raise SpecError(
                f"{wanted.adopted.ca_key} is not the key of the authority of {wanted.name}.",
                why=f"Its members trust the authority in {options['trusted-ca-file']}.",
                remedy="Correct adopted.ca-key in the cluster file.",
            )
        place = AUTHORITIES.pair(client_authority(wanted))
        state.assume(place.key, own.key.encode())
        state.assume(place.certificate, own.certificate.encode())
        assume_operator(state, *new_operator(wanted, state, datetime.now().astimezone()))


def assume_operator(state: StateFolder, pair: KeptPair, client_ca: str) -> None:
    state.assume(CLIENT_CA, client_ca.encode())
    state.assume(NEW_OPERATOR, (pair.certificate, pair.key))


async def copy_certificate(wanted: ClusterSpec, state: StateFolder, hosts: ClusterHosts) -> None:
    """If somebody else issues the certificates, etcdpilot connects with that of a member."""
    try:
        host, options = await any_running(wanted, hosts)
    except ClusterFailed:
        name = next(iter(await markers_of(wanted, hosts)), None)
        if name is None:
            raise
        # Its unit is from etcdpilot, so it has the paths of the cluster file.
        host, paths = await hosts.ssh(name), wanted.certificate_paths(wanted.member(name))
        files = (paths.client_ca, paths.server_cert, paths.server_key)
        options = dict(zip(TRUST_OPTIONS, files, strict=True))
    trust = await trust_of(host, options)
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


async def any_running(
    wanted: ClusterSpec, hosts: ClusterHosts
) -> tuple[SshHost, Mapping[str, str]]:
    """The first host that can be reached and runs its member, and the options of that member."""
    why = ""
    for member in wanted.members:
        try:
            host = await hosts.ssh(member.name)
            for etcd in await host.survey():
                options = running_options(etcd.process)
                if data_of(etcd, options) == member.paths.data:
                    return host, options
        except HostFailed as failed:
            why = why or failed.what
    raise ClusterFailed(
        f"No member of {wanted.name} runs, so its certificates cannot be found.",
        why=why,
        remedy="Start one member as it was started before, and run this again.",
    )


def data_of(etcd: FoundEtcd, options: Mapping[str, str]) -> str:
    """Static pods have their data directory at the same path as the host."""
    return options.get("data-dir", etcd.data) if etcd.in_container else etcd.data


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
        remedy="Correct adopted.ca-key in the cluster file. Or set adopted.ca-key-file to a file on this machine.",
    )


async def trust_of(host: SshHost, options: Mapping[str, str]) -> TlsCredentials:
    """The authorities of the cluster, and the certificate of a member, which etcd uses as a client
    itself."""
    ca, certificate, key = [
        clean_pem(
            await content_of(host, options[name]),
            f"{options[name]} on {host.name}",
            is_key=name == "key-file",
        )
        for name in TRUST_OPTIONS
    ]
    return TlsCredentials(ca, certificate, key)


async def content_of(host: SshHost, path: str) -> bytes:
    """Of a certificate or a key. HostFailed if it is missing, or much too large for one."""
    content = bytearray()

    def keep(piece: bytes) -> None:
        content.extend(piece)
        if len(content) > LARGEST:
            raise HostFailed(host.name, f"{path} on {host.name} is too large for a certificate.")

    try:
        await host.fetch(path, keep)
    except FileNotFoundError:
        raise HostFailed(
            host.name, f"{path} is missing on {host.name}, but etcd uses it."
        ) from None
    return bytes(content)


async def find_ca_key(hosts: Sequence[SshHost], trusted: str, authority: bytes) -> str:
    """The path of the key that belongs to this authority, if it lies next to it on a host."""
    folder, name = posixpath.split(trusted)
    stem = name.rpartition(".")[0] or name
    for ending in (f"{stem}-key.pem", f"{stem}.key", "ca-key.pem", "ca.key"):
        for host in hosts:
            path = f"{folder}/{ending}"
            try:
                key = await content_of(host, path)
            except HostFailed:
                continue
            if signing_pair(authority, key) is not None:
                return path
    return ""


def signing_pair(authorities: bytes, key: bytes) -> KeptPair | None:
    """The authority with its key. None if the key belongs to another one, or if there are several,
    which etcdpilot could not all keep trusting."""
    from etcdpilot.pki.keys import load_key, public_key_digest
    from etcdpilot.pki.reading import load_certificates, pem, read_certificates

    found = read_certificates(authorities)
    try:
        public = public_key_digest(load_key(key).public_key())
    except SpecError:
        return None
    if [each.public_key for each in found] != [public]:
        return None
    return KeptPair(pem(load_certificates(authorities)[0]).decode(), private_key(key).decode())
