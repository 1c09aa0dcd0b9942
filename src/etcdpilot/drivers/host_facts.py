"""Parses the facts of a host: its certificates, marker, version, and other etcds on it."""

import base64
import re
from collections.abc import Iterable
from copy import replace

from etcdpilot.hosts.host_interface import HostFacts, HostQuery
from etcdpilot.libs.wal.head import owner
from etcdpilot.model.addresses import MemberUrl, is_address
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec.certificates import CertificateFacts
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import (
    Content,
    FileObservation,
    FileSpec,
    InstalledFile,
    LeafCertificate,
    ProvidedFile,
    Text,
)
from etcdpilot.model.spec.revocations import RevocationList
from etcdpilot.model.state.observation import HostObservation, InstalledEtcd, Marker
from etcdpilot.rendering.marker import read_marker

VERSION = re.compile(r"\d+\.\d+\.\d+\S*")


def question_for(wanted: ClusterSpec, member: MemberSpec, files: Iterable[FileSpec]) -> HostQuery:
    """Asks for digests of all files, and for the text of certificates, units and the marker."""
    paths = list(files)
    theirs = (member.service.users_env_file,) if member.service.users_env_file else ()
    texts = (*theirs, *(file.path for file in paths if is_read_again(file.content)))
    return HostQuery(
        unit=member.service.unit,
        etcd=f"{member.paths.bin}/etcd",
        data=member.paths.data,
        files=tuple(dict.fromkeys((*theirs, *(file.path for file in paths)))),
        texts=texts,
        ports=member.ports,
        peers=peers_of(wanted, member),
        marker=member.paths.marker,
        wal=member.paths.wal,
    )


def peers_of(wanted: ClusterSpec, member: MemberSpec) -> tuple[str, ...]:
    """The addresses of the other members, to find out from which address this host connects to
    them. Empty without TLS, because only peers with TLS compare that address."""
    others = (each for each in wanted.members if each.name != member.name and wanted.encrypted)
    hosts = (MemberUrl.parse(url).host for other in others for url in other.advertise_peer_urls)
    return tuple(dict.fromkeys(host for host in hosts if is_address(host)))


def is_read_again(content: Content) -> bool:
    return isinstance(content, LeafCertificate | RevocationList | Text) or (
        isinstance(content, ProvidedFile | InstalledFile) and not content.is_key
    )


def host_observation(answer: HostFacts, member: MemberSpec) -> HostObservation:
    return HostObservation(
        machine=answer.machine,
        files=tuple(map(with_parsed_list, answer.files)),
        certificates=tuple(certificates(answer.files)),
        binary=version_of(answer.version),
        service=answer.service,
        process=answer.process,
        data=answer.data,
        marker=marker(answer.files, member.paths.marker),
        busy_ports=answer.busy_ports,
        interface_addresses=answer.interface_addresses,
        sources=answer.sources,
        etcds=installed_etcds(answer.etcds),
        failed_backup=answer.failed_backup,
        installed=answer.installed,
        purge_deletes_data=answer.purge_deletes_data,
    )


def with_parsed_list(file: FileObservation) -> FileObservation:
    if not file.content:
        return file
    from etcdpilot.pki.revocation_lists import read_list

    return replace(file, revoked=read_list(file.content))


def certificates(files: Iterable[FileObservation]) -> Iterable[tuple[str, CertificateFacts]]:
    for file in files:
        if "BEGIN CERTIFICATE" in file.text:
            # Imported here because it is slow, and many commands do not need it.
            from etcdpilot.pki.certificate_parser import read_certificates

            try:
                facts = read_certificates(file.text.encode())
            except Exception:  # a damaged certificate is treated as missing, and written again
                continue
            if facts:
                yield file.path, facts[0]


def version_of(line: str) -> Known[Version] | Absent | Unknown:
    if not line:
        return Absent()
    found = VERSION.search(line)
    if found is None:
        return Unknown(f"its version could not be read from {line!r}")
    return Known(Version.parse(found[0]))


def marker(files: Iterable[FileObservation], path: str) -> Known[Marker] | Absent | Unknown:
    return next((parse_marker(file.text) for file in files if file.path == path), Absent())


def parse_marker(text: str) -> Known[Marker] | Unknown:
    try:
        return Known(read_marker(text))
    except ValueError as error:
        return Unknown(str(error))


WRITTEN_VERSION = re.compile(r"etcd Version: (\S+)")
PROGRAM = re.compile(r"path=(.*?) ;")
URLS = re.compile(
    r"""(?:-listen-(?:client|peer)-urls[= ]|ETCD_LISTEN_(?:CLIENT|PEER)_URLS=)["']?([^"'\s;]+)"""
)
PORT = re.compile(r":(\d+)(?=[,/]|$)")
DEFAULT_PORTS = (2379, 2380)


def installed_etcds(descriptions: Iterable[str]) -> tuple[InstalledEtcd, ...]:
    """A static pod that runs is found twice, as a process and by its manifest. The process is
    kept."""
    found = [installed_etcd(text) for text in descriptions]
    in_containers = any(each.in_container for each in found)
    return tuple(each for each in found if not (in_containers and each.unit.startswith("/")))


def installed_etcd(text: str) -> InstalledEtcd:
    # Not `splitlines`: any user of the host can put other line separators into the arguments of a
    # process called etcd.
    lines = [line.partition("=") for line in text.split("\n")]
    first: dict[str, str] = {}
    for name, _, value in lines:
        first.setdefault(name, value)
    log = first.get("log", "")
    member_id, cluster_id = owner(base64.b64decode(log)) if log else ("", "")
    version = WRITTEN_VERSION.search(first.get("version", ""))
    written = base64.b64decode(first.get("written", "")).decode(errors="replace")
    return InstalledEtcd(
        unit=first.get("Id") or first.get("FragmentPath", ""),
        file=first.get("FragmentPath", ""),
        running=first.get("ActiveState", "") in ("active", "activating", "reloading"),
        enabled=first.get("UnitFileState", "").startswith("enabled")
        or first.get("FragmentPath", "").endswith(".yaml"),
        program=program[1] if (program := PROGRAM.search(first.get("ExecStart", ""))) else "",
        version=version[1] if version else "",
        data=first.get("data", ""),
        has_data=bool(log),
        member_id=member_id,
        cluster_id=cluster_id,
        ports=ports(text),
        marker=parse_marker(written) if "written" in first else Absent(),
        pid=int(first.get("MainPID") or 0),
        in_container=first.get("container") == "yes",
    )


def ports(text: str) -> tuple[int, ...]:
    """Where it listens; without options, etcd's defaults."""
    urls = ",".join(URLS.findall(text))
    return tuple(sorted({int(port) for port in PORT.findall(urls)})) or DEFAULT_PORTS
