"""Checks whether a certificate is suitable for its purpose."""

from __future__ import annotations

from copy import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from etcdpilot.model.findings import Severity
from etcdpilot.model.spec.certificates import CertificateFacts, KeyUsage, Purpose
from etcdpilot.observing.certificates.local_certificate_files import purpose_of
from etcdpilot.pki.remedies import IssuedBy
from etcdpilot.pki.usage_checks import (
    CertificateContext,
    check_authority,
    check_certificate,
    covers,
)

NOW = datetime(2026, 3, 1, 12, 0, tzinfo=UTC)

AUTHORITY = CertificateFacts(
    subject=(("CN", "prod client CA"),),
    issuer=(("CN", "prod client CA"),),
    serial=1,
    dns_names=(),
    ip_addresses=(),
    other_names=(),
    not_before=NOW - timedelta(days=30),
    not_after=NOW + timedelta(days=3650),
    key_algorithm="ecdsa",
    key_size=256,
    usages=frozenset({KeyUsage.CERT_SIGN, KeyUsage.CRL_SIGN}),
    extended_usages=(),
    is_ca=True,
    path_length=0,
    fingerprint="ca",
    public_key="ca-key",
    subject_key_id="01",
    authority_key_id=None,
    signature="ecdsa-sha256",
)
LEAF = replace(
    AUTHORITY,
    subject=(("CN", "etcd-0"),),
    serial=2,
    dns_names=("etcd-0.example.com", "localhost", "*.wild.example.com"),
    ip_addresses=("10.0.1.10", "::1"),
    not_after=NOW + timedelta(days=365),
    usages=frozenset({KeyUsage.DIGITAL_SIGNATURE}),
    extended_usages=("server auth", "client auth"),
    is_ca=False,
    path_length=None,
    fingerprint="leaf",
    public_key="leaf-key",
    subject_key_id="02",
    authority_key_id="01",
)
SERVER = CertificateContext(
    "etcd-0 server.crt",
    IssuedBy.ETCDPILOT,
    Purpose.SERVER,
    addresses=("10.0.1.10", "localhost"),
    chain=(LEAF, AUTHORITY),
    key="leaf-key",
    key_mode=0o100600,
)
PEER = replace(SERVER, where="etcd-0 peer.crt", purpose=Purpose.PEER, sources=("10.0.1.10",))


def rules(
    leaf: CertificateFacts, use: CertificateContext, now: datetime = NOW
) -> list[tuple[str, Severity]]:
    return [(finding.rule, finding.severity) for finding in check_certificate(leaf, use, now)]


@pytest.mark.parametrize(
    "use", [SERVER, PEER, replace(SERVER, purpose=Purpose.CLIENT, addresses=())]
)
def test_a_good_certificate_has_no_findings(use: CertificateContext):
    assert check_certificate(LEAF, use, NOW) == ()


def test_properties_that_were_not_observed_are_not_reported():
    assert check_certificate(LEAF, CertificateContext("somewhere", IssuedBy.ETCDPILOT), NOW) == ()


@pytest.mark.parametrize(
    ("days", "severity"),
    [
        (31, None),
        (29, Severity.WARNING),
        (13, Severity.ERROR),
        (2, Severity.CRITICAL),
        (-1, Severity.CRITICAL),
    ],
)
def test_the_severity_rises_as_a_certificate_expires(days: int, severity: Severity | None):
    now = LEAF.not_after - timedelta(days=days)
    authority = replace(AUTHORITY, not_after=LEAF.not_after + timedelta(days=999))
    expected = [("TLS-001", severity)] if severity else []
    assert rules(LEAF, replace(SERVER, chain=(LEAF, authority)), now) == expected


def test_a_certificate_that_is_not_valid_yet_is_reported_with_a_hint_at_the_clock():
    (finding,) = check_certificate(LEAF, SERVER, LEAF.not_before - timedelta(minutes=1))
    assert (
        finding.rule == "TLS-001"
        and "not valid before" in finding.what
        and "clock" in str(finding.remedy)
    )


def test_an_address_that_a_certificate_lacks_is_reported():
    (finding,) = check_certificate(
        LEAF, replace(SERVER, addresses=("127.0.0.1", "localhost", "10.0.1.10")), NOW
    )
    assert (
        finding.rule == "TLS-003"
        and "127.0.0.1" in finding.what
        and "localhost" not in finding.what
    )


def test_a_common_name_does_not_replace_the_names_of_a_certificate():
    bare = replace(LEAF, dns_names=(), ip_addresses=())
    (finding,) = check_certificate(bare, replace(SERVER, chain=None, addresses=("etcd-0",)), NOW)
    assert finding.rule == "TLS-003" and "common name" in finding.why


@pytest.mark.parametrize(
    ("host", "covered"),
    [
        ("10.0.1.10", True),
        ("10.0.1.1", False),
        ("[::1]", True),
        ("0:0:0:0:0:0:0:1", True),
        ("LOCALHOST", True),
        ("localhost.", True),
        ("a.wild.example.com", True),
        ("a.b.wild.example.com", False),
        ("wild.example.com", False),
        ("etcd-0", False),
    ],
)
def test_names_and_addresses_are_matched_as_in_go(host: str, covered: bool):
    assert covers(LEAF, host) is covered


def test_a_dns_name_that_looks_like_an_address_does_not_match_the_address():
    assert not covers(replace(LEAF, dns_names=("10.9.9.9",)), "10.9.9.9")


def test_a_peer_that_connects_from_an_address_outside_its_certificate_is_reported():
    only_addresses = replace(LEAF, dns_names=())
    use = replace(PEER, addresses=("10.0.1.10",), sources=("10.0.9.9",), chain=None)
    assert rules(only_addresses, use) == [("TLS-006", Severity.ERROR)]


def test_a_peer_certificate_with_names_only_gets_a_warning_about_reverse_dns():
    assert rules(LEAF, replace(PEER, sources=("10.0.9.9",))) == [("TLS-006", Severity.WARNING)]


def test_a_peer_certificate_without_names_is_accepted_from_any_address():
    bare = replace(LEAF, dns_names=(), ip_addresses=())
    assert rules(bare, replace(PEER, addresses=(), sources=("10.0.9.9",), chain=None)) == []


@pytest.mark.parametrize(
    ("purpose", "has", "rule", "word"),
    [
        (Purpose.SERVER, "server auth", "TLS-004", "gateway"),
        (Purpose.SERVER, "client auth", "TLS-004", "Every client rejects"),
        (Purpose.PEER, "server auth", "TLS-005", "although all health checks"),
        (Purpose.PEER, "client auth", "TLS-005", "refuse to connect"),
        (Purpose.CLIENT, "server auth", "TLS-016", "incompatible"),
    ],
)
def test_a_missing_usage_is_reported_with_its_consequence(
    purpose: Purpose, has: str, rule: str, word: str
):
    (finding,) = check_certificate(
        replace(LEAF, extended_usages=(has,)), replace(SERVER, purpose=purpose, chain=None), NOW
    )
    assert finding.rule == rule and word in finding.why


@pytest.mark.parametrize(
    ("name", "purpose"),
    [
        ("server.crt", Purpose.SERVER),
        ("apiserver-etcd-client.crt", Purpose.CLIENT),  # of kubeadm
        ("tls.crt", None),
    ],
)
def test_the_last_word_of_a_file_name_tells_the_purpose(name: str, purpose: Purpose | None):
    assert purpose_of(Path(name)) is purpose


@pytest.mark.parametrize("extended", [(), ("any",)])
def test_a_certificate_without_usages_is_accepted_for_every_purpose(extended: tuple[str, ...]):
    assert check_certificate(replace(LEAF, extended_usages=extended), SERVER, NOW) == ()


def test_a_key_that_must_not_sign_is_reported():
    leaf = replace(LEAF, usages=frozenset({KeyUsage.KEY_ENCIPHERMENT}))
    assert rules(leaf, SERVER) == [("TLS-004", Severity.WARNING)]  # etcd works with it


def test_a_certificate_from_an_untrusted_ca_is_reported_with_its_issuer():
    (finding,) = check_certificate(LEAF, replace(SERVER, chain=()), NOW)
    assert finding.rule == "TLS-010" and "CN=prod client CA" in finding.why


def test_a_certificate_issued_by_one_that_is_not_a_ca_is_reported():
    assert ("TLS-010", Severity.ERROR) in rules(
        LEAF, replace(SERVER, chain=(LEAF, replace(AUTHORITY, is_ca=False)))
    )


def test_a_certificate_that_was_issued_seconds_after_its_ca_for_as_long_is_fine():
    earlier = replace(AUTHORITY, not_after=LEAF.not_after - timedelta(seconds=5))
    assert not check_certificate(LEAF, replace(SERVER, chain=(LEAF, earlier)), NOW)


def test_a_certificate_that_outlives_its_ca_is_reported_with_the_date():
    short = replace(AUTHORITY, not_after=NOW + timedelta(days=100))
    (finding,) = check_certificate(LEAF, replace(SERVER, chain=(LEAF, short)), NOW)
    assert (
        finding.rule == "TLS-015"
        and finding.severity is Severity.WARNING
        and "2026-06-09" in finding.what
    )


def test_an_expired_ca_is_critical_for_its_certificates():
    ended = replace(AUTHORITY, not_after=NOW - timedelta(days=1))
    assert rules(LEAF, replace(SERVER, chain=(LEAF, ended))) == [("TLS-001", Severity.CRITICAL)]


def test_a_certificate_with_the_subject_of_its_ca_is_reported():
    twin = replace(LEAF, subject=AUTHORITY.subject, authority_key_id=None)
    (finding,) = check_certificate(twin, replace(SERVER, chain=None), NOW)
    assert finding.rule == "TLS-014" and "OpenSSL" in finding.why and "Python" in finding.why
    assert finding.severity is Severity.WARNING


def test_the_same_subject_is_harmless_if_key_identifiers_differ():
    assert rules(replace(LEAF, subject=AUTHORITY.subject), SERVER) == [("TLS-014", Severity.INFO)]


@pytest.mark.parametrize("change", [{"key": "other"}, {"key_mode": 0o644}, {"key_mode": 0o640}])
def test_a_wrong_key_or_one_that_others_can_read_is_an_error(
    change: dict[str, object],
):
    assert rules(LEAF, replace(SERVER, **change)) == [("TLS-009", Severity.ERROR)]  # type: ignore[arg-type]


def test_a_key_of_an_installer_gets_a_warning_if_all_can_read_it():
    installed = replace(SERVER, key_is_installed=True)
    assert rules(LEAF, replace(installed, key_mode=0o644)) == [("TLS-009", Severity.WARNING)]
    assert rules(LEAF, replace(installed, key_mode=0o640)) == []


def test_weak_keys_and_signatures_are_warned_about():
    assert rules(replace(LEAF, key_algorithm="rsa", key_size=1024), SERVER) == [
        ("TLS-012", Severity.WARNING)
    ]
    # Go 1.18 and newer refuse SHA-1, so no other member would accept the certificate.
    assert rules(replace(LEAF, signature="rsa-sha1"), SERVER) == [("TLS-012", Severity.ERROR)]


def test_the_most_severe_finding_comes_first():
    bad = replace(LEAF, key_algorithm="rsa", key_size=1024, extended_usages=("server auth",))
    severities = [
        severity.rank for _, severity in rules(bad, replace(SERVER, chain=None), LEAF.not_after)
    ]
    assert len(severities) == 3 and severities == sorted(severities)


@pytest.mark.parametrize(
    ("days", "severity"),
    [(366, None), (300, Severity.WARNING), (80, Severity.ERROR), (-1, Severity.CRITICAL)],
)
def test_an_expiring_ca_is_reported_a_year_before(days: int, severity: Severity | None):
    found = check_authority(
        AUTHORITY, "peer-ca.crt", IssuedBy.ETCDPILOT, AUTHORITY.not_after - timedelta(days=days)
    )
    assert [(f.rule, f.severity) for f in found] == ([("TLS-002", severity)] if severity else [])


def test_a_trusted_certificate_that_is_not_a_ca_is_reported():
    (finding,) = check_authority(
        replace(LEAF, not_after=AUTHORITY.not_after), "peer-ca.crt", IssuedBy.ETCDPILOT, NOW
    )
    assert finding.rule == "TLS-010"


@pytest.mark.parametrize("issuer", [IssuedBy.USER, IssuedBy.OTHER])
def test_commands_that_issue_certificates_are_not_suggested_where_others_issue_them(
    issuer: IssuedBy,
) -> None:
    later = AUTHORITY.not_after + timedelta(days=1)
    use = replace(SERVER, issuer=issuer, addresses=("10.9.9.9",), key="another")
    found = [
        *check_certificate(replace(LEAF, extended_usages=("server auth",)), use, later),
        *check_authority(AUTHORITY, "peer-ca.crt", issuer, later),
        *check_authority(AUTHORITY, "peer-ca.crt", issuer, later - timedelta(days=30)),
    ]
    assert len(found) > 5 and all(each.remedy for each in found)
    not_ours = "etcdpilot" if issuer is IssuedBy.OTHER else "etcdpilot pki"
    assert not [each.remedy for each in found if not_ours in str(each.remedy)]


def test_a_file_of_unknown_origin_is_only_renewed_by_etcdpilot_if_that_has_issued_it() -> None:
    use = CertificateContext("server.crt", IssuedBy.UNKNOWN)
    (finding,) = check_certificate(LEAF, use, LEAF.not_after + timedelta(days=1))
    assert finding.remedy == "Issue it again. If etcdpilot has issued it: etcdpilot pki renew"


def test_a_ca_that_is_not_valid_yet_is_the_fault_and_not_its_certificates():
    early = replace(AUTHORITY, not_before=NOW + timedelta(hours=5))
    for leaf in (LEAF, replace(LEAF, not_before=early.not_before)):
        (finding,) = check_certificate(leaf, replace(SERVER, chain=(leaf, early)), NOW)
        assert "CA" in finding.what and "not valid before" in finding.what
    (finding,) = check_authority(early, "ca.crt", IssuedBy.ETCDPILOT, NOW)
    assert finding.rule == "TLS-002" and finding.severity.is_bad
