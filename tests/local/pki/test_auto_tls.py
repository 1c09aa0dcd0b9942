"""Members with `auto-tls` are verified by their own certificates."""

from datetime import UTC, datetime

import pytest
import trustme

from etcdpilot import Client, Tls
from etcdpilot.etcd.call_errors import TlsFailed
from etcdpilot.etcd.cluster_connection import TlsCredentials
from etcdpilot.etcd.transport.tls_context import IN_DATA_DIRECTORY, is_for_every_address
from etcdpilot.model.spec.certificates import Purpose
from etcdpilot.observing.certificates.external_certificates import look_at_external_certificates
from etcdpilot.observing.probes.served_certificates import port_at
from lab.support.local.raw_etcd import RawCluster, usual_binaries

pytestmark = pytest.mark.local


async def test_only_the_trusted_members_are_accepted_and_nothing_is_blamed(tmp_path):
    cluster = RawCluster(usual_binaries()[-1], tmp_path, members=2, tls=False)
    urls = [each.replace("http:", "https:") for each in cluster.endpoints]
    for member, url in zip(cluster.members.values(), urls, strict=True):
        member.extra = (
            "--auto-tls",
            f"--listen-client-urls={url}",
            f"--advertise-client-urls={url}",
        )
    async with cluster:
        first, second = ((tmp_path / f"{x}.etcd" / IN_DATA_DIRECTORY).read_bytes() for x in "ab")
        for url in urls:
            async with Client(url, tls=Tls(first + second), timeout=30) as client:
                await client.put("a", "1", repeat=True)
        for wrong in (Tls(second), Tls(first, server_name="other.example")):
            async with Client(urls[0], tls=wrong, timeout=30) as client:
                with pytest.raises(TlsFailed):
                    await client.at(urls[0]).get("a")
        ports = [port for url in urls for port in port_at(url, Purpose.SERVER, (url,))]
        own = TlsCredentials(first + second, b"", b"")
        report = await look_at_external_certificates("x", ports, own, datetime.now(UTC), (), 30)
    assert [row.findings for row in report.rows] == [(), ()]


def test_other_certificates_for_every_address_still_need_the_right_name():
    leaf = trustme.CA().issue_cert("0.0.0.0").cert_chain_pems[0].bytes()
    assert not is_for_every_address(leaf) and not is_for_every_address(b"")
