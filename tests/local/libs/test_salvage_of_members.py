"""Salvage of data with a past: other members, a restore, a full database."""

from __future__ import annotations

import asyncio
import shutil
from contextlib import ExitStack
from pathlib import Path

import grpc
import pytest

from etcdpilot.etcd import etcd_pb2 as pb
from etcdpilot.libs.salvage.pipeline import salvage
from etcdpilot.libs.salvage.places import find_places
from etcdpilot.libs.salvage.results import Salvage
from lab.generators.salvage.server import Content, Session, path_of, running
from lab.generators.salvage.trial import served_by_etcd
from lab.support.local.raw_etcd import Binaries, RawCluster, RawMember, usual_binaries
from lab.support.waits import until

pytestmark = [
    pytest.mark.local,
    pytest.mark.timeout(300),
    pytest.mark.parametrize("etcd", [x for x in usual_binaries() if x.line >= (3, 4)], ids=str),
]


def salvaged(
    etcd: Binaries, data: Path, folder: Path, *, uncommitted: bool = True
) -> tuple[Salvage, Content]:
    folder.mkdir()
    result = salvage(find_places(data), folder / "out.db", uncommitted=uncommitted)
    return result, served_by_etcd(etcd, folder / "out.db", folder)


def is_logged(data: Path, text: bytes) -> bool:
    with max((data / "member" / "wal").glob("*.wal")).open("rb") as file:
        return text in file.read(1 << 20)


def succeeds(session: Session, method: str, **fields: object) -> object:
    """Elections make requests fail."""
    try:
        return session.call(method, **fields)
    except grpc.RpcError:
        return None


def test_entries_of_a_deposed_leader_count_until_the_next_one_overwrites_them(
    etcd: Binaries, tmp_path: Path
) -> None:
    cluster = RawCluster(etcd, tmp_path / "cluster", tls=False)
    with ExitStack() as stack:
        stack.callback(cluster.destroy)
        cluster.start()
        asyncio.run(cluster.up())
        sessions = {name: Session(each.client_url) for name, each in cluster.members.items()}
        for each in sessions.values():
            stack.enter_context(each.channel)
        until(lambda: succeeds(sessions["a"], "Put", key=b"/first", value=b"1"))
        leader = cut_off_leader(cluster, sessions)
        data = cluster.folder / f"{leader.name}.etcd"
        assert b"/lonely" in salvaged(etcd, data, tmp_path / "all")[1].keys
        result, served = salvaged(etcd, data, tmp_path / "committed", uncommitted=False)
        assert served.keys.keys() == {b"/first"} and any("commit mark" in x for x in result.notes)

        others = [name for name in cluster.members if name != leader.name]
        cluster.start(*others)
        session = sessions[others[0]]
        until(lambda: succeeds(session, "Put", key=b"/second", value=b"2"), within=60)
        cluster.start(leader.name)
        added = until(
            lambda: succeeds(
                session, "MemberAdd", peer_urls=["http://127.0.0.1:9"], is_learner=True
            ),
            within=60,
        )
        until(lambda: succeeds(session, "Put", key=b"/third", value=b"3"))
        until(lambda: is_logged(data, b"/third"), within=60)
        leader.kill()
        (data / "member" / "snap" / "db").unlink()
        result, served = salvaged(etcd, data, tmp_path / "overwritten")
    assert served.keys.keys() == {b"/first", b"/second", b"/third"}
    assert result.is_complete and result.cluster_id == added.header.cluster_id
    assert {(x.id, x.name, x.is_learner) for x in result.members} == {
        (x.id, x.name, x.is_learner) for x in added.members
    }


def cut_off_leader(cluster: RawCluster, sessions: dict[str, Session]) -> RawMember:
    """It has an entry for /lonely, which no other member has. All members are down."""
    for _ in range(10):
        states = {name: each.call("Status") for name, each in sessions.items()}
        leaders = [name for name, each in states.items() if each.leader == each.header.member_id]
        name = leaders[0] if leaders else "a"
        leader, data = cluster.members[name], cluster.folder / f"{name}.etcd"
        for each in cluster.members.values():
            if each is not leader:
                each.kill()
        put = sessions[name].channel.unary_unary(path_of("Put"))
        with pytest.raises(grpc.RpcError):
            put(pb.PutRequest(key=b"/lonely", value=b"1").SerializeToString(), 2)
        leader.kill()
        if is_logged(data, b"/lonely"):
            return leader
        cluster.start()  # it had stepped down before the request arrived
        until(lambda: succeeds(sessions["a"], "Range", key=b"x"), within=60)
    raise AssertionError("no leader took the write")


def test_the_wal_of_a_restored_cluster_is_not_taken_for_its_whole_history(
    etcd: Binaries, tmp_path: Path
) -> None:
    with running(etcd, tmp_path / "old") as (_, session):
        session.call("Put", key=b"/old", value=b"1")
        session.save(tmp_path / "old.db")
    data = tmp_path / "new" / "a.etcd"
    with running(etcd, data.parent, tmp_path / "old.db") as (_, session):
        session.call("Put", key=b"/new", value=b"2")
        truth = session.content()
    result, served = salvaged(etcd, data, tmp_path / "sound")
    assert result.is_sound and result.is_complete and served == truth
    (data / "member" / "snap" / "db").unlink()
    result, served = salvaged(etcd, data, tmp_path / "without")
    assert served.keys.keys() == {b"/new"} and not result.certain and not result.is_complete


def test_a_full_database_gets_the_writes_that_etcd_applied(etcd: Binaries, tmp_path: Path) -> None:
    """Also one that was answered with an error."""
    with running(etcd, tmp_path, more=("--quota-backend-bytes=300000",)) as (_, session):
        for number in range(10):
            session.attempt("Put", key=b"/%d" % number, value=b"v" * 100_000)
        until(lambda: not session.attempt("Put", key=b"/last", value=b"v" * 100_000))
        until(lambda: session.call("Alarm").alarms)
        session.call("DeleteRange", key=b"/0")
        truth = session.content()
    shutil.rmtree(tmp_path / "a.etcd" / "member" / "snap")
    result, served = salvaged(etcd, tmp_path / "a.etcd", tmp_path / "result")
    assert result.is_complete and served == truth and served.alarms == [1]
