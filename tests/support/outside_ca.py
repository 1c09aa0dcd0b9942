"""A CA as companies have their own: a root and an intermediate CA. Tests can also let it issue
wrong certificates."""

from __future__ import annotations

from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography import x509

from etcdpilot.model.spec.certificates import (
    AuthoritySpec,
    CertificateSpec,
    KeyUsage,
    Purpose,
    split_hosts,
)
from etcdpilot.pki.authority import (
    CLOCK_TOLERANCE,
    Authority,
    authority_key_identifier,
    issue,
    make_authority,
    sign,
)
from etcdpilot.pki.certificate_parser import key_usage, pem, request_facts, x509_name
from etcdpilot.pki.private_keys import key_pem, make_key, signing_hash


def intermediate_below(root: Authority, name: str, now: datetime) -> Authority:
    """An intermediate CA, signed by `root`. It can sign certificates, but no further CAs."""
    spec = AuthoritySpec(name, name)
    key = make_key(spec.key)
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    above = x509.SubjectKeyIdentifier.from_public_key(root.key.public_key())
    certificate = (
        x509.CertificateBuilder()
        .subject_name(x509_name((("O", "Example Corp"), ("CN", name))))
        .issuer_name(root.certificate.subject)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - CLOCK_TOLERANCE)
        .not_valid_after(now + timedelta(days=1000))
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(key_usage((KeyUsage.CERT_SIGN, KeyUsage.CRL_SIGN)), critical=True)
        .add_extension(identifier, critical=False)
        .add_extension(authority_key_identifier(above), critical=False)
        .sign(root.key, signing_hash(root.key))
    )
    return Authority(certificate, key, (root.certificate,))


@dataclass(frozen=True)
class OutsideCa:
    """A root CA and an intermediate CA. All files are written to `folder`."""

    folder: Path
    root: Authority
    intermediate: Authority

    @classmethod
    def make(cls, folder: Path, now: datetime | None = None) -> OutsideCa:
        moment = now or datetime.now(UTC)
        folder.mkdir(parents=True, exist_ok=True)
        root = make_authority(AuthoritySpec("root", "Example Root", path_length=1), moment)
        made = cls(folder, root, intermediate_below(root, "Example Servers", moment))
        (folder / "root.crt").write_bytes(root.certificate_pem)
        (folder / "intermediate.crt").write_bytes(made.intermediate.certificate_pem)
        (folder / "chain.crt").write_bytes(made.intermediate.certificate_pem + root.certificate_pem)
        return made

    def __post_init__(self) -> None:
        _MADE[self.folder] = self

    @staticmethod
    def load(folder: Path) -> OutsideCa:
        """The CA that `make` has created in this folder. This works only in the same process,
        because no file contains the keys."""
        return _MADE[folder]

    def pair(
        self,
        name: str,
        hosts: tuple[str, ...] = (),
        *,
        ago: timedelta = timedelta(0),
        **changes: Any,
    ) -> Path:
        """Issue a certificate: for a server if it has hosts, otherwise for a client. Writes
        `NAME.key`, and `NAME.crt` with the intermediate certificate after it.

        `ago`: how long ago the certificate was issued. `changes`: fields of `CertificateSpec`."""
        purpose = Purpose.SERVER if hosts else Purpose.CLIENT
        names, addresses = split_hosts(hosts)
        spec = CertificateSpec("outside", purpose, name, (("O", "Example Corp"),), names, addresses)
        leaf = issue(self.intermediate, replace(spec, **changes), datetime.now(UTC) - ago)
        (self.folder / f"{name}.crt").write_bytes(leaf.certificate_pem)
        key = self.folder / f"{name}.key"
        key.touch(0o600)
        key.write_bytes(leaf.key_pem)
        return self.folder / f"{name}.crt"

    def pair_with_unknown_extension(self, name: str, hosts: tuple[str, ...]) -> None:
        """Like `pair`, with a critical extension for which every client refuses it."""
        path = self.pair(name, hosts)
        usual = x509.load_pem_x509_certificate(path.read_bytes())
        unknown = x509.UnrecognizedExtension(x509.ObjectIdentifier("2.999.1"), b"\x05\x00")
        builder = x509.CertificateBuilder(
            usual.issuer,
            usual.subject,
            usual.public_key(),
            usual.serial_number,
            usual.not_valid_before_utc,
            usual.not_valid_after_utc,
            list(usual.extensions),
        ).add_extension(unknown, critical=True)
        key = self.intermediate.key
        leaf = pem(builder.sign(key, signing_hash(key)))
        path.write_bytes(leaf + self.intermediate.certificate_pem)

    def sign(
        self,
        request: Path,
        hosts: tuple[str, ...] | None = None,
        *,
        ago: timedelta = timedelta(0),
    ) -> Path:
        """Sign a certificate request, for its own hosts or for others. The file does not contain
        the intermediate certificate."""
        asked = request_facts(request.read_bytes())
        names, addresses = split_hosts(asked.hosts if hosts is None else hosts)
        purpose = Purpose.SERVER if names + addresses else Purpose.CLIENT
        spec = CertificateSpec("outside", purpose, asked.common_name, (), names, addresses)
        key = x509.load_pem_x509_csr(request.read_bytes()).public_key()
        path = self.folder / f"{request.stem}.signed.crt"
        path.write_bytes(pem(sign(self.intermediate, spec, key, datetime.now(UTC) - ago)))
        return path

    def write_key(self, passphrase: bytes | None = None) -> Path:
        """Write the key of the intermediate CA, for a cluster that signs certificates with it."""
        path = self.folder / "intermediate.key"
        path.touch(0o600)
        path.write_bytes(key_pem(self.intermediate.key, passphrase))
        return path


_MADE: dict[Path, OutsideCa] = {}
