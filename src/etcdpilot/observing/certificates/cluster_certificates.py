"""Finds all certificates of a cluster: on this machine, on the hosts, and those that members
show."""

import asyncio
from collections.abc import Awaitable, Iterator, Sequence
from copy import replace
from datetime import datetime

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.addresses import THIS_MACHINE
from etcdpilot.model.advice import Advice, Remedy
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import (
    AGING_CA,
    BAD_CERTIFICATE,
    DRIFT,
    EXPIRED_CA,
    LOCKED_OUT,
    Fix,
)
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Absent, Known, Unknown, known_values
from etcdpilot.model.reports.certificate_rows import (
    CONTROLLER,
    CertificateReport,
    CertificateRow,
    is_blocking,
    is_ending,
)
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.consumers import ConsumerSpec
from etcdpilot.model.state.client_addresses import ClientAddresses
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import AuthorityKept, RecordedState
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.certificates_here import of_consumers_on
from etcdpilot.observing.certificates.consumer_certificates import (
    of_consumers_beside,
    of_listed_consumer,
)
from etcdpilot.observing.certificates.consumer_trust_checks import (
    collect_consumers,
    collect_dates,
    collect_trust,
)
from etcdpilot.observing.certificates.foreign_certificate_files import collect_used
from etcdpilot.observing.certificates.host_certificates import CertificateInput, collect_host
from etcdpilot.observing.certificates.member_hosts import look_at_hosts
from etcdpilot.observing.certificates.port_certificates import (
    collect_port,
    parse_chains,
    server_names,
)
from etcdpilot.observing.certificates.verdicts import (
    Collected,
    CollectedCertificate,
    judge_certificates,
)
from etcdpilot.observing.installed.dated_certificates import content_of
from etcdpilot.observing.members.member_status import ask
from etcdpilot.observing.members.signs import Hosts, membership
from etcdpilot.observing.probes.served_certificates import chains_at, ports_of_cluster
from etcdpilot.pki.certificate_parser import chain_or_nothing, key_matches
from etcdpilot.pki.remedies import issue_again
from etcdpilot.pki.usage_checks import CertificateContext, end_text
from etcdpilot.rendering.certificate_files import certificate_files, client_authority
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA, SEEN_CERTIFICATES

PORT_SECONDS = 3.0
BESIDE = "also trusted during the rotation"


async def look_at_certificates(
    wanted: ClusterSpec,
    state: StateFolder,
    hosts: ClusterHosts,
    connection: ClusterConnection,
    recorded: RecordedState,
    now: datetime,
    looking: Awaitable[Hosts] | None = None,
) -> CertificateReport:
    """Collect all certificates and judge them. `looking` is a look at the hosts under way."""
    has_certificates = wanted.encrypted and (recorded.authorities or connection.credentials)
    ports = tuple(ports_of_cluster(wanted, connection)) if has_certificates else ()
    files = {member.name: certificate_files(wanted, member) for member in wanted.members}
    consumers = wanted.consumers if wanted.encrypted and recorded.formed else ()
    looked, chains, of_consumers = await asyncio.gather(
        looking or look_at_hosts(wanted, files, hosts),
        chains_at(ports, None, PORT_SECONDS),  # peers have another CA than our certificate
        asyncio.gather(*map(of_listed_consumer, consumers)),
    )
    served, _ = parse_chains(chains)  # the row of its file says that a port has not confirmed it
    inputs = CertificateInput(wanted, state, recorded, now, served)
    collected: list[Collected] = [*collect_controller(inputs)] if wanted.encrypted else []
    for name, host in looked:
        if isinstance(host, Unknown):
            collected += ((name, host.why), *collect_absent(name, inputs))
            continue
        collected += collect_host(wanted.member(name), host.value, inputs)
    client_cas = client_cas_on(looked, wanted)
    for consumer, file in zip(consumers, of_consumers, strict=True):
        collected += collect_listed_consumer(consumer, file, client_cas, inputs)
    if wanted.encrypted and not wanted.tls.issuer.renews_on_hosts:  # theirs are among the files
        collected += await collect_unlisted_consumers(looked, hosts, client_cas, inputs)
    report = judge_certificates(wanted.name, collected, now)
    rows = await with_working_remedies(report.rows, looked, connection, inputs)
    if wanted.tls.issuer.signers and recorded.rotation is None:
        rows = [replace(x, findings=tuple(map(with_new_signer, x.findings))) for x in rows]
    return replace(report, rows=with_ages(rows), rotation=recorded.rotation)


def collect_absent(member: str, inputs: CertificateInput) -> list[CollectedCertificate]:
    """Collect what is known of a member whose host is unreachable, and so gets no renewal."""
    remedy, rows = once_reachable(member, inputs), []
    for served in inputs.served_by(member):
        row = collect_port(served, inputs.issuer).knowing(needs_person=True)
        rows.append(replace(row, amend=lambda finding: finding.reworded(remedy)))
    return rows or list(collect_last_seen(member, inputs))


def collect_last_seen(place: str, inputs: CertificateInput) -> Iterator[CollectedCertificate]:
    """Collect the date that `upkeep run` has noted. It may be outdated, so it is only a warning."""
    seen = inputs.state.read(SEEN_CERTIFICATES).get(place)
    if seen is None or not inputs.wanted.encrypted:
        return
    row = CollectedCertificate(place, seen.path, seen.purpose, "", None, seen.not_after)
    if is_ending(seen.not_before, seen.not_after, inputs.now, needs_person=True):
        what = end_text(seen.not_after, inputs.now)
        why = "This is the date that was last seen. The file can be neither read nor renewed now."
        remedy = once_reachable(place, inputs)
        row = replace(
            row, findings=(Finding.warning(CERTIFICATE_EXPIRY, place, what, why, remedy),)
        )
    yield replace(row, age="last seen")


def once_reachable(place: str, inputs: CertificateInput) -> Remedy:
    renewal = issue_again(inputs.issuer, "Then renew the certificate")
    renewal = Fix(renewal).by_hand  # `repair` cannot reach it either
    return Remedy(
        f"First make the {inputs.wanted.abilities.machine} of {place} reachable.", renewal
    )


def client_cas_on(looked: Hosts, wanted: ClusterSpec) -> tuple[bytes, ...]:
    """Join the files of CAs with which the members check their clients. Empty: none was read.

    A member whose file lacks a CA of the others has its own finding.
    """
    if wanted.adopted and not wanted.adopted.client_certificates:
        return ()
    contents = []
    for name, host in known_values(looked).items():
        if isinstance(host.original, Known):
            contents += [each.content for each in host.original.value if each.purpose is None][:1]
        else:
            path = wanted.certificate_paths(wanted.member(name)).client_ca
            contents.append(content_of(host.files, path))
    joined = b"".join(dict.fromkeys(each.value.pem for each in contents if isinstance(each, Known)))
    return (joined,) if joined else ()


def addresses_from(host: str, inputs: CertificateInput) -> ClientAddresses:
    """Return where the programs on this host reach the cluster. Empty stands for this machine."""
    wanted = inputs.wanted
    urls: list[str] = []
    local: list[str] = []
    for member in wanted.members:
        urls += (*member.advertise_client_urls, *member.listen_client_urls)
        is_here = not (host or wanted.abilities.has_separate_machines)
        if is_here or host in (member.host, *member.addresses):
            local += member.listen_client_urls
    return ClientAddresses.of(urls, local, (*wanted.tls.extra_names, *server_names(inputs.served)))


def collect_listed_consumer(
    consumer: ConsumerSpec,
    file: UsedCertificate | Unknown,
    client_cas: tuple[bytes, ...],
    inputs: CertificateInput,
) -> list[Collected]:
    """Collect its certificate. While its settings name another cluster, only the dates count."""
    if isinstance(file, Unknown):
        return [(consumer.title, file.why), *collect_last_seen(consumer.title, inputs)]
    remedy = issue_again(inputs.issuer, ailment=DRIFT) if inputs.wanted.issues_certificates else ""
    if not addresses_from(consumer.host, inputs).may_serve(file.endpoints):
        return list(collect_dates(consumer.title, file, remedy))
    trusting = DRIFT.fix("Give it the CA") if inputs.wanted.issues_certificates else ""
    return [
        *collect_used(consumer.title, (replace(file, authorities=client_cas),), remedy=remedy),
        *collect_trust(consumer.title, file, inputs.served, trusting),
    ]


async def collect_unlisted_consumers(
    looked: Hosts,
    hosts: ClusterHosts,
    client_cas: tuple[bytes, ...],
    inputs: CertificateInput,
) -> list[Collected]:
    """Collect those of programs that are found on the hosts of members, or on this machine."""
    wanted = inputs.wanted

    def listed_on(*places: str) -> list[str]:
        return [each.file for each in wanted.consumers if each.host in places]

    async def beside(member: MemberSpec, host: HostObservation) -> list[UsedCertificate]:
        listed = listed_on(member.host, *member.addresses)
        driver = driver_of(wanted, member.name, hosts)
        return await of_consumers_beside(member.name, host, driver, listed)

    reached = known_values(looked)
    found = await asyncio.gather(*(beside(wanted.member(name), reached[name]) for name in reached))
    places = dict(zip(reached, found, strict=True))
    places[THIS_MACHINE] = list(of_consumers_on(LocalMachine(), listed_on("")))
    remedy: Advice | Fix = ""
    if wanted.issues_certificates:
        remedy = DRIFT.fix("List its client under `consumers` in the cluster file, and renew it")
    collected: list[Collected] = []
    for place, files in places.items():
        addresses = addresses_from(wanted.member(place).host if place in reached else "", inputs)
        checked = (replace(file, authorities=client_cas) for file in files)
        collected += collect_consumers(place, checked, addresses, inputs.served, remedy)
    return collected


async def with_working_remedies(
    rows: Sequence[CertificateRow],
    looked: Hosts,
    connection: ClusterConnection,
    inputs: CertificateInput,
) -> list[CertificateRow]:
    """`pki renew` needs a quorum, and that all members use the files of etcdpilot."""
    wanted, instead = inputs.wanted, {}
    if any(isinstance(each, Known) and each.value.original != Absent() for _, each in looked):
        instead = {BAD_CERTIFICATE: DRIFT}
    vital = [row for row in rows if row.has_expired(inputs.now) and is_vital(row)]
    if wanted.tls.issuer.renews_on_hosts and any(row.has_expired(inputs.now) for row in rows):
        instead = {BAD_CERTIFICATE: LOCKED_OUT}
    elif vital and wanted.issues_certificates:
        is_of_authority = any(row.facts and row.facts.is_ca for row in vital)
        if is_of_authority:
            instead = dict.fromkeys((BAD_CERTIFICATE, DRIFT, LOCKED_OUT), EXPIRED_CA)
        elif not membership(wanted.roster, await ask(connection), inputs.recorded).quorum.holds:
            instead = dict.fromkeys((BAD_CERTIFICATE, DRIFT), LOCKED_OUT)

    def working(finding: Finding) -> Finding:
        mild = finding.facts.ailment
        if mild is None or mild not in instead or finding.rule != CERTIFICATE_EXPIRY:
            return finding
        real = instead[mild]
        wording = Remedy(finding.remedy).replacing(lambda _: real.command)
        return finding.with_fix(Fix(wording, ailment=real))

    return [replace(row, findings=tuple(map(working, row.findings))) for row in rows]


def with_new_signer(finding: Finding) -> Finding:
    """Add the step without which a rotation is refused, if the CA comes from `tls.signer`."""
    if finding.facts.ailment not in (AGING_CA, EXPIRED_CA):
        return finding
    first = "First get a new CA, and name it as tls.signer in the cluster file."
    return finding.reworded(Remedy(first, finding.remedy))


def is_vital(row: CertificateRow) -> bool:
    """Not the old CA of a rotation, and not the certificate of a client."""
    return row.used_by != BESIDE and any(map(is_blocking, row.findings))


def with_ages(rows: list[CertificateRow]) -> tuple[CertificateRow, ...]:
    """During a rotation, the hosts have an old and a new authority in the same file."""
    ages = {row.facts.subject_key_id: row.age for row in rows if row.facts and row.age}
    return tuple(
        replace(row, age=ages.get(row.facts.subject_key_id, "")) if row.facts else row
        for row in rows
    )


def collect_controller(inputs: CertificateInput) -> Iterator[CollectedCertificate]:
    rotation, signing, other = inputs.recorded.rotation, "", ""
    if rotation is not None:
        signing, other = ("new", "old") if rotation.phase.signs_new else ("old", "new")
    for kept in inputs.recorded.authorities:
        yield collect_authority(kept, "signs certificates", signing, inputs)
    for kept in inputs.recorded.beside:
        yield collect_authority(kept, BESIDE, other, inputs)
    if inputs.recorded.operator is not None and not inputs.wanted.tls.issuer.renews_on_hosts:
        yield collect_operator(inputs.recorded.operator, inputs)
    if inputs.recorded.clients:
        from etcdpilot.observing.certificates.issued_clients import collect_clients

        yield from collect_clients(inputs)


def collect_authority(
    kept: AuthorityKept, used_by: str, age: str, inputs: CertificateInput
) -> CollectedCertificate:
    path = f"authorities/{kept.name}.crt"
    use = CertificateContext(f"{CONTROLLER} {kept.name}", inputs.issuer)
    authority = CollectedCertificate(CONTROLLER, path, kept.name, used_by, kept.facts, use=use)
    return replace(authority, key_matches=True, trusted=True, age=age)


def collect_operator(facts: CertificateFacts, inputs: CertificateInput) -> CollectedCertificate:
    pair, issuer = inputs.state.operator(), inputs.wanted.tls.issuer
    given = None if issuer.issues_here else inputs.state.read(CLIENT_CA)
    trusted = given or inputs.trusted(client_authority(inputs.wanted))
    way_up = chain_or_nothing(pair.certificate.encode(), trusted) if pair else ()
    own = CollectedCertificate.at(
        CONTROLLER, "client.crt", "etcdpilot itself", facts, inputs.issuer, Purpose.CLIENT
    )
    own = own.knowing(chain=way_up, needs_person=issuer.needs_person)
    return replace(own, purpose="operator", key_matches=operator_key_matches(inputs))


def operator_key_matches(inputs: CertificateInput) -> bool:
    pair = inputs.state.operator()
    try:
        return pair is not None and key_matches(pair.key.encode(), pair.certificate.encode())
    except SpecError:
        return False
