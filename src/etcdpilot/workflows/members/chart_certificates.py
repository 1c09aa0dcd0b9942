"""What `migrate --pods` demands of a chart with TLS, and of the certificates of the new members.

Clients and old members are not changed. So the new members must show what those trust already, and
accept all that the old ones accept. etcdpilot has no key of the chart's CAs: the user provides the
certificates, as for any cluster with `tls.secrets`.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec import Struct

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.files.pem_files import read_pem
from etcdpilot.model.addresses import is_own_machine
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import Refused
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.given import secret_of
from etcdpilot.model.spec.pods import peer_service
from etcdpilot.observing.pods.pod_access import TRUE, authority_of, dns_name, endpoints_in, pem_at
from etcdpilot.observing.pods.pod_settings import PodSettings
from etcdpilot.pki.certificate_parser import chain, read_certificate, read_certificates
from etcdpilot.pki.checks import covers
from etcdpilot.rendering.pods import pods_of

# The new members would not have them, or the old ones would reject the new ones.
NARROWING = ("crl-file", "allowed-cn", "allowed-hostname")


class ChartCertificates(Struct, frozen=True):
    """PEM. `issuer`: what its clients trust. Those of peers are empty if they use http."""

    server: bytes
    issuer: bytes
    client_ca: bytes
    peer: bytes
    peer_ca: bytes

    @classmethod
    def of(cls, pod: PodSettings) -> ChartCertificates:
        def file(option: str) -> bytes:
            return pem_at(pod, pod.options.get(option, ""))

        peers = ("peer-cert-file", "peer-trusted-ca-file")
        peer, peer_ca = map(file, peers) if uses_tls(pod, "peer") else (b"", b"")
        return cls(file("cert-file"), authority_of(pod)[0], file("trusted-ca-file"), peer, peer_ca)


def uses_tls(pod: PodSettings, side: str) -> bool:
    return any(each.secure for each in endpoints_in(pod, f"listen-{side}-urls"))


def why_not_movable(pod: PodSettings) -> str:
    """Empty if the new members can be to its clients and peers what it is."""
    if not uses_tls(pod, "client"):
        return (
            "It uses TLS only between peers, and the new members would use it for clients too."
            if uses_tls(pod, "peer")
            else ""
        )
    old = ChartCertificates.of(pod)
    if pod.options.get("client-cert-auth") not in TRUE:
        return "Its clients need no certificate, and the new members would demand one."
    if narrowing := [x for x, value in pod.options.items() if value and x.endswith(NARROWING)]:
        return f"It has the option {narrowing[0]}, which the new members would not follow."
    if not (old.server and old.client_ca and old.issuer and chain(old.server, old.issuer)):
        return "Its certificate and its CAs are not in Secrets that can be read."
    if uses_tls(pod, "peer") and not (old.peer and old.peer_ca):
        return "Its peers have no CA, as with auto-tls, so the new members could not trust them."
    if not certified_host(pod):
        return f"Its certificate does not name its pod, as {dns_name(pod)} would."
    return ""


def certified_host(pod: PodSettings) -> str:
    """A name of this pod alone that its certificate has."""
    own, facts = dns_name(pod), read_certificate(ChartCertificates.of(pod).server)
    urls = ("advertise-client-urls", "initial-advertise-peer-urls")
    longer = (
        x.host for url in urls for x in endpoints_in(pod, url) if x.host.startswith(f"{own}.")
    )
    return next((each for each in (own, *longer) if covers(facts, each)), "")


def operator_credentials(wanted: ClusterSpec, old: ChartCertificates) -> TlsCredentials:
    """Those of etcdpilot. Refused unless all certificates of the new members fit."""
    given = wanted.tls.issuer.provided_files
    if given is None or not secret_of(given.client_ca):
        raise Refused(
            "The chart uses TLS, so the new members need certificates of its CA.",
            remedy="Name their Secrets in `tls.secrets` of the cluster file, and run this again.",
            code="REF-025",
        )
    if problems := list(dict.fromkeys(problems_of(wanted, old))):
        raise Refused(
            "The new members have no certificates yet that the chart and its clients trust.",
            why="\n".join(problems),
            remedy=how_to_issue(wanted, old),
            code="REF-025",
        )
    ca, certificate = (read_pem(Path(each)) for each in (given.client_ca, given.operator_cert))
    return TlsCredentials(ca, certificate, read_pem(Path(given.operator_key), is_key=True))


def names_in(old: ChartCertificates) -> list[str]:
    """Clients may use any of them."""
    return [each for each in read_certificate(old.server).hosts if not is_own_machine(each)]


def problems_of(wanted: ClusterSpec, old: ChartCertificates) -> Iterator[str]:
    given = wanted.tls.issuer.provided_files
    assert given is not None
    roles = ("server_cert", "peer_cert", "operator_cert", "operator_key", "client_ca", "peer_ca")
    paths = sorted({given.of(role, name) for role in roles for name in wanted.names})
    if missing := [each for each in paths if not Path(each).exists()]:
        yield from (f"secret/{secret_of(each)} is missing or incomplete." for each in missing)
        return

    def pem(path: str) -> bytes:
        return read_pem(Path(path))

    def untrusted(path: str, by: bytes) -> Iterator[str]:
        if not chain(pem(path), by):
            yield f"The old members would not trust the certificate in secret/{secret_of(path)}."

    ours = {each.public_key for each in read_certificates(pem(given.client_ca))}
    # Of several CAs in a file, a client may know only the one that it needs today.
    needed = chain(old.server, old.issuer)[-1]
    if any(each.public_key not in ours for each in (needed, *read_certificates(old.client_ca))):
        yield f"ca.crt in secret/{secret_of(given.client_ca)} lacks a CA of the chart or of its clients."
    yield from untrusted(given.operator_cert, old.client_ca)
    for name in sorted(wanted.names):
        server = given.of("server_cert", name)
        if needed.public_key not in [each.public_key for each in chain(pem(server), old.issuer)]:
            yield f"Clients would not trust the certificate in secret/{secret_of(server)}."
        if lacking := [x for x in names_in(old) if not covers(read_certificate(pem(server)), x)]:
            yield f"The certificate in secret/{secret_of(server)} lacks {', '.join(lacking)}."
        if old.peer_ca:
            yield from untrusted(given.of("peer_cert", name), old.peer_ca)
    if old.peer and not chain(old.peer, pem(given.peer_ca)):
        yield f"ca.crt in secret/{secret_of(given.peer_ca)} lacks the CA of the chart's peers."


def how_to_issue(wanted: ClusterSpec, old: ChartCertificates) -> Remedy:
    given, pods = wanted.tls.issuer.provided_files, pods_of(wanted)
    assert given is not None
    # An old member finds the long name of a new one by its address.
    short = f"*.{peer_service(wanted.name)}.{pods.namespace}.svc"
    own = (short, f"{short}.{pods.cluster_domain}")
    served = dict.fromkeys((*names_in(old), *own, *pods.client_names(wanted.name)))
    peers = "the CA of the chart's peers" if old.peer else "a CA that signs nothing else"
    return Remedy(
        f"Create these Secrets in the namespace {pods.namespace}, each with tls.crt, tls.key and ca.crt, as "
        "cert-manager does. Then run this again.",
        f"  {secret_of(given.server_cert)}: from the CA of the chart, for server auth and client auth, with the SANs "
        + ", ".join(served),
        f"  {secret_of(given.peer_cert)}: from {peers}, for server auth and client auth, with the SANs "
        + ", ".join(own),
        f"  {secret_of(given.operator_cert)}: from the CA of the chart's clients, for client auth, with the CN root",
    )
