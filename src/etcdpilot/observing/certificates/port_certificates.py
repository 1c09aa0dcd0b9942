"""Collects the certificates that the ports of members show."""

import ssl
from collections.abc import Iterable, Mapping, Sequence
from copy import replace

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY
from etcdpilot.model.errors import SpecError
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.certificate_rows import UnseenCertificate
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.observing.certificates.verdicts import CollectedCertificate
from etcdpilot.observing.probes.served_certificates import PORTS, Chain, MemberPort
from etcdpilot.pki.certificate_parser import read_certificates
from etcdpilot.pki.remedies import IssuedBy


class ServedCertificate(Struct, frozen=True):
    port: MemberPort
    pem: bytes  # the whole chain
    leaf: CertificateFacts


Served = Sequence[ServedCertificate]


def parse_chains(chains: Mapping[MemberPort, Chain]) -> tuple[Served, list[UnseenCertificate]]:
    """Return the certificates, and the ports that have shown none."""
    served, unseen = [], []
    for port, chain in chains.items():
        name = f"its {PORTS[port.purpose]}"
        if isinstance(chain, Unknown):
            unseen.append((port.member, f"{name} {chain.why} ({port.endpoint})"))
            continue
        text = "".join(map(ssl.DER_cert_to_PEM_cert, chain.value)).encode()
        try:
            served.append(ServedCertificate(port, text, read_certificates(text)[0]))
        except SpecError:
            unseen.append((port.member, f"{name} shows a damaged certificate ({port.endpoint})"))
    return served, unseen


def to_clients(served: Served) -> Served:
    return [each for each in served if each.port.purpose is Purpose.SERVER]


def server_names(served: Served) -> Iterable[str]:
    """Return the names under which clients may know the members, such as a load balancer's."""
    return (name for each in to_clients(served) for name in each.leaf.hosts)


def collect_port(
    served: ServedCertificate, issuer: IssuedBy, remedy: Advice = ""
) -> CollectedCertificate:
    """Collect it for the rule about its dates."""
    port = served.port
    row = CollectedCertificate.at(
        port.member, str(port.endpoint), "the listener", served.leaf, issuer, port.purpose
    )
    return replace(row, shown=True, title=port.title, rules=(CERTIFICATE_EXPIRY,), remedy=remedy)
