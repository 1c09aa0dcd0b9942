"""`status`, `doctor --deep` and the tests' own health check, with every kind of failed member."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.etcd.cluster_connection import CONNECT_SECONDS, ClusterConnection
from etcdpilot.model.knowledge import Known
from etcdpilot.observing.members.member_status import ANSWER_SECONDS, ask
from etcdpilot.observing.state_reading import credentials
from etcdpilot.state.directory import StateFolder
from etcdpilot.testing.local_cluster import LocalCluster
from lab.support.etcd_versions import Etcd, usual_line
from lab.support.local.commands import Ended, Folder
from lab.support.waits import until

pytestmark = pytest.mark.local

TEXT, NUMBER, LIST = str, int, list
CLUSTER = {
    "name": TEXT,
    "id": TEXT,
    "healthy": bool,
    "revision": NUMBER,
    "leader": TEXT,
    "quorum": dict,
    "tolerance": NUMBER,
    "version": TEXT,
}
MEMBER = {
    "name": TEXT,
    "id": TEXT,
    "state": TEXT,
    "peer_urls": LIST,
    "client_urls": LIST,
    "version": TEXT,
    "db_size": NUMBER,
    "db_size_in_use": NUMBER,
    "is_leader": bool,
    "raft_term": NUMBER,
    "raft_index": NUMBER,
    "applied_index": NUMBER,
    "lag": NUMBER,
    "db_size_quota": NUMBER,
    "certificate_expires": TEXT,
    "errors": LIST,
    "is_learner": bool,
    "works": bool,
    "note": TEXT,
}


@pytest.fixture(scope="module", params=usual_line(-1), ids=str)
def etcd(request: pytest.FixtureRequest) -> Etcd:
    return request.param


@pytest.fixture(scope="module")
def cluster(etcd: Etcd, tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    with LocalCluster(
        etcd=str(etcd.directory), directory=tmp_path_factory.mktemp("status")
    ) as made:
        yield made


@pytest.fixture
def folder(cluster: LocalCluster) -> Iterator[Folder]:
    """A directory for commands on the cluster. After the test, all members run again."""
    yield Folder.at(cluster.directory)
    for member in cluster.members:
        cluster.resume(member.name)
    cluster.start()


def status(folder: Folder, code: int = 0) -> Any:
    return folder.run("-o", "json", "status", code=code).document


def has_shape(found: dict[str, Any], shape: dict[str, Any], nullable: tuple[str, ...] = ()) -> None:
    for name, kind in shape.items():
        assert name in found
        assert isinstance(found[name], kind) or (name in nullable and found[name] is None), (
            name,
            found[name],
        )


def test_the_document_has_every_field_with_its_type(folder: Folder):
    document = status(folder)
    fields = ["cluster", "members", "worst", "next_step", "running_change"]
    assert list(document) == [*fields, "has_unchecked_consumers"]
    assert document["has_unchecked_consumers"] is False
    assert document["next_step"] is None
    assert document["worst"] is None
    has_shape(document["cluster"], CLUSTER)
    assert {"voters": 3, "answering": 3, "needed": 2}.items() <= document["cluster"][
        "quorum"
    ].items()
    for member in document["members"]:
        has_shape(member, MEMBER)
        assert set(member) == set(MEMBER)
    assert document["cluster"]["leader"] in [
        member["name"] for member in document["members"] if member["is_leader"]
    ]


@pytest.mark.quick
def test_status_says_why_a_member_does_not_answer(folder: Folder, cluster: LocalCluster):
    cluster.kill("etcd-2")
    # If it was the leader, the others must elect another one first.
    answers = (status(folder, code=1) for _ in range(20))
    document = next(each for each in answers if each["cluster"]["quorum"]["holds"])
    assert (document["worst"]["rule"], document["worst"]["where"]) == ("CLU-004", "etcd-2")
    row = document["members"][2]
    unknown = (
        "version",
        "db_size",
        "db_size_in_use",
        "is_leader",
        "raft_term",
        "raft_index",
        "applied_index",
        "lag",
        "db_size_quota",
    )
    has_shape(row, MEMBER, nullable=(*unknown, "certificate_expires"))
    assert (row["name"], row["state"], row["version"], row["is_leader"]) == (
        "etcd-2",
        "down",
        None,
        None,
    )
    assert row["errors"] and row["peer_urls"] and row["client_urls"] and row["id"]
    assert "etcd-2: it does not accept connections" in folder.run("status", code=1).out


def test_status_also_lists_a_suspended_member(folder: Folder, cluster: LocalCluster):
    """`make bench` measures how long this takes. This test requires timeouts of less than a
    second."""
    assert CONNECT_SECONDS < 1 and ANSWER_SECONDS < 1
    paused = follower(cluster)
    cluster.pause(paused)
    found = cluster.status()
    states = {row.name: row.state for row in found.members}
    assert states.pop(paused) == "unreachable" and set(states.values()) == {"voting"}
    assert not found.healthy and found.quorum.tolerance == 0


def follower(cluster: LocalCluster) -> str:
    """A member to pause. Without the leader, linearizable reads would fail until an election."""
    leader = cluster.status().leader
    return next(member.name for member in cluster.members if member.name != leader)


def test_without_a_quorum_every_row_is_there_and_the_exit_code_is_one(
    folder: Folder, cluster: LocalCluster
):
    cluster.kill("etcd-0")
    cluster.kill("etcd-1")
    document = status(folder, code=1)
    assert [member["name"] for member in document["members"]] == ["etcd-0", "etcd-1", "etcd-2"]
    assert document["cluster"]["tolerance"] < 0 and not document["cluster"]["healthy"]
    (why,) = document["members"][2]["errors"]
    # It has no leader, or has not noticed yet that the leader is gone.
    assert why.startswith("it runs, but "), why
    cluster.kill("etcd-2")
    assert [member["state"] for member in status(folder, code=1)["members"]] == ["down"] * 3
    assert "a write" in folder.check_health(code=1).out


@pytest.mark.quick
def test_a_deep_diagnosis_writes_a_key_and_leaves_none_behind(folder: Folder):
    before = status(folder)["cluster"]["revision"]
    folder.run("doctor", "--deep")
    assert status(folder)["cluster"]["revision"] > before
    assert folder.run("ctl", "--", "get", "--prefix", "/etcdpilot", "--keys-only").out == ""


def test_status_writes_nothing(folder: Folder):
    before = status(folder)["cluster"]["revision"]
    assert status(folder)["cluster"]["revision"] == before


def test_the_health_check_reports_a_suspended_member(folder: Folder, cluster: LocalCluster):
    paused = follower(cluster)
    cluster.pause(paused)
    assert folder.check_health(code=1).out.startswith(f"a read from {paused}: ")


def test_the_health_check_and_status_report_an_alarm(tmp_path: Path, etcd: Etcd):
    """A database that is full raises NOSPACE: reads go on, writes do not."""
    here = Folder.at(tmp_path)
    made = LocalCluster(
        etcd=str(etcd.directory),
        directory=tmp_path,
        members=1,
        options={"quota-backend-bytes": str(2**20)},
    )
    with made:
        value = "x" * 400_000
        for number in range(6):
            here.run("ctl", "--", "put", f"big{number}", stdin=value, code=None)
        failed = here.check_health(code=1)
        assert "NOSPACE" in folder_line(failed, "no alarm") and "a write" in failed.out
        assert "NOSPACE" in folder_line(here.run("status", code=1), "alarm")


def folder_line(ended: Ended, word: str) -> str:
    return next(line for line in ended.out.splitlines() if word in line)


def external(cluster: LocalCluster, *endpoints: str) -> tuple[str, ...]:
    state = cluster.directory
    pair = ("--cert", str(state / "client.crt"), "--key", str(state / "client.key"))
    return (
        "--endpoints",
        ",".join(endpoints or cluster.endpoints),
        "--cacert",
        str(state / "ca.crt"),
        *pair,
    )


def test_status_works_with_the_endpoints_of_any_cluster(
    folder: Folder, cluster: LocalCluster, tmp_path: Path
):
    elsewhere = Folder.at(tmp_path)
    document = elsewhere.run(
        "-o", "json", "status", *external(cluster, cluster.endpoints[1])
    ).document
    assert document["cluster"]["id"] == status(folder)["cluster"]["id"]
    assert sorted(member["name"] for member in document["members"]) == [
        "etcd-0",
        "etcd-1",
        "etcd-2",
    ]
    for member in document["members"]:
        tells_quota = cluster.wanted.version.line >= (3, 6)
        has_shape(member, MEMBER, nullable=() if tells_quota else ("db_size_quota",))
    elsewhere.check_health(*external(cluster, cluster.endpoints[1]))


class Late(ClusterConnection):
    """The first attempt to connect reaches no member, as on a machine that was suspended
    meanwhile."""

    looked = False

    async def listening(
        self, seconds: float = CONNECT_SECONDS, *, only: tuple[str, ...] = ()
    ) -> frozenset[str]:
        first, self.looked = not self.looked, True
        return frozenset() if first else await super().listening(seconds, only=only)


async def test_a_single_failed_check_does_not_report_the_cluster_as_down(cluster: LocalCluster):
    names = [member.name for member in cluster.wanted.members]
    connection = Late(
        dict(zip(names, cluster.endpoints, strict=True)),
        credentials(StateFolder(cluster.directory)),
    )
    try:
        seen = await ask(connection)
    finally:
        await connection.close()
    assert {name for name, status in seen.statuses if isinstance(status, Known)} == set(names)


def test_status_lists_a_stopped_member_of_an_external_cluster(
    folder: Folder, cluster: LocalCluster, tmp_path: Path
):
    cluster.kill("etcd-0")
    elsewhere = Folder.at(tmp_path)
    document = elsewhere.run("-o", "json", "status", *external(cluster), code=1).document
    states = {member["name"]: member["state"] for member in document["members"]}
    assert states == {"etcd-0": "down", "etcd-1": "voting", "etcd-2": "voting"}


def test_status_lists_a_member_that_never_started_by_its_id(tmp_path: Path, etcd: Etcd):
    """It has no name and no client URL yet. A learner has no vote, so the cluster keeps its
    quorum."""
    with LocalCluster(etcd=str(etcd.directory), directory=tmp_path / "c") as made:
        here = Folder.at(made.directory)
        add = (
            "ctl",
            "--",
            "member",
            "add",
            "late",
            "--learner",
            "--peer-urls",
            "https://127.0.0.1:1",
        )
        # For some seconds after a start etcd refuses changes of its members with `unhealthy
        # cluster`.
        until(lambda: here.run(*add, code=None).code == 0)
        elsewhere = Folder.at(tmp_path)
        document = elsewhere.run("-o", "json", "status", *external(made), code=1).document
        late = next(
            each for each in document["members"] if each["peer_urls"] == ["https://127.0.0.1:1"]
        )
        assert late["state"] == "added" and late["client_urls"] == [] and late["name"] == late["id"]


def test_endpoints_of_two_different_clusters_are_refused(
    cluster: LocalCluster, folder: Folder, tmp_path: Path
):
    with (
        LocalCluster(members=1, tls=False, directory=tmp_path / "one") as one,
        LocalCluster(members=1, tls=False, directory=tmp_path / "two") as two,
    ):
        both = ",".join((*one.endpoints, *two.endpoints))
        failed = Folder.at(tmp_path).check_health("--endpoints", both, code=1)
        assert "2 different clusters" in failed.out
        assert Folder.at(tmp_path).run("doctor", "--deep", "--endpoints", both, code=1)
        assert Folder.at(tmp_path).run("status", "--endpoints", both, code=1)


def test_endpoints_where_nobody_answers_or_half_a_pair_of_files_end_in_an_error(tmp_path: Path):
    here = Folder.at(tmp_path)
    silent = here.run("status", "--endpoints", "http://127.0.0.1:1", code=None)
    assert (
        silent.code == 1
        and "Traceback" not in silent.err
        and "127.0.0.1:1" in silent.out + silent.err
    )
    (tmp_path / "a.crt").write_text("nonsense")
    assert (
        "must be used together"
        in here.run("status", "--endpoints", "https://[::1]:1", "--cert", "a.crt", code=2).err
    )
    assert here.run(
        "status", "--endpoints", "https://127.0.0.1:1", "--cacert", "missing.crt", code=2
    )
    assert here.run("status", "--endpoints", "ftp://x", code=2)
    nonsense = ("--cacert", "a.crt", "--cert", "a.crt", "--key", "a.crt")
    assert here.run("doctor", "--endpoints", "https://127.0.0.1:1", *nonsense, code=None).code in (
        1,
        2,
    )


def test_status_keeps_its_format_while_a_member_is_killed(folder: Folder, cluster: LocalCluster):
    """Run `status` several times right after the kill. Each must list all members."""
    os.kill(next(pid for name, pid in folder.members().items() if name == "etcd-0"), signal.SIGKILL)
    for _ in range(4):
        document = folder.run("-o", "json", "status", code=1).document
        assert len(document["members"]) == 3
