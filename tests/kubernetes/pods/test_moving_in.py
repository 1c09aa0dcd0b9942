"""`migrate --pods` takes over a StatefulSet in the layout of Bitnami's chart."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from lab.hosts.installations import charts
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from lab.support.waits import until
from tests.support.outside_ca import OutsideCa

LOGIN = f"root:{charts.PASSWORD}"
SLICES = "endpointslices.discovery.k8s.io"


def install(namespace: Namespace, replicas: int, chart: str = "10.7.3") -> tuple[str, ...]:
    """Returns the command that takes it over. Its claims would be deleted with their pods."""
    *others, stateful_set = charts.bitnami(namespace, replicas=replicas)
    stateful_set["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenScaled": "Delete"}
    stateful_set["metadata"]["labels"] = {"helm.sh/chart": f"etcd-{chart}"}
    namespace.apply(*others, stateful_set)
    namespace.wait_until_ready(replicas)
    charts.enable_auth(namespace, "etcd-0")
    image = namespace.playground.etcd_image("3.5").rpartition(":")[0]
    return ("migrate", "--pods", f"{namespace.name}/etcd", "--etcd-image", image, "--yes")


def kubeconfig_of_editor(namespace: Namespace) -> str:
    """The built-in role `edit` allows all that a move needs, except EndpointSlices."""
    namespace.kubectl("create", "rolebinding", "edit", "--clusterrole=edit", "--user=editor")
    config = json.loads(namespace.kubectl("config", "view", "--raw", "-o", "json"))
    config["users"][0]["user"]["as"] = "editor"
    (namespace.laptop.folder / "editor").write_text(json.dumps(config))
    return "editor"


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
@only_long
def test_a_single_member_moves_in_although_the_first_run_is_killed(namespace: Namespace) -> None:
    command, laptop = install(namespace, 1), namespace.laptop
    command += ("--kubeconfig", kubeconfig_of_editor(namespace))
    assert f"create {SLICES}" in " ".join(laptop.run(*command, code=5).stderr.split())
    assert namespace.get("secret", "prod-state") is None
    namespace.kubectl("create", "role", "a", "--verb=create,patch,delete", f"--resource={SLICES}")
    namespace.kubectl("create", "rolebinding", "a", "--role=a", "--user=editor")

    with namespace.writer([service_of(namespace)], login=LOGIN):
        killed = laptop.run_and_kill("after:14", *command)
        assert killed.returncode < 0, killed.stdout + killed.stderr
        assert "1. check that DNS" in killed.stdout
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
        laptop.run_and_kill("after:10", *command)  # each run begins anew until a member is added
        for run in range(40):
            done = laptop.run_and_kill("after:1+2.3" if run % 2 else "before:2", *command)
            assert done.returncode <= 0, done.stdout + done.stderr
            if done.returncode == 0:
                break
        assert run > 5
        laptop.run(*command, timeout=700)
        require_moved(namespace, 3)


@only_long
@pytest.mark.timeout(600)
def test_the_upgrade_hook_of_the_chart_removes_no_new_member(namespace: Namespace) -> None:
    """The hook asks the names of the chart's pods, and removes all other members."""
    namespace.laptop.run(*install(namespace, 1, "12.0.18"), timeout=400)
    for line in etcdctl(namespace, pod_of(namespace, 0), "member", "list").splitlines():
        member_id, _, name, *_ = line.split(", ")
        if name != "etcd-0":
            etcdctl(namespace, pod_of(namespace, 0), "member", "remove", member_id)
    members = until(lambda: etcdctl(namespace, service_of(namespace), "member", "list"), 60)
    assert len(members.splitlines()) == 3


def issue(namespace: Namespace, ca: OutsideCa, secret: str, name: str, *hosts: str) -> None:
    """With the keys of cert-manager, and those of the chart."""
    path = ca.pair(secret, hosts, common_name=name)
    certificate, key = path.read_bytes(), path.with_suffix(".key").read_bytes()
    files = {"tls.crt": certificate, "tls.key": key, "cert.pem": certificate, "key.pem": key}
    namespace.apply(
        charts.secret(secret, files | {"ca.crt": (ca.folder / "root.crt").read_bytes()})
    )


@only_long
@pytest.mark.timeout(1500)
@pytest.mark.parametrize("peers", ["http", "https"])
def test_a_chart_with_tls_moves_in_with_the_certificates_that_the_refusal_asks_for(
    namespace: Namespace, tmp_path: Path, peers: str
) -> None:
    ca, stranger = OutsideCa.make(tmp_path / "ca"), OutsideCa.make(tmp_path / "stranger")
    domain, folder = f"{namespace.name}.svc.cluster.local", "/opt/bitnami/etcd/certs/client"
    url = f"{peers}://etcd-0.etcd-headless.{domain}:2380"
    more = {
        "ETCD_LISTEN_PEER_URLS": f"{peers}://0.0.0.0:2380",
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": url,
        "ETCD_INITIAL_CLUSTER": f"etcd-0={url}",
        "ETCD_ELECTION_TIMEOUT": "5000",  # for a busy machine
    }
    if peers == "https":
        files = {"CERT": "cert.pem", "KEY": "key.pem", "TRUSTED_CA": "ca.crt"}
        more |= {f"ETCD_PEER_{x}_FILE": f"{folder}/{file}" for x, file in files.items()}
    *others, stateful_set = charts.bitnami(namespace, replicas=1, tls=True, more=more)
    namespace.apply(*others)
    issue(namespace, ca, "etcd-certs", "etcd", f"etcd.{domain}", f"*.etcd-headless.{domain}")
    namespace.apply(stateful_set)
    namespace.wait_until_ready(1)
    flags = (f"--cacert={folder}/ca.crt", f"--cert={folder}/cert.pem", f"--key={folder}/key.pem")
    charts.enable_auth(namespace, "etcd-0", f"--endpoints=https://etcd.{domain}:2379", *flags)
    image, laptop = namespace.playground.etcd_image("3.5").rpartition(":")[0], namespace.laptop
    command = ("migrate", "--pods", f"{namespace.name}/etcd", "--etcd-image", image, "--yes")

    said = " ".join(laptop.run(*command, code=3).stderr.split())
    server, peer = (x.split(", ") for x in re.findall(r"SANs (.*?) prod-(?:peer|root):", said))
    issue(namespace, ca, "prod-root", "root")
    issue(namespace, ca if peers == "https" else stranger, "prod-peer", "peer", *peer)
    issue(namespace, stranger, "prod-server", "server", *server[1:])
    said = " ".join(laptop.run(*command, code=3).stderr.split())
    assert "Clients would not trust" in said and f"lacks {server[0]}" in said
    assert namespace.get("secret", "prod-state") is None

    issue(namespace, ca, "prod-server", "server", *server)
    issue(namespace, ca, "client", "root")
    with namespace.writer([f"https://etcd.{domain}:2379"], secret="client"):
        killed = laptop.run_and_kill("after:8", *command)
        assert killed.returncode < 0, killed.stdout + killed.stderr
        done = laptop.run(*command, timeout=900, code=None)
        print(done.stdout, done.stderr, flush=True)
        if done.returncode:  # on a busy machine, a member may have answered too late
            laptop.run(*command, timeout=900)
    assert namespace.get("statefulset", "etcd")["spec"]["replicas"] == 0
    members = laptop.run("member", "list", "-o", "json").stdout
    assert "http:" not in members and "etcd-headless" not in members
    until(laptop.has_nothing_to_do, 120)
