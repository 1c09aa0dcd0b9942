"""The identity and the restarts of members whose data is rebuilt in place."""

import shutil
from functools import partial
from io import BytesIO
from unittest.mock import AsyncMock

import pytest

from etcdpilot.console.repair.repair_summary import report_text
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.errors import Busy, ClusterFailed, HostFailed
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.rebuild_record import WrittenCluster
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.workflows.change.machine_locks import volumes_locked
from etcdpilot.workflows.repair.rebuild.rebuilt_cluster import entry_of
from etcdpilot.workflows.repair.report import RepairReport
from tests.unit.doctor_evidence import CLUSTER_ID, cluster_evidence, dead


def test_unknown_options_do_not_match_the_member_with_the_default_peer_url():
    place = MemberLocation("b", {}, "/data", LogSource())
    other = StoredMember(1, "a", ("http://localhost:2380",), (), False)
    own = StoredMember(2, "b", ("http://localhost:3380",), (), False)
    assert entry_of(place, (other, own), "", is_alone=True) == own


def test_pods_of_the_same_name_share_a_lock_only_in_one_namespace(tmp_path):
    data = MemberData(AsyncMock(), MemberLocation("a", {}, "/data", LogSource(), host="etcd-0"))
    lock = partial(volumes_locked, {"a": data}, tmp_path)
    with lock("one"), lock("two"), pytest.raises(Busy), lock("one"):
        pass


@pytest.mark.parametrize(("cluster", "revision"), [(CLUSTER_ID + 1, 5000), (CLUSTER_ID, 5001)])
def test_a_healthy_member_with_other_data_fails_the_repair(cluster, revision):
    report = RepairReport(unverified={"m2": WrittenCluster(f"{cluster:x}", revision)})
    with pytest.raises(ClusterFailed, match="m2 must show"):
        report.verify(cluster_evidence(), is_last=False)


def test_the_summary_counts_the_steps_names_a_failed_one_and_has_no_tick_after_a_failure():
    report = RepairReport(changes=["start m3 (begun, but failed)"], error=ClusterFailed("No."))
    for name in ("m1", "m2"):
        report.note_step(RestartMember(name, "it hangs"))
    assert report_text(report).splitlines()[1:] == [
        "  2 steps, shown above",
        "  start m3 (begun, but failed)",
    ]


def test_a_rebuild_counts_as_repaired_only_after_its_member_has_shown_the_new_data():
    written = WrittenCluster(f"{CLUSTER_ID:x}", 5000)
    report = RepairReport(changes=["replace the data"], unverified={"m2": written})
    report.verify(cluster_evidence(dead(2)), is_last=False)
    assert "not verified" in report_text(report) and "Repaired" not in report_text(report)
    with pytest.raises(ClusterFailed, match="no status"):
        report.verify(cluster_evidence(dead(2)), is_last=True)
    report.verify(cluster_evidence(), is_last=True)
    assert "Repaired" in report_text(report)


@pytest.mark.parametrize("has_id", [False, True])
async def test_both_copies_outlast_a_script_that_empties_the_data_directory(tmp_path, has_id):
    data, safe = tmp_path / "data", tmp_path / "data.repairs"
    (data / "member/snap").mkdir(parents=True)
    (data / "member/snap/db").write_text("old")
    if has_id:
        (data / "member_id").write_text("1")
    place = MemberLocation("a", {}, str(data), LogSource(container=("docker", "a")))
    member = MemberData(LocalMachine().run, place, str(safe))
    files = {"db": "new", "a.snap": "s", "a.wal": "w", "id": "2", "written": "c1 7", "stamp": "s"}
    for name, text in files.items():
        await member.send(name, BytesIO(text.encode()))
    assert (safe / "member.repair/db").read_text() == "new"

    await member.block()
    assert await member.swap("s") == str(safe / "member.s")

    assert (await member.look()).written == WrittenCluster("c1", 7)
    assert (safe / "member.s/snap/db").read_text() == "old"
    assert [each.read_text() for each in data.glob("member_id")] == ["2\n"] * has_id


async def test_an_upload_fails_if_a_script_empties_the_data_directory_meanwhile(tmp_path):
    member = MemberData(LocalMachine().run, MemberLocation("a", {}, str(tmp_path), LogSource()))

    def pieces():
        yield b"first"
        shutil.rmtree(tmp_path / "member.repair")
        yield b"second"

    with pytest.raises(HostFailed) as failure:
        await member.append("db", pieces())
    assert "not received completely" in failure.value.why
