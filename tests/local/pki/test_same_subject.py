"""A certificate with the subject of its CA is told from one of another CA."""

import ssl
from copy import replace

import pytest
import trustme

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.observing.probes.handshake import HandshakeTarget, shake_hands
from etcdpilot.observing.probes.same_subject import MemberSession
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from tests.support.redating import redated

pytestmark = pytest.mark.local


async def test_the_handshake_names_the_subject_only_if_the_ca_is_ours(tmp_path):
    async with RawCluster(usual_binaries()[-1], tmp_path / "cluster", members=1) as cluster:
        file, key = cluster.folder / "server.pem", cluster.pki.ca.private_key_pem.bytes()
        file.write_bytes(redated(file.read_bytes(), key, 300, like_its_ca=True))
        ours, theirs = [
            await shake_hands(HandshakeTarget(cluster.members["a"].peer_url, trusted), within=60)
            for trusted in (cluster.pki.authority, trustme.CA().cert_pem.bytes())
        ]
    assert ours.outcome is HandshakeOutcome.SAME_SUBJECT
    assert theirs.outcome is HandshakeOutcome.WRONG_AUTHORITY


async def test_http_accepts_such_a_certificate_only_from_our_ca_and_with_our_name(tmp_path):
    async def status_of(url, credentials):
        with MemberSession(ClusterConnection({"a": url}, credentials), "a") as session:
            return (await session.request("GET", "/version")).status

    async with RawCluster(usual_binaries()[-1], tmp_path / "cluster", members=1) as cluster:
        file, key = cluster.folder / "server.pem", cluster.pki.ca.private_key_pem.bytes()
        file.write_bytes(redated(file.read_bytes(), key, 300, like_its_ca=True))
        client, url = (
            cluster.pki.ca.issue_cert("127.0.0.1"),
            Endpoint.parse(cluster.members["a"].peer_url),
        )
        pems = client.cert_chain_pems[0].bytes(), client.private_key_pem.bytes()
        ours = TlsCredentials(cluster.pki.authority, *pems)
        with pytest.raises(ssl.SSLCertVerificationError, match=r"self.signed"):
            await status_of(url, replace(ours, ca=trustme.CA().cert_pem.bytes()))
        with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
            await status_of(replace(url, name="other.example"), ours)
        assert await status_of(url, ours) == 200
