"""etcd's options for certificates."""

from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec, Profile


def tls_options(spec: ClusterSpec, member: MemberSpec) -> dict[str, str]:
    """Certificate paths and client checks; empty without TLS."""
    if not spec.encrypted:
        return {}
    files = spec.certificate_paths(member)
    clients = {"trusted-ca-file": files.client_ca, "client-cert-auth": "true"}
    return {
        "cert-file": files.server_cert,
        "key-file": files.server_key,
        **(clients if spec.adopted is None or spec.adopted.client_certificates else {}),
        "peer-cert-file": files.peer_cert,
        "peer-key-file": files.peer_key,
        "peer-trusted-ca-file": files.peer_ca,
        "peer-client-cert-auth": "true",
    } | peer_check(spec, member)


def peer_check(spec: ClusterSpec, member: MemberSpec) -> dict[str, str]:
    """With a single CA, every client could connect to the peer port, unless peers need a certain
    common name."""
    if spec.adopted is not None:  # others have issued certificates with other names
        return {}
    name = peers_common_name(spec)
    options = dict(member.options)
    if not name or (spec.tls.issuer.issues_here and not spec.tls.single_authority):
        return {}
    if "peer-cert-allowed-cn" in options or "peer-cert-allowed-hostname" in options:
        return {}
    return {"peer-cert-allowed-cn": name}


def accepts_clients_as_peers(spec: ClusterSpec) -> bool:
    """Whether every client certificate is accepted at the peer port, where all data can be
    changed."""
    if not spec.issues_certificates or not spec.tls.single_authority:
        return False
    return any(
        not peer_check(spec, member)
        and not any(name.startswith("peer-cert-allowed-") for name, _ in member.options)
        for member in spec.members
    )


def peers_common_name(spec: ClusterSpec) -> str:
    """The common name of all peer certificates; empty if each has the name of its member."""
    if spec.tls.subject.common_name or not spec.tls.issuer.issues_here:
        # If somebody else issues them, the name is only known if the cluster file has it.
        return spec.tls.subject.common_name
    if spec.tls.profile is Profile.SHARED:
        return shared_common_name(spec)
    return spec.members[0].name if len(spec.members) == 1 else ""


def shared_common_name(spec: ClusterSpec) -> str:
    """The common name of a certificate that all members share. It is not the name of one member."""
    return spec.tls.subject.common_name or spec.name
