"""Finds all certificates of a cluster: on this machine, on the hosts, and those that members
show."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.hosts.cluster_hosts import ClusterHosts
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow
from etcdpilot.model.reports.handshakes import Handshake
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.state.recorded_state import AuthorityKept, IssuedClient, RecordedState
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.observing.handshake import HandshakeTarget, shake_hands
from etcdpilot.observing.host_certificates import (
    CertificateInput,
    chain_of,
    host_rows,
    look_at_hosts,
)
from etcdpilot.pki.remedies import issue_again
from etcdpilot.rendering.certificate_files import client_authority
from etcdpilot.state.clients import issued_clients
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import CLIENT_CA

CONTROLLER = "controller"


async def look_at_certificates(
    wanted: ClusterSpec,
    state: StateFolder,
    hosts: ClusterHosts,
    connection: ClusterConnection,
    recorded: RecordedState,
    now: datetime,
) -> CertificateReport:
    looked, shown = await asyncio.gather(
        look_at_hosts(wanted, hosts),
        look_at_listeners(wanted, connection, anchors(state, recorded)),
    )
    inputs = CertificateInput(wanted, state, recorded, now, shown)
    rows = [*controller_rows(inputs)]
    for member in wanted.members:
        files = looked[member.name]
        if isinstance(files, Known):
            rows += host_rows(member, {file.path: file for file in files.value}, inputs)
    unseen = tuple(
        (name, files.why) for name, files in looked.items() if isinstance(files, Unknown)
    )
    return CertificateReport(wanted.name, now, with_ages(rows), recorded.rotation, unseen)


def with_ages(rows: list[CertificateRow]) -> tuple[CertificateRow, ...]:
    """During a rotation, the hosts have an old and a new authority in the same file."""
    ages = {row.facts.subject_key_id: row.age for row in rows if row.facts and row.age}
    return tuple(
        replace(row, age=ages.get(row.facts.subject_key_id, "")) if row.facts else row
        for row in rows
    )


def anchors(state: StateFolder, recorded: RecordedState) -> bytes:
    """The authorities that may have signed the certificates of the members; empty if none is
    known."""
    texts = [each.certificate for each in (*recorded.authorities, *recorded.beside)]
    given = "" if texts else (state.read(CLIENT_CA) or b"").decode()
    return "".join((*texts, given)).encode()


def controller_rows(inputs: CertificateInput) -> Iterator[CertificateRow]:
    rotation, signing, other = inputs.recorded.rotation, "", ""
    if rotation is not None:
        signing, other = ("new", "old") if rotation.phase.signs_new else ("old", "new")
    for kept in inputs.recorded.authorities:
        yield replace(authority_row(kept, "signs certificates", inputs), age=signing)
    for kept in inputs.recorded.beside:
        row = authority_row(kept, "also trusted during the rotation", inputs)
        yield replace(row, age=other)
    if inputs.recorded.operator is not None:
        yield operator_row(inputs.recorded.operator, inputs)
    for client in issued_clients(inputs.state):
        yield client_row(client, inputs)


def authority_row(kept: AuthorityKept, used_by: str, inputs: CertificateInput) -> CertificateRow:
    from etcdpilot.pki.checks import check_authority

    path = f"authorities/{kept.name}.crt"
    findings = check_authority(kept.facts, f"{CONTROLLER} {kept.name}", inputs.issuer, inputs.now)
    return CertificateRow(
        CONTROLLER,
        path,
        kept.name,
        used_by,
        kept.facts,
        key_matches=True,
        trusted=True,
        findings=findings,
    )


def operator_row(facts: CertificateFacts, inputs: CertificateInput) -> CertificateRow:
    from etcdpilot.pki.checks import CertificateContext, check_certificate

    pair = inputs.state.operator()
    given = None if inputs.wanted.tls.issuer.issues_here else inputs.state.read(CLIENT_CA)
    trusted = given or inputs.trusted(client_authority(inputs.wanted))
    way_up = chain_of(pair.certificate, trusted) if pair else ()
    use = CertificateContext(
        f"{CONTROLLER} client.crt", inputs.issuer, Purpose.CLIENT, chain=way_up
    )
    findings = check_certificate(facts, use, inputs.now)
    row = CertificateRow(CONTROLLER, "client.crt", "operator", "etcdpilot itself", facts)
    return replace(
        row, key_matches=operator_key_matches(inputs), trusted=bool(way_up), findings=findings
    )


def operator_key_matches(inputs: CertificateInput) -> bool:
    from etcdpilot.pki.reading import key_matches

    pair = inputs.state.operator()
    try:
        return pair is not None and key_matches(pair.key.encode(), pair.certificate.encode())
    except SpecError:
        return False


def client_row(client: IssuedClient, inputs: CertificateInput) -> CertificateRow:
    """A certificate that etcdpilot issued, and that was copied to a client."""
    signers = {
        kept.facts.subject_key_id: kept
        for kept in inputs.recorded.trusted(client_authority(inputs.wanted))
    }
    signer = signers.get(client.authority_key_id)
    findings = tuple(client_findings(client, signer, inputs))
    path = f"{client.directory}/{client.name}.crt"
    row = CertificateRow("issued", path, f"client {client.common_name}", "a client", None)
    ends = datetime.fromisoformat(client.not_after)
    return replace(row, ends=ends, trusted=bool(signer), findings=findings)


def client_findings(
    client: IssuedClient, signer: AuthorityKept | None, inputs: CertificateInput
) -> Iterator[Finding]:
    where = f"client {client.name}"
    remedy = issue_again(inputs.issuer, command=client.renewal)
    ends = datetime.fromisoformat(client.not_after)
    left = (ends - inputs.now).days
    rotation = inputs.recorded.rotation
    if signer is None:
        what = "was signed by an authority that members no longer trust"
        yield Finding(
            "TLS-010",
            Severity.WARNING,
            where,
            what,
            "Members reject it.",
            remedy,
        )
    elif (
        rotation
        and rotation.phase is RotationPhase.ISSUING
        and signer not in inputs.recorded.authorities
    ):
        what, why = (
            "was signed by the old authority",
            "Members will reject it after the next phase of the rotation.",
        )
        yield Finding("TLS-010", Severity.WARNING, where, what, why, remedy)
    elif left < 30:
        what = (
            f"expired on {ends:%Y-%m-%d}"
            if left < 0
            else f"expires in {left} days, on {ends:%Y-%m-%d}"
        )
        yield Finding("TLS-001", Severity.WARNING, where, what, "", remedy)


async def look_at_listeners(
    wanted: ClusterSpec, connection: ClusterConnection, trusted: bytes
) -> dict[tuple[str, str], str]:
    """The fingerprint that each listener shows to a client without a certificate. Listeners that
    cannot be reached are left out."""
    from etcdpilot.pki.reading import read_certificate

    if not wanted.encrypted or not trusted:
        return {}
    targets: dict[tuple[str, str], HandshakeTarget] = {}
    for member in wanted.members:
        endpoint = connection.endpoints[member.name]
        name = endpoint.name or endpoint.host
        targets[member.name, Purpose.SERVER.value] = HandshakeTarget(
            f"https://{endpoint.address}", trusted, server_name=name
        )
        targets[member.name, Purpose.PEER.value] = HandshakeTarget(
            member.advertise_peer_urls[0], trusted
        )
    met: list[Handshake] = list(
        await asyncio.gather(*(shake_hands(each) for each in targets.values()))
    )
    return {
        place: read_certificate(answer.chain[0]).fingerprint
        for place, answer in zip(targets, met, strict=True)
        if answer.chain
    }
