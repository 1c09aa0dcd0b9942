"""Certificates from Secrets. cert-manager is imitated: the test writes Secrets as it does."""

from __future__ import annotations

import base64

import pytest

from etcdpilot.model.spec.pod_spec import PodsSpec
from lab.hosts.installations.operated import Operated
from lab.support.extent import only_long
from tests.support import cert_manager
from tests.support.outside_ca import OutsideCa

pytestmark = [only_long, pytest.mark.timeout(1500)]
SECRETS = {"server": "demo-{name}-server", "peer": "demo-{name}-peer", "operator": "demo-root"}


def issue(demo: Operated, ca: OutsideCa, secret: str, name: str, hosts: tuple[str, ...]) -> str:
    certificate = ca.pair(secret, hosts, common_name=name)
    files = {
        "tls.crt": certificate,
        "tls.key": certificate.with_suffix(".key"),
        "ca.crt": ca.folder / "root.crt",
    }
    texts = {key: path.read_text() for key, path in files.items()}
    about = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": secret}}
    demo.namespace.apply(about | {"type": "kubernetes.io/tls", "stringData": texts})
    return texts["tls.crt"]


def test_the_operator_waits_for_the_secrets_and_renewed_ones_restart_nothing(namespace, tmp_path):
    demo, pods = Operated(namespace), PodsSpec(namespace.name)
    servers, peers = OutsideCa.make(tmp_path / "servers"), OutsideCa.make(tmp_path / "peers")

    def issue_for(member: str) -> str:
        host = pods.member_host("demo", member)
        issue(demo, peers, f"demo-{member}-peer", member, (host,))
        names = (host, *pods.client_names("demo"))
        return issue(demo, servers, f"demo-{member}-server", member, names)

    def installed(member: str) -> str:
        return base64.b64decode(
            namespace.get("secret", f"demo-{member}-tls")["data"]["server.crt"]
        ).decode()

    demo.install_operator()
    namespace.apply(demo.example(tls={"secrets": SECRETS}))
    demo.wait(
        "the refusal", lambda: "Secret demo-root" in demo.condition("Degraded").get("message", "")
    )
    assert demo.parts("statefulsets") == {}
    issue(demo, servers, "demo-root", "root", ())
    first = issue_for("etcd-0")
    missing = "The server certificate of etcd-1, tls.crt in the Secret demo-etcd-1-server,"
    demo.wait("the next refusal", lambda: missing in demo.condition("Degraded").get("message", ""))
    issue_for("etcd-1")
    issue_for("etcd-2")
    demo.wait_until_healthy()
    assert installed("etcd-0") == first

    running = demo.parts("pods")
    with demo.writer():
        renewed = issue_for("etcd-0")
        demo.wait("the operator's renewal", lambda: installed("etcd-0") == renewed)
        demo.wait_until_healthy()
        demo.annotate("paused", "true")
        demo.wait("the pause", lambda: demo.status.get("phase") == "Paused")
        renewed = issue_for("etcd-1")
        demo.run("apply", "--yes")
    assert (installed("etcd-1"), demo.parts("pods")) == (renewed, running)


def test_cas_with_new_keys_are_rolled_out_while_a_client_writes(namespace, tmp_path):
    demo, manager = (
        Operated(namespace),
        cert_manager.CertManager(namespace.name, "demo", namespace.apply),
    )
    manager.issue(*cert_manager.ALL, "billing")
    demo.install_operator()
    demo.create(tls={"secrets": cert_manager.SECRETS | {"clients": ["billing"]}})
    old = manager.servers.certificate_pem
    manager.renew_cas()
    expected = {old, manager.servers.certificate_pem, manager.peers.certificate_pem}

    def is_through() -> bool:
        secrets = (namespace.get("secret", f"demo-etcd-{number}-tls") for number in range(3))
        return all(cert_manager.trusted_cas(each) == expected for each in secrets)

    # The client keeps its old certificate, and trusts both CAs.
    own = namespace.get("secret", "billing")["data"]
    (tmp_path / "ca.crt").write_bytes(old + manager.servers.certificate_pem)
    for suffix in ("crt", "key"):
        (tmp_path / f"client.{suffix}").write_bytes(base64.b64decode(own[f"tls.{suffix}"]))
    url = f"https://demo-client.{namespace.name}.svc:2379"
    with namespace.writer([url], keys=tmp_path) as report:
        manager.issue(*cert_manager.ALL)
        demo.change(upkeep={"changes-per-day": 9})  # starts a round at once
        demo.wait("the new CAs", is_through)
        demo.wait_until_healthy()
    assert report["given_up"] == 0, report["causes"]
    served = namespace.get("secret", "demo-etcd-2-tls")["data"]["server.crt"]
    assert served == namespace.get("secret", "etcd-2-server")["data"]["tls.crt"]
