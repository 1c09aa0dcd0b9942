"""Certificates of real members expire. Commands name them, and their first remedy works."""

import json
import os
import shutil
import subprocess

import pytest
import trustme

from lab.support.extent import only_long
from lab.support.local.changing import Cluster, reserve_port_pairs
from lab.support.local.commands import Ended, Folder
from lab.support.local.raw_etcd import RawCluster, usual_binaries
from lab.support.waits import until
from tests.support.redating import redated

pytestmark = pytest.mark.local

PKI = "/etc/kubernetes/pki"
OF_KUBEADM = {
    "etcd-server": "etcd/server",
    "etcd-peer": "etcd/peer",
    "etcd-healthcheck-client": "etcd/healthcheck-client",
    "apiserver-etcd-client": "apiserver-etcd-client",
}
# Takes the place of kubeadm, with certificates that were signed before.
KUBEADM = """#!/bin/sh
[ "$1 $2 $#" = "certs renew 3" ] && cp "/etc/renewed/$3" "$(cat "/etc/renewed/$3.path")"
"""


def tls_flags(pki):
    for prefix, name in (("--", "server"), ("--peer-", "peer")):
        yield f"{prefix}cert-file={pki}/etcd/{name}.crt"
        yield f"{prefix}key-file={pki}/etcd/{name}.key"
        yield f"{prefix}trusted-ca-file={pki}/etcd/ca.crt"


def pod(*words):
    return "spec:\n  containers:\n  - command:\n" + "".join(f"    - {each}\n" for each in words)


class Node:
    """Two members with the files of kubeadm. Commands see them in /etc, in a mount namespace."""

    def __init__(self, path):
        self.folder, self.etc = Folder.at(path), path / "etc"
        self.pki = self.etc / "kubernetes/pki"
        for each in ("kubernetes/pki/etcd", "kubernetes/manifests", "renewed"):
            (self.etc / each).mkdir(parents=True)
        shutil.copy("/etc/passwd", self.etc)
        flags = tuple(tls_flags(self.pki))
        self.cluster = RawCluster(usual_binaries()[-1], path / "cluster", members=2, extra=flags)
        for member, ports in zip(self.cluster.members.values(), reserve_port_pairs(), strict=False):
            member.client_port, member.peer_port = ports
        self.url, self.ca_key = (
            self.cluster.endpoints[0],
            self.cluster.pki.ca.private_key_pem.bytes(),
        )
        (self.pki / "etcd/ca.crt").write_bytes(self.cluster.pki.authority)
        (self.pki / "etcd/ca.key").write_bytes(self.ca_key)
        for name, stem in OF_KUBEADM.items():
            certificate, key = self.cluster.pki.write(name, "127.0.0.1", common_name=name)
            (self.pki / f"{stem}.key").write_bytes(key)
            (self.pki / f"{stem}.key").chmod(0o600)
            for file in (self.pki / f"{stem}.crt", self.etc / "renewed" / name):
                file.write_bytes(redated(certificate, self.ca_key, 364))
            (self.etc / "renewed" / f"{name}.path").write_text(f"{PKI}/{stem}.crt")
        (self.etc / "kubeadm").write_text(KUBEADM)
        (self.etc / "kubeadm").chmod(0o755)
        own = self.cluster.members["a"]
        self.flags = (
            "--name=a",
            f"--initial-advertise-peer-urls={own.peer_url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-client-urls={self.url}",
            f"--listen-peer-urls={own.peer_url}",
            f"--initial-cluster=a={own.peer_url},b={self.cluster.members['b'].peer_url}",
            *tls_flags(PKI),
        )
        (self.etc / "kubernetes/manifests/etcd.yaml").write_text(pod("etcd", *self.flags))
        (self.etc / "kubernetes/manifests/kube-apiserver.yaml").write_text(
            pod(
                "kube-apiserver",
                f"--etcd-servers={self.url}",
                f"--etcd-certfile={PKI}/apiserver-etcd-client.crt",
            )
        )

    def expire(self, *names):
        for file in (self.pki / f"{OF_KUBEADM[name]}.crt" for name in names):
            file.write_bytes(redated(file.read_bytes(), self.ca_key, -1))

    def restart(self):
        for member in self.cluster.members.values():
            member.kill()
        self.cluster.start()
        until(lambda: "expired" in self.cluster.members["a"].log, 60)

    def shell(self, *words):
        inside = ("unshare", "-rm", "sh", "-c", 'mount --bind "$0" /etc && exec "$@"', self.etc)
        environment = self.folder.environment | {"PATH": f"/etc:{os.environ['PATH']}"}
        done = subprocess.run(
            [*inside, *words], cwd=self.folder.path, env=environment, capture_output=True, text=True
        )
        return Ended(done.returncode, done.stdout, done.stderr)

    def run(self, *arguments):
        return self.shell(*self.folder.command(*arguments))

    def follow(self, finding):
        lines = [each["line"] for each in finding["commands"]]
        lines = [each for each in lines if not each.startswith("etcdpilot")]  # they need SSH
        assert [self.shell("sh", "-c", line).code for line in lines] == [0] * len(lines)
        return {line.removeprefix("kubeadm certs renew ") for line in lines}

    def is_well(self):
        until(lambda: self.run("status").code == 0, 60)
        assert "TLS-001" not in self.run("doctor").out


@pytest.fixture
def node(tmp_path):
    if subprocess.run("unshare -rm true", shell=True).returncode:  # noqa: S602
        pytest.skip("needs a mount namespace")
    made = Node(tmp_path)
    try:
        made.cluster.start()
        until(lambda: made.run("status").code == 0, 60)
        yield made
    finally:
        made.cluster.destroy()


def test_an_api_server_with_a_certificate_of_another_ca_is_named_with_its_cure(node):
    file = f"{PKI}/apiserver-etcd-client.crt"
    stranger = trustme.CA().issue_cert("kube-apiserver-etcd-client")
    stranger.cert_chain_pems[0].write_to_path(node.pki / "apiserver-etcd-client.crt")
    report = node.run("doctor", "-o", "json").document
    first = report["findings"][0]
    assert first["what"].startswith(file) and first["severity"] == "error"
    assert report["health"]["questions"]["clients"]["answer"] == "no"
    for command in ("status", "pki status", "repair"):
        ended = node.run(*command.split())
        said = " ".join((ended.out + ended.err).split())
        assert ended.code and file in said and "kubeadm certs renew apiserver-etcd-client" in said
    checked = node.run("pki", "check", f"{PKI}/etcd/ca.crt", file)
    assert checked.code == 1 and "TLS-010" in checked.out
    assert "Not checked: whether the right CA" in node.run("pki", "check", file).out
    assert node.follow(first) == {"apiserver-etcd-client"}
    assert node.run("pki", "status").code == 0


@only_long
def test_on_a_kubeadm_node_the_commands_name_the_files_and_how_kubeadm_renews_them(node):
    assert node.run("pki", "status").code == 0
    node.expire("apiserver-etcd-client")
    first = node.run("doctor", "-o", "json").document["findings"][0]
    assert first["severity"] == "critical"
    assert first["what"].startswith(f"{PKI}/apiserver-etcd-client.crt expired on")
    assert node.run("status", "-o", "json").document["worst"] == first
    report = node.run("pki", "status")
    assert report.code == 1 and "apiserver-etcd-client.crt: expired on" in report.out
    assert node.follow(first) == {"apiserver-etcd-client"}

    node.expire(*OF_KUBEADM)
    node.restart()
    for command in ("status", "pki status", "backup save etcd.db"):
        ended = node.run(*command.split())
        said = " ".join((ended.out + ended.err).split())
        assert ended.code and "expired on" in said and "kubeadm certs renew etcd-peer" in said, said
        assert "To use it, run this as root" not in said
    report = node.run("doctor", "-o", "json").document
    first = report["findings"][0]
    assert report["next_step"]["commands"][0]["line"] == "etcdpilot repair"
    assert node.follow(first) == {*OF_KUBEADM}
    node.is_well()


@only_long
def test_without_a_client_port_the_peer_port_and_the_unit_show_what_has_expired(node):
    shutil.rmtree(node.etc / "kubernetes/manifests")
    node.expire("etcd-peer")
    node.restart()
    pair = f"{PKI}/etcd/healthcheck-client"
    access = ("--endpoints", node.url, "--cacert", f"{PKI}/etcd/ca.crt")
    access += ("--cert", f"{pair}.crt", "--key", f"{pair}.key", "-o", "json")
    first, *others = node.run("doctor", *access).document["findings"]
    assert "peer port" in first["what"] and "expired on" in first["what"], others

    (node.etc / "systemd/system").mkdir(parents=True)
    unit = f"[Service]\nExecStart=/usr/bin/etcd {' '.join(node.flags)}\n"
    (node.etc / "systemd/system/etcd.service").write_text(unit)
    node.cluster.members["a"].kill()
    report = node.run("pki", "status", *access)
    expired = [each["path"] for each in report.document["certificates"] if each["findings"]]
    assert report.code == 1
    assert expired == [f"{PKI}/etcd/peer.crt", node.cluster.members["b"].peer_url]
    assert "kubeadm" not in json.dumps(report.document["certificates"])


@only_long
def test_in_a_managed_cluster_the_first_remedy_renews_or_rescues(tmp_path):
    cluster = Cluster.at(tmp_path)

    def expire(pattern, authority):
        key = (cluster.state / f"authorities/{authority}.key").read_bytes()
        for file in cluster.state.rglob(pattern):
            file.write_bytes(redated(file.read_bytes(), key, -1))

    def follow():
        first = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
        assert "expired on" in first["what"]
        words = first["commands"][0]["argv"][1:]
        cluster.run(*words, "--yes")
        cluster.run("pki", "status")
        cluster.check_health()
        return words

    try:
        cluster.begin_with(3)
        expire("peer.crt", "peer-ca")
        assert follow() == ["pki", "renew"]
        expire("peer.crt", "peer-ca")
        expire("server.crt", "client-ca")
        said = cluster.run("status", "-o", "json", code=1).out
        assert "etcdpilot pki rescue" in said and "recover quorum" not in said, said
        assert follow() == ["pki", "rescue"]
        assert "from the beginning" in cluster.run("ctl", "--", "get", "kept").out
    finally:
        cluster.close()
