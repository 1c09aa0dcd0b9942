"""`migrate --pods` takes over a StatefulSet in the layout of Bitnami's chart."""

from __future__ import annotations

import pytest

from lab.kubernetes.namespaces import Namespace
from lab.probes import until
from tests.extent import only_long
from tests.kubernetes.pods import charts

LOGIN = f"root:{charts.PASSWORD}"


def install(namespace: Namespace, replicas: int) -> tuple[str, ...]:
    """Returns the command that takes it over. Its claims would be deleted with their pods."""
    *others, stateful_set = charts.bitnami(namespace, replicas=replicas)
    stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
    namespace.apply(*others, stateful_set)
    namespace.wait_until_ready(replicas)
    charts.enable_auth(namespace, "etcd-0")
    image = namespace.playground.etcd_image("3.5").rpartition(":")[0]
    return ("migrate", "--pods", f"{namespace.name}/etcd", "--image", image, "--yes")


def service_of(namespace: Namespace) -> str:
    return f"http://etcd.{namespace.name}.svc.cluster.local:2379"


def pod_of(namespace: Namespace, ordinal: int) -> str:
    return f"http://etcd-{ordinal}.etcd-headless.{namespace.name}.svc.cluster.local:2379"


def etcdctl(namespace: Namespace, endpoint: str, *words: str) -> str:
    login = ("--endpoints", endpoint, "--user", LOGIN)
    return namespace.kubectl("exec", "prod-etcd-0-0", "--", "etcdctl", *login, *words, check=False)


def require_moved(namespace: Namespace, replicas: int) -> None:
    assert namespace.get("statefulset", "etcd")["spec"]["replicas"] == 0
    for endpoint in (service_of(namespace), *(pod_of(namespace, x) for x in range(replicas))):
        until(lambda at=endpoint: etcdctl(namespace, at, "get", "before") == "before\n1\n", 60)
    members = until(lambda: etcdctl(namespace, service_of(namespace), "member", "list"), 60)
    assert [".prod-peers." in each for each in members.splitlines()] == [True] * 3
    claims = namespace.list("pvc", "app.kubernetes.io/instance=etcd")
    assert ["deletionTimestamp" in each["metadata"] for each in claims] == [False] * replicas
    until(namespace.laptop.has_nothing_to_do, 120)


@pytest.mark.timeout(600)
def test_a_single_member_moves_in_although_the_first_run_is_killed(namespace: Namespace) -> None:
    command, laptop = install(namespace, 1), namespace.laptop
    with namespace.writer([service_of(namespace)], login=LOGIN):
        assert laptop.run_and_kill("after:13", *command).returncode < 0
        assert f"migrate --pods {namespace.name}/etcd" in laptop.apply(code=3)
        assert "takeover of prod is not finished" in laptop.run("doctor", code=1).stdout
        laptop.run(*command, timeout=400)
        require_moved(namespace, 1)


@only_long
@pytest.mark.timeout(900)
def test_three_members_move_in_while_clients_use_the_names_of_the_old_pods(
    namespace: Namespace,
) -> None:
    command = install(namespace, 3)
    with namespace.writer([pod_of(namespace, x) for x in range(3)], login=LOGIN) as report:
        namespace.laptop.run(*command, timeout=700)
        require_moved(namespace, 3)
    assert report["given_up"] == 0


@only_long
@pytest.mark.timeout(3600)
def test_the_move_is_finished_although_each_run_is_killed(namespace: Namespace) -> None:
    """In turns, after a step that is not recorded yet, and within the next one."""
    command, laptop = install(namespace, 3), namespace.laptop
    with namespace.writer([service_of(namespace)], login=LOGIN):
        laptop.run_and_kill("after:9", *command)  # until a member is added, each run begins anew
        for run in range(40):
            done = laptop.run_and_kill("after:1+2.3" if run % 2 else "before:2", *command)
            assert done.returncode <= 0, done.stdout + done.stderr
            if done.returncode == 0:
                break
        assert run > 5
        laptop.run(*command, timeout=700)
        require_moved(namespace, 3)
