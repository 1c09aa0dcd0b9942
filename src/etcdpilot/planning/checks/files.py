"""Finds files that differ from the desired ones."""

import re
from collections.abc import Collection, Iterator
from datetime import datetime
from typing import Protocol, assert_never

from etcdpilot.model.plans.plans import PlanningInput, Refusal
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.files import (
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
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.planning.checks.certificates import bundle_hash, due
from etcdpilot.platforms.registry import platform_of
from etcdpilot.rendering.first_release import GUARD_SHA256
from etcdpilot.rendering.guard import GUARD
from etcdpilot.rendering.marker import is_marker, without_last_run
from etcdpilot.rendering.options import initial_cluster, member_options


class FilesOfHost(Protocol):
    """What was observed of files on a host."""

    def file(self, path: str) -> FileObservation | None: ...

    def certificate(self, path: str) -> CertificateFacts | None: ...


def all_changes(inputs: PlanningInput, files: Files) -> Files:
    """Files that differ, by member, for all hosts that can be reached."""
    hosts = inputs.observed.reachable
    found = {
        name: differing(each, hosts[name], inputs.recorded, inputs.now)
        for name, each in files.items()
        if name in hosts
    }
    return with_files(found)


def with_files(files: Files) -> Files:
    """Without members that have none."""
    return {name: each for name, each in files.items() if each}


def without(files: Collection[FileSpec], others: Collection[FileSpec]) -> tuple[FileSpec, ...]:
    return tuple(file for file in files if file not in others)


def differing(
    files: tuple[FileSpec, ...], host: FilesOfHost, recorded: RecordedState, now: datetime
) -> tuple[FileSpec, ...]:
    """The files that must be written. A key and its certificate are always written together."""
    renewed = {file.path for file in files if certificate_is_due(file, host, recorded, now)}
    renewed |= {
        file.content.certificate_path
        for file in files
        if isinstance(file.content, LeafKey) and key_is_wrong(file, file.content, host, recorded)
    }
    return tuple(file for file in files if differs(file, host, recorded, renewed))


def differs(file: FileSpec, host: FilesOfHost, recorded: RecordedState, renewed: set[str]) -> bool:
    match file.content:
        case InstalledFile():
            return False
        case LeafCertificate():
            return file.path in renewed
        case LeafKey(certificate_path):
            return certificate_path in renewed
    there = host.file(file.path)
    if there is None or attributes_differ(file, there):
        return True
    match file.content:
        case Text(text) if is_marker(text):
            return without_last_run(there.text) != text
        case Text(text) if text == GUARD and there.sha256 == GUARD_SHA256:
            return False
        case Text() as text:
            return there.sha256 != text.sha256
        case AuthorityBundle(authorities):
            return there.sha256 != bundle_hash(authorities, recorded)
        case ProvidedFile() as given:
            return not recorded.given.is_installed(given, there)
        case _:
            assert_never(file.content)


def certificate_is_due(
    file: FileSpec, host: FilesOfHost, recorded: RecordedState, now: datetime
) -> bool:
    if not isinstance(file.content, LeafCertificate):
        return False
    return attributes_differ(file, host.file(file.path)) or bool(
        due(file.content.spec, host.certificate(file.path), recorded, now)
    )


def key_is_wrong(file: FileSpec, key: LeafKey, host: FilesOfHost, recorded: RecordedState) -> bool:
    """Whether the key is missing, readable by others, or does not match, as after an
    interruption."""
    there, leaf = host.file(file.path), host.certificate(key.certificate_path)
    if attributes_differ(file, there) or there is None or leaf is None:
        return True
    issued = dict(recorded.key_hashes).get(leaf.fingerprint, there.sha256)
    return issued != there.sha256


def attributes_differ(file: FileSpec, there: FileObservation | None) -> bool:
    """Local files have no wanted owner: they belong to the user who runs etcdpilot."""
    return (
        there is None or there.mode != file.mode or bool(file.owner and there.owner != file.owner)
    )


def option_refusals(inputs: PlanningInput, *, formed: bool) -> Iterator[Refusal]:
    wanted = inputs.wanted
    initial = initial_cluster(wanted, inputs.recorded, formed=formed)
    for member, host in inputs.observed.with_hosts(wanted.members):
        options = member_options(wanted, member, initial)
        yield from platform_of(wanted).option_refusals(member, host, options)


def setting_lines(file: FileSpec) -> list[str]:
    return lasting_lines(file.content.text) if isinstance(file.content, Text) else []


def lasting_lines(text: str) -> list[str]:
    """Leave out what changes with the identity of the cluster, and with its member list."""
    lines = [] if is_marker(text) else text.splitlines()
    return [each for each in lines if not re.search("initial.cluster", each, re.IGNORECASE)]
