"""Kills, damage and the rarer commands, for the state and the data of members in pods."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from collections.abc import Iterator

import pytest

from lab.hosts.kubernetes.namespaces import Namespace
from lab.hosts.kubernetes.playground import Playground
from lab.support.extent import only_long
from tests.kubernetes.pods.pod_cluster import until
from tests.kubernetes.pods.pod_security import RESTRICTED
from tests.kubernetes.pods.with_data import CONFIRMED, ClusterWithData

pytestmark = only_long


@pytest.fixture(scope="module")
def cluster(
    kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ClusterWithData]:
    with kubernetes.namespace(tmp_path_factory.mktemp("pods")) as namespace:
        store = namespace.laptop.folder / "store"
        yield ClusterWithData(namespace, f"backup: {{store: {store}}}\n", "3.5").build()


def test_a_restore_that_is_killed_in_every_step_is_finished_from_another_laptop(
    cluster: ClusterWithData,
) -> None:
    """Each run gets one step further. Its first line is about the lock that it has taken over."""
    cluster.run("kv", "put", "color", "green")
    cluster.run("backup", "save")
    cluster.run("kv", "put", "color", "red")
    cluster.kill_at("after:1+2", "restore", "latest", *CONFIRMED)
    for _ in range(2):  # until it has stopped the members, a restore needs its backup
        cluster.kill_at("after:4", "restore", "latest", *CONFIRMED)
    for _ in range(6):
        cluster.kill_at("after:4", "restore", *CONFIRMED)
    fresh = cluster.fresh_laptop()
    with cluster.client():  # the restored cluster runs, and only its check is left
        assert "prod is restored and verified" in fresh.run("restore", *CONFIRMED)
    assert "green" in fresh.run("kv", "get", "color")
    assert sorted(cluster.claims().values()) == ["aside"] * 3 + ["current"] * 3
    cluster.require_nothing_to_do()


def test_damaged_databases_are_recovered_after_a_kill(cluster: ClusterWithData) -> None:
    with cluster.client():
        cluster.run("down", *CONFIRMED)
        for member in ("etcd-0", "etcd-1", "etcd-2"):
            volume = cluster.namespace.volume_of(cluster.claim_of(member))
            database = max(volume.glob("*/data/member/snap/db"), key=os.path.getmtime)
            with database.open("r+b") as file:
                file.write(bytes(8192))
        cluster.kill_at("after:5", "recover", "data", *CONFIRMED)
        cluster.run("recover", "data", *CONFIRMED)
        cluster.wait_until_healthy()


def test_volumes_are_compared_before_their_pods_start(cluster: ClusterWithData, tmp_path) -> None:
    def data_of(member):
        volume = cluster.namespace.volume_of(cluster.claim_of(member))
        return max(volume.glob("*/data/member"), key=os.path.getmtime)

    def copy(source, target):
        subprocess.run(
            ["sh", "-c", 'rm -rf "$2" && cp -a "$1" "$2"', "sh", source, target], check=True
        )

    older = ("etcd-0", "etcd-1")
    cluster.run("down", *CONFIRMED)
    for member in older:
        copy(data_of(member), tmp_path / member)
    assert "cannot be read" not in cluster.run("up")
    cluster.run("kv", "put", "later", "write")
    cluster.run("down", *CONFIRMED)
    for member in older:
        copy(tmp_path / member, data_of(member))
    assert "--member etcd-2" in cluster.run("up", code=3)
    cluster.run("repair", "--yes", "--member", "etcd-2")
    assert "write" in cluster.run("kv", "get", "later")


def test_a_suspended_holder_loses_the_lock_after_its_time(cluster: ClusterWithData) -> None:
    with cluster.locked_by_another() as holder:
        owner = cluster.namespace.get("lease", "prod-lock")["metadata"]["annotations"]
        process = int(owner["etcdpilot.invalid/owner"].split("process ")[1].split()[0])
        os.kill(process, signal.SIGSTOP)
        try:
            said = cluster.laptop.apply()
        finally:
            os.kill(process, signal.SIGCONT)
        assert "until its lock expires" in " ".join(said.split())
        assert holder.poll() is None
    assert "An earlier command (upgrade 3.7" in said
    assert "lock taken over" in cluster.run("journal")


def test_the_other_commands_work_from_a_fresh_laptop(cluster: ClusterWithData) -> None:
    fresh = cluster.fresh_laptop()
    for command in (
        "backup save",
        "backup list",
        "backup verify latest",
        "backup drill",
        "doctor --deep",
    ):
        fresh.run(*command.split())
    for command in ("defrag --yes", "upkeep run", "upkeep status", "pki status", "member list"):
        fresh.run(*command.split())
    assert "the log of" not in fresh.laptop.run("doctor", code=None).stdout
    until(lambda: not cluster.helpers(), 120)


def test_an_export_replaces_a_secret_that_was_deleted(cluster: ClusterWithData) -> None:
    secret = {"env": {"ETCDPILOT_PASSPHRASE": "five words that nobody guesses"}}
    file = str(cluster.laptop.folder / "prod.state")
    cluster.fresh_laptop().laptop.run("state", "export", file, **secret)
    cluster.namespace.kubectl("delete", "secret", "prod-state")
    before = cluster.uids()
    assert "state import" in cluster.run("apply", "--yes", code=3)
    cluster.laptop.run("state", "import", file, **secret)
    cluster.require_nothing_to_do()
    assert cluster.uids() == before


def test_a_pod_takes_a_backup_and_tests_it(cluster: ClusterWithData) -> None:
    namespace = cluster.namespace
    text = cluster.laptop.file.read_text().replace(str(cluster.laptop.folder), "/work")
    for command in ("upkeep run", "backup drill", "restore latest --yes-i-mean prod"):
        run_in_pod(namespace, text, command)
    cluster.wait_until_healthy()
    cluster.run("apply", "--yes", "--allow-revert")  # the restore has recorded the pod's store


def run_in_pod(namespace: Namespace, file: str, command: str) -> None:
    """The first call creates the pod."""
    if namespace.get("pod", "laptop") is None:
        namespace.apply(*laptop_pod(namespace, file))
        namespace.kubectl("wait", "--for=condition=Ready", "pod/laptop", "--timeout=200s")
    words = ("-f", "/file/cluster.yaml", "--state", "/work/state", *command.split())
    namespace.shell(f"kubectl -n {namespace.name} exec laptop -- etcdpilot {' '.join(words)}")


def laptop_pod(namespace: Namespace, file: str) -> Iterator[dict]:
    def named(kind: str, version: str = "v1", **more: object) -> dict:
        return {"apiVersion": version, "kind": kind, "metadata": {"name": "laptop"}, **more}

    rbac = "rbac.authorization.k8s.io"
    rule = {"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}
    yield named("ConfigMap", data={"cluster.yaml": file})
    yield named("ServiceAccount")
    yield named("Role", f"{rbac}/v1", rules=[rule])
    role = {"apiGroup": rbac, "kind": "Role", "name": "laptop"}
    account = {"kind": "ServiceAccount", "name": "laptop"}
    yield named("RoleBinding", f"{rbac}/v1", roleRef=role, subjects=[account])
    container = {
        "name": "it",
        "image": namespace.playground.image(),
        "command": ["python", "-c", "import signal; signal.pause()"],
        "env": [
            {"name": "HOME", "value": "/work"},
            {"name": "ETCDPILOT_SAFE_DIRECTORIES", "value": "/file:/work"},
        ],
        "volumeMounts": [{"name": x, "mountPath": f"/{x}"} for x in ("file", "work", "tmp")],
        "securityContext": RESTRICTED,
    }
    volumes = [{"name": name, "emptyDir": {}} for name in ("work", "tmp")]
    volumes.append({"name": "file", "configMap": {"name": "laptop"}})
    spec = {"serviceAccountName": "laptop", "containers": [container], "volumes": volumes}
    yield named("Pod", spec=spec | {"terminationGracePeriodSeconds": 1})


def test_the_advice_of_destroy_brings_the_cluster_back(cluster: ClusterWithData) -> None:
    cluster.run("kv", "put", "last", "words")
    said = cluster.fresh_laptop().run("destroy", *CONFIRMED)
    assert cluster.namespace.get("secret", "prod-state") is None
    for line in said.splitlines():
        if line.startswith("    kubectl"):
            cluster.namespace.shell(line)
    cluster.build()
    assert "words" in cluster.run("kv", "get", "last")


def test_root_gets_a_new_password_without_tls(namespace: Namespace) -> None:
    cluster = ClusterWithData(namespace, "auth: {users: [{name: other, roles: [root]}]}\n")
    cluster.laptop.edit(("mode: mutual", "mode: off"))
    cluster.build()
    lost = json.dumps({"data": {"passwords__root": None, "passwords__root.json": None}})
    namespace.kubectl("patch", "secret", "prod-state", "-p", lost)
    cluster.run("recover", "password", "--yes")
    cluster.wait_until_healthy()
    cluster.run("kv", "put", "back", "again")
    until(lambda: not cluster.helpers(), 120)
