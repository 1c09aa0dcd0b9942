"""The dates of certificates in files of others."""

import ssl
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest
import trustme

from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.certificate_dates import periods
from etcdpilot.model.findings import Severity
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.spec.certificates import AuthoritySpec, CertificateSpec, Purpose
from etcdpilot.model.state.used_certificates import UsedCertificate, named_files
from etcdpilot.observing.certificates.certificates_here import read
from etcdpilot.observing.certificates.foreign_certificate_files import collect_used
from etcdpilot.observing.certificates.verdicts import judge_certificates
from etcdpilot.observing.installed.dated_certificates import certificates_in
from etcdpilot.pki.authority import issue, make_authority

BEGIN = datetime(2026, 1, 1, tzinfo=UTC)


def authority(name, days):
    return make_authority(AuthoritySpec("ca", name, lifetime=timedelta(days=days)), BEGIN)


def report(after_days, **files):
    used = [
        UsedCertificate(name, None if name == "ca" else Purpose.CLIENT, "", certificates_in(data))
        for name, data in files.items()
    ]
    now = BEGIN + timedelta(days=after_days)
    return judge_certificates("prod", list(collect_used("here", used)), now)


@pytest.mark.parametrize("year", [1999, 2049, 2050, 9999])
def test_dates_are_read_in_both_forms_of_time(year):
    begin, end = datetime(1971, 2, 3, tzinfo=UTC), datetime(year, 4, 5, 6, 7, 8, tzinfo=UTC)
    leaf = trustme.CA().issue_cert("a.invalid", not_before=begin, not_after=end)
    assert periods(leaf.private_key_and_cert_chain_pem.bytes()) == [(begin, end)]


def test_the_dates_are_read_without_the_slow_part_of_cryptography():
    program = """if True:
        import sys
        from etcdpilot.observing.installed.dated_certificates import certificates_in
        print(certificates_in(sys.stdin.buffer.read()).value.end, "cryptography.x509" in sys.modules)
    """
    ca = authority("a", 1)
    printed = subprocess.check_output([sys.executable, "-c", program], input=ca.certificate_pem)
    assert printed.decode() == f"{ca.certificate.not_valid_after_utc} False\n"


@pytest.mark.parametrize("data", [b"", b"text", ssl.DER_cert_to_PEM_cert(b"\x30\x00").encode()])
def test_a_file_without_a_certificate_is_named_as_not_checked(data):
    found = report(0, client=data)
    assert not found.rows and ": ".join(found.unseen[0]).startswith("here: client: It ")


def test_a_directory_in_place_of_a_certificate_is_not_read(tmp_path):
    assert isinstance(read(LocalMachine(), str(tmp_path)), Unknown)


def test_a_ca_that_expires_soon_is_reported():
    [found] = report(50, ca=authority("etcd-ca", 100).certificate_pem).findings
    assert (found.rule, found.severity) == ("TLS-002", Severity.ERROR)
    assert found.what.startswith("The CA certificate etcd-ca in ca expires in")


@pytest.mark.parametrize("signer", ["old", "new"])
def test_an_expired_ca_in_a_bundle_counts_only_if_it_has_signed(signer):
    authorities = {"old": authority("old", 100), "new": authority("new", 3000)}
    leaf = issue(authorities[signer], CertificateSpec.of_client("web"), BEGIN).certificate_pem
    bundle = b"".join(each.certificate_pem for each in authorities.values())
    rules = {each.rule for each in report(101, client=leaf, ca=bundle).findings}
    assert ("TLS-002" in rules) is (signer == "old")


def test_files_that_expired_together_share_a_finding():
    leaf = issue(authority("ca", 3000), CertificateSpec.of_client("web"), BEGIN).certificate_pem
    [found] = report(2000, one=leaf, other=leaf).findings
    assert found.what.startswith("one and other expired on")


def test_etcd_uses_only_the_files_of_ports_with_tls():
    options = {
        "listen-client-urls": "http://127.0.0.1:2379",
        "cert-file": "/unused.pem",
        "listen-peer-urls": "https://127.0.0.1:2380",
        "peer-cert-file": "./ssl/peer.pem",
    }
    assert [*named_files(options, "/opt/etcd")] == [("/opt/etcd/ssl/peer.pem", Purpose.PEER)]
