"""The certificates of a cluster that somebody else runs: what its ports show, and its files on the
machines that can be read. No member has to answer."""

import asyncio
import re
from collections.abc import Iterator, Mapping, Sequence
from copy import replace
from datetime import datetime
from functools import partial

from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.transport.tls_context import IN_DATA_DIRECTORY, is_for_every_address
from etcdpilot.model.addresses import THIS_MACHINE, is_own_machine
from etcdpilot.model.advice import Act, Advice, Remedy, instruct
from etcdpilot.model.code_names import (
    CERTIFICATE_EXPIRY,
    NAME_NOT_IN_CERTIFICATE,
    UNTRUSTED_CERTIFICATE,
)
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.etcd_options import TRUE
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.state.client_addresses import ClientAddresses, place
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.certificates.certificates_here import CertificatesHere, certificates_here
from etcdpilot.observing.certificates.consumer_trust_checks import collect_consumers, collect_trust
from etcdpilot.observing.certificates.foreign_certificate_files import collect_used
from etcdpilot.observing.certificates.port_certificates import (
    Served,
    ServedCertificate,
    collect_port,
    parse_chains,
    server_names,
    to_clients,
)
from etcdpilot.observing.certificates.verdicts import (
    Collected,
    judge_certificates,
)
from etcdpilot.observing.probes.served_certificates import (
    CHAIN_SECONDS,
    SILENT,
    Chain,
    MemberPort,
    chains_at,
    port_at,
)
from etcdpilot.pki.certificate_parser import chain_or_nothing
from etcdpilot.pki.remedies import IssuedBy

LAST_PORT = 65535

KEY_MODES = """stat -L -c '%a %n' -- "$@" 2>/dev/null || :"""
KeyModes = Mapping[tuple[str, str], int]  # by the machine, and the path of the certificate

OF_AUTO_TLS = (CERTIFICATE_EXPIRY, NAME_NOT_IN_CERTIFICATE, UNTRUSTED_CERTIFICATE)
RENEW_AUTO_TLS = instruct(
    "It is from auto-tls. Rename fixtures/client in the data directory, and restart the member. "
    "It then makes a new one for the hosts of its listen-client-urls.",
    Act.RESTART,
)
ISSUE_FOR_CONSUMER = (
    "Issue it again with the CA in the members' `trusted-ca-file`, and replace the old files."
)
TRUST_AUTO_TLS = (
    f"It is from auto-tls. Name the member's host with --host, or add {IN_DATA_DIRECTORY} of its "
    "data directory to the file of --cacert."
)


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


async def read_key_modes(installed: Sequence[InstalledMember]) -> KeyModes:
    """Leave containers out: their users differ from those of the host."""
    on_hosts = (each for each in installed if each.program and not each.engine)
    of_members = await asyncio.gather(*map(modes_of, on_hosts))
    return {place: mode for modes in of_members for place, mode in modes.items()}


async def modes_of(member: InstalledMember) -> KeyModes:
    sides = (side for side in ("", "peer-") if member.path(f"{side}key-file"))
    certificates = {member.path(f"{x}key-file"): member.path(f"{x}cert-file") for x in sides}
    if not certificates:
        return {}
    try:
        printed = await member.machine.run("reading the modes of keys", KEY_MODES, *certificates)
    except HostFailed:
        return {}
    modes = {}
    for line in printed.decode(errors="replace").splitlines():
        mode, _, key = line.partition(" ")
        if key in certificates:
            modes[member.machine.name, certificates[key]] = int(mode, 8)
    return modes


def with_key_modes(here: CertificatesHere, modes: KeyModes) -> CertificatesHere:
    """Give each mode to one file, although it may serve clients and peers."""
    files, left = [], dict(modes)
    for file in here.files:
        if file.purpose in (Purpose.SERVER, Purpose.PEER):
            file = replace(file, key_mode=left.pop((here.place, file.path), None))
        files.append(file)
    return replace(here, files=tuple(files))


# Makes the report on the certificates of an external cluster from what was read, without I/O.


def external_report(
    name: str,
    machines: Sequence[CertificatesHere],
    chains: Mapping[MemberPort, Chain],
    trusted: bytes,
    now: datetime,
    client_urls: Sequence[str],
) -> CertificateReport:
    """Report files before ports, because they say best what to renew."""
    renewal = next((here.renewal for here in machines if here.renewal), "")
    served, unseen = parse_chains(chains)
    served = without_automatic_peers(served)
    collected: list[Collected] = []
    for here in machines:
        local = here.client_urls
        if here.place == THIS_MACHINE:
            local += tuple(url for url in client_urls if is_own_machine(place(url)[0]))
        addresses = ClientAddresses.of(client_urls, local, server_names(served))
        collected += collect_machine(here, served, addresses)
    collected += (collect_served(each, trusted, renewal) for each in served)
    report = judge_certificates(name, (*collected, *unseen), now)
    for here in machines:
        if here.kubeadm_directory:
            report = with_kubeadm_remedy(report, here)
    return report


def without_automatic_peers(served: Served) -> Served:
    """If all members have `peer-auto-tls`, none verifies the certificates of the others."""
    peers = [each for each in served if each.port.purpose is Purpose.PEER]
    return to_clients(served) if all(each.leaf.is_of_auto_tls for each in peers) else served


def collect_machine(
    here: CertificatesHere, served: Served, addresses: ClientAddresses
) -> Iterator[Collected]:
    """Collect each file of a machine once. One that a consumer shares counts as its own."""
    used = [x for x in here.of_consumers if addresses.may_serve(x.endpoints)]
    files = {(file.path, file.purpose): file for file in reversed(here.files)}
    once = [file for file in here.files if files[file.path, file.purpose] is file]
    shared = {(x.path, x.purpose): x for x in used if (x.path, x.purpose) in files}
    once = [
        replace(shared.get((x.path, x.purpose), x), is_vital=x.is_vital, key_mode=x.key_mode)
        for x in once
    ]
    shown = [each.leaf for each in served]
    yield from collect_used(here.place, once, shown=shown, remedy=here.renewal)
    for file in shared.values():
        yield from collect_trust(here.place, file, served)
    others = [file for file in here.of_consumers if (file.path, file.purpose) not in files]
    remedy = here.renewal or ISSUE_FOR_CONSUMER
    yield from collect_consumers(here.place, others, addresses, served, remedy)
    for file in used:
        if not (file.authorities or here.client_urls):
            yield here.place, f"{file.path}: the CA that must accept it is read only with --host"


def collect_served(served: ServedCertificate, trusted: bytes, remedy: Advice) -> Collected:
    """Apply all rules, because the file of this certificate may be out of reach."""
    port, is_server = served.port, served.port.purpose is Purpose.SERVER
    way_up = chain_or_nothing(served.pem, trusted) if trusted and is_server else None
    hosts = () if is_for_every_address(served.pem) else port.hosts
    rules: tuple[str, ...] | None = (CERTIFICATE_EXPIRY,) if port.is_guessed else None
    if served.leaf.is_of_auto_tls and is_server:
        rules, remedy = OF_AUTO_TLS, RENEW_AUTO_TLS if way_up else TRUST_AUTO_TLS
    row = collect_port(served, IssuedBy.OTHER, remedy).knowing(addresses=hosts, chain=way_up)
    return replace(row, rules=rules, amend=partial(as_served, leaf=served.leaf))


def as_served(finding: Finding, leaf: CertificateFacts) -> Finding:
    if finding.rule != CERTIFICATE_EXPIRY:
        return finding
    if finding.stops:  # the next restart of the member costs its vote
        finding = replace(finding, severity=Severity.CRITICAL)
    if leaf.issuer != (("CN", kubeadm.AUTHORITY_NAME),):
        return finding
    of_kubeadm = kubeadm.renewal("If kubeadm has issued it, run this as root on its node:")
    return finding.reworded(Remedy(finding.remedy, of_kubeadm))


def with_kubeadm_remedy(report: CertificateReport, here: CertificatesHere) -> CertificateReport:
    """Advise the same renewal for all of kubeadm's leaves on this machine that are due."""
    names = {f"{here.kubeadm_directory}/{name}": name for name in kubeadm.NAMES}
    of_kubeadm = [row for row in report.rows if row.place == here.place and row.path in names]
    due = {row.path for row in of_kubeadm if row.findings}
    there = "" if here.place == THIS_MACHINE else f" on {here.place}"
    remedy = kubeadm.renewal(
        f"Run this as root{there}, then check the other control plane nodes. No restart is needed:",
        here.kubeadm_directory,
        [name for path, name in names.items() if path in due],
    )

    def advised(row: CertificateRow) -> CertificateRow:
        if row not in of_kubeadm or row.purpose == "authority":
            return row
        return replace(row, findings=tuple(each.instead(remedy) for each in row.findings))

    return replace(report, rows=tuple(map(advised, report.rows)))
