"""The etcd of a Helm chart loses a member and its majority, and the guides' commands repair it."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial

import pytest

from lab.hosts.installations import charts
from lab.hosts.installations.chart_release import PATIENCE, ChartRelease, eventually
from lab.hosts.kubernetes.helm import needs_helm
from lab.hosts.kubernetes.playground import Playground
from tests.hosts.host_option import lines_of
from tests.kubernetes.nodes import Finding, problems_in
from tests.support.guides import Guide
from tests.support.way_back import WITH_LOSS, printed_way_back

pytestmark = [needs_helm, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def release(
    kubernetes: Playground, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[ChartRelease]:
    with kubernetes.namespace(tmp_path_factory.mktemp("chart")) as namespace:
        installed = ChartRelease(namespace, 10)
        installed.upgrade("terminationGracePeriodSeconds=5")  # without a quorum, its hook hangs
        charts.enable_auth(namespace, "etcd-0")
        namespace.wait_until_ready(3)
        yield installed


def test_a_lost_member_and_a_lost_majority_cost_no_write(release: ChartRelease) -> None:
    ledger = Ledger(release)
    for stage in (check_health, back_up, lose_a_member, lose_the_majority, regret):
        ledger.write(stage.__name__)
        stage(release)
        ledger.verify()
    ledger.write("the_end")
    ledger.verify()


class Ledger:
    """Remembers the acknowledged writes. It uses the etcdctl of the pods, and not etcdpilot."""

    def __init__(self, release: ChartRelease) -> None:
        self.release = release
        self.values: list[str] = []

    def write(self, value: str) -> None:
        key = f"/ledger/{len(self.values)}"
        eventually(lambda: "OK" in self.release.etcdctl(0, "put", key, value))
        self.values.append(value)

    def verify(self) -> None:
        words = ("get", "--prefix", "/ledger/", "--print-value-only")
        for ordinal in range(3):
            assert eventually(partial(self.release.etcdctl, ordinal, *words)).split() == self.values


def printed(release: ChartRelease, beginning: str, page: str = "deploy/helm-charts") -> list[str]:
    pods = f"{release.namespace.name}/etcd"
    context = release.namespace.kubectl("config", "current-context").strip()
    in_the_lab = {"apisix/apisix-etcd": pods, "milvus/milvus-etcd": pods, "production": context}
    return Guide(page, in_the_lab).arguments(beginning)


def doctor(release: ChartRelease) -> list[Finding]:
    report = release.namespace.laptop.json_output(*printed(release, "etcdpilot doctor --pods"))
    return problems_in(report)


def crash_looping(release: ChartRelease) -> set[str]:
    return {each["where"] for each in doctor(release) if "is in a crash loop" in each["what"]}


def repair(release: ChartRelease, beginning: str) -> str:
    words = (*printed(release, beginning), "--yes")
    done = release.namespace.laptop.run(*words, timeout=2 * PATIENCE)
    print(done.stdout, done.stderr)
    return done.stdout + done.stderr


def check_health(release: ChartRelease) -> None:
    """The advice adds a disruption budget. Then only the warning of the stop hook is left."""
    (budget,) = (each for each in doctor(release) if each["rule"] == "POD-008")
    for line in lines_of(budget):
        release.namespace.shell(line)
    assert release.namespace.get("pdb", "etcd")["spec"]["minAvailable"] == 2
    findings = doctor(release)
    assert [each["rule"] for each in findings if each["rule"].startswith("POD-")] == ["POD-010"]
    assert [each for each in findings if each["severity"] != "warning"] == []


def back_up(release: ChartRelease) -> None:
    words = printed(release, "etcdpilot backup save etcd.db --pods")
    done = release.namespace.laptop.run(*words)
    assert "password of root in etcd-root-password of the Secret etcd" in done.stderr
    assert "verified" in done.stdout and charts.PASSWORD not in done.stderr + done.stdout


def lose_a_member(release: ChartRelease) -> None:
    """The other pods keep running, and the StatefulSet stays as Helm has made it."""
    before = release.namespace.get("statefulset", "etcd")["metadata"]
    release.lose_volumes(1)
    eventually(lambda: crash_looping(release) == {"etcd-1"})

    assert "Repaired" in repair(release, "etcdpilot repair --pods")

    after = release.namespace.get("statefulset", "etcd")["metadata"]
    for field in ("generation", "annotations"):
        assert after[field] == before[field]


def lose_the_majority(release: ChartRelease) -> None:
    """The survivor keeps its old data, and no temporary pod is left."""
    namespace = release.namespace
    before = namespace.get("statefulset", "etcd")["spec"]
    release.lose_volumes(1, 2)
    eventually(lambda: crash_looping(release) == {"etcd-1", "etcd-2"})

    assert "Repaired" in repair(release, "etcdpilot repair --rebuild --pods")

    assert namespace.get("statefulset", "etcd")["spec"] == before
    assert list(namespace.volume_of("data-etcd-0").glob("member.aside-*/wal/*.wal"))
    eventually(lambda: len(namespace.list("pods")) == 3)


def regret(release: ChartRelease) -> None:
    """The healthy cluster gets the data from before the rebuild, and then goes back."""
    run = partial(release.namespace.laptop.run, timeout=2 * PATIENCE)
    (kept,) = release.namespace.volume_of("data-etcd-0").glob("member.aside-*")
    rebuild = printed(release, "etcdpilot repair --rebuild --pods")
    wrong = run(*rebuild, "--backup", f"etcd-0:/bitnami/etcd/{kept.name}", *WITH_LOSS)
    assert "regret" not in eventually(partial(release.etcdctl, 0, "get", "--prefix", "/ledger/"))
    run(*printed_way_back(wrong.stdout).restore, "--yes")


def test_etcdctl_works_as_env_prints_it(release: ChartRelease) -> None:
    function = release.namespace.laptop.run("env", *release.selection).stdout
    done = release.namespace.shell(f"{function}\netcdctl get before --print-value-only")
    assert done.stdout == "1\n"


def test_a_missing_permission_is_named_and_no_member_is_called_down(release: ChartRelease) -> None:
    namespace = release.namespace
    namespace.kubectl("create", "role", "view", "--verb=get,list", "--resource=pods,statefulsets")
    namespace.kubectl("create", "rolebinding", "view", "--role=view", "--user=viewer")
    config = json.loads(namespace.kubectl("config", "view", "--raw", "-o", "json"))
    config["users"][0]["user"]["as"] = "viewer"
    (namespace.laptop.folder / "viewer").write_text(json.dumps(config))
    words = ("status", "--pods", f"{namespace.name}/etcd", "--kubeconfig", "viewer")
    said = namespace.laptop.run(*words, code=5).stderr
    assert 'cannot get resource "pods/portforward"' in said and "down" not in said
