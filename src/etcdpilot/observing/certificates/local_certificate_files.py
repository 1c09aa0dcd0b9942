"""Checks certificates in files of this machine."""

import stat
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.user_files import clean_pem, read_bytes, read_pem
from etcdpilot.libs import pem
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.inputs import PEM_FILE
from etcdpilot.model.spec.certificates import CertificateFacts, Purpose
from etcdpilot.pki.certificate_parser import chain, read_certificates
from etcdpilot.pki.private_keys import load_key, public_key_digest
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import CertificateContext, check_authority, check_certificate


class ExpectedCertificate(Struct, frozen=True):
    """What a file is checked against. What is not given is looked for, or not checked."""

    trusted: Path | None = None
    key: Path | None = None
    purpose: str | None = None
    hosts: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()


class CheckedFile(Struct, frozen=True):
    """The certificates of one file in order, and what is wrong with them."""

    file: Path
    certificates: tuple[CertificateFacts, ...]
    findings: tuple[Finding, ...]
    is_signature_checked: bool = True  # a CA has none to check

    @property
    def is_due(self) -> bool:
        """Whether anything needs to be done."""
        return any(finding.severity is not Severity.INFO for finding in self.findings)


def check_files(paths: Sequence[Path], question: ExpectedCertificate) -> list[CheckedFile]:
    """Check each file. Unless a file of trusted CAs is given, the CAs among the files are."""
    contents = [(path, read_bytes(path, PEM_FILE)) for path in paths]  # a pipe can be read once
    if question.trusted and contents:
        trusted = read_pem(question.trusted)
    else:
        texts = (clean_pem(saved, str(path)) for path, saved in contents)
        trusted = b"".join(text for text in texts if read_certificates(text)[0].is_ca)
    return [check_file(path, saved, question, trusted) for path, saved in contents]


def check_file(
    path: Path, saved: bytes, question: ExpectedCertificate, trusted: bytes
) -> CheckedFile:
    """Check one file: its leaf with the chain in the file, or all authorities of a bundle.
    SpecError if it contains no certificate."""
    moment, text = datetime.now(UTC), clean_pem(saved, str(path))
    certificates = read_certificates(text)
    leaf, where = certificates[0], str(path)
    if leaf.is_ca:
        found = [
            finding
            for authority in certificates
            for finding in check_authority(authority, where, IssuedBy.UNKNOWN, moment)
        ]
        return CheckedFile(path, certificates, (*found, *saved_form(saved, where)))
    use = _use(path, text, question, trusted)
    judged = check_certificate(leaf, use, moment)
    return CheckedFile(path, certificates, (*judged, *saved_form(saved, where)), bool(trusted))


def saved_form(saved: bytes, where: str) -> Iterator[Finding]:
    """No defect for etcdpilot, which installs clean copies. But the file may be meant for etcd."""
    blocks = pem.certificate_blocks(saved)
    if pem.leaf_first(blocks) != blocks:
        why = "The leaf is not its first certificate."
    elif not all(block.is_plain for block in blocks):
        why = "It is DER or UTF-16, or has a byte-order mark, indentation or joined lines."
    else:
        return
    what = "can be read by etcdpilot, but not by etcd itself"
    remedy = "To give it to etcd directly, save it as plain PEM, with the leaf first."
    yield Finding("TLS-018", Severity.INFO, where, what, why, remedy)


def _use(
    path: Path, text: bytes, question: ExpectedCertificate, trusted: bytes
) -> CertificateContext:
    key = question.key or key_beside(path)
    return CertificateContext(
        where=str(path),
        issuer=IssuedBy.UNKNOWN,
        purpose=Purpose(question.purpose) if question.purpose else purpose_of(path),
        addresses=question.hosts,
        sources=question.sources,
        chain=chain(text, trusted) if trusted else None,
        key=_public_key(key) if key else None,
        key_mode=stat.S_IMODE(key.stat().st_mode) if key else None,
    )


def key_beside(path: Path) -> Path | None:
    """The key that is named like the certificate: x-key.pem for x.pem, x.key for x.crt."""
    for name in (f"{path.stem}-key{path.suffix}", f"{path.stem}-key.pem", f"{path.stem}.key"):
        if (beside := path.with_name(name)) != path and beside.is_file():
            return beside
    return None


def purpose_of(path: Path) -> Purpose | None:
    """The purpose that is part of the file's name. The last one counts, as in kubeadm's
    `apiserver-etcd-client.crt`."""
    name = path.stem.lower()
    named = [purpose for purpose in Purpose if purpose.value in name]
    return max(named, key=lambda purpose: name.rfind(purpose.value), default=None)


def _public_key(path: Path) -> str | None:
    text = read_pem(path, is_key=True)
    if b"ENCRYPTED" in text:
        return None
    return public_key_digest(load_key(text, source=str(path)).public_key())
