"""Issues certificates for the keys of other people's members, in place of unusable ones."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import datetime
from typing import NamedTuple

from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey

from etcdpilot.applying.ca_signer import read as read_signer_file
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.model.edits import FileEdit
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.peer_urls import urls_in
from etcdpilot.model.spec.certificates import CertificateSpec, KeyKind, Purpose, split_hosts
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.pki.authority import load_authority, sign, with_chain
from etcdpilot.pki.certificate_parser import chain, chain_or_nothing, key_matches, rejects
from etcdpilot.pki.checks import CertificateContext, check_certificate
from etcdpilot.pki.keys import load_key
from etcdpilot.pki.remedies import IssuedBy

PREFIXES = {Purpose.SERVER: "", Purpose.PEER: "peer-"}
URLS = {Purpose.SERVER: "advertise-client-urls", Purpose.PEER: "initial-advertise-peer-urls"}


class MemberLeaf(NamedTuple):
    """Stands for the server or the peer certificate of a member that somebody else runs."""

    member: InstalledMember
    purpose: Purpose

    def path(self, option: str) -> str:
        """Return the file that a TLS option, such as `cert-file`, names for this certificate.

        For a peer certificate, the option with the prefix `peer-` is read.
        """
        return self.member.path(PREFIXES[self.purpose] + option)

    def read(self, option: str) -> bytes:
        """Return the content of the file that a TLS option names, or no bytes if unreadable."""
        return self.member.content(PREFIXES[self.purpose] + option)

    def hosts(self, purpose: Purpose) -> tuple[str, ...]:
        """Return the names and addresses that the member advertises for clients, or for peers."""
        return tuple(url.host for url in urls_in(*self.member.urls(URLS[purpose])))

    @property
    def can_be_replaced(self) -> bool:
        """Tell whether it can be issued again: its key and its CA's certificate can be read.

        A certificate file that also holds a key is left alone.
        """
        has_key = b"PRIVATE" in self.read("key-file") and b"PRIVATE" not in self.read("cert-file")
        return bool(has_key and self.path("cert-file") and self.read("trusted-ca-file"))

    @property
    def has_other_issuer(self) -> bool:
        """Tell whether the certificate is not signed by the CA that the member trusts.

        Return False if the files cannot be parsed.
        """
        return rejects(self.read("trusted-ca-file"), self.read("cert-file"))

    def is_usable(self, now: datetime) -> bool:
        """Tell whether the certificate has a trusted signature, fits its key, and is valid.

        It must be valid at `now`, for its purpose and for the hosts that the member advertises.
        """
        certificate = self.read("cert-file")
        use = CertificateContext("", IssuedBy.OTHER, self.purpose, self.hosts(self.purpose))
        with suppress(SpecError):
            signed = chain(certificate, self.read("trusted-ca-file"))
            if signed and key_matches(self.read("key-file"), certificate):
                return not any(each.stops for each in check_certificate(signed[0], use, now))
        return False

    def reissued(self, ca_key: str, now: datetime) -> FileEdit:
        """Return the edit that replaces the certificate by a new one, signed with the key file
        `ca_key`.

        The member keeps its key. It keeps its old names only if this CA has signed them. It gets
        the names of both ports, because one file may serve both.
        """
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
    """Return the members' certificates that are unusable and can be issued again, each file once.

    Server certificates are left out if half or more have another issuer: that may be a public CA.
    """
    leaves = [MemberLeaf(member, Purpose.PEER) for member in members]
    servers = [MemberLeaf(member, Purpose.SERVER) for member in members]
    if 2 * sum(leaf.has_other_issuer for leaf in servers) < len(servers):
        leaves += servers
    unusable = (leaf for leaf in leaves if leaf.can_be_replaced and not leaf.is_usable(now))
    return list({(each.member.host, each.path("cert-file")): each for each in unusable}.values())
