"""All files of each member."""

from contextlib import suppress
from copy import replace

from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import Files, FileSpec, ProvidedFile, Text
from etcdpilot.model.state.observation import Marker, Observation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.restore_record import token_hash
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.rendering.certificate_files import (
    certificate_files,
    files_owner,
    list_file,
    wanted_list,
    with_certificates,
)
from etcdpilot.rendering.marker import marker_text
from etcdpilot.rendering.options import InitialCluster, initial_cluster, member_options
from etcdpilot.rendering.process_options import options_in_force


def all_files(wanted: ClusterSpec, recorded: RecordedState) -> Files:
    """Of all present and former members. Empty for an external cluster."""
    machines = wanted.machines
    if not wanted.has_hosts:
        return {member.name: () for member in machines}
    return {member.name: wanted_files(wanted, member, recorded) for member in machines}


def last_certificates(wanted: ClusterSpec, observed: Observation) -> Files:
    """The certificate files of members that still use them, although the cluster file says
    `mode: off`. For a member that does not run, the last applied cluster file tells that."""
    if wanted.encrypted or not wanted.has_hosts:
        return {}
    had_tls = {
        each.name for each in wanted.before if each.advertise_peer_urls[0].startswith("https:")
    }
    files: Files = {}
    for member, host in observed.with_hosts(wanted.members):
        if "peer-cert-file" in options_in_force(host) if host.runs else member.name in had_tls:
            with suppress(ValueError):  # the rest of `tls` does not describe valid files any more
                files[member.name] = certificate_files(with_certificates(wanted), member)
    return files


def wanted_files(
    wanted: ClusterSpec,
    member: MemberSpec,
    recorded: RecordedState,
    *,
    formed: bool = True,
    initial: InitialCluster | None = None,
) -> tuple[FileSpec, ...]:
    """Certificates first, because the unit needs them.

    `initial`: the peers of a joining member; by default all members of the cluster file.
    """
    initial = initial or initial_cluster(wanted, recorded, formed=formed)
    marker = Marker(
        cluster=wanted.name,
        member=member.name,
        cluster_id=recorded.cluster_id if formed else "",
        member_ids=ids_on(member.name, dict(recorded.member_ids)),
        token_hash=token_hash(recorded.token),
        last_index=0,
        peer_endpoints=peer_endpoints(wanted, member, recorded),
    )
    certificates = (with_digest(file, recorded) for file in certificate_files(wanted, member))
    revoked = wanted_list(wanted, recorded)
    lists = () if revoked is None else (list_file(wanted, member, revoked),)
    return (*certificates, *lists, *member_files(wanted, member, initial, marker, recorded))


def ids_on(name: str, ids: dict[str, str]) -> tuple[tuple[str, str], ...]:
    """The member IDs for the host of `name`. While another member is replaced, its old ID keeps its
    name there, so that this file changes only once: when the new ID is known."""
    named = []
    for each, member_id in ids.items():
        before = plain_name(each)
        named.append((each if before == name or before in ids else before, member_id))
    return tuple(sorted(named))


def peer_endpoints(
    wanted: ClusterSpec, member: MemberSpec, recorded: RecordedState
) -> tuple[str, ...]:
    """Return a client URL of each other member that has run in this cluster, for the guard.

    The host of a former member may get another cluster. A pod gets none, because it has no shell
    that could ask them.
    """
    if not wanted.abilities.has_shell:
        return ()
    others = dict(recorded.member_ids).keys() - {member.name}
    peers = (each for each in wanted.members if each.name in others)
    urls = {peer.advertise_client_urls[0] for peer in peers}
    return tuple(sorted(urls.difference(member.advertise_client_urls)))


def with_digest(file: FileSpec, recorded: RecordedState) -> FileSpec:
    """Add the digest of a given file, so that exactly the checked content is installed."""
    if not isinstance(file.content, ProvidedFile):
        return file
    digest = recorded.given.sha256(file.content)
    return replace(file, content=replace(file.content, sha256=digest))


def member_files(
    spec: ClusterSpec,
    member: MemberSpec,
    initial: InitialCluster,
    marker: Marker,
    recorded: RecordedState | None = None,
) -> tuple[FileSpec, ...]:
    """The files of its service, the guard, and the marker last."""
    if spec.abilities.follows_manager:
        return ()
    owner, platform = files_owner(spec, member), platform_of(spec)
    service = platform.service_files(member, member_options(spec, member, initial, recorded))
    guard = platform.guard_files(member)
    return (
        *service,
        *guard,
        FileSpec(member.paths.marker, 0o644, owner, Text(marker_text(marker))),
    )
