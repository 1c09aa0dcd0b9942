"""People read "this machine" where JSON has `controller`."""

from datetime import UTC, datetime

import pytest

from etcdpilot.model.findings import Finding
from etcdpilot.model.reports.certificate_rows import CertificateReport, CertificateRow


@pytest.mark.parametrize(
    ("path", "subject"), [("client.crt", "this machine"), ("/etc/etcd/peer.crt", "controller")]
)
def test_only_a_member_is_called_controller(path, subject):
    expired = Finding.critical("TLS-001", "", "has expired")
    row = CertificateRow("controller", path, "peer", "", None, findings=(expired,))
    (finding,) = CertificateReport("prod", datetime.now(UTC), (row,)).findings
    assert (finding.subject, finding.where) == (subject, "controller")
