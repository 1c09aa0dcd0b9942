"""Where the certificates of a cluster come from, and what was found in the files of those that the
user provides."""

from __future__ import annotations

import hashlib
from copy import replace
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.libs.pem_text import plain_certificates

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
    from etcdpilot.model.spec.host_files import FileObservation, ProvidedFile

IMPORTED = "imported"  # the folder of the state directory for certificates from `pki import`
OPERATOR_PAIR = "operator"  # the client certificate of etcdpilot
SECRET_COPIES = "secret-copies"  # the folder for Secrets of Kubernetes, as CLUSTER/SECRET/KEY
# What the state has in place of the key of a CA with an outside signer.
KEY_IS_OUTSIDE = "The command in tls.signer signs for this CA. Its key is not here.\n"


class GivenFiles(Struct, frozen=True):
    """Paths, absolute or in the state directory. `{name}` is replaced by the member's name."""

    server_cert: str
    server_key: str
    peer_cert: str
    peer_key: str
    client_ca: str
    peer_ca: str
    operator_cert: str
    operator_key: str

    def of(self, role: str, member: str = "") -> str:
        """The path of one role (`server_cert`) for one member."""
        path: str = getattr(self, role)
        return path.replace("{name}", member)

    @property
    def imported(self) -> bool:
        """Whether they come from `pki import`."""
        return self.server_cert.startswith(f"{IMPORTED}/")


def secret_files(folder: str, server: str, peer: str, operator: str, first: str) -> GivenFiles:
    """The paths of copies of Secrets with cert-manager's keys. The CA of the peers is that of the
    `first` member."""
    peers_ca = peer.replace("{name}", first) if peer != server else operator
    return GivenFiles(
        server_cert=f"{folder}/{server}/tls.crt",
        server_key=f"{folder}/{server}/tls.key",
        peer_cert=f"{folder}/{peer}/tls.crt",
        peer_key=f"{folder}/{peer}/tls.key",
        client_ca=f"{folder}/{operator}/ca.crt",
        peer_ca=f"{folder}/{peers_ca}/ca.crt",
        operator_cert=f"{folder}/{operator}/tls.crt",
        operator_key=f"{folder}/{operator}/tls.key",
    )


def secret_of(path: str) -> str:
    """The name of the Secret that this file is copied from, or empty."""
    parts = path.split("/")
    return parts[-2] if parts[-4:-3] == [SECRET_COPIES] else ""


def source_name(path: str) -> str:
    """For messages: a copy is named after its Secret."""
    secret = secret_of(path)
    return f"{path.rpartition('/')[2]} in the Secret {secret}" if secret else path


def requested_files(*, one_pair: bool = False) -> GivenFiles:
    """The paths of imported certificates. `one_pair`: members use the same one for peers and
    clients."""
    peer = "server" if one_pair else "peer"
    return GivenFiles(
        server_cert=f"{IMPORTED}/{{name}}-server.crt",
        server_key=f"{IMPORTED}/{{name}}-server.key",
        peer_cert=f"{IMPORTED}/{{name}}-{peer}.crt",
        peer_key=f"{IMPORTED}/{{name}}-{peer}.key",
        client_ca=f"{IMPORTED}/client-ca.crt",
        peer_ca=f"{IMPORTED}/peer-ca.crt",
        operator_cert=f"{IMPORTED}/{OPERATOR_PAIR}.crt",
        operator_key=f"{IMPORTED}/{OPERATOR_PAIR}.key",
    )


class SigningCommand(Struct, frozen=True):
    """It runs in `folder`, without a shell, for at most `seconds`."""

    words: tuple[str, ...]
    folder: str
    seconds: float


class Signer(Struct, frozen=True):
    """A given authority that signs for this cluster: the path of its certificate, and either that
    of its key or a command that has the key. `peers`: another one for peer certificates."""

    certificate: str
    key: str
    command: SigningCommand | None = None
    peers: Signer | None = None


class GivenPair(Struct, frozen=True):
    """One certificate with its key. `facts`: None if the certificate cannot be read."""

    owner: str  # a member's name, or `operator`
    purpose: Purpose
    path: str
    facts: CertificateFacts | None
    findings: tuple[Finding, ...]
    hosts: tuple[str, ...] = ()  # what it must name


class SignerObservation(Struct, frozen=True):
    """The present state of a given authority. `facts`: None if the certificate cannot be read."""

    facts: CertificateFacts | None
    findings: tuple[Finding, ...]


class GivenObservation(Struct, frozen=True):
    """All given certificates, and the findings.

    `hashes` and `key_hashes`: by path, the SHA-256 of the certificates and of the key in a file, as
    clean PEM. One file may have both. `saved_keys`: the SHA-256 of files of keys as they were
    saved, if etcd can read them so. `missing`: the user's files that this machine lacks.
    """

    hashes: tuple[tuple[str, str], ...] = ()
    pairs: tuple[GivenPair, ...] = ()
    authorities: tuple[Finding, ...] = ()
    breaks: tuple[
        Finding, ...
    ] = ()  # certificates that would be rejected while the files are replaced
    signers: tuple[tuple[str, SignerObservation], ...] = ()  # by the name of the authority
    key_hashes: tuple[tuple[str, str], ...] = ()
    saved_keys: tuple[tuple[str, str], ...] = ()
    missing: tuple[str, ...] = ()

    def sha256(self, file: ProvidedFile) -> str:
        """Empty if the file is missing, or cannot be used."""
        return dict(self.key_hashes if file.is_key else self.hashes).get(file.path, "")

    def is_installed(self, file: ProvidedFile, there: FileObservation) -> bool:
        """Whether etcd reads the content of `file` from `there`.

        Comments and line ends do not count: writing a file of CAs again would cost a restart.
        If this machine lacks the file, the installed copy stays.
        """
        if file.path in self.missing or there.sha256 == self.sha256(file):
            return True
        if file.is_key:  # never read from a host
            return (file.path, there.sha256) in self.saved_keys
        read = plain_certificates(there.text.encode(errors="replace"))
        return bool(read) and hashlib.sha256(read).hexdigest() == self.sha256(file)


NOTHING_GIVEN = GivenObservation()


# Where the certificates of a cluster come from. Code asks the issuer for the ability or the files
# that it needs, never for the source.
#
# No field has a default, so a new source has to answer all of them.


class Issuer(Struct, frozen=True):
    # The CA keys are in the state directory, or a command signs with them. etcdpilot chooses the
    # names in certificates, and can issue, renew and rotate them.
    issues_here: bool
    # etcdpilot creates the CAs, so it can have separate ones for peers and clients.
    creates_authorities: bool
    # etcdpilot writes the certificates to the members. Otherwise it only checks them there.
    installs_files: bool
    # The user provides the client certificate of etcdpilot, which is copied to the state directory.
    copies_operator: bool
    # etcdpilot has no client certificate of its own, and uses one from a member.
    borrows_operator: bool
    # The CA key is on the hosts, and etcdpilot lets kubeadm renew the certificates there.
    renews_on_hosts: bool
    # The user's files on this machine. They are checked before each plan.
    provided_files: GivenFiles | None
    provided_authority: Signer | None

    @property
    def signers(self) -> tuple[Signer, ...]:
        first = self.provided_authority
        return tuple(filter(None, (first, first and first.peers)))

    @property
    def needs_person(self) -> bool:
        """Tell whether new certificates reach the members only when a person applies them."""
        return self.provided_files is not None and not secret_of(self.provided_files.client_ca)

    def signer_of(self, authority: str) -> Signer | None:
        from etcdpilot.model.spec.certificates import PEER_AUTHORITY  # too slow for `status`

        first = self.provided_authority
        return first.peers if first and first.peers and authority == PEER_AUTHORITY else first


def own_issuer(signer: Signer | None = None) -> Issuer:
    """etcdpilot signs, with its own CAs or with `signer`, whose key may be outside."""
    return Issuer(
        issues_here=True,
        creates_authorities=signer is None,
        installs_files=True,
        copies_operator=False,
        borrows_operator=False,
        renews_on_hosts=False,
        provided_files=None,
        provided_authority=signer,
    )


def given_issuer(files: GivenFiles) -> Issuer:
    """Somebody else signs, and etcdpilot installs the files."""
    return Issuer(
        issues_here=False,
        creates_authorities=False,
        installs_files=True,
        copies_operator=True,
        borrows_operator=False,
        renews_on_hosts=False,
        provided_files=files,
        provided_authority=None,
    )


def installed_issuer() -> Issuer:
    """Somebody else installs and renews the certificates on the hosts."""
    return Issuer(
        issues_here=False,
        creates_authorities=False,
        installs_files=False,
        copies_operator=False,
        borrows_operator=True,
        renews_on_hosts=False,
        provided_files=None,
        provided_authority=None,
    )


def kubeadm_issuer() -> Issuer:
    return replace(installed_issuer(), renews_on_hosts=True)


def external_issuer() -> Issuer:
    """Somebody else manages the cluster, and the user's options name a client certificate."""
    return replace(installed_issuer(), borrows_operator=False)
