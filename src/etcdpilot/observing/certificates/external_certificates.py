"""The certificates of a cluster that somebody else runs: what its ports show, and its files on the
machines that can be read. No member has to answer."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.model.advice import Remedy
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import THIS_MACHINE, InstalledMember
from etcdpilot.observing.certificates.certificates_here import (
    CertificatesHere,
    certificates_here,
)
from etcdpilot.observing.probes.served_certificates import (
    CHAIN_SECONDS,
    SILENT,
    Chain,
    MemberPort,
    chains_at,
    port_at,
    served_row,
)

if TYPE_CHECKING:
    from etcdpilot.observing.certificates.used_certificates import Seen

LAST_PORT = 65535
# Members check these themselves, but say only that they refuse a certificate.
OF_CLIENTS = ("TLS-001", "TLS-016")


async def look_at_external_certificates(
    name: str,
    ports: Sequence[MemberPort],
    own: TlsCredentials | None,
    now: datetime,
    installed: Sequence[InstalledMember],
    within: float = CHAIN_SECONDS,
) -> CertificateReport:
    """Files first: they say best what to renew."""
    if not ports:
        return CertificateReport(name, now, ())
    chains = await chains_at(ports, own, within)
    if not any(port.purpose is Purpose.PEER for port in ports):
        more = await chains_at(tuple(likely_peer_ports(chains, installed)), own, within)
        chains |= {port: chain for port, chain in more.items() if isinstance(chain, Known)}
    trusted = own.ca if own else b""
    served = [served_row(port, chain, trusted, now) for port, chain in chains.items()]
    machines = certificates_here(installed, own)
    files = (row for here in machines for row in rows_here(here, served, trusted, now))
    if renewal := next((here.renewal for here in machines if here.renewal), ""):
        from etcdpilot.observing.certificates.used_certificates import with_remedy

        served = [with_remedy(each, renewal) for each in served]
    return CertificateReport.of(name, now, (*files, *served))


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


def rows_here(
    here: CertificatesHere, served: Sequence[Seen], trusted: bytes, now: datetime
) -> list[Seen]:
    from etcdpilot.observing.certificates.used_certificates import used_rows, with_remedy

    shown = [each.facts for each in served if isinstance(each, CertificateRow) and each.facts]
    files = {(file.path, file.purpose): file for file in reversed(here.files)}
    once = [file for file in here.files if files[file.path, file.purpose] is file]
    rows = list(used_rows(here.place, once, now, rules=OF_CLIENTS, shown=shown))
    if here.of_consumers:
        from etcdpilot.observing.certificates.consumer_certificates import found_consumer_rows

        rows += found_consumer_rows(here.place, here.of_consumers, trusted, now)
    if not here.kubeadm_directory:
        return [with_remedy(each, here.renewal) for each in rows] if here.renewal else rows
    due = {each.path for each in rows if isinstance(each, CertificateRow) and each.findings}
    names = {f"{here.kubeadm_directory}/{name}": name for name in kubeadm.NAMES}
    there = "" if here.place == THIS_MACHINE else f" on {here.place}"
    remedy = kubeadm.renewal(
        f"Run this as root{there}, then check the other control plane nodes. No restart is needed:",
        here.kubeadm_directory,
        [name for path, name in names.items() if path in due],
    )
    peer = f"{here.kubeadm_directory}/{kubeadm.PEER}"
    if any(isinstance(x, CertificateRow) and x.path == peer and x.has_expired(now) for x in rows):
        remedy = Remedy(remedy, "Or for all nodes at once.", Kubeadm().rescue)
    return [
        with_remedy(each, remedy)
        if isinstance(each, CertificateRow) and each.path in names
        else each
        for each in rows
    ]
