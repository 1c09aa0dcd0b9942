"""Collects the certificates in files of the hosts. Keys are not read, only their digests."""

from collections.abc import Iterator
from copy import replace
from datetime import datetime

from msgspec import Struct

from etcdpilot.model.addresses import host_part
from etcdpilot.model.advice import Advice
from etcdpilot.model.code_names import SAME_SUBJECT_AS_CA
from etcdpilot.model.errors import SpecError
from etcdpilot.model.facts import DRIFT, LOCKED_OUT, ORIGINAL_FILES, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.host_files import (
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
from etcdpilot.observing.certificates.foreign_certificate_files import OF_FILES, collect_used
from etcdpilot.observing.certificates.port_certificates import Served, collect_port
from etcdpilot.observing.certificates.verdicts import Collected, CollectedCertificate
from etcdpilot.pki.certificate_parser import chain_or_nothing, read_certificates
from etcdpilot.pki.remedies import IssuedBy, issue_again
from etcdpilot.rendering.certificate_files import (
    certificate_files,
    client_authority,
    peer_authority,
)
from etcdpilot.state.directory import StateFolder

PURPOSES = {"server_cert": Purpose.SERVER, "peer_cert": Purpose.PEER}


class CertificateInput(Struct, frozen=True):
    wanted: ClusterSpec
    state: StateFolder
    recorded: RecordedState
    now: datetime
    served: Served

    @property
    def issuer(self) -> IssuedBy:
        if (given := self.wanted.tls.issuer.provided_files) and given.imported:
            return IssuedBy.REQUEST
        if self.wanted.tls.issuer.renews_on_hosts:
            return IssuedBy.KUBEADM
        return IssuedBy.of(self.wanted.tls.issuer.issues_here)

    def trusted(self, name: str) -> bytes:
        return "".join(each.certificate for each in self.recorded.trusted(name)).encode()

    def served_by(self, member: str) -> Served:
        return [each for each in self.served if each.port.member == member]


def is_key(file: FileSpec) -> bool:
    return isinstance(file.content, LeafKey) or (
        isinstance(file.content, ProvidedFile | InstalledFile) and file.content.is_key
    )


def collect_host(
    member: MemberSpec, host: HostObservation, inputs: CertificateInput
) -> Iterator[Collected]:
    """Collect what a member uses. An adopted or a planned one gets our files with its marker."""
    wanted = inputs.wanted
    if isinstance(host.original, Known):
        yield from collect_originals(member, host.original.value, inputs)
    elif isinstance(host.original, Unknown):
        yield member.name, host.original.why
        yield from (collect_port(each, inputs.issuer) for each in inputs.served_by(member.name))
    is_planned = inputs.recorded.formed and member.name not in dict(inputs.recorded.member_ids)
    is_unmarked = isinstance(host.marker, Absent)
    gets_them_later = is_unmarked and (wanted.adopted is not None or (is_planned and not host.runs))
    if not (gets_them_later and wanted.tls.issuer.installs_files):
        yield from collect_files(member, host, inputs)


def collect_originals(
    member: MemberSpec, files: tuple[UsedCertificate, ...], inputs: CertificateInput
) -> Iterator[Collected]:
    """Collect the files with which it was adopted. They stay, because others may use them too."""
    issuer = IssuedBy.OTHER if member.is_static_pod else inputs.issuer
    rules, shown = (*OF_FILES, SAME_SUBJECT_AS_CA), [x.leaf for x in inputs.served_by(member.name)]
    remedy = replacing_originals(member, files, inputs)
    rows = collect_used(member.name, files, issuer=issuer, rules=rules, shown=shown, remedy=remedy)
    return (x if isinstance(x, tuple) else replace(x, amend=for_etcdpilot) for x in rows)


def for_etcdpilot(finding: Finding) -> Finding:
    """Its own checks of members reject a certificate that looks self-signed."""
    is_rejected = finding.rule == SAME_SUBJECT_AS_CA and finding.severity is Severity.WARNING
    return replace(finding, severity=Severity.ERROR) if is_rejected else finding


def replacing_originals(
    member: MemberSpec, files: tuple[UsedCertificate, ...], inputs: CertificateInput
) -> Advice | Fix:
    """A member that restarts alone could not connect to peers whose certificates have expired."""
    if member.is_static_pod:
        servers = (file.path for file in files if file.purpose is Purpose.SERVER)
        if directory := kubeadm.directory_of(next(servers, "")):
            introduction = f"Run this as root on {member.host}. No restart is needed:"
            return kubeadm.renewal(introduction, directory)
        return issue_again(IssuedBy.OTHER)
    if not inputs.wanted.tls.issuer.issues_here:
        return DRIFT.fix("Install the certificates of the cluster file")
    if any(file.purpose and file.has_expired(inputs.now) for file in files):
        return LOCKED_OUT.fix("Restart the members with new certificates")
    return ORIGINAL_FILES.fix(
        "The member still uses the certificates with which it was adopted. A rolling restart replaces them"
    )


def collect_files(
    member: MemberSpec, host: HostObservation, inputs: CertificateInput
) -> Iterator[CollectedCertificate]:
    for file in certificate_files(inputs.wanted, member):
        match file.content:
            case LeafCertificate(is_optional=True) if host.file(file.path) is None:
                continue
            case LeafCertificate(spec):
                yield collect_file(member, host, file.path, spec.purpose, inputs)
            case AuthorityBundle(authorities):
                there = host.file(file.path)
                yield from collect_bundle(member.name, file.path, authorities, there, inputs)
            case ProvidedFile(_, role, _) | InstalledFile(role) if not is_key(file):
                purpose = PURPOSES.get(role, Purpose.CLIENT)
                yield collect_file(member, host, file.path, purpose, inputs, role)
            case _:
                continue


def collect_file(
    member: MemberSpec,
    host: HostObservation,
    path: str,
    purpose: Purpose,
    inputs: CertificateInput,
    given_role: str = "",
) -> CollectedCertificate:
    """Collect the first certificate of a file. It has a `given_role` unless etcdpilot issued it."""
    there = host.file(path)
    facts = next(iter(all_facts(there)), None)
    used_by = "given" if given_role else user_of(member, purpose)
    certificate = CollectedCertificate.at(member.name, path, used_by, facts, inputs.issuer)
    certificate = replace(certificate, purpose=given_role.partition("_")[0] or purpose.value)
    if there is None or facts is None:
        return replace(certificate, findings=(missing(member.name, path, there is not None),))
    if given_role and facts.is_ca:
        return certificate

    is_peer = purpose is Purpose.PEER
    key = host.file(key_path(member, path, given_role, inputs.wanted))
    paths = inputs.wanted.certificate_paths(member)
    bundle = host.file(paths.peer_ca if is_peer else paths.client_ca)
    trusted = bundle.text.encode() if bundle else b""
    if given_role:
        matches = given_key_matches(member, given_role, key, there, inputs)
    else:
        authority = peer_authority(inputs.wanted) if is_peer else client_authority(inputs.wanted)
        trusted = inputs.trusted(authority) or trusted  # a lost state has no CA to compare with
        matches = key_match(facts, key, inputs.recorded)
    urls = member.advertise_peer_urls if is_peer else member.advertise_client_urls
    way_up = chain_or_nothing(there.text.encode(), trusted)
    certificate = certificate.knowing(
        purpose=purpose,
        addresses=() if purpose is Purpose.CLIENT else tuple(dict.fromkeys(map(host_part, urls))),
        chain=way_up,
        key="another" if matches is False else None,
        needs_person=inputs.wanted.tls.issuer.needs_person,
        key_mode=key.mode if key else None,
        key_is_installed=not inputs.wanted.tls.issuer.installs_files,
    )
    shown = [x.leaf for x in inputs.served_by(member.name) if x.port.purpose is purpose]
    certificate = replace(certificate, key_matches=matches, shown=facts in shown if shown else None)
    directory = path.removesuffix(f"/{kubeadm.API_SERVER}")
    if directory == path:
        return certificate
    certificate = replace(certificate, consumer="kube-apiserver")
    if way_up:
        return certificate
    renewal = kubeadm.renewal(
        f"Run this as root on {member.host}:", directory, [kubeadm.API_SERVER]
    )
    return replace(certificate, amend=lambda finding: finding.instead(renewal), is_vital=False)


def key_path(member: MemberSpec, path: str, given_role: str, wanted: ClusterSpec) -> str:
    key_role = given_role.replace("_cert", "_key")
    for file in certificate_files(wanted, member):
        content = file.content
        if isinstance(content, LeafKey) and content.certificate_path == path:
            return file.path
        if isinstance(content, ProvidedFile | InstalledFile) and content.role == key_role:
            return file.path
    return ""


def missing(place: str, path: str, damaged: bool) -> Finding:
    what = "is not a certificate" if damaged else "is missing"
    return Finding.error("TLS-009", f"{place} {path}", what, "", DRIFT.fix("Write it"))


def collect_bundle(
    place: str,
    path: str,
    authorities: tuple[str, ...],
    there: FileObservation | None,
    inputs: CertificateInput,
) -> Iterator[CollectedCertificate]:
    """Collect the CAs that the member trusts, and those that are missing in its file."""
    used_by = "trusted by this member"
    inside = all_facts(there)
    wanted = {
        kept.facts.fingerprint: kept
        for name in authorities
        for kept in inputs.recorded.trusted(name)
    }
    for facts in inside:
        row = CollectedCertificate.at(place, path, used_by, facts, inputs.issuer)
        if kept := wanted.get(facts.fingerprint):
            row = replace(row, purpose=kept.name, trusted=True)
        elif inputs.recorded.authorities:  # a lost state cannot call any CA foreign
            foreign = unknown_authority(place, path, facts)
            row = replace(row, use=None, trusted=False, findings=(foreign,))
        yield row
    for fingerprint, kept in wanted.items():
        if fingerprint not in {facts.fingerprint for facts in inside}:
            finding = Finding.error(
                "TLS-010",
                f"{place} {path}",
                f"does not contain {kept.name}",
                "After its next restart, the member rejects certificates of this CA.",
                DRIFT.fix("Write it"),
            )
            yield CollectedCertificate(place, path, kept.name, used_by, None, findings=(finding,))


def unknown_authority(place: str, path: str, facts: CertificateFacts) -> Finding:
    return Finding.warning(
        "TLS-010",
        f"{place} {path}",
        f"contains a CA that does not belong to this cluster: {facts.common_name}",
        "The member accepts every certificate that this CA signs.",
        DRIFT.fix("Remove this CA from the file"),
    )


def given_key_matches(
    member: MemberSpec,
    role: str,
    key: FileObservation | None,
    there: FileObservation,
    inputs: CertificateInput,
) -> bool | None:
    """Certificate and key were checked together when they were given, so both files on the host
    must equal those. None if the files on this machine have changed since."""
    from etcdpilot.observing.certificates.given_certificates import digests_of, read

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


def all_facts(there: FileObservation | None) -> tuple[CertificateFacts, ...]:
    try:
        return read_certificates(there.text.encode()) if there else ()
    except SpecError:
        return ()
