"""--pods, for etcd that others have installed."""

from __future__ import annotations

import sys
from collections.abc import Iterator

import pytest

from lab.hosts.installations import charts
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from lab.support.waits import until
from tests.kubernetes.pods.findings import PATIENCE, finding, findings

PROBE = {"httpGet": {"path": "/health", "port": 2379}, "failureThreshold": 100}


@pytest.fixture(scope="module")
def apps(kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Namespace]:
    with kubernetes.namespace(tmp_path_factory.mktemp("apps")) as namespace:
        namespace.apply(
            *charts.bitnami(namespace, "tls", 1, tls=True, password_file=True),
            *charts.kamaji(namespace, "kamaji"),
        )
        namespace.wait_until_ready(2)
        yield namespace


def run(namespace: Namespace, name: str, *words: str):
    """As soon as it succeeds."""
    words = (*words, "--pods", f"{namespace.name}/{name}")
    for _ in range(5):
        if (done := namespace.laptop.run(*words, code=None)).returncode == 0:
            return done
    return namespace.laptop.run(*words)


def follow(namespace: Namespace, found: dict) -> None:
    assert found["commands"]
    for command in found["commands"]:
        namespace.shell(command["line"])


def test_a_certificate_that_names_only_the_service_and_a_password_file_are_found(
    apps: Namespace,
) -> None:
    done = run(apps, "tls-headless", "kv", "put", "a", "written")
    assert "the certificate in cert.pem of the Secret tls-certs" in done.stderr
    assert "etcd-root-password of the Secret tls" in done.stderr


def test_the_certificate_of_root_is_found_in_a_secret_that_no_pod_mounts(apps: Namespace) -> None:
    assert "of the Secret kamaji-root-client-certs" in run(apps, "kamaji", "status").stderr


@only_long
def test_pods_with_auto_tls_are_reached(namespace: Namespace) -> None:
    container = charts.with_flags(namespace, "one", 1, "--auto-tls", scheme="https")
    namespace.apply(*charts.plain(namespace, "one", 1, **container))
    namespace.wait_until_ready(1)
    run(namespace, "one", "backup", "save", "one.db")
    assert not [rule for rule in findings(namespace, "one") if rule.startswith("TLS")]


SURVIVING = """
import asyncio, subprocess, sys
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.kube import api_factory, port_forward
from etcdpilot.model.errors import ClusterFailed

async def main(namespace):
    port_forward.forward_into(api_factory.open_api(), namespace)
    url = f"http://one-0.one-headless.{namespace}.svc:2379"
    client = ClusterConnection({"one": url}, None).client()
    for text in ("before", "after"):
        for _ in range(30):
            try:
                await client.kv.put("a", text)
                print(text)
                break
            except ClusterFailed:
                await asyncio.sleep(1)
        if text == "before":
            subprocess.run(["kubectl", "-n", namespace, "delete", "pod", "one-0"], check=True)
    await client.close()

asyncio.run(main(sys.argv[1]))
"""


@only_long
def test_a_client_goes_on_after_the_restart_of_its_pod(namespace: Namespace) -> None:
    namespace.apply(*charts.plain(namespace, "one", 1))
    namespace.wait_until_ready(1)
    (namespace.laptop.folder / "client.py").write_text(SURVIVING)
    said = namespace.shell(f"{sys.executable} client.py {namespace.name}").stdout.split()
    assert (said[0], said[-1]) == ("before", "after")


def test_a_crash_loop_is_explained_with_the_last_words_of_etcd(namespace: Namespace) -> None:
    namespace.apply(*charts.plain(namespace, "one", 1, persistent=False, args=["--enable-v3"]))
    until(lambda: "enable-v3" in finding(namespace, "one", "POD-004")["what"], PATIENCE)


@only_long
def test_the_log_is_read_while_a_script_outlives_etcd(namespace: Namespace) -> None:
    script = {"command": ["/bin/sh", "-c"], "args": ["etcd --enable-v3; sleep 600"]}
    script["image"] = namespace.playground.etcd_image("3.5").replace("etcd:", "etcd-with-shell:")
    namespace.apply(*charts.plain(namespace, "one", 1, persistent=False, **script))
    until(lambda: "enable-v3" in finding(namespace, "one", "POD-004")["what"], PATIENCE)


@only_long
def test_pods_that_do_not_start_are_explained(namespace: Namespace) -> None:
    faults = {
        "POD-001": {"resources": {"requests": {"cpu": "1000"}}},
        "POD-002": {"image": "lab.invalid/etcd:gone", "imagePullPolicy": "Never"},
        "POD-003": {"envFrom": [{"secretRef": {"name": "gone"}}]},
        "POD-009": {"persistent": False},
    }
    for rule, fault in faults.items():
        namespace.apply(*charts.plain(namespace, rule.lower(), 1, **fault))
    for rule in faults:
        assert finding(namespace, rule.lower(), rule)["remedy"]


@only_long
@pytest.mark.timeout(600)
def test_the_advice_for_a_liveness_probe_and_for_too_little_memory_works(
    namespace: Namespace,
) -> None:
    small = {"limits": {"memory": "48Mi"}}
    namespace.apply(*charts.plain(namespace, "one", 1, livenessProbe=PROBE, resources=small))
    namespace.wait_until_ready(1)
    (namespace.laptop.folder / "value").write_text("x" * 1_000_000)
    put = f"etcdpilot kv put --pods {namespace.name}/one large < value"

    def is_killed() -> bool:
        namespace.shell(f"for i in 1 2 3 4 5; do {put}; done", check=False)
        return "OOMKilled" in str(namespace.get("pod", "one-0")["status"])

    until(is_killed, 300)
    follow(namespace, finding(namespace, "one", "POD-005"))
    follow(namespace, finding(namespace, "one", "POD-007"))
    until(lambda: not {"POD-005", "POD-007", "CLU-022"} & set(findings(namespace, "one")), PATIENCE)
