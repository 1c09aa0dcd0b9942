"""`repair --pods` heals a StatefulSet that Helm has made, and Helm can upgrade it afterwards."""

from __future__ import annotations

import fcntl
import json
import os
import re
import shutil
import sys
from pathlib import Path

import pytest

from etcdpilot.hosts.data_directory.member_data import BLOCKER
from etcdpilot.libs.salvage.new_member import empty_wal
from lab.hosts.installations import charts
from lab.hosts.installations.chart_release import PATIENCE, ChartRelease, eventually
from lab.hosts.kubernetes.helm import needs_helm
from lab.hosts.kubernetes.namespaces import Namespace
from lab.support.extent import only_long
from tests.hosts.host_option import lines_of

pytestmark = [needs_helm, pytest.mark.timeout(1500)]
DATABASE = "data/member/snap/db"
KILLED_AFTER = """
import os, pkgutil, sys
from etcdpilot.__main__ import run
owner, _, name = sys.argv.pop(1).rpartition(".")
owner = pkgutil.resolve_name(f"etcdpilot.{owner}")
method = getattr(owner, name)
async def die(*arguments, **options):
    await method(*arguments, **options)
    os.kill(os.getpid(), 9)
setattr(owner, name, die)
run()
"""
WITH_EMPTY_LOGS = """
from etcdpilot.__main__ import run
from etcdpilot.kube.api_client import KubeApi
async def logs(*arguments, **options):
    return ""
KubeApi.logs = logs
run()
"""


def run_patched(release: ChartRelease, program: str, *words: str):
    command = [sys.executable, "-c", program, *words, "--yes", *release.selection]
    laptop = release.namespace.laptop
    return laptop.lab.controller(command, cwd=laptop.folder, check=False, timeout=PATIENCE)


def kill_repair(release: ChartRelease, after: str, *words: str) -> None:
    done = run_patched(release, KILLED_AFTER, after, "repair", *words)
    assert done.returncode in (-9, 137), done.stdout + done.stderr


def old_data(namespace: Namespace, ordinal: int) -> list[Path]:
    return list(namespace.volume_of(f"data-etcd-{ordinal}").glob("member.aside-*/wal/*.wal"))


def remove_member(release: ChartRelease, ordinal: int) -> None:
    row = rf"(\w+), started, etcd-{ordinal}"  # during an election, the login for the list fails
    member = eventually(lambda: re.findall(row, release.etcdctl(0, "member", "list")))[0]
    eventually(lambda: "removed" in release.etcdctl(0, "member", "remove", member))


@only_long
def test_a_pod_that_hangs_in_its_script_joins_despite_its_stop_hook(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install()
    namespace.kubectl("rollout", "status", "statefulset/etcd")
    namespace.kubectl("delete", "pod", "etcd-1")
    eventually(lambda: "unstarted" in release.etcdctl(0, "member", "list"))
    release.first_finding("The pod etcd-1")
    release.repair()
    release.require_key()
    assert "learners=" not in namespace.kubectl("logs", "etcd-0")


@only_long
def test_a_removed_member_joins_although_the_repair_is_killed(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install()
    charts.enable_auth(namespace, "etcd-0")
    remove_member(release, 2)
    release.first_finding("The pod etcd-2")
    kill_repair(release, "drivers.chart_pods:ChartPods.renew")
    kill_repair(release, "etcd.api.member_list:ClusterService.add")
    kill_repair(release, "hosts.data_directory.member_data:MemberData.begin_anew")
    assert "Repaired" in release.repair().stdout
    release.require_upgradable()
    assert old_data(namespace, 2)


@only_long
def test_a_lost_quorum_is_rebuilt_although_the_repair_is_killed(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install()
    charts.enable_auth(namespace, "etcd-0")
    remove_member(release, 1)
    release.lose_volumes(2)
    release.first_finding("removed")
    assert "--rebuild" in release.repair(code=3).stderr
    assert "--rebuild" in run_patched(release, WITH_EMPTY_LOGS, "repair").stderr
    kill_repair(release, "drivers.chart_pods:ChartPods.stop", "--rebuild")
    kill_repair(release, "drivers.chart_pods:ChartPods.start", "--rebuild")
    release.repair("--rebuild")
    release.require_upgradable()
    assert old_data(namespace, 0)


def with_single_voter(namespace: Namespace) -> tuple[ChartRelease, list[str]]:
    """Return a release whose etcd can hide a learner, and the peer URLs of its pods."""
    release = ChartRelease(namespace, 10)
    release.install("image.tag=3.5.30", "terminationGracePeriodSeconds=5")
    charts.enable_auth(namespace, "etcd-0")
    urls = sorted(re.findall(r"http\S+:2380", release.etcdctl(0, "member", "list")))
    remove_member(release, 2)
    remove_member(release, 1)
    return release, urls


def follow_doctor(release: ChartRelease, *more: str) -> None:
    laptop = release.namespace.laptop
    (line,) = lines_of(laptop.json_output("doctor", *release.selection)["next_step"])
    print(laptop.run(*line.split()[1:], "--yes", *more, timeout=2 * PATIENCE).stdout)
    release.require_key()
    assert release.etcdctl(0, "member", "list").count(", started,") == 3


@only_long
def test_a_single_voter_gets_its_peers_back_only_by_a_rebuild(namespace: Namespace) -> None:
    release, _ = with_single_voter(namespace)
    release.first_finding("removed")
    refused = release.repair("--accept-data-loss", code=3)
    assert "stops the whole cluster" in refused.stdout + refused.stderr
    namespace.laptop.run("member", "replace", "etcd-1", "--yes", *release.selection, code=3)
    assert len(release.etcdctl(0, "member", "list").splitlines()) == 1
    assert "OK" in release.etcdctl(0, "put", "late", "written")

    follow_doctor(release)

    assert "written" in release.etcdctl(2, "get", "late")


@only_long
def test_a_quorum_that_was_lost_to_a_hidden_learner_is_rebuilt(namespace: Namespace) -> None:
    release, urls = with_single_voter(namespace)
    add = ("member", "add", "new", "-w", "json", "--peer-urls")
    added = json.loads(eventually(lambda: release.etcdctl(0, *add, urls[1], "--learner")))
    learner = added["member"]["ID"]
    release.etcdctl(0, "member", "update", f"{learner:x}", "--peer-urls", urls[1])
    volume = namespace.volume_of("data-etcd-1")
    for folder in ("snap", "wal"):
        (volume / "new/member" / folder).mkdir(parents=True)
    wal = empty_wal(learner, added["header"]["cluster_id"])
    (volume / f"new/member/wal/{0:016}-{0:016}.wal").write_bytes(wal)
    for path in (volume / "new", *(volume / "new").rglob("*")):
        os.chown(path, 1001, 1001)
    (volume / "data").rename(volume / "old")
    (volume / "new").rename(volume / "data")
    (namespace.volume_of("data-etcd-2") / "data/member/wal" / BLOCKER).mkdir()
    eventually(lambda: "kept" in release.etcdctl(1, "get", "precious"))
    assert "--rebuild" in release.repair(code=3).stderr
    assert "OK" in release.etcdctl(0, "put", "late", "written")

    eventually(lambda: release.etcdctl(0, *add, urls[2]))
    assert "OK" not in release.etcdctl(0, "put", "without", "quorum")
    assert "1 of 2 voters" in namespace.laptop.run("doctor", *release.selection, code=1).stdout
    follow_doctor(release, "--rebuild")

    assert "written" in release.etcdctl(2, "get", "late")


@only_long
def test_only_the_user_chooses_between_the_only_copy_and_a_quorum(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install("replicaCount=1")
    release.upgrade("initialClusterState=new")
    namespace.kubectl("rollout", "status", "statefulset/etcd")
    eventually(lambda: "OK" in release.etcdctl(1, "put", "later", "1"))
    release.first_finding("2 different clusters")
    assert "--member etcd-0" in release.repair("--rebuild", code=3).stderr
    # The real chart gives a single member another token, and so an ID that the others do not know.
    (namespace.volume_of("data-etcd-0") / "data/member_id").write_text("1234")
    release.crash(0)
    release.first_finding("separate history")
    refusal = release.repair("--accept-data-loss", "--rebuild", code=3).stderr
    assert "--member etcd-0" in refusal and not old_data(namespace, 0)
    release.repair("--member", "etcd-0", "--rebuild")
    release.require_key()


@only_long
def test_a_quorum_without_writes_gives_way_to_the_only_copy(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install("replicaCount=1")
    release.upgrade("initialClusterState=new")
    namespace.kubectl("rollout", "status", "statefulset/etcd")
    release.first_finding("2 different clusters")
    release.repair("--rebuild")
    release.require_key()


@only_long
def test_a_locked_database_is_set_aside(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.install()
    database = namespace.volume_of("data-etcd-1") / DATABASE
    copy = Path(shutil.copy(database, database.with_name("copy")))
    os.chown(copy, 1001, 1001)
    with copy.open() as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        copy.rename(database)
        release.crash(1)
        release.first_finding("another process")
        release.repair()
    release.require_upgradable()
    assert old_data(namespace, 1)


@only_long
def test_damage_is_found_although_the_script_hides_it(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 12)
    release.install()
    database = namespace.volume_of("data-etcd-2") / DATABASE
    database.unlink()
    database.write_bytes(b"damaged " * 4096)
    os.chown(database, 1001, 1001)
    release.crash(2)
    release.first_finding("start script")
    release.repair()
    release.require_upgradable()
    assert old_data(namespace, 2)


def follow_values(release: ChartRelease, cause: str) -> None:
    values, restart = (each["line"] for each in release.first_finding(cause)["commands"])
    assert values in release.repair(code=1).stdout
    release.upgrade(*values.split())
    release.namespace.shell(restart)


@only_long
def test_the_printed_values_correct_the_domain(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 10)
    release.upgrade("clusterDomain=other.local")
    follow_values(release, "do not resolve")
    release.write()


@only_long
def test_the_printed_values_correct_the_owner(namespace: Namespace) -> None:
    namespace.allow_root()
    release = ChartRelease(namespace, 12)
    release.has_fs_group = False
    release.upgrade()
    follow_values(release, "another owner")
    release.write()


@only_long
def test_a_full_database_is_freed(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 12)
    release.install("replicaCount=1", "ETCD_QUOTA_BACKEND_BYTES=1000000")
    eventually(lambda: "OK" not in release.etcdctl(0, "put", "big", "x" * 100_000))
    assert "NOSPACE" in release.etcdctl(0, "alarm", "list")
    release.repair("--delete-history")
    release.write()


@only_long
def test_a_plain_stateful_set_is_repaired_unless_it_has_an_owner(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 0)
    namespace.apply(
        *charts.plain(namespace, "etcd", 3, image=namespace.playground.etcd_image("3.6"))
    )
    release.write()
    remove_member(release, 2)
    release.first_finding("removed")
    uid = namespace.get("service", "etcd-headless")["metadata"]["uid"]
    owner = f"{{apiVersion: v1, kind: Service, name: etcd-headless, uid: {uid}}}"
    patch = ("patch", "statefulset/etcd", "--type=merge", "-p")
    namespace.kubectl(*patch, f"metadata: {{ownerReferences: [{owner}]}}")
    assert "operator" in release.repair(code=1).stderr
    namespace.kubectl(*patch, "metadata: {ownerReferences: null}")
    tools = ("--tools-image", charts.image_with_tools(namespace))
    kill_repair(release, "drivers.chart_pods:ChartPods.renew", *tools)
    release.first_finding("unfinished repair")
    release.repair(*tools)
    release.require_key()


@only_long
def test_a_deleted_claim_is_made_again_before_its_pod_stops(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 11)
    release.install("replicaCount=1")
    namespace.kubectl("delete", "pvc", "data-etcd-0", "--wait=false")
    (line,) = lines_of(release.first_finding("Terminating"))
    os.truncate(namespace.volume_of("data-etcd-0") / DATABASE, 8192)
    release.crash(0)
    assert "POD-009" in release.repair("--rebuild", code=1).stderr

    namespace.shell(line)

    release.first_finding("crash")
    release.repair("--rebuild")
    release.require_key()


@only_long
def test_pods_that_were_scaled_below_their_quorum_come_back(namespace: Namespace) -> None:
    release = ChartRelease(namespace, 11)
    release.install()
    namespace.kubectl("scale", "statefulset/etcd", "--replicas=1")
    namespace.shell(lines_of(release.first_finding("scaled to 1"))[0])
    release.require_key()
