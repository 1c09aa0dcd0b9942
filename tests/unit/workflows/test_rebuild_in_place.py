"""The identity and the restarts of members whose data is rebuilt in place."""

from io import BytesIO
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.console.repair.rebuild import RebuildDialog
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.hosts.this_machine import LocalMachine
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.errors import Busy, ClusterFailed, HostFailed
from etcdpilot.model.reports.starts import StartQuestion
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.written_cluster import WrittenCluster
from etcdpilot.workflows.repair.rebuild import NewCluster, Rebuild
from etcdpilot.workflows.repair.remains import Remains
from etcdpilot.workflows.repair.report import RepairReport
from tests.unit.doctor_evidence import CLUSTER_ID, cluster_evidence, dead


def test_unknown_options_do_not_match_the_member_with_the_default_peer_url(tmp_path):
    data = MemberData(AsyncMock(), StartQuestion("b", {}, "/data", LogSource()))
    other = StoredMember(1, "a", ("http://localhost:2380",), (), False)
    own = StoredMember(2, "b", ("http://localhost:3380",), (), False)
    assert Remains({"b": data}, tmp_path).entry_of(data, (other, own), is_alone=True) == own


def test_pods_of_the_same_name_share_a_lock_only_in_one_namespace(tmp_path):
    data = MemberData(AsyncMock(), StartQuestion("a", {}, "/data", LogSource(), host="etcd-0"))
    call, rebuild = SimpleNamespace(state=tmp_path), Rebuild({"a": data}, AsyncMock())
    dialog = RebuildDialog(call, [], None, False, None, rebuild)
    with dialog.lock("one"), dialog.lock("two"), pytest.raises(Busy), dialog.lock("one"):
        pass


async def test_stopped_members_start_again_if_another_cannot_be_stopped(tmp_path):
    supervisor = AsyncMock()
    supervisor.stop.side_effect = [True, HostFailed("a", "The engine hangs.")]
    choose = AsyncMock(return_value=NewCluster(tmp_path, 1, {"a": (), "b": ()}))
    with pytest.raises(HostFailed):
        await Rebuild({}, supervisor).prepare(choose, tmp_path)
    supervisor.start.assert_awaited_once_with("b")


@pytest.mark.parametrize(("cluster", "revision"), [(CLUSTER_ID + 1, 5000), (CLUSTER_ID, 5001)])
def test_a_healthy_member_with_other_data_fails_the_repair(cluster, revision):
    report = RepairReport(unverified={"m2": WrittenCluster(f"{cluster:x}", revision)})
    with pytest.raises(ClusterFailed, match="m2 must show"):
        report.verify(cluster_evidence(), is_last=False)


def test_a_rebuild_counts_as_repaired_only_after_its_member_has_shown_the_new_data():
    written = WrittenCluster(f"{CLUSTER_ID:x}", 5000)
    report = RepairReport(changes=["replace the data"], unverified={"m2": written})
    report.verify(cluster_evidence(dead(2)), is_last=False)
    assert "not verified" in report.text() and "Repaired" not in report.text()
    with pytest.raises(ClusterFailed, match="no status"):
        report.verify(cluster_evidence(dead(2)), is_last=True)
    report.verify(cluster_evidence(), is_last=True)
    assert "Repaired" in report.text()


@pytest.mark.parametrize("has_id", [False, True])
async def test_both_copies_outlast_a_script_that_empties_the_data_directory(tmp_path, has_id):
    data, safe = tmp_path / "data", tmp_path / "data.repairs"
    (data / "member/snap").mkdir(parents=True)
    (data / "member/snap/db").write_text("old")
    if has_id:
        (data / "member_id").write_text("1")
    place = StartQuestion("a", {}, str(data), LogSource(container=("docker", "a")))
    member = MemberData(LocalMachine().run, place, str(safe))
    files = {"db": "new", "a.snap": "s", "a.wal": "w", "id": "2", "written": "c1 7", "stamp": "s"}
    for name, text in files.items():
        await member.send(name, BytesIO(text.encode()))
    assert (safe / "member.repair/db").read_text() == "new"

    written = await Rebuild({"a": member}, AsyncMock()).finish("s")

    assert written == {"a": WrittenCluster("c1", 7)}
    assert (safe / "member.s/snap/db").read_text() == "old"
    assert [each.read_text() for each in data.glob("member_id")] == ["2\n"] * has_id


@pytest.mark.parametrize("looks", [[True], [False, True]], ids=["reading", "asking"])
async def test_a_cluster_that_regains_its_quorum_meanwhile_is_not_rebuilt(
    tmp_path, monkeypatch, looks
):
    dialog = RebuildDialog(None, [], None, False, None, Rebuild({}, AsyncMock()))
    dialog.has_recovered = AsyncMock(side_effect=looks)
    source = SimpleNamespace(name="the data", revision=5)
    monkeypatch.setattr(dialog, "source_from", AsyncMock(return_value=("", source, [])))
    monkeypatch.setattr(dialog, "peer_urls", Mock())
    monkeypatch.setattr(dialog, "ask", asked := Mock())
    assert await dialog.choose(tmp_path) is None
    assert asked.call_count == len(looks) - 1
