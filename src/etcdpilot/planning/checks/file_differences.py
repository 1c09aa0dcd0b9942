"""Finds files that differ from the desired ones."""

import re
from collections.abc import Collection, Iterator
from datetime import datetime
from typing import Protocol, assert_never

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    FileObservation,
    Files,
    FileSpec,
    InstalledFile,
    LeafCertificate,
    LeafKey,
    ProvidedFile,
    Text,
)
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.planning.checks.certificate_needs import bundle_hash, due
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.guard import is_guard
from etcdpilot.rendering.marker import is_marker, without_last_run
from etcdpilot.rendering.options import initial_cluster, member_options


class FilesOfHost(Protocol):
    """What was observed of files on a host."""

    def file(self, path: str) -> FileObservation | None:
        """Return what was observed of this file, or None if it is not there."""

    def certificate(self, path: str) -> CertificateFacts | None:
        """Return the parsed certificate at this path, or None if there is none."""


def all_changes(inputs: PlanningInput, files: Files) -> Files:
    """Return for each reachable member those of these files that differ from its host's.

    Certificates that are due for renewal count as different. Members without changes are left out.
    """
    hosts = inputs.observed.reachable
    changes = {
        name: differing(wanted_files, hosts[name], inputs.recorded, inputs.now)
        for name, wanted_files in files.items()
        if name in hosts
    }
    return with_files(changes)


def with_files(files: Files) -> Files:
    """Drop the members whose list of files is empty."""
    return {name: each for name, each in files.items() if each}


def without(files: Collection[FileSpec], others: Collection[FileSpec]) -> tuple[FileSpec, ...]:
    """Return the `files` that are not among the `others`."""
    return tuple(file for file in files if file not in others)


def differing(
    files: tuple[FileSpec, ...], host: FilesOfHost, recorded: RecordedState, now: datetime
) -> tuple[FileSpec, ...]:
    """Return the files that must be written on this host: missing, changed or due for renewal.

    A certificate and its key are always written together. An optional one is only kept in order.
    """
    files = without(files, absent_optional(files, host))
    renewed = {file.path for file in files if certificate_is_due(file, host, recorded, now)}
    renewed |= {
        file.content.certificate_path
        for file in files
        if isinstance(file.content, LeafKey) and key_is_wrong(file, file.content, host, recorded)
    }
    return tuple(file for file in files if differs(file, host, recorded, renewed))


def absent_optional(files: Collection[FileSpec], host: FilesOfHost) -> tuple[FileSpec, ...]:
    """Return the optional certificates that this host does not have, and their keys."""
    absent = {
        file.path
        for file in files
        if isinstance(file.content, LeafCertificate)
        and file.content.is_optional
        and host.file(file.path) is None
    }
    return tuple(
        file
        for file in files
        if file.path in absent
        or (isinstance(file.content, LeafKey) and file.content.certificate_path in absent)
    )


def differs(file: FileSpec, host: FilesOfHost, recorded: RecordedState, renewed: set[str]) -> bool:
    """Tell whether a wanted file is missing on the host, or differs in content, mode or owner.

    A leaf certificate and its key differ only if the certificate's path is in `renewed`. A file
    that somebody else installs never differs.
    """
    match file.content:
        case InstalledFile():
            return False
        case LeafCertificate():
            return file.path in renewed
        case LeafKey(certificate_path):
            return certificate_path in renewed
    on_host = host.file(file.path)
    if on_host is None or attributes_differ(file, on_host):
        return True
    match file.content:
        case Text(text) if is_marker(text):
            return without_last_run(on_host.text) != text
        case Text() as text:
            return on_host.sha256 != text.sha256
        case AuthorityBundle(authorities):
            return on_host.sha256 != bundle_hash(authorities, recorded)
        case RevocationList() as revoked:
            return on_host.revoked != revoked
        case ProvidedFile() as given:
            return not recorded.given.is_installed(given, on_host)
        case _:
            assert_never(file.content)


def certificate_is_due(
    file: FileSpec, host: FilesOfHost, recorded: RecordedState, now: datetime
) -> bool:
    """Tell whether this file is a leaf certificate that must be issued again.

    That is so if it is missing, has a wrong mode, owner, CA, name or usage, or expires soon.
    """
    if not isinstance(file.content, LeafCertificate):
        return False
    return attributes_differ(file, host.file(file.path)) or bool(
        due(file.content.spec, host.certificate(file.path), recorded, now)
    )


def key_is_wrong(file: FileSpec, key: LeafKey, host: FilesOfHost, recorded: RecordedState) -> bool:
    """Tell whether a private key is missing, has a wrong mode or owner, or was replaced.

    It was replaced if its hash is not the one recorded for its certificate. A key without its
    certificate is wrong too.
    """
    on_host, leaf = host.file(file.path), host.certificate(key.certificate_path)
    if attributes_differ(file, on_host) or on_host is None or leaf is None:
        return True
    issued = dict(recorded.key_hashes).get(leaf.fingerprint, on_host.sha256)
    return issued != on_host.sha256


def attributes_differ(file: FileSpec, on_host: FileObservation | None) -> bool:
    """Tell whether the file on the host is missing, or has another mode or owner than wanted.

    Local files have no wanted owner: they belong to the user who runs etcdpilot.
    """
    return (
        on_host is None
        or on_host.mode != file.mode
        or bool(file.owner and on_host.owner != file.owner)
    )


def option_refusals(inputs: PlanningInput, *, formed: bool) -> Iterator[Refusal]:
    """Yield the platform's refusals of the etcd options that each member would get."""
    wanted = inputs.wanted
    initial = initial_cluster(wanted, inputs.recorded, formed=formed)
    for member, host in inputs.observed.with_hosts(wanted.members):
        options = member_options(wanted, member, initial, inputs.recorded)
        yield from platform_of(wanted).option_refusals(member, host, options)


def setting_lines(file: FileSpec) -> list[str]:
    """Return a file's lines for a comparison of settings, without those about `initial-cluster`.

    There are none for the guard and its marker, or for a file that is not plain text.
    """
    return lasting_lines(file.content.text) if isinstance(file.content, Text) else []


def lasting_lines(text: str) -> list[str]:
    """Return a file's lines, without those about `initial-cluster`.

    What is left does not change with the cluster's ID or member list. The guard and its marker have
    none, because etcd does not read them.
    """
    lines = [] if is_marker(text) or is_guard(text) else text.splitlines()
    return [each for each in lines if not re.search("initial.cluster", each, re.IGNORECASE)]
