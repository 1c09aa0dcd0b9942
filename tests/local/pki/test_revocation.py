"""Real members refuse a revoked certificate: over gRPC, at their gateway, and as a peer."""

import http.client
import shutil
import ssl
import subprocess
from contextlib import closing

import pytest

from lab.hosts.etcd_binaries import etcd_folder
from lab.support.etcd_versions import usual_line
from lab.support.local.changing import Cluster


def connection_to(port, authorities, stem):
    context = ssl.create_default_context(cafile=authorities)
    context.load_cert_chain(f"{stem}.crt", f"{stem}.key")
    return http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=10)


def answers(connection, path, body=None):
    try:
        connection.request("POST" if body else "GET", path, body)
        response = connection.getresponse()
        return bool(response.read()) and response.status == 200
    except OSError, http.client.HTTPException:
        return False


def ways_in(cluster, number, client, peer):
    """Tell whether a member takes `client` over gRPC and at its gateway, and `peer` as a peer."""
    (client_port, peer_port), trusted = cluster.ports[number], cluster.state / "ca.crt"
    words = (
        *("--endpoints", f"https://127.0.0.1:{client_port}", "--cacert", trusted),
        *("--cert", f"{client}.crt", "--key", f"{client}.key", "--command-timeout", "2s"),
    )
    etcdctl = (cluster.etcd / "etcdctl", *words, "get", "kept")
    grpc = subprocess.run(etcdctl, capture_output=True, env={"ETCDCTL_API": "3"}, check=False)
    with closing(connection_to(client_port, trusted, client)) as gateway:
        has_gateway = answers(gateway, "/v3/kv/range", '{"key": "YQ=="}')
    peer_ca = cluster.state / "authorities/peer-ca.crt"
    with closing(connection_to(peer_port, peer_ca, peer)) as as_peer:
        return grpc.returncode == 0, has_gateway, answers(as_peer, "/members")


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster.at(tmp_path)
    yield cluster
    cluster.destroy()


@pytest.mark.no_rotation
@pytest.mark.parametrize("etcd", usual_line(-1), ids=str)
def test_every_member_refuses_a_revoked_client_and_a_removed_member(cluster, etcd):
    cluster.etcd = etcd.directory
    cluster.begin_with(4, "--etcd-dir", str(etcd.directory))
    cluster.run("pki", "client", "web", "--without-user", "--out", "web")
    cluster.run("pki", "client", "shop", "--without-user", "--out", "shop")
    shutil.copytree(cluster.state / "members/etcd-3/tls", cluster.path / "former")
    revoked = (cluster.path / "web/web", cluster.path / "former/peer")
    others = (cluster.path / "shop/shop", cluster.state / "members/etcd-0/tls/peer")
    assert ways_in(cluster, 0, *revoked) == (True, True, True)

    processes = cluster.members()
    cluster.run("member", "remove", "etcd-3", "--yes")
    assert cluster.members().items() < processes.items()
    assert ways_in(cluster, 0, *revoked) == (True, True, False)

    trusted = cluster.state / "ca.crt"
    with closing(connection_to(cluster.ports[1][0], trusted, revoked[0])) as opened_before:
        assert answers(opened_before, "/version")
        cluster.run("pki", "revoke", "web", "--yes")
        assert not answers(opened_before, "/version")
    for number in range(3):
        assert ways_in(cluster, number, *revoked) == (False, False, False)
        assert ways_in(cluster, number, *others) == (True, True, True)

    processes = cluster.members()
    (cluster.state / "members/etcd-1/tls/revoked-serials.crl").write_text("damaged")
    assert cluster.run("doctor", "-o", "json", code=1).document["findings"][0]["rule"] == "TLS-023"
    cluster.run("repair", "--yes")
    assert cluster.members() == processes
    assert ways_in(cluster, 1, revoked[0], others[1]) == (False, False, True)


@pytest.mark.lab
@pytest.mark.skipif(not (etcd_folder() / "3.5.30").exists(), reason="needs lab/bin/binaries")
def test_a_release_whose_grpc_port_would_not_check_the_list_is_refused(cluster):
    cluster.begin_with(1, "--etcd-dir", str(etcd_folder() / "3.5.30"))
    option = f"listen-client-http-urls: 'https://127.0.0.1:{cluster.ports[7][0]}'"
    cluster.edit("etcd:\n", f"etcd:\n  options:\n    {option}\n")
    cluster.run("apply", "--yes")
    cluster.run("pki", "client", "web", "--out", "web")
    refused = cluster.run("pki", "revoke", "web", "--yes", code=3)
    assert "GHSA-3wh4-j44w-pg92" in refused.err and "etcdpilot upgrade 3.5." in refused.err
