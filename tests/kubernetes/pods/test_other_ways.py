"""Members in pods: first starts that go wrong, the oldest and the newest etcd, and the commands
that keep running."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from etcdpilot.model.advice import THEN_AGAIN
from lab.hosts.installations import charts
from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from lab.support.local.dashboard_server import Server
from tests.kubernetes.pods.pod_cluster import PodCluster, until
from tests.kubernetes.pods.with_data import CONFIRMED, ClusterWithData

pytestmark = [only_long, pytest.mark.timeout(1500)]


def test_a_wrong_storage_class_and_too_few_nodes_can_be_corrected(namespace: Namespace) -> None:
    cluster, node = (
        PodCluster(namespace).describe(one_per_node=True),
        namespace.playground.nodes[-1],
    )
    cluster.laptop.edit(
        ("# class: fast-ssd", "class: missing"),
        ("# node-selector: {disk: ssd}", f"node-selector: {{kubernetes.io/hostname: {node.name}}}"),
    )
    assert '"missing" not found' in cluster.run("apply", "--yes", code=6)
    cluster.laptop.edit(("class: missing", "class: lab"))
    assert "anti-affinity" in cluster.run("apply", "--yes", code=6)
    cluster.laptop.edit(("one-per-node: true", "one-per-node: false"))
    cluster.build().run("apply", "--yes")
    cluster.require_nothing_to_do()


@pytest.mark.parametrize(("minor", "following"), [("3.4", "3.5"), ("3.7", "")])
def test_a_release_is_built_repaired_restored_and_upgraded(
    namespace: Namespace, minor: str, following: str
) -> None:
    store = namespace.laptop.folder / "store"
    cluster = ClusterWithData(namespace, f"backup: {{store: {store}}}\n", minor).build()
    cluster.run("kv", "put", "color", "green")
    cluster.run("backup", "save")
    cluster.run("backup", "drill")
    cluster.run("kv", "put", "color", "red")
    cluster.run("restore", "latest", *CONFIRMED)
    assert "green" in cluster.run("kv", "get", "color")
    with cluster.client():
        namespace.empty_volume(cluster.claim_of("etcd-1"))
        namespace.kubectl("delete", "pod", "prod-etcd-1-0", "--grace-period=1")
        until(
            lambda: (
                "replace etcd-1" in cluster.laptop.run("doctor", "-o", "json", code=None).stdout
            ),
            180,
        )
        cluster.run("member", "replace", "etcd-1", "--yes")
        if following:
            cluster.run("upgrade", namespace.playground.release(following), "--yes")
        cluster.wait_until_healthy()
    cluster.require_nothing_to_do()


class TestOneCluster:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster(
        kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory
    ) -> Iterator[ClusterWithData]:
        with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
            laptop = namespace.laptop
            key = re.findall(r"recovery-key: (\S+)}", laptop.run("state", "new-key", "key").stdout)
            backup = f"backup: {{store: {laptop.folder / 'store'}, recovery-key: {key[0]}}}\n"
            yield ClusterWithData(namespace, backup).build()

    def test_the_commands_for_any_etcd_work_with_pods(self, cluster: ClusterWithData) -> None:
        pods = ("--pods", f"{cluster.namespace.name}/prod-client")
        cluster.run("kv", "put", "way", "forwarded", *pods)
        assert "forwarded" in cluster.run("kv", "get", "way", *pods)
        assert "verified" in cluster.run("backup", "save", "own.db", *pods)
        assert "3 of 3 voters answer" in cluster.run("top", *pods)
        measured = cluster.laptop.run("check", "perf", "--seconds", "3", *pods, code=None)
        assert measured.returncode in (0, 1) and "keys were deleted" in measured.stdout

    def test_temporary_pods_follow_a_limit_range(self, cluster: ClusterWithData) -> None:
        least = {"limits": [{"type": "Container", "min": {"memory": "40Mi"}}]}
        cluster.namespace.apply(charts.document("LimitRange", "least", spec=least))
        fresh = cluster.fresh_laptop()
        fresh.laptop.edit(("memory: 32Mi", "memory: 40Mi"))
        try:
            fresh.run("backup", "save")
            fresh.run("backup", "drill")
        finally:
            cluster.namespace.kubectl("delete", "limitrange", "least")

    def test_a_backup_replaces_a_secret_that_was_deleted(self, cluster: ClusterWithData) -> None:
        cluster.run("backup", "save")
        before, fresh = cluster.uids(), cluster.fresh_laptop()
        cluster.namespace.kubectl("delete", "secret", "prod-state")
        assert "state take-over" in fresh.run("apply", "--yes", code=3)
        fresh.run("state", "take-over", "--decrypt-with", str(cluster.laptop.folder / "key"))
        fresh.run("pki", "renew", "--yes")
        cluster.require_nothing_to_do()
        assert cluster.uids() == before

    def test_the_line_for_cron_works_in_its_environment(self, cluster: ClusterWithData) -> None:
        fresh = cluster.fresh_laptop()
        refusal = fresh.run("upkeep", "install", "--cron", code=2)
        keys = refusal.partition("cluster file:\n")[2].partition(THEN_AGAIN)[0]
        lines = "".join(f"    {each.strip()}\n" for each in keys.splitlines() if each.strip())
        fresh.laptop.edit(("    namespace: ", f"{lines}    namespace: "))
        line = fresh.run("upkeep", "install", "--cron").splitlines()[-1].split(maxsplit=5)[5]
        cluster.namespace.shell(f"env -i PATH=/usr/bin:/bin HOME={fresh.laptop.folder} {line}")
        assert "crontab" not in fresh.run("upkeep", "status")
        fresh.run("upkeep", "install", "--remove")

    def test_the_dashboard_shows_every_page_and_replaces_a_member(
        self, cluster: ClusterWithData
    ) -> None:
        lab, laptop = cluster.laptop.lab, cluster.laptop

        def begin(*words: str, **variables: str) -> subprocess.Popen[str]:
            argv, pipe = [sys.executable, "-m", "etcdpilot", *words], subprocess.PIPE
            return lab.start(argv, env=variables, cwd=laptop.folder, stdout=pipe, text=True)

        def run(*words: str) -> SimpleNamespace:
            return SimpleNamespace(out=cluster.run(*words))

        def document(path: str) -> dict:
            return json.loads(server.ask("GET", f"/c/prod/{path}")[2]) or {}

        server, before = Server(SimpleNamespace(begin=begin, run=run)), cluster.ids()
        server.start()
        try:
            with lab.inside_controller():
                server.log_in()
                until(lambda: len(document("members.json")) == 3, 120)
                for page in ("", "members", "plans", "space", "keys", "backups", "certificates"):
                    status, _, text = server.ask("GET", f"/c/prod/{page}")
                    assert status == 200, text
                cluster.lose_volume("etcd-2")
                until(lambda: document("members.json")[2]["state"] != "voting", 120)
                until(lambda: document("plan.json?do=replace&member=etcd-2")["ready"], 120)
                digest = document("plan.json?do=replace&member=etcd-2")["approve"]
                form = {"do": "replace", "member": "etcd-2", "approve": digest}
                page = server.ask("POST", "/c/prod/plan", form)[1]["location"]
                until(lambda: server.document(f"{page}.json")["ended"], 400)
                assert server.document(f"{page}.json")["error"] is None
        finally:
            server.kill()
        cluster.wait_until_healthy()
        assert cluster.ids()["etcd-2"] != before["etcd-2"]
