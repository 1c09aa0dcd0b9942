"""Creates certificate requests for another authority to sign, and imports the certificates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from copy import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from cryptography import x509
from msgspec import Struct

from etcdpilot.model.advice import Command, Placeholder, Remedy
from etcdpilot.model.code_names import UNTRUSTED_CERTIFICATE
from etcdpilot.model.errors import SpecError
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.spec.certificates import CertificateSpec, Purpose, split_hosts
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.issuers import OPERATOR_PAIR, GivenFiles
from etcdpilot.observing.certificates.given_certificates import (
    PairUse,
    Texts,
    authority_findings,
    look_at_pair,
    uses,
)
from etcdpilot.pki.authority import make_request
from etcdpilot.pki.certificate_parser import (
    climb,
    facts,
    load_certificates,
    pem,
    read_certificate,
    request_facts,
)
from etcdpilot.pki.private_keys import load_key, public_key_digest
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, lifetime
from etcdpilot.rendering.certificate_files import LOOPBACK, wanted_requests
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.lock import locked
from etcdpilot.state.request_records import RequestFolder
from etcdpilot.workflows.context import cluster_context
from etcdpilot.workflows.context.machines import former_machines

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster

WAS_MISSING = "it was missing"

Addresses = Mapping[str, tuple[str, ...]]  # by the name of the member


class SigningRequest(Struct, frozen=True):
    """A request in the state directory. `why`: the reason if it is new, or empty."""

    name: str
    path: Path
    spec: CertificateSpec
    why: str


def require_requested(wanted: ClusterSpec) -> GivenFiles:
    """The paths for imported certificates. SpecError unless the cluster file contains
    `certificates: requested`."""
    given = wanted.tls.issuer.provided_files if wanted.encrypted else None
    if given is None or not given.imported:
        raise SpecError(
            f"etcdpilot does not create certificate requests for {wanted.name}.",
            why="The tls section of the cluster file does not contain `certificates: requested`.",
            remedy="If an outside CA signs the certificates, add it:\n    tls: {certificates: requested}",
        )
    return given


def make_requests(
    wanted: ClusterSpec,
    state: LockedState,
    owners: tuple[str, ...],
    addresses: Addresses,
    now: datetime,
) -> tuple[SigningRequest, ...]:
    """All open requests. Creates those for certificates that are missing, expire soon, or do not
    match the cluster file.

    With `owners` (members, or `operator`) or `addresses`, only their requests, with new keys.
    """
    require_requested(wanted)
    folder = RequestFolder(state)
    if not owners and not addresses:
        return tuple(open_requests(wanted, folder, now))
    if OPERATOR_PAIR in addresses:
        raise SpecError(
            f"The certificate of {OPERATOR_PAIR} is a client certificate, which has no addresses.",
            remedy=Remedy("Request it by its name:", Command("pki request {}", OPERATOR_PAIR)),
        )
    # A member that the cluster file no longer has may be needed for the quorum of its own removal.
    gone, _ = former_machines(wanted, state)
    leaving = (replace(wanted, members=(each,)) for each in gone if each.name in owners)
    of_leaving = (x for each in leaving for x in wanted_requests(each) if x[0] != OPERATOR_PAIR)
    all_of_them = (*wanted_requests(with_addresses(wanted, addresses)), *of_leaving)
    known = dict.fromkeys(owner for owner, _, _ in all_of_them)
    if unknown := sorted(set(owners) - set(known)):
        raise SpecError(
            f"{', '.join(unknown)} is not a member.",
            remedy=Remedy(
                f"Use one of {', '.join(known)}. For a member that you will add, name its host:",
                Command("pki request --new-address {}", Placeholder("NAME=HOST")),
            ),
        )
    return tuple(
        make(name, spec, folder, "you asked for a new one")
        for owner, name, spec in all_of_them
        if owner in owners or owner in addresses
    )


def open_requests(
    wanted: ClusterSpec, folder: RequestFolder, now: datetime
) -> Iterator[SigningRequest]:
    """A waiting request keeps the addresses that are not in the cluster file."""
    future = with_addresses(wanted, future_addresses(wanted, folder, folder.waiting()))
    present = {name: spec for _, name, spec in wanted_requests(wanted)}
    for _, name, future_spec in wanted_requests(future):
        spec, waiting = present.get(name, future_spec), folder.request(name)
        if waiting is not None:
            hosts = request_facts(waiting[0]).hosts
            if name not in present or set(hosts) > set(spec.hosts):
                dns_names, ip_addresses = split_hosts(hosts)
                spec = replace(spec, dns_names=dns_names, ip_addresses=ip_addresses)
            yield make(name, spec, folder, "")
        elif name in present and (why := why_needed(folder.pair(name), spec, now)):
            yield make(name, spec, folder, why)


def make(name: str, spec: CertificateSpec, folder: RequestFolder, why: str) -> SigningRequest:
    """A waiting request keeps its key, because the CA may be signing it."""
    key, waiting = None, folder.request(name)
    if waiting is not None and asks_for(waiting[0], spec):
        return SigningRequest(name, folder.path(name), spec, "")
    if waiting is not None:
        why = why or "the cluster file has changed"
        key = load_key(waiting[1], source=f"{name}.key")
    elif folder.pair(name) is None:
        why = WAS_MISSING
    folder.write_request(name, *make_request(spec, key))
    return SigningRequest(name, folder.path(name), spec, why)


def asks_for(request: bytes, spec: CertificateSpec) -> bool:
    """Whether the request and its key match the specification."""
    found = request_facts(request)
    return (found.common_name, set(found.hosts), found.key) == (
        spec.common_name,
        set(spec.hosts),
        spec.key,
    )


def why_needed(pair: tuple[bytes, bytes] | None, spec: CertificateSpec, now: datetime) -> str:
    """Why the imported certificate needs a successor; empty if it does not."""
    if pair is None:
        return WAS_MISSING
    facts = read_certificate(pair[0])
    if missing := sorted(set(spec.hosts) - set(facts.hosts)):
        return f"its certificate does not cover {', '.join(missing)}"
    use = CertificateContext("", IssuedBy.REQUEST, needs_person=True)
    ending = next(lifetime(facts, use, now), None)
    return f"its certificate {ending.what}" if ending else ""


class ImportedCertificates(Struct, frozen=True):
    """The imported certificates, warnings, and those that are still missing.

    `unusable`: members, or `operator`, with a certificate from before that cannot be used.
    `future`: members that have got a certificate, and are not in the cluster file.
    """

    names: tuple[str, ...]
    authorities: tuple[str, ...]
    warnings: tuple[Finding, ...]
    missing: tuple[str, ...]
    unusable: tuple[str, ...]
    future: tuple[str, ...]


class SignedLeaf(Struct, frozen=True):
    """A signed certificate with its request and its key."""

    name: str
    certificate: x509.Certificate
    key: bytes


Files = list[tuple[str, bytes]]


def import_certificates(
    wanted: ClusterSpec,
    state: LockedState,
    files: Files,
    client_ca: bytes | None,
    peer_ca: bytes | None,
    now: datetime,
) -> ImportedCertificates:
    """Check all certificates, then write them. SpecError with all problems if one cannot be used.

    `files` contain signed certificates and intermediates, in any order.
    """
    given, folder = require_requested(wanted), RequestFolder(state)
    trusted = {"client_ca": client_ca, "peer_ca": peer_ca or client_ca}
    authorities = {
        role: text or folder.authority(role.replace("_", "-")) for role, text in trusted.items()
    }
    leaves, between = sorted_out(files)
    names = [*folder.waiting(), *folder.imported()]
    future = with_addresses(wanted, future_addresses(wanted, folder, names))
    found = newest([match(file, leaf, future, folder) for file, leaf in leaves])
    before = texts_in_use(future, given, folder)
    texts = before | {given.of(role): text for role, text in authorities.items()}
    arriving = {f"imported/{each.name}.crt" for each in found}
    pairs = [
        use
        for use in uses(future, given)
        if use.owner in (*wanted.names, OPERATOR_PAIR) or use.certificate in arriving
    ]
    for each in found:
        for path, text in handed_in(each, pairs, authorities, between):
            texts[path] = text
    # An import makes nothing worse for a certificate that is unusable already, and stays as it is.
    unusable = [
        use
        for use in pairs
        if before[use.certificate] is not None
        and before[use.certificate] == texts[use.certificate]
        and is_unusable(use, before, state.root, now)
        and is_unusable(use, texts, state.root, now)
    ]
    warnings = judged(given, (use for use in pairs if use not in unusable), texts, state.root, now)
    for each in found:
        folder.write_pair(each.name, texts[f"imported/{each.name}.crt"] or b"", each.key)
    taken = tuple(role.replace("_", "-") for role, text in trusted.items() if text)
    for role in taken:
        folder.write_authority(role, authorities[role.replace("-", "_")] or b"")
    missing = tuple(name for _, name, _ in wanted_requests(wanted) if folder.pair(name) is None)
    present = (*wanted.names, OPERATOR_PAIR)
    return ImportedCertificates(
        tuple(each.name for each in found),
        taken,
        warnings,
        missing,
        unusable=tuple(dict.fromkeys(use.owner for use in unusable if use.owner in present)),
        future=tuple(dict.fromkeys(use.owner for use in pairs if use.owner not in present)),
    )


def is_unusable(use: PairUse, texts: Texts, root: Path, now: datetime) -> bool:
    return any(each.stops for each in look_at_pair(use, texts, root, now).findings)


def newest(found: list[SignedLeaf]) -> list[SignedLeaf]:
    """One for each name: the files may also contain the certificate that is in use."""
    found = sorted(found, key=lambda each: each.certificate.not_valid_before_utc)
    return list({each.name: each for each in found}.values())


def sorted_out(files: Files) -> tuple[list[tuple[str, x509.Certificate]], list[x509.Certificate]]:
    """The leaves with the names of their files, and the CA certificates."""
    loaded = []
    for name, text in files:
        try:
            loaded += [(name, each) for each in load_certificates(text)]
        except SpecError as error:
            raise SpecError(f"{name} does not contain a certificate.", why=error.why) from None
    leaves = [(name, each) for name, each in loaded if not facts(each).is_ca]
    return leaves, [each for _, each in loaded if facts(each).is_ca]


def match(
    file: str, leaf: x509.Certificate, wanted: ClusterSpec, folder: RequestFolder
) -> SignedLeaf:
    """The request of a signed certificate; SpecError if it does not belong to one."""
    digest = public_key_digest(leaf.public_key())
    for _, name, _ in wanted_requests(wanted):
        for pair in (folder.request(name), folder.pair(name)):
            if (
                pair is not None
                and public_key_digest(load_key(pair[1], source=name).public_key()) == digest
            ):
                return SignedLeaf(name, leaf, pair[1])
    raise SpecError(
        f"{file} does not belong to a certificate request of {wanted.name}.",
        why=f"Its common name is {facts(leaf).common_name or 'empty'}, and its key was not created here.",
        remedy=Remedy("To see the open requests:", Command("pki request")),
    )


def handed_in(
    found: SignedLeaf,
    pairs: list[PairUse],
    authorities: Texts,
    between: list[x509.Certificate],
) -> Iterator[tuple[str, bytes]]:
    """The files for the state directory: the certificate with its intermediates, and its key."""
    certificate, key = f"imported/{found.name}.crt", f"imported/{found.name}.key"
    role = (
        "peer_ca"
        if {use.purpose for use in pairs if use.certificate == certificate} == {Purpose.PEER}
        else "client_ca"
    )
    trusted = authorities[role]
    if trusted is None:
        raise SpecError(
            "The CA that signed these certificates is unknown.",
            remedy="Pass its certificate: --ca CA.crt",
        )
    anchors = load_certificates(trusted)
    path = climb(found.certificate, anchors, between) or [found.certificate]
    yield certificate, b"".join(pem(each) for each in path if each not in anchors)
    yield key, found.key


def texts_in_use(wanted: ClusterSpec, given: GivenFiles, folder: RequestFolder) -> Texts:
    texts = {
        given.client_ca: folder.authority("client-ca"),
        given.peer_ca: folder.authority("peer-ca"),
    }
    for _, name, _ in wanted_requests(wanted):
        certificate, key = folder.pair(name) or (None, None)
        texts |= {f"imported/{name}.crt": certificate, f"imported/{name}.key": key}
    return texts


def judged(
    given: GivenFiles,
    pairs: Iterable[PairUse],
    texts: Texts,
    root: Path,
    now: datetime,
) -> tuple[Finding, ...]:
    """Warnings; SpecError if a certificate cannot be used."""
    known = {path: text for path, text in texts.items() if text is not None}
    found = [finding for finding in authority_findings(given, texts, now) if finding.where in known]
    for use in pairs:
        if use.certificate in known:
            found += look_at_pair(use, texts, root, now).findings
    wrong = [finding for finding in found if finding.stops]
    if wrong:
        remedy = Remedy(
            "Have the requests signed again. The CA must not change anything in them. To see them:",
            Command("pki request"),
        )
        if all(each.rule == UNTRUSTED_CERTIFICATE for each in wrong):
            remedy = Remedy(
                "If an intermediate CA signed them, import its certificate too. If another CA "
                "signed them, name it:",
                Command("pki import --ca CA.crt FILES…"),
            )
        raise SpecError(
            "These certificates cannot be used. Nothing was imported.",
            why="\n".join(f"{Path(each.where).stem} {each.what}. {each.why}" for each in wrong),
            remedy=remedy,
        )
    return tuple(finding for finding in found if finding.severity is not Severity.INFO)


async def request_certificates(
    chosen: Cluster, owners: tuple[str, ...], addresses: Addresses
) -> tuple[SigningRequest, ...]:
    now = datetime.now(UTC)
    with locked(StateFolder(chosen.state), "pki request", now) as state:
        wanted = await with_present_addresses(chosen, state)
        return make_requests(wanted, state, owners, addresses, now)


async def import_signed(
    chosen: Cluster, files: list[tuple[str, bytes]], ca: bytes | None, peer_ca: bytes | None
) -> ImportedCertificates:
    now = datetime.now(UTC)
    with locked(StateFolder(chosen.state), "pki import", now) as state:
        wanted = await with_present_addresses(chosen, state)
        return import_certificates(wanted, state, files, ca, peer_ca, now)


async def with_present_addresses(chosen: Cluster, state: LockedState) -> ClusterSpec:
    """The cluster with the present addresses of its members, which are recorded."""
    async with cluster_context.open_cluster(chosen.wanted, state, chosen.warnings) as context:
        state.keep_assumed()
        return context.wanted


def with_addresses(wanted: ClusterSpec, addresses: Addresses) -> ClusterSpec:
    """The cluster with these addresses in its certificates. A name that it lacks becomes a member
    without URLs, so the result is only good for requesting and checking certificates."""
    blank = replace(
        wanted.members[0],
        listen_peer_urls=(),
        advertise_peer_urls=(),
        listen_client_urls=(),
        advertise_client_urls=(),
        extra_names=(),
    )
    future = (replace(blank, name=name) for name in addresses if name not in wanted.names)
    members = (
        replace(each, extra_names=(*each.extra_names, *addresses.get(each.name, ())))
        for each in (*wanted.members, *future)
    )
    return replace(wanted, members=tuple(members))


def future_addresses(wanted: ClusterSpec, folder: RequestFolder, names: Iterable[str]) -> Addresses:
    """The addresses in those of these requests and certificates whose member is not in the cluster
    file. Loopback names are left out if there are others, because many CAs do not sign them."""
    addresses = {}
    for name in names:
        member, _, role = name.rpartition("-")
        if role not in ("server", "peer") or member in wanted.names:
            continue
        hosts: tuple[str, ...] = ()
        if waiting := folder.request(name):
            hosts = request_facts(waiting[0]).hosts
        elif there := folder.pair(name):
            hosts = read_certificate(there[0]).hosts
        if hosts:
            addresses[name] = tuple(host for host in hosts if host not in LOOPBACK) or hosts
    shared: dict[str, tuple[str, ...]] = {}
    for name, hosts in addresses.items():  # what both certificates of a member must cover
        member = name.rpartition("-")[0]
        shared[member] = tuple(host for host in shared.get(member, hosts) if host in hosts) or hosts
    return shared
