"""CAs and the certificates that they issue."""

from __future__ import annotations

import subprocess
import sys
from copy import replace
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509

from etcdpilot.model.errors import SpecError
from etcdpilot.model.spec.certificates import (
    CLIENT_AUTHORITY,
    PEER_AUTHORITY,
    AuthoritySpec,
    CertificateSpec,
    KeyKind,
    KeyUsage,
    Purpose,
)
from etcdpilot.pki import certificate_parser
from etcdpilot.pki.authority import Authority, issue, load_authority, make_authority
from etcdpilot.pki.certificate_parser import (
    chain,
    facts,
    key_matches,
    read_certificate,
    read_certificates,
    signed_by,
)
from tests.support.certificate_specs import peer_spec, server_spec

NOW = datetime(2026, 3, 1, 12, 0, tzinfo=UTC)
SERVER = server_spec("etcd-0", ["10.0.1.10", "etcd-0.example.com"])


@pytest.fixture(scope="module")
def authority() -> Authority:
    return make_authority(AuthoritySpec(CLIENT_AUTHORITY, "prod client CA"), NOW)


def test_a_certificate_is_trusted_only_with_the_ca_that_signed_it(authority: Authority):
    peers = make_authority(AuthoritySpec(PEER_AUTHORITY, "prod peer CA"), NOW)
    peer = issue(peers, peer_spec("etcd-0", ["10.0.1.10"]), NOW)
    assert chain(peer.certificate_pem, peers.certificate_pem)
    assert not chain(peer.certificate_pem, authority.certificate_pem)


def test_a_ca_can_issue_certificates_but_no_further_cas(authority: Authority):
    read = facts(authority.certificate)
    assert read.is_ca and read.path_length == 0
    assert read.usages == {KeyUsage.CERT_SIGN, KeyUsage.CRL_SIGN} and read.extended_usages == ()
    assert read.subject_key_id is not None
    assert read.not_before == NOW - timedelta(minutes=5) and read.not_after == NOW + timedelta(
        days=3650
    )


def test_no_certificate_has_the_same_subject_as_its_ca():
    spec = AuthoritySpec(CLIENT_AUTHORITY, "etcd", organisation=(("O", "k8s"),))
    authority = make_authority(spec, NOW)
    leaf = CertificateSpec(CLIENT_AUTHORITY, Purpose.CLIENT, "etcd", organisation=(("O", "k8s"),))
    assert (
        read_certificate(issue(authority, leaf, NOW).certificate_pem).subject
        != facts(authority.certificate).subject
    )
    with pytest.raises(ValueError, match="dnQualifier"):
        replace(leaf, organisation=(("dnQualifier", "00"),))


def test_two_cas_with_the_same_name_have_different_subjects():
    spec = AuthoritySpec(CLIENT_AUTHORITY, "prod client CA")
    first, second = make_authority(spec, NOW), make_authority(spec, NOW)
    assert facts(first.certificate).subject != facts(second.certificate).subject


@pytest.mark.parametrize(
    ("spec", "extended"),
    [
        (SERVER, ("server auth", "client auth")),
        (peer_spec("etcd-0", ["10.0.1.10"]), ("server auth", "client auth")),
        (CertificateSpec.of_client("root"), ("client auth",)),
    ],
)
def test_a_certificate_has_the_usages_for_its_purpose(
    authority: Authority, spec: CertificateSpec, extended: tuple[str, ...]
):
    read = read_certificate(issue(authority, spec, NOW).certificate_pem)
    assert read.extended_usages == extended
    assert read.hosts == spec.hosts
    assert (
        read.subject == (("CN", spec.common_name),)
        and read.issuer == facts(authority.certificate).subject
    )
    assert not read.is_ca
    assert read.authority_key_id == facts(authority.certificate).subject_key_id
    assert read.subject_key_id not in (None, read.authority_key_id)


def test_a_server_certificate_also_covers_the_loopback_names():
    assert SERVER.dns_names == ("etcd-0.example.com", "localhost")
    assert SERVER.ip_addresses == ("10.0.1.10", "127.0.0.1", "::1")


@pytest.mark.parametrize(
    "kind", [KeyKind.ECDSA_P256, KeyKind.ECDSA_P384, KeyKind.ECDSA_P521, KeyKind.RSA_2048]
)
def test_every_kind_of_key_is_created_and_recognised(authority: Authority, kind: KeyKind):
    made = issue(authority, replace(SERVER, key=kind, usages=()), NOW)
    read = read_certificate(made.certificate_pem)
    assert (read.key_algorithm, read.key_size) == (kind.algorithm, kind.size)
    assert (KeyUsage.KEY_ENCIPHERMENT in read.usages) == (kind is KeyKind.RSA_2048)
    assert key_matches(made.key_pem, made.certificate_pem)


def test_a_certificate_never_outlives_its_ca(authority: Authority):
    made = issue(authority, replace(SERVER, lifetime=timedelta(days=20 * 365)), NOW)
    assert made.not_after == authority.not_after


def test_a_certificate_is_not_valid_before_its_ca(authority: Authority):
    read = read_certificate(issue(authority, SERVER, NOW - timedelta(hours=1)).certificate_pem)
    assert read.not_before == facts(authority.certificate).not_before


def test_an_expired_ca_cannot_issue_certificates(authority: Authority):
    with pytest.raises(SpecError, match="expired"):
        issue(authority, SERVER, NOW + timedelta(days=3651))


def test_a_ca_can_be_loaded_from_its_pem(authority: Authority):
    again = load_authority(
        authority.certificate_pem, authority.key_pem(b"open sesame"), b"open sesame"
    )
    assert chain(issue(again, SERVER, NOW).certificate_pem, authority.certificate_pem)


@pytest.mark.parametrize(
    ("passphrase", "words"), [(None, "no passphrase was given"), (b"wrong", "passphrase is wrong")]
)
def test_an_encrypted_key_needs_its_passphrase(
    authority: Authority, passphrase: bytes | None, words: str
):
    with pytest.raises(SpecError, match=words):
        load_authority(authority.certificate_pem, authority.key_pem(b"right"), passphrase)


def test_an_unnecessary_passphrase_is_ignored(authority: Authority):
    assert load_authority(authority.certificate_pem, authority.key_pem(), b"any")


def test_the_key_of_another_ca_is_refused(authority: Authority):
    other = make_authority(AuthoritySpec(CLIENT_AUTHORITY, "other"), NOW)
    with pytest.raises(SpecError, match="does not belong"):
        load_authority(authority.certificate_pem, other.key_pem())


def test_a_certificate_that_is_not_a_ca_cannot_be_used_as_one(authority: Authority):
    leaf = issue(authority, SERVER, NOW)
    with pytest.raises(SpecError, match="not a CA"):
        load_authority(leaf.certificate_pem, leaf.key_pem)


@pytest.mark.parametrize(
    "text", [b"", b"nonsense", b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"]
)
def test_invalid_pem_is_refused(authority: Authority, text: bytes):
    with pytest.raises(SpecError):
        load_authority(text, authority.key_pem())
    with pytest.raises(SpecError):
        read_certificates(text)
    with pytest.raises(SpecError):
        load_authority(authority.certificate_pem, text)


def test_an_intermediate_ca_includes_its_chain():
    root = make_authority(AuthoritySpec("root", "root", path_length=1), NOW)
    middle = make_authority(AuthoritySpec("middle", "middle"), NOW)
    cross = _signed_as_intermediate(root, middle)
    authority = load_authority(cross + root.certificate_pem, middle.key_pem())
    made = issue(authority, SERVER, NOW)
    assert len(read_certificates(made.certificate_pem)) == 2
    assert [link.common_name for link in chain(made.certificate_pem, root.certificate_pem)] == [
        "etcd-0",
        "middle",
        "root",
    ]


def test_a_long_chain_with_one_key_is_verified_quickly(monkeypatch: pytest.MonkeyPatch):
    middle, other = (make_authority(AuthoritySpec(name, name), NOW) for name in ("a", "b"))
    leaf = issue(middle, SERVER, NOW).certificate_pem
    tried: list[object] = []

    def counted(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
        tried.append(issuer)
        assert len(tried) < 1000
        return signed_by(certificate, issuer)

    monkeypatch.setattr(certificate_parser, "signed_by", counted)
    alike = b"".join(_signed_as_intermediate(middle, middle) for _ in range(12))
    assert not chain(leaf + alike, other.certificate_pem)


def _signed_as_intermediate(root: Authority, middle: Authority) -> bytes:
    from cryptography.hazmat.primitives import hashes, serialization

    builder = (
        x509.CertificateBuilder(extensions=list(middle.certificate.extensions)[:3])
        .subject_name(middle.certificate.subject)
        .issuer_name(root.certificate.subject)
        .public_key(middle.key.public_key())
        .serial_number(7)
        .not_valid_before(NOW)
        .not_valid_after(NOW + timedelta(days=1000))
    )
    return builder.sign(root.key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"common_name": ""}, "common name"),
        ({"common_name": "x" * 65}, "common name"),
        ({"ip_addresses": ("10.0.0.300",)}, "10.0.0.300"),
        ({"ip_addresses": ("0:0:0:0:0:0:0:1",)}, "::1"),
        ({"dns_names": (), "ip_addresses": ()}, "any host"),
        ({"organisation": (("C", "USA"),)}, "two letters"),
        ({"organisation": (("X", "y"),)}, "'X'"),
        ({"lifetime": timedelta(0)}, "lifetime"),
    ],
)
def test_an_invalid_certificate_specification_is_refused(change: dict[str, object], words: str):
    with pytest.raises(ValueError, match=words):
        replace(SERVER, **change)  # type: ignore[arg-type]


def test_only_the_pki_package_imports_cryptography():
    script = (
        "import sys, etcdpilot.model.spec.certificates; sys.exit('cryptography' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", script], check=False).returncode == 0
