"""A certificate with the subject of its CA is told from one of another CA."""

import pytest
import trustme

from etcdpilot.model.reports.handshakes import HandshakeOutcome
from etcdpilot.observing.handshake import HandshakeTarget, shake_hands
from tests.local.raw_etcd import RawCluster, usual_binaries
from tests.redating import redated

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
