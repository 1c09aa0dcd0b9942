"""How much room new data needs, and which kept copy may be the last data."""

from copy import replace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.hosts.data_directory.disk_usage import disk_use
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.key_counts import KeyCounts, PrefixCount
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.disk_room import (
    MARGIN,
    DiskSpace,
    DiskUse,
    Filling,
    RoomDemand,
    shortages,
)
from etcdpilot.model.reports.pruned_copies import PresentData, may_be_last_data
from etcdpilot.model.reports.starts import LogSource, MemberLocation
from etcdpilot.workflows.change.room import RoomRequest, room_refusals

MB = 10**6
DATA, WAL = DiskSpace("h", "1", "data", 0), DiskSpace("h", "2", "wal", 0)
USE = DiskUse(DATA, DATA, DATA, database=30 * MB, log=192 * MB, spare=64 * MB)
JOIN = RoomDemand("a", Filling.JOIN, 100 * MB)


def needed(*demands):
    return {each.disk.mount: (each.needed - MARGIN) // MB for each in shortages(demands)}


@pytest.mark.parametrize(
    ("demand", "use", "megabytes"),
    [
        ({}, {}, {"data": 228}),
        ({"size": None}, {}, {"data": 158}),
        ({"stops_cleanly": True}, {}, {"data": 164}),
        ({}, {"is_young": True}, {"data": 356}),
        ({}, {"wal": WAL}, {"data": 100, "wal": 128}),
        ({}, {"wal": WAL, "is_wal_fixed": True}, {"data": 292}),
        ({"filling": Filling.UPLOAD, "stops_cleanly": True}, {}, {"data": 328}),
        ({"filling": Filling.UPLOAD}, {"wal": WAL}, {"data": 328, "wal": 128}),
        ({"filling": Filling.UNPACK}, {"unpacked": 28 * MB}, {"data": 200}),
        ({"filling": Filling.ACTIVATE, "stops_cleanly": True}, {}, {}),
        ({"filling": Filling.SWAP}, {}, {"data": 164}),
        ({"filling": Filling.SWAP}, {"wal": WAL}, {"data": 292}),
    ],
)
def test_each_disk_needs_room_for_its_peak(demand, use, megabytes):
    assert needed((replace(JOIN, **demand), replace(USE, **use))) == megabytes


def test_members_on_one_disk_add_up():
    assert needed((JOIN, USE), (replace(JOIN, member="b"), USE)) == {"data": 456}


@pytest.mark.parametrize(
    "answer", [HostFailed("a", "No df."), b"", b"disk\0001 ramfs 0 0 0 0% /d\0" * 3]
)
async def test_a_disk_that_cannot_be_measured_refuses_nothing(answer):
    place = MemberLocation("a", {}, "/d", LogSource())
    assert await room_refusals([RoomRequest(AsyncMock(side_effect=[answer]), place, JOIN)]) == ()


async def test_a_missing_directory_is_measured_and_not_created(tmp_path):
    place = MemberLocation("a", {}, str(tmp_path / "new/data"), LogSource())
    use = await disk_use(LocalMachine().run, place)
    assert use.value.wal.device == str(tmp_path.stat().st_dev) and not (tmp_path / "new").exists()


async def test_a_refusal_names_what_fills_the_disk_except_the_source(tmp_path):
    data = tmp_path / "data"
    for name in ("member/snap/tmp12", "member.bak/snap/db", "member.old/snap/db"):
        (data / name).parent.mkdir(parents=True)
        (data / name).touch()
    place = MemberLocation("a", {}, str(data), LogSource())
    request = RoomRequest(LocalMachine().run, place, replace(JOIN, size=1 << 60))
    (refusal,) = await room_refusals([request], f"a:{data}/member.old")
    assert [each.words for each in refusal.remedy.commands] == [
        ("rm", "-r", "--", f"{data}/member/snap/tmp12"),
        ("backup", "prune", "--kept-copies", f"a:{data}/member.bak"),
    ]


def of_ten(lost, revision=5):
    return Known(KeyCounts((PrefixCount(b"/", lost, 0, 0),), 10, 20, revision, 9))


@pytest.mark.parametrize(
    ("counts", "serves", "is_last"),
    [
        (of_ten(3), True, False),
        (of_ten(3), False, True),
        (of_ten(6), True, True),
        (of_ten(0, revision=12), False, False),
        (of_ten(3, revision=12), True, True),
        (of_ten(10), True, True),
        (Unknown("damaged"), True, False),
        (Unknown("damaged"), False, True),
    ],
)
def test_a_copy_may_be_the_last_data_if_the_cluster_is_behind_or_unrelated(counts, serves, is_last):
    assert may_be_last_data(counts, PresentData("a", serves)) is is_last
    assert may_be_last_data(counts, None)
