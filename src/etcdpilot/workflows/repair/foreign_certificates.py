"""Issues certificates for the keys of other people's members, in place of unusable ones."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey

from etcdpilot.applying.ca_signer import read as read_signer_file
from etcdpilot.diagnosing.option_edits import target_of
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.certificates import CertificateSpec, KeyKind, Purpose, split_hosts
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.pki.authority import load_authority, sign, with_chain
from etcdpilot.pki.certificate_parser import chain, chain_or_nothing, key_matches
from etcdpilot.pki.checks import CertificateContext, check_certificate
from etcdpilot.pki.keys import load_key
from etcdpilot.pki.remedies import IssuedBy

PREFIXES = {Purpose.SERVER: "", Purpose.PEER: "peer-"}
URLS = {Purpose.SERVER: "advertise-client-urls", Purpose.PEER: "initial-advertise-peer-urls"}


class MemberLeaf(NamedTuple):
    member: InstalledMember
    purpose: Purpose

    def path(self, option: str) -> str:
        return self.member.path(PREFIXES[self.purpose] + option)

    def read(self, option: str) -> bytes:
        with suppress(OSError):
            return self.member.machine.read(self.path(option)) if self.path(option) else b""
        return b""

    def hosts(self, purpose: Purpose) -> tuple[str, ...]:
        return tuple(url.host for url in urls_in(*self.member.urls(URLS[purpose])))

    @property
    def can_be_replaced(self) -> bool:
        """A file that also has a key is left alone."""
        has_key = b"PRIVATE" in self.read("key-file") and b"PRIVATE" not in self.read("cert-file")
        return bool(has_key and self.path("cert-file") and self.read("trusted-ca-file"))

    @property
    def has_other_issuer(self) -> bool:
        with suppress(SpecError):
            return not chain(self.read("cert-file"), self.read("trusted-ca-file"))
        return False

    def is_usable(self, now: datetime) -> bool:
        certificate = self.read("cert-file")
        use = CertificateContext("", IssuedBy.OTHER, self.purpose, self.hosts(self.purpose))
        with suppress(SpecError):
            signed = chain(certificate, self.read("trusted-ca-file"))
            if signed and key_matches(self.read("key-file"), certificate):
                return not any(each.stops for each in check_certificate(signed[0], use, now))
        return False

    def reissued(self, ca_key: str, now: datetime) -> FileEdit:
        """Keep the old names only if this CA has signed them. One file may serve both ports."""
        before, trusted = self.read("cert-file"), self.read("trusted-ca-file")
        authority = load_authority(trusted, read_signer_file(ca_key, is_key=True).encode())
        name = self.member.name
        hosts = (*self.hosts(Purpose.SERVER), *self.hosts(Purpose.PEER), "localhost", "127.0.0.1")
        for old in chain_or_nothing(before, trusted)[:1]:
            name, hosts = old.common_name or name, (*old.hosts, *hosts)
        key = load_key(self.read("key-file"), source=self.path("key-file"))
        kind = KeyKind.RSA_2048 if isinstance(key, RSAPrivateKey) else KeyKind.ECDSA_P256
        names, addresses = split_hosts(hosts)
        spec = CertificateSpec("", self.purpose, name, (), names, addresses, key=kind)
        after = with_chain(authority, sign(authority, spec, key.public_key(), now)).decode()
        text = before.decode(errors="replace") or None
        return FileEdit(target_of(self.member), self.path("cert-file"), text, after)


def unusable_leaves(members: Sequence[InstalledMember], now: datetime) -> list[MemberLeaf]:
    """Return each file once. The server certificates of all may rightly be of a public CA."""
    leaves = [MemberLeaf(each, Purpose.PEER) for each in members]
    servers = [MemberLeaf(each, Purpose.SERVER) for each in members]
    if 2 * sum(each.has_other_issuer for each in servers) < len(servers):
        leaves += servers
    unusable = (each for each in leaves if each.can_be_replaced and not each.is_usable(now))
    return list({(each.member.host, each.path("cert-file")): each for each in unusable}.values())
