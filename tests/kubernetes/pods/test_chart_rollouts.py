"""Rollouts of somebody else's StatefulSet that have halted, and pods that rejoin on request."""

from __future__ import annotations

import json

import pytest

from lab.hosts.installations import charts
from lab.hosts.installations.chart_release import PATIENCE, ChartRelease, eventually
from lab.hosts.kubernetes.helm import needs_helm
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long

pytestmark = [only_long, needs_helm, pytest.mark.timeout(1500)]


def wait_for_restarts(namespace: Namespace, ordinal: int, count: int) -> None:
    def restarts() -> int:
        status = (namespace.get("pod", f"etcd-{ordinal}") or {}).get("status", {})
        return sum(each["restartCount"] for each in status.get("containerStatuses", ()))

    eventually(lambda: restarts() >= count)


def assert_rolled_out(release: ChartRelease) -> None:
    release.namespace.kubectl("rollout", "status", "statefulset/etcd", "--timeout=10s")
    release.require_key()
    assert release.etcdctl(0, "member", "list").count(", started,") == 3


def replace(release: ChartRelease, name: str, *words: str) -> str:
    command = ("member", "replace", name, "--yes", *release.selection, *words)
    done = release.namespace.laptop.run(*command, timeout=2 * PATIENCE)
    print(done.stdout, done.stderr, flush=True)
    return done.stdout + done.stderr


def test_a_pod_with_an_unknown_error_rejoins_and_the_rollout_ends(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install()
    member_id = namespace.volume_of("data-etcd-2") / "data/member_id"
    eventually(member_id.exists)
    member_id.write_text("")
    release.upgrade()
    wait_for_restarts(namespace, 2, 2)
    assert "the rollout goes on" in release.repair().stdout
    assert_rolled_out(release)


def test_each_pod_without_a_claim_rejoins_during_a_rollout(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 12)
    release.install("persistence.enabled=false")
    release.upgrade("persistence.enabled=false", "--no-hooks")
    wait_for_restarts(namespace, 2, 1)
    assert "POD-009" in release.repair(code=1).stderr  # the missing claims are all that is left
    assert_rolled_out(release)


def test_a_failed_upgrade_goes_back_and_a_pod_rejoins_on_request(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 0)
    tools = ("--tools-image", charts.image_with_tools(namespace))
    command = charts.with_flags(namespace, "etcd", 3, "--enable-v2")["command"]  # 3.6 lacks it
    probe = {"httpGet": {"path": "/health", "port": 2379}, "periodSeconds": 3, "timeoutSeconds": 9}
    namespace.apply(*charts.plain(namespace, "etcd", 3, command=command, readinessProbe=probe))
    release.write()
    namespace.kubectl("rollout", "status", "statefulset/etcd")
    namespace.kubectl("set", "image", "sts/etcd", f"etcd={namespace.playground.etcd_image('3.6')}")
    wait_for_restarts(namespace, 2, 1)
    namespace.kubectl("delete", "pod", "etcd-0", "etcd-1")
    for ordinal in (0, 1):
        wait_for_restarts(namespace, ordinal, 1)

    error = json.loads(release.repair(*tools, "-o", "json", code=1).stdout)["error"]
    assert f"{namespace.playground.etcd_image('3.5')}.\nTo go back" in error["remedy"]
    for each in error["commands"]:
        namespace.shell(each["line"])
    release.require_key()

    assert "works, so it is not replaced" in replace(release, "etcd-1", *tools)
    for wal in namespace.volume_of("data-etcd-1").glob("data/member/wal/*.wal"):
        wal.unlink()
    namespace.kubectl("delete", "pod", "etcd-1")
    wait_for_restarts(namespace, 1, 1)
    assert "Its old data is in" in replace(release, "etcd-1", *tools)
    assert_rolled_out(release)


def test_plain_etcd_without_a_claim_rejoins_once_the_rollout_is_paused(
    namespace: Namespace,
) -> None:
    release = ChartRelease(namespace, 0)
    probe = {"tcpSocket": {"port": 2379}, "periodSeconds": 2, "successThreshold": 5}
    namespace.apply(*charts.plain(namespace, "etcd", 3, persistent=False, readinessProbe=probe))
    release.write()
    namespace.kubectl("set", "env", "sts/etcd", "ETCD_INITIAL_CLUSTER_STATE=existing")
    wait_for_restarts(namespace, 2, 2)
    assert "--accept-data-loss" in release.repair(code=3).stderr  # nothing can read its data
    refused = release.repair("--accept-data-loss", "-o", "json", code=1)
    namespace.shell(json.loads(refused.stdout)["error"]["commands"][0]["line"])
    namespace.laptop.run("member", "replace", "etcd-2", "--yes", *release.selection, code=3)
    assert "POD-009" in release.repair("--accept-data-loss", code=1).stderr
    release.require_key()
