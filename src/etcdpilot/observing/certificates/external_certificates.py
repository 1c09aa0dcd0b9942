"""The certificates of a cluster that somebody else runs: what its ports show, and its files on the
machines that can be read. No member has to answer."""

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from datetime import datetime

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.model.etcd.etcd_options import TRUE
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import CertificateReport
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.certificates.certificates_here import CertificatesHere, certificates_here
from etcdpilot.observing.certificates.key_modes import read_key_modes, with_key_modes
from etcdpilot.observing.probes.served_certificates import (
    CHAIN_SECONDS,
    SILENT,
    Chain,
    MemberPort,
    chains_at,
    port_at,
)

LAST_PORT = 65535


async def look_at_external_certificates(
    name: str,
    ports: Sequence[MemberPort],
    own: TlsCredentials | None,
    now: datetime,
    installed: Sequence[InstalledMember],
    within: float = CHAIN_SECONDS,
) -> CertificateReport:
    """Ask the ports and read the files, then judge what was found."""
    if not ports:
        return CertificateReport(name, now, ())
    chains, modes = await asyncio.gather(chains_at(ports, own, within), read_key_modes(installed))
    if not any(port.purpose is Purpose.PEER for port in ports):
        more = await chains_at(tuple(likely_peer_ports(chains, installed)), own, within)
        chains |= {port: chain for port, chain in more.items() if isinstance(chain, Known)}
    if installed and all(map(has_automatic_peer_tls, installed)):
        chains = {port: x for port, x in chains.items() if port.purpose is not Purpose.PEER}
    from etcdpilot.observing.certificates.external_report import external_report  # slow to import

    machines = [with_key_modes(here, modes) for here in certificates_here(installed, own)]
    trusted = b"".join((own.ca, *(each.ca for _, each in own.exceptions))) if own else b""
    if own is not None and not installed:
        machines = [with_given_ca(here, own) for here in machines]
    urls = [url for port in ports if port.purpose is Purpose.SERVER for url in port.urls]
    return external_report(name, machines, chains, trusted, now, urls)


def with_given_ca(here: CertificatesHere, own: TlsCredentials) -> CertificatesHere:
    """Check consumers against the given CA, if that has also signed the certificate of our login.

    Only then is it known to be the members' CA for clients.
    """
    from etcdpilot.pki.certificate_parser import chain_or_nothing

    if not (own.ca and own.certificate and chain_or_nothing(own.certificate, own.ca)):
        return here
    consumers = (replace(each, authorities=(own.ca,)) for each in here.of_consumers)
    return replace(here, of_consumers=tuple(consumers))


def has_automatic_peer_tls(member: InstalledMember) -> bool:
    """Such a member issues its own peer certificate, and verifies none."""
    is_on = member.options.get("peer-auto-tls", "").lower() in TRUE
    return is_on and not member.options.get("peer-cert-file")


def likely_peer_ports(
    chains: Mapping[MemberPort, Chain], installed: Sequence[InstalledMember]
) -> Iterator[MemberPort]:
    """For members whose list is not known. Until a member has had a leader, its client port accepts
    connections and stays silent. Its peer port answers, and is the next one as a rule."""
    began = ",".join(each.options.get("initial-cluster", "") for each in installed)
    peers = dict.fromkeys(re.findall(r"([^=,\s]+)=(https://[^,\s]+)", began))
    known = [port for name, url in peers for port in port_at(name, Purpose.PEER, (url,))]
    yield from known
    for port, chain in chains.items():
        endpoint = port.endpoint
        if chain is SILENT and not endpoint.behind and endpoint.port < LAST_PORT:
            beside = replace(endpoint, port=endpoint.port + 1)
            if all(each.endpoint != beside for each in known):
                yield MemberPort(port.member, Purpose.PEER, beside, is_guessed=True)
