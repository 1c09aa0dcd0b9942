"""The certificate files of each member. Their contents are created when a plan is applied."""

import ipaddress
from collections.abc import Iterator
from copy import replace

from etcdpilot.model.addresses import host_part, is_address
from etcdpilot.model.etcd.etcd_options import available
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import (
    CLIENT_AUTHORITY,
    PEER_AUTHORITY,
    CertificateSpec,
    KeyKind,
    Purpose,
    split_hosts,
)
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec, Profile, TlsMode
from etcdpilot.model.spec.host_files import (
    AuthorityBundle,
    Files,
    FileSpec,
    InstalledFile,
    LeafCertificate,
    LeafKey,
    ProvidedFile,
)
from etcdpilot.model.spec.issuers import OPERATOR_PAIR, GivenFiles
from etcdpilot.model.spec.revocations import EMPTY_LIST, LIST_FILE, LIST_OPTIONS, RevocationList
from etcdpilot.model.spec.users import ROOT
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.rendering.security import shared_common_name

LOOPBACK = ("localhost", "127.0.0.1", "::1")


def certificate_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """Authorities first, then all certificates with their keys. Empty without TLS.

    Roles with the same file share one certificate. ValueError if they have different authorities.
    """
    if not spec.encrypted:
        return ()
    if provided := spec.tls.issuer.provided_files:
        return given_files(spec, member, provided)
    if not spec.tls.issuer.installs_files:
        return installed_files(spec, member)
    return (
        *authority_files(spec, member),
        *leaf_files(spec, member),
        *client_files(spec, member),
        *snapshot_files(spec, member),
    )


def with_certificates(spec: ClusterSpec) -> ClusterSpec:
    """The same cluster with `mode: mutual`. Its URLs stay as they are."""
    return replace(spec, tls=replace(spec.tls, mode=TlsMode.MUTUAL))


def authority_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """If both roles have the same file, it contains both authorities."""
    files, owner = spec.certificate_paths(member), files_owner(spec, member)
    bundles: dict[str, tuple[str, ...]] = {}
    for path, authority in (
        (files.peer_ca, peer_authority(spec)),
        (files.client_ca, client_authority(spec)),
    ):
        bundles[path] = tuple(dict.fromkeys((*bundles.get(path, ()), authority)))
    return tuple(
        FileSpec(path, 0o644, owner, AuthorityBundle(authorities))
        for path, authorities in bundles.items()
    )


def leaf_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    files = spec.certificate_paths(member)
    if files.server_cert == files.peer_cert:
        if peer_authority(spec) != client_authority(spec):
            raise ValueError(
                "the server's and the peer's certificate are the same file, but this cluster has two CAs; set "
                "tls.authorities to single, or give each certificate its own file"
            )
        return pair(
            spec, member, files.server_cert, files.server_key, common_certificate(spec, member)
        )
    return (
        *pair(spec, member, files.server_cert, files.server_key, server_certificate(spec, member)),
        *pair(spec, member, files.peer_cert, files.peer_key, peer_certificate(spec, member)),
    )


def client_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """A client certificate on the hosts, if the cluster file has `client-file`. Only root can read
    its key."""
    if not spec.tls.client_file:
        return ()
    wanted = leaf(spec, client_authority(spec), Purpose.CLIENT, spec.tls.client_name or ROOT, ())
    cert, key = client_pair(spec, member)
    return pair(spec, member, cert, key, wanted, key_owner=files_owner(spec, member))


def snapshot_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """The certificate with which the host's timer logs in. Only root can read its key."""
    if not spec.has_snapshot_certificate:
        return ()
    wanted = leaf(spec, client_authority(spec), Purpose.CLIENT, ROOT, ())
    cert, key = snapshot_pair(spec, member)
    return (
        FileSpec(cert, 0o644, "root", LeafCertificate(wanted, is_optional=True)),
        FileSpec(key, 0o600, "root", LeafKey(cert)),
    )


def client_pair(spec: ClusterSpec, member: MemberSpec) -> tuple[str, str]:
    return pair_named(spec.tls.client_file, spec, member)


def snapshot_pair(spec: ClusterSpec, member: MemberSpec) -> tuple[str, str]:
    stem = "snapshots-root" if spec.tls.client_file == "snapshots" else "snapshots"
    return pair_named(stem, spec, member)


def pair_named(name: str, spec: ClusterSpec, member: MemberSpec) -> tuple[str, str]:
    """The paths of a client certificate and its key. They are named like the others: client.crt
    and client.key, or client.pem and client-key.pem as with cfssl."""
    stem = f"{member.paths.tls}/{name}"
    if spec.tls.files.server_cert.endswith(".pem"):
        return f"{stem}.pem", f"{stem}-key.pem"
    return f"{stem}.crt", f"{stem}.key"


def pair(
    spec: ClusterSpec,
    member: MemberSpec,
    cert: str,
    key: str,
    wanted: CertificateSpec,
    *,
    key_owner: str = "",
) -> tuple[FileSpec, FileSpec]:
    return (
        FileSpec(cert, 0o644, files_owner(spec, member), LeafCertificate(wanted)),
        FileSpec(key, 0o600, key_owner or member.service.user, LeafKey(cert)),
    )


def server_certificate(spec: ClusterSpec, member: MemberSpec) -> CertificateSpec:
    hosts = certified_hosts(spec, member, Purpose.SERVER)
    loopback = LOOPBACK if spec.tls.loopback_names else ()
    names = (*hosts, *loopback)
    return leaf(spec, client_authority(spec), Purpose.SERVER, leaf_name(spec, member), names)


def peer_certificate(spec: ClusterSpec, member: MemberSpec) -> CertificateSpec:
    """Contains the address from which the member connects to its peers, because they compare it."""
    hosts = certified_hosts(spec, member, Purpose.PEER)
    return leaf(spec, peer_authority(spec), Purpose.PEER, leaf_name(spec, member), hosts)


def common_certificate(spec: ClusterSpec, member: MemberSpec) -> CertificateSpec:
    """One certificate for both roles, with the names of both."""
    server, peer = server_certificate(spec, member), peer_certificate(spec, member)
    return leaf(
        spec, server.authority, Purpose.SERVER, server.common_name, (*server.hosts, *peer.hosts)
    )


def leaf(
    spec: ClusterSpec, authority: str, purpose: Purpose, name: str, hosts: tuple[str, ...]
) -> CertificateSpec:
    names, addresses = split_hosts(hosts)
    parts, lifetime, key = spec.tls.subject.parts, spec.tls.leaf_lifetime, KeyKind(spec.tls.key)
    return CertificateSpec(authority, purpose, name, parts, names, addresses, lifetime, key)


def certified_hosts(spec: ClusterSpec, member: MemberSpec, purpose: Purpose) -> tuple[str, ...]:
    """The names in the member's certificate: those of all members if they share one."""
    hosts: list[str] = []
    for each in spec.members if spec.tls.profile is Profile.SHARED else (member,):
        urls = each.listen_peer_urls if purpose is Purpose.PEER else each.listen_client_urls
        hosts += (*each.addresses, *each.extra_names, *hosts_in(urls))
    return (*hosts, *spec.tls.extra_names)


def leaf_name(spec: ClusterSpec, member: MemberSpec) -> str:
    if spec.tls.profile is Profile.SHARED:
        return shared_common_name(spec)
    return spec.tls.subject.common_name or plain_name(member.name)


def hosts_in(urls: tuple[str, ...]) -> tuple[str, ...]:
    """The hosts of listen URLs, except wildcards such as 0.0.0.0."""
    return tuple(host for url in urls if not is_wildcard(host := host_part(url)))


def is_wildcard(host: str) -> bool:
    """Tell whether it is 0.0.0.0 or ::, which no certificate can name."""
    return is_address(host) and ipaddress.ip_address(host).is_unspecified


def peer_authority(spec: ClusterSpec) -> str:
    return spec.tls.authority_name if spec.tls.single_authority else PEER_AUTHORITY


def client_authority(spec: ClusterSpec) -> str:
    return spec.tls.authority_name if spec.tls.single_authority else CLIENT_AUTHORITY


def files_owner(spec: ClusterSpec, member: MemberSpec) -> str:
    """Root on hosts, so that the service cannot change them; empty for local members."""
    return "root" if spec.abilities.installs_as_root else member.service.user


ROLES = ("peer_ca", "client_ca", "server_cert", "server_key", "peer_cert", "peer_key")


def given_files(spec: ClusterSpec, member: MemberSpec, given: GivenFiles) -> tuple[FileSpec, ...]:
    """Authorities first, then each certificate with its key. Roles with the same file name share
    one file."""
    own, owner = spec.certificate_paths(member), files_owner(spec, member)
    wanted = [(role, getattr(own, role)) for role in ROLES]
    if spec.tls.client_file:
        wanted += zip(("operator_cert", "operator_key"), client_pair(spec, member), strict=True)
    files: dict[str, FileSpec] = {}
    for role, path in wanted:
        content = ProvidedFile(given.of(role, member.name), role)
        mode = 0o600 if content.is_key else 0o644
        # etcd's user owns the keys of members, root those of clients.
        user = member.service.user if role in ("server_key", "peer_key") else owner
        files.setdefault(path, FileSpec(path, mode, user, content))
    return tuple(files.values())


def installed_files(spec: ClusterSpec, member: MemberSpec) -> tuple[FileSpec, ...]:
    """Files that somebody else keeps on the host. Only their presence and content are checked."""
    own = spec.certificate_paths(member)
    files = {getattr(own, role): role for role in reversed(ROLES)}
    if spec.tls.issuer.renews_on_hosts:
        directory = kubeadm.directory_on(spec, member)
        for role, file in (
            ("healthcheck", kubeadm.HEALTH_CHECK),
            ("apiserver", kubeadm.API_SERVER),
        ):
            files[f"{directory}/{file}"] = f"{role}_cert"
            files[f"{directory}/{file.removesuffix('.crt')}.key"] = f"{role}_key"
    return tuple(FileSpec(path, 0, "", InstalledFile(role)) for path, role in files.items())


def wanted_requests(spec: ClusterSpec) -> Iterator[tuple[str, str, CertificateSpec]]:
    """All requests with their owner and name, such as `("etcd-0", "etcd-0-server", …)`."""
    for member in spec.members:
        if spec.tls.files.server_cert == spec.tls.files.peer_cert:  # one for clients and peers
            yield member.name, f"{member.name}-server", common_certificate(spec, member)
        else:
            yield member.name, f"{member.name}-server", server_certificate(spec, member)
            yield member.name, f"{member.name}-peer", peer_certificate(spec, member)
    yield (
        OPERATOR_PAIR,
        OPERATOR_PAIR,
        leaf(spec, client_authority(spec), Purpose.CLIENT, ROOT, ()),
    )


def list_path(member: MemberSpec) -> str:
    return f"{member.paths.tls}/{LIST_FILE}"


def users_list(spec: ClusterSpec) -> str:
    """Return the path of a list that the cluster file names, which is then the user's to keep."""
    for member in spec.members:
        for option, path in member.options:
            if option in LIST_OPTIONS and path not in ("", list_path(member)):
                return path
    return ""


def release_reads_list(spec: ClusterSpec) -> bool:
    """Tell whether this etcd has the options for a list. Before 3.3, it would not start."""
    return spec.version is None or all(available(name, spec.version) for name in LIST_OPTIONS)


def can_have_list(spec: ClusterSpec) -> bool:
    """Tell whether etcdpilot keeps the members' list, once they have one.

    It also does if `adopt` has found its list in their options, after the loss of the CA keys.
    """
    is_named = any(list_path(each) in dict(each.options).values() for each in spec.members)
    is_ours = spec.issues_certificates or (spec.encrypted and is_named)
    return spec.has_hosts and is_ours and release_reads_list(spec) and not users_list(spec)


def wanted_list(spec: ClusterSpec, recorded: RecordedState) -> RevocationList | None:
    """Return the list that all members get, or None if they get none."""
    return recorded.revoked if can_have_list(spec) else None


def list_file(spec: ClusterSpec, member: MemberSpec, revoked: RevocationList) -> FileSpec:
    return FileSpec(list_path(member), 0o644, files_owner(spec, member), revoked)


def list_options(spec: ClusterSpec, member: MemberSpec, recorded: RecordedState) -> dict[str, str]:
    if wanted_list(spec, recorded) is None:
        return {}
    return dict.fromkeys(LIST_OPTIONS, list_path(member))


def with_lists_to_read(spec: ClusterSpec, files: Files) -> Files:
    """Ask each member for its list, also if the state knows of none: it may be an older copy."""
    if not can_have_list(spec):
        return files
    lists = {each.name: (list_file(spec, each, EMPTY_LIST),) for each in spec.members}
    return {name: (*own, *lists.get(name, ())) for name, own in files.items()}
