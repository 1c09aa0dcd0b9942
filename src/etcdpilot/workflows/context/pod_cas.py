"""Leads the members to a new CA in the Secrets of `tls.secrets`.

cert-manager renews a CA with a new key. Each Secret gets it with its next certificate, and loses
the old one. The copies of the Secrets make three changes of that: trust both CAs, install the new
certificates, and drop the CA that none needs. Each follows from what is installed now.
"""

from collections.abc import Iterator, Sequence

from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.hosts.cluster_hosts import kube_of
from etcdpilot.libs.pem import certificate_blocks
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import GivenFiles
from etcdpilot.observing.clock import SystemClock
from etcdpilot.pki.certificate_parser import chain, read_certificate
from etcdpilot.rendering.pods import pods_of
from etcdpilot.state.directory import StateFolder

Copies = dict[str, bytes]  # by path; empty if Kubernetes does not have it
CHECKED_BY = {"server": "client_ca", "peer": "peer_ca", "operator": "client_ca"}


async def next_copies(
    copies: Copies, given: GivenFiles, wanted: ClusterSpec, state: StateFolder, clients: list[bytes]
) -> Copies:
    """Return the files to install next. `clients`: their certificates, which must stay trusted."""
    api, now = kube_of(pods_of(wanted)), SystemClock().now()
    members = [await MemberObjects.read(api, wanted, member) for member in wanted.members]
    result = dict(copies)
    offered = {ca for path, text in copies.items() if path.endswith("/ca.crt") for ca in cas(text)}
    for ca_path, ca_role in {given.peer_ca: "peer_ca", given.client_ca: "client_ca"}.items():
        named = cas(copies[ca_path])
        known = named.union(*(cas(installed(member, ca_role)) for member in members))
        # The CA of another issuer must not become trusted by a mistake in one Secret.
        subjects = {read_certificate(ca).subject for ca in known}
        renewals = {ca for ca in offered if read_certificate(ca).subject in subjects}
        valid = [ca for ca in sorted(known | renewals) if read_certificate(ca).not_after > now]
        needed = list(clients) if ca_role == "client_ca" else []
        for role, owner, old, old_key in installed_pairs(members, state):
            if given.of(CHECKED_BY[role]) != ca_path:
                continue
            path = given.of(f"{role}_cert", owner)
            needed += [old, copies[path]]
            old_cas, new_cas = signers(old, valid), signers(copies[path], valid)
            changes_ca = old_cas and new_cas and old_cas != new_cas
            if changes_ca and not all(trusts(each, ca_role, new_cas) for each in members):
                result |= {path: old, given.of(f"{role}_key", owner): old_key}
        lacking = [each for each in (signers(leaf, valid) for leaf in needed) if not each & named]
        if named and any(lacking):
            result[ca_path] = b"".join(sorted(named.union(*lacking)))
    return result


def installed_pairs(
    members: Sequence[MemberObjects], state: StateFolder
) -> Iterator[tuple[str, str, bytes, bytes]]:
    """Yield the role, the owner, the certificate and the key of each."""
    if own := state.operator():
        yield "operator", "", own.certificate.encode(), own.key.encode()
    for each in members:
        for role in ("server", "peer"):
            certificate, key = installed(each, f"{role}_cert"), installed(each, f"{role}_key")
            yield role, each.member.name, certificate, key


def installed(found: MemberObjects, role: str) -> bytes:
    return found.content(getattr(found.wanted.certificate_paths(found.member), role)) or b""


def trusts(found: MemberObjects, role: str, any_of: set[bytes]) -> bool:
    """etcd reads CAs only when it starts, and a stopped member gets its files before that."""
    has_file = bool(any_of & cas(installed(found, role)))
    return found.pod is None or (has_file and not found.is_outdated)


def cas(bundle: bytes) -> set[bytes]:
    return {block.pem for block in certificate_blocks(bundle)} if bundle else set()


def signers(leaf: bytes, candidates: Sequence[bytes]) -> set[bytes]:
    return {ca for ca in candidates if leaf and chain(leaf, ca)}
