"""Renews the certificates of other people's members, in the files that their options name.

The members keep their keys, and a CA keeps its key and its name. So what it has signed stays valid.
"""

import posixpath
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey
from msgspec import Struct

from etcdpilot.applying.ca_signer import read as read_signer_file
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.edits import CertificateEdit, KubeadmEdit, MemberEdit
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.reports.certificate_rows import is_ending
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec import kubeadm
from etcdpilot.model.spec.certificates import (
    CertificateFacts,
    CertificateSpec,
    KeyKind,
    Purpose,
    split_hosts,
)
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.certificates.certificates_here import kubeadm_directory
from etcdpilot.observing.certificates.stray_authority import SIDES
from etcdpilot.pki.authority import (
    Authority,
    key_names,
    load_authority,
    prolonged,
    sign,
    with_chain,
)
from etcdpilot.pki.certificate_parser import (
    chain,
    chain_or_nothing,
    key_matches,
    load_certificates,
    pem,
    read_certificates,
    rejects,
)
from etcdpilot.pki.private_keys import load_key
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, check_certificate
from etcdpilot.planning.checks.clocks import signing_refusal

URLS = {Purpose.SERVER: "advertise-client-urls", Purpose.PEER: "initial-advertise-peer-urls"}
ASK_TIME = "date +%s"
WITH_CA_KEY = Remedy("With the key of their CA, this renews them:", Command("repair --ca-key FILE"))


class MemberLeaf(NamedTuple):
    """Stands for a server or peer certificate of a member that somebody else runs."""

    member: InstalledMember
    side: str  # the prefix of its options, such as `peer-`

    @property
    def path(self) -> str:
        return self.member.path(f"{self.side}cert-file")

    @property
    def purpose(self) -> Purpose:
        return Purpose.PEER if self.side else Purpose.SERVER

    @property
    def certificate(self) -> bytes:
        return self.member.content(f"{self.side}cert-file")

    @property
    def key(self) -> bytes:
        return self.member.content(f"{self.side}key-file")

    @property
    def authorities(self) -> TrustedFile:
        return TrustedFile(self.member, SIDES[self.side])

    def hosts(self, purpose: Purpose) -> tuple[str, ...]:
        """Return the names and addresses that the member advertises for clients, or for peers."""
        return tuple(url.host for url in urls_in(*self.member.urls(URLS[purpose])))

    @property
    def can_be_replaced(self) -> bool:
        """Tell whether it can be issued again: its key and its CA's certificate can be read.

        A certificate file that also holds a key is left alone.
        """
        has_key = b"PRIVATE" in self.key and b"PRIVATE" not in self.certificate
        return bool(has_key and self.path and self.authorities.content)

    @property
    def has_other_issuer(self) -> bool:
        """Tell whether the certificate is not signed by the CA that the member trusts.

        Return False if the files cannot be parsed.
        """
        return rejects(self.authorities.content, self.certificate)

    def is_usable(self, now: datetime) -> bool:
        """Tell whether the certificate has a trusted signature, fits its key, and is valid.

        It must be valid at `now`, for its purpose and for the hosts that the member advertises. A
        peer's certificate for outgoing connections only needs its dates.
        """
        use = CertificateContext("", IssuedBy.OTHER, self.purpose, self.hosts(self.purpose))
        with suppress(SpecError):
            signed = chain(self.certificate, self.authorities.content)
            if signed and self.side == "peer-client-":
                return now < signed[0].not_after
            if signed and key_matches(self.key, self.certificate):
                return not any(each.stops for each in check_certificate(signed[0], use, now))
        return False

    def ends_soon(self, now: datetime) -> bool:
        """Tell whether a trusted CA has signed it, and `doctor` reports that it is about to end."""
        signed = chain_or_nothing(self.certificate, self.authorities.content)
        return bool(signed) and is_ending(signed[0].not_before, signed[0].not_after, now)

    def reissued(self, authority: Authority, now: datetime) -> CertificateEdit:
        """Return the edit that replaces the certificate by a new one for the same key.

        It keeps its subject and its names only if a trusted CA has signed them. It gets the names
        of both ports, because one file may serve both.
        """
        renewed = None
        hosts = (*self.hosts(Purpose.SERVER), *self.hosts(Purpose.PEER), "localhost", "127.0.0.1")
        if signed := chain_or_nothing(self.certificate, self.authorities.content):
            renewed, hosts = load_certificates(self.certificate)[0], (*signed[0].hosts, *hosts)
        key = load_key(self.key, source=self.member.path(f"{self.side}key-file"))
        kind = KeyKind.RSA_2048 if isinstance(key, RSAPrivateKey) else KeyKind.ECDSA_P256
        names, addresses = split_hosts(hosts)
        spec = CertificateSpec("", self.purpose, self.member.name, (), names, addresses, key=kind)
        leaf = sign(authority, spec, key.public_key(), now, renewed)
        after = with_chain(authority, leaf).decode()
        before = self.certificate.decode(errors="replace") or None
        return CertificateEdit(target_of(self.member), self.path, before, after)


class TrustedFile(NamedTuple):
    """Stands for the file of CAs that an option of a member names."""

    member: InstalledMember
    option: str

    @property
    def path(self) -> str:
        return self.member.path(self.option)

    @property
    def content(self) -> bytes:
        return self.member.content(self.option)

    def has_expired(self, now: datetime) -> bool:
        """Tell whether all its CAs have expired, or the one of the member's own certificate.

        A bundle may keep the old certificate of a renewed CA. A file that also holds a key is left
        alone.
        """
        own = self.member.content(self.option.replace("trusted-ca", "cert"))
        issuers = {each.public_key for each in chain_or_nothing(own, self.content)[-1:]}
        bundle = certificates_in(self.member, self.path)
        needed = [each for each in bundle if each.public_key in issuers or not issuers]
        is_over = bool(needed) and all(each.not_after <= now for each in needed)
        return is_over and b"PRIVATE" not in self.content

    def key_paths(self) -> list[str]:
        """Find the files beside it that have the usual names of a CA's key. They are not read."""
        folder, name = posixpath.split(self.path)
        present = self.member.machine.names(folder) if self.path else frozenset()
        return [f"{folder}/{each}" for each in key_names(name) if each in present]


class Signers:
    """Holds the keys of CAs. It signs an expired CA once, so that all hosts get the same file."""

    def __init__(self, keys: Sequence[bytes], now: datetime) -> None:
        self._keys, self._now = keys, now
        self._authorities: dict[bytes, Authority] = {}

    def of(self, file: TrustedFile) -> dict[bytes, Authority]:
        """Map the certificates of a file whose keys are here to their CAs, which are valid."""
        texts = [pem(each) for each in load_certificates(file.content)]
        for place, text in enumerate(texts):
            key = next((each for each in self._keys if key_matches(each, text)), None)
            if key and text not in self._authorities:
                authority = load_authority(b"".join(texts[place:]), key)
                is_valid = self._now < authority.not_after
                self._authorities[text] = authority if is_valid else prolonged(authority, self._now)
        return {text: self._authorities[text] for text in texts if text in self._authorities}

    def renewed(self, file: TrustedFile) -> Iterator[CertificateEdit]:
        """Yield the edit that gives the expired CAs of a file new dates, if their keys are here."""
        valid = self.of(file)
        before = [pem(each) for each in load_certificates(file.content)]
        after = [valid[text].certificate_pem if text in valid else text for text in before]
        if after != before:
            texts = file.content.decode(errors="replace"), b"".join(after).decode()
            yield CertificateEdit(target_of(file.member), file.path, *texts, is_authority=True)

    def reissued(self, leaf: MemberLeaf) -> Iterator[CertificateEdit]:
        """Yield the edit that replaces a certificate, if a key is here. Its old CA is preferred."""
        valid = self.of(leaf.authorities)
        if valid:
            issuer = max(valid, key=lambda text: bool(chain_or_nothing(leaf.certificate, text)))
            yield leaf.reissued(valid[issuer], self._now)


class Renewal(Struct, frozen=True):
    """Lists the certificates that keep members from connecting, and where the keys of CAs are."""

    leaves: tuple[MemberLeaf, ...] = ()
    authorities: tuple[TrustedFile, ...] = ()  # that have expired
    by_kubeadm: tuple[KubeadmEdit, ...] = ()
    given_key: str = ""  # a file on this machine
    beside_keys: tuple[TrustedFile, ...] = ()  # the keys beside these may be used too
    ending: tuple[MemberLeaf, ...] = ()  # these still work, but would soon cause the next outage

    @property
    def is_needed(self) -> bool:
        return bool(self.leaves or self.authorities or self.by_kubeadm)

    @property
    def is_possible(self) -> bool:
        return self.is_needed and bool(self.given_key or self.beside_keys)

    @property
    def files(self) -> str:
        """Name the unusable files, each with its members."""
        members: dict[str, list[str]] = {}
        for file in self.authorities + self.leaves:
            members.setdefault(file.path, []).append(file.member.name)
        return "; ".join(f"{path} of {listed(tuple(names))}" for path, names in members.items())

    def edits(self, now: datetime) -> list[MemberEdit]:
        """Read the keys, and sign what they can. Raise SpecError if that is nothing."""
        keys = [read_signer_file(self.given_key, is_key=True).encode()] if self.given_key else []
        for key in keys:
            load_key(key, source=self.given_key)
        for file in self.beside_keys:
            for path in file.key_paths():
                with suppress(OSError, SpecError):  # it may be encrypted
                    key = file.member.machine.read(path)
                    load_key(key)
                    keys.append(key)
        signers = Signers(keys, now)
        edits: list[MemberEdit] = []
        for file in self.authorities:
            edits += signers.renewed(file)
        for leaf in self.leaves:
            edits += signers.reissued(leaf)
        if not (edits or self.by_kubeadm):
            what = f"{self.given_key or 'The key on the hosts'} is not the key of the members' CA."
            why = f"These certificates cannot be used: {self.files}."
            raise SpecError(what, why=why, remedy=WITH_CA_KEY)
        for leaf in self.ending:
            edits += signers.reissued(leaf)
        return [*edits, *self.by_kubeadm]


def renewal_of(
    members: Sequence[InstalledMember], now: datetime, given_key: str, *, uses_found_keys: bool
) -> Renewal:
    """Find what must be renewed. The leaves on a control plane node are left to kubeadm."""
    options = dict.fromkeys(SIDES.values())
    trusted = (TrustedFile(member, option) for member in members for option in options)
    # Members that share a file each get its edit, because each must restart to read it.
    files = {(target_of(each.member), each.path): each for each in trusted if each.path}.values()
    expired = tuple(each for each in files if each.has_expired(now))
    beside_keys = tuple(each for each in files if uses_found_keys and each.key_paths())
    if not any(member.manager.owns_members for member in members):
        unusable = tuple(unusable_leaves(members, now))
        ending = tuple(ending_leaves(members, now))
        return Renewal(unusable, expired, (), given_key, beside_keys, ending)
    if not uses_found_keys:
        return Renewal()
    on_nodes = tuple(filter(None, (kubeadm_renewal(member, now) for member in members)))
    return Renewal((), expired, on_nodes, given_key, beside_keys)


async def require_same_time(members: Sequence[InstalledMember]) -> None:
    """Raise Refused if the clock of a member's host rules out signing by that of this machine."""
    for member in members:
        seconds = int(await member.machine.run("reading its clock", ASK_TIME))
        clock = datetime.fromtimestamp(seconds, UTC)
        if refusal := signing_refusal(member.name, member.machine.name, clock, datetime.now(UTC)):
            raise refusal.error


def unusable_leaves(members: Sequence[InstalledMember], now: datetime) -> list[MemberLeaf]:
    """Return the members' certificates that are unusable and can be issued again, each file once.

    Server certificates are left out if half or more have another issuer: that may be a public CA.
    """
    leaves = [MemberLeaf(member, side) for side in ("peer-client-", "peer-") for member in members]
    servers = [MemberLeaf(member, "") for member in members]
    if 2 * sum(leaf.has_other_issuer for leaf in servers) < len(servers):
        leaves += servers
    return each_file_once(x for x in leaves if x.can_be_replaced and not x.is_usable(now))


def ending_leaves(members: Sequence[InstalledMember], now: datetime) -> list[MemberLeaf]:
    """Return the members' certificates that still work but end soon, and can be issued again."""
    leaves = (MemberLeaf(member, side) for side in SIDES for member in members)
    usable = (leaf for leaf in leaves if leaf.can_be_replaced and leaf.is_usable(now))
    return each_file_once(leaf for leaf in usable if leaf.ends_soon(now))


def each_file_once(leaves: Iterable[MemberLeaf]) -> list[MemberLeaf]:
    return list({(each.member.host, each.path): each for each in leaves}.values())


def kubeadm_renewal(member: InstalledMember, now: datetime) -> KubeadmEdit | None:
    """Return the edit that renews kubeadm's certificates on a node, or None if none has expired.

    It also renews those that expire soon, which would need a second repair. If that of the API
    server has expired, it renews all: those of etcd alone would not bring Kubernetes back. Return
    None too if the node lacks the CA's key.
    """
    directory = kubeadm_directory(member)
    if not directory or "ca.key" not in member.machine.names(f"{directory}/etcd"):
        return None
    expired, due = set(), []
    for file in (*kubeadm.NAMES, kubeadm.AUTHORITY, kubeadm.SERVING):
        for certificate in certificates_in(member, f"{directory}/{file}")[:1]:
            if certificate.not_after <= now:
                expired.add(file)
            if file in kubeadm.NAMES and certificate.is_running_out(now):
                due.append(kubeadm.NAMES[file])
    if not expired:
        return None
    names = ("all",) if kubeadm.SERVING in expired else tuple(due)
    restarts = not expired.isdisjoint((kubeadm.AUTHORITY, kubeadm.SERVING))
    return KubeadmEdit(target_of(member), directory, names, restarts)


def certificates_in(member: InstalledMember, path: str) -> tuple[CertificateFacts, ...]:
    """Read a file on the member's host. It has none if it is missing or damaged."""
    with suppress(OSError, SpecError):
        return tuple(read_certificates(member.machine.read(path)))
    return ()
