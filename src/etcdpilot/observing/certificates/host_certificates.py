"""Checks certificates in files of the hosts. Keys are not read, only their digests."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime

from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import host_part
from etcdpilot.model.advice import Advice, Command
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.reports.certificate_rows import LIFETIME, CertificateRow
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster import ClusterSpec, MemberSpec
from etcdpilot.model.spec.files import (
    AuthorityBundle,
    FileObservation,
    FileSpec,
    InstalledFile,
    LeafCertificate,
    LeafKey,
    ProvidedFile,
)
from etcdpilot.model.state.observation import HostObservation
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.observing.certificates.given_certificates import digests_of, read
from etcdpilot.observing.certificates.used_certificates import Seen, used_rows, with_remedy
from etcdpilot.pki.remedies import APPLY, RESCUE, IssuedBy, issue_again
from etcdpilot.rendering.certificate_files import (
    certificate_files,
    client_authority,
    peer_authority,
)
from etcdpilot.state.directory import StateFolder

NOT_SHOWN, SAME_SUBJECT = "TLS-011", "TLS-014"


@dataclass(frozen=True, slots=True)
class CertificateInput:
    wanted: ClusterSpec
    state: StateFolder
    recorded: RecordedState
    now: datetime
    shown: dict[tuple[str, str], str]  # member and purpose: fingerprint of what its listener shows

    @property
    def issuer(self) -> IssuedBy:
        if (given := self.wanted.tls.issuer.provided_files) and given.imported:
            return IssuedBy.REQUEST
        if self.wanted.tls.issuer.renews_on_hosts:
            return IssuedBy.KUBEADM
        return IssuedBy.of(self.wanted.tls.issuer.issues_here)

    def trusted(self, name: str) -> bytes:
        return "".join(each.certificate for each in self.recorded.trusted(name)).encode()


def is_key(file: FileSpec) -> bool:
    return isinstance(file.content, LeafKey) or (
        isinstance(file.content, ProvidedFile | InstalledFile) and file.content.is_key
    )


def host_rows(
    member: MemberSpec, host: HostObservation, inputs: CertificateInput
) -> Iterator[Seen]:
    """An adopted member gets the files of etcdpilot together with its marker."""
    wanted = inputs.wanted
    if isinstance(host.original, Known):
        yield from original_rows(member, host.original.value, inputs)
    elif isinstance(host.original, Unknown):
        yield member.name, host.original.why
    gets_them_later = wanted.adopted is not None and isinstance(host.marker, Absent)
    if not (gets_them_later and wanted.tls.issuer.installs_files):
        yield from file_rows(member, {file.path: file for file in host.files}, inputs)


def original_rows(
    member: MemberSpec, files: tuple[UsedCertificate, ...], inputs: CertificateInput
) -> Iterator[Seen]:
    """etcdpilot never writes these files: other programs may use them, too."""
    issuer = IssuedBy.OTHER if member.is_static_pod else inputs.issuer
    rules = (LIFETIME, SAME_SUBJECT)
    for row in used_rows(member.name, files, inputs.now, issuer=issuer, rules=rules):
        if isinstance(row, CertificateRow) and row.facts:
            shown = inputs.shown.get((member.name, row.purpose))
            is_shown = True if shown == row.facts.fingerprint else None
            row = replace(row, shown=is_shown, findings=tuple(map(for_etcdpilot, row.findings)))
        yield with_remedy(row, replacing_originals(member, files, inputs))


def for_etcdpilot(finding: Finding) -> Finding:
    """Its own checks of members reject a certificate that looks self-signed."""
    is_rejected = finding.rule == SAME_SUBJECT and finding.severity is Severity.WARNING
    return replace(finding, severity=Severity.ERROR) if is_rejected else finding


def replacing_originals(
    member: MemberSpec, files: tuple[UsedCertificate, ...], inputs: CertificateInput
) -> Advice:
    """A member that restarts alone could not connect to peers whose certificates have expired."""
    if member.is_static_pod:
        servers = (file.path for file in files if file.purpose is Purpose.SERVER)
        if directory := kubeadm.directory_of(next(servers, "")):
            introduction = f"Run this as root on {member.host}. No restart is needed:"
            return kubeadm.renewal(introduction, directory)
        return issue_again(IssuedBy.OTHER)
    if not inputs.wanted.tls.issuer.issues_here:
        return "Install the certificates of the cluster file: " + APPLY
    if any(file.purpose and file.has_expired(inputs.now) for file in files):
        return "Restart the members with new certificates: " + RESCUE
    return (
        "The member still uses the certificates with which it was adopted. A rolling restart replaces them: "
        + Command("restart")
    )


def file_rows(
    member: MemberSpec, observed: dict[str, FileObservation], inputs: CertificateInput
) -> Iterator[CertificateRow]:
    for file in certificate_files(inputs.wanted, member):
        there = observed.get(file.path)
        match file.content:
            case LeafCertificate(spec):
                yield leaf_row(member, file.path, spec.purpose, there, observed, inputs)
            case AuthorityBundle(authorities):
                yield from bundle_rows(member.name, file.path, authorities, there, inputs)
            case ProvidedFile(_, role, _) | InstalledFile(role) if not is_key(file):
                yield given_row(member, file.path, role, there, observed, inputs)
            case _:
                continue


def leaf_row(
    member: MemberSpec,
    path: str,
    purpose: Purpose,
    there: FileObservation | None,
    observed: dict[str, FileObservation],
    inputs: CertificateInput,
) -> CertificateRow:
    facts = facts_of(there)
    row = CertificateRow(member.name, path, purpose.value, user_of(member, purpose), facts)
    if there is None or facts is None:
        return replace(row, findings=(missing(member.name, path, there is not None),))
    key = observed.get(key_path(member, path, inputs.wanted))
    matches = key_match(facts, key, inputs.recorded)
    anchor = (
        peer_authority(inputs.wanted)
        if purpose is Purpose.PEER
        else client_authority(inputs.wanted)
    )
    way_up = chain_of(there.text, inputs.trusted(anchor))
    shown = inputs.shown.get((member.name, purpose.value))
    row = replace(
        row,
        key_matches=matches,
        trusted=bool(way_up),
        shown=None if shown is None else shown == facts.fingerprint,
    )
    return replace(
        row, findings=(*judged(row, member, way_up, key, purpose, inputs), *not_shown(row))
    )


def judged(
    row: CertificateRow,
    member: MemberSpec,
    way_up: tuple[CertificateFacts, ...],
    key: FileObservation | None,
    purpose: Purpose,
    inputs: CertificateInput,
) -> tuple[Finding, ...]:
    from etcdpilot.pki.checks import CertificateContext, check_certificate

    assert row.facts is not None
    urls = member.advertise_peer_urls if purpose is Purpose.PEER else member.advertise_client_urls
    public_key = None
    if row.key_matches is not None:
        public_key = row.facts.public_key if row.key_matches else "another"
    use = CertificateContext(
        where=f"{row.place} {row.path}",
        issuer=inputs.issuer,
        purpose=purpose,
        addresses=() if purpose is Purpose.CLIENT else tuple(dict.fromkeys(map(host_part, urls))),
        chain=way_up,
        key=public_key,
        key_mode=key.mode if key else None,
    )
    return check_certificate(row.facts, use, inputs.now)


def not_shown(row: CertificateRow) -> Iterator[Finding]:
    if row.shown is False:
        yield Finding(
            NOT_SHOWN,
            Severity.WARNING,
            f"{row.place} {row.path}",
            "is not the certificate that the member shows",
            "etcd reads the file for every handshake, so it was started with another file.",
            "Restart the member: " + Command("restart"),
        )


def missing(place: str, path: str, damaged: bool) -> Finding:
    what = "is not a certificate" if damaged else "is missing"
    return Finding(
        "TLS-009", Severity.ERROR, f"{place} {path}", what, "", "Write it: " + Command("apply")
    )


def bundle_rows(
    place: str,
    path: str,
    authorities: tuple[str, ...],
    there: FileObservation | None,
    inputs: CertificateInput,
) -> Iterator[CertificateRow]:
    """The authorities that the member trusts, and those that are missing in its file."""
    from etcdpilot.pki.checks import check_authority

    used_by = "trusted by this member"
    inside = all_facts(there)
    wanted = {
        kept.facts.fingerprint: kept
        for name in authorities
        for kept in inputs.recorded.trusted(name)
    }
    for facts in inside:
        known = facts.fingerprint in wanted
        findings = (
            check_authority(facts, f"{place} {path}", inputs.issuer, inputs.now)
            if known
            else (unknown_authority(place, path, facts),)
        )
        purpose = wanted[facts.fingerprint].name if known else "authority"
        yield CertificateRow(place, path, purpose, used_by, facts, trusted=known, findings=findings)
    for fingerprint, kept in wanted.items():
        if fingerprint not in {facts.fingerprint for facts in inside}:
            finding = Finding(
                "TLS-010",
                Severity.ERROR,
                f"{place} {path}",
                f"does not contain {kept.name}",
                "After its next restart, the member rejects certificates of this CA.",
                "Write it: " + Command("apply"),
            )
            yield CertificateRow(place, path, kept.name, used_by, None, findings=(finding,))


def unknown_authority(place: str, path: str, facts: CertificateFacts) -> Finding:
    return Finding(
        "TLS-010",
        Severity.WARNING,
        f"{place} {path}",
        f"contains a CA that does not belong to this cluster: {facts.common_name}",
        "The member accepts every certificate that this CA signs.",
        "Remove this CA from the file: " + Command("apply"),
    )


def given_row(
    member: MemberSpec,
    path: str,
    role: str,
    there: FileObservation | None,
    observed: dict[str, FileObservation],
    inputs: CertificateInput,
) -> CertificateRow:
    """A certificate that etcdpilot did not issue, checked with the authorities in the same
    folder."""
    from etcdpilot.pki.checks import check_authority

    facts, purpose = facts_of(there), role.partition("_")[0]
    row = CertificateRow(member.name, path, purpose, "given", facts)
    if facts is None or there is None:
        return replace(row, findings=(missing(member.name, path, there is not None),))
    if facts.is_ca:
        where = f"{member.name} {path}"
        return replace(row, findings=check_authority(facts, where, inputs.issuer, inputs.now))
    used_for, files = purpose_of_role(role), inputs.wanted.certificate_paths(member)
    anchors = observed.get(files.peer_ca if used_for is Purpose.PEER else files.client_ca)
    way_up = chain_of(there.text, anchors.text.encode() if anchors else b"")
    key = observed.get(given_key_path(member, role, inputs.wanted))
    shown = inputs.shown.get((member.name, used_for.value))
    row = replace(
        row,
        key_matches=given_key_matches(member, role, key, there, inputs),
        trusted=bool(way_up),
        shown=None if shown is None else shown == facts.fingerprint,
    )
    return replace(
        row, findings=(*judged(row, member, way_up, key, used_for, inputs), *not_shown(row))
    )


def purpose_of_role(role: str) -> Purpose:
    return {"server_cert": Purpose.SERVER, "peer_cert": Purpose.PEER}.get(role, Purpose.CLIENT)


def given_key_path(member: MemberSpec, role: str, wanted: ClusterSpec) -> str:
    for file in certificate_files(wanted, member):
        content = file.content
        if isinstance(content, ProvidedFile | InstalledFile) and content.role == role.replace(
            "_cert", "_key"
        ):
            return file.path
    return ""


def given_key_matches(
    member: MemberSpec,
    role: str,
    key: FileObservation | None,
    there: FileObservation,
    inputs: CertificateInput,
) -> bool | None:
    """Certificate and key were checked together when they were given, so both files on the host
    must equal those. None if the files on this machine have changed since."""
    given = inputs.wanted.tls.issuer.provided_files
    if key is None:
        return False
    if given is None:
        return None  # its key stays on the host
    files = [
        ProvidedFile(given.of(each, member.name), each)
        for each in (role, role.replace("_cert", "_key"))
    ]
    observed = digests_of({file.path: read(inputs.state.root / file.path) for file in files})
    if not observed.is_installed(files[0], there):
        return None
    return observed.is_installed(files[1], key)


def key_path(member: MemberSpec, path: str, wanted: ClusterSpec) -> str:
    for file in certificate_files(wanted, member):
        if isinstance(file.content, LeafKey) and file.content.certificate_path == path:
            return file.path
    return ""


def key_match(
    facts: CertificateFacts, key: FileObservation | None, recorded: RecordedState
) -> bool | None:
    """By the digest that was recorded when the key was made, because keys are not read from
    hosts."""
    noted = dict(recorded.key_hashes).get(facts.fingerprint)
    if key is None:
        return False
    return None if noted is None else noted == key.sha256


def user_of(member: MemberSpec, purpose: Purpose) -> str:
    match purpose:
        case Purpose.SERVER:
            return ", ".join(member.listen_client_urls)
        case Purpose.PEER:
            return ", ".join(member.listen_peer_urls)
        case _:
            return "clients on this host"


def facts_of(there: FileObservation | None) -> CertificateFacts | None:
    return next(iter(all_facts(there)), None)


def all_facts(there: FileObservation | None) -> tuple[CertificateFacts, ...]:
    from etcdpilot.pki.certificate_parser import read_certificates

    if there is None:
        return ()
    try:
        return read_certificates(there.text.encode())
    except SpecError:
        return ()


def chain_of(text: str, trusted: bytes) -> tuple[CertificateFacts, ...]:
    from etcdpilot.pki.certificate_parser import chain

    try:
        return chain(text.encode(), trusted)
    except SpecError:
        return ()
