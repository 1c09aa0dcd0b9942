"""`repair --data-dir` changes only data that needs it, and that nothing uses."""

import fcntl
import os
from copy import replace
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from etcdpilot.model.errors import Refused
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.containers import Engine
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.repair.foreign import stopped_data
from etcdpilot.workflows.repair.foreign.stopped_data import StoppedByUser, repair_stopped
from tests.unit.tables import cases, refused_if
from tests.unit.workflows.repair.broken_clusters import installed
from tests.unit.workflows.repair.runs import unattended

MASKED = replace(installed(1, output=b"inactive"), obstacle="it is masked")


@pytest.fixture
def data(tmp_path):
    """Return a data directory that has not changed for a long time."""
    (tmp_path / "member/snap").mkdir(parents=True)
    (tmp_path / "member/snap/db").touch()
    os.utime(tmp_path, (0, 0))
    place = MemberLocation("m1", {}, str(tmp_path), LogSource())
    return Mock(place=place, look=AsyncMock(return_value=Mock(files=("db",))))


@cases(
    "owner, is_refused",
    {
        "nothing": (None, False),
        "a stopped unit": (installed(1, output=b"inactive\n"), False),
        "a crash-looping unit": (installed(1, output=b"activating\n"), True),
        "a stopped container": (installed(1, Engine()), False),
        "a crash-looping container": (installed(1, Engine(is_up=True)), True),
    },
)
async def test_data_is_refused_while_its_manager_starts_etcd(data, owner, is_refused):
    with refused_if(is_refused):
        assert await StoppedByUser(data, owner).stop("m1") is False


async def test_a_locked_database_is_refused(data):
    with Path(data.place.database).open("rb") as database:
        fcntl.flock(database, fcntl.LOCK_EX)
        with pytest.raises(Refused):
            await StoppedByUser(data, None).stop("m1")


@cases("files, is_refused", {"the same": (("db",), False), "others": (("db", "wal"), True)})
async def test_data_is_refused_if_its_files_have_changed_since_the_first_look(
    data, files, is_refused
):
    user = StoppedByUser(data, None)
    await user.stop("m1")
    data.look.return_value = Mock(files=files)
    with refused_if(is_refused):
        await user.stop("m1")


@cases(
    "owner, age, next_start, is_refused",
    {
        "a fast crash loop": (None, 0, 1, True),
        "a slow crash loop": (None, 5, 15, True),
        "not by its unit": (MASKED, 0, 1, True),
        "quiet for long enough": (None, 5, 16, False),
    },
)
async def test_a_directory_that_has_just_changed_is_watched(
    monkeypatch, data, owner, age, next_start, is_refused
):
    pauses = []

    async def sleep(seconds):
        pauses.append(seconds)
        if sum(pauses) == next_start:
            os.utime(data.place.data)

    os.utime(data.place.data, (1000, 1000))
    monkeypatch.setattr(stopped_data, "time", Mock(time=lambda: 1000 + age))
    monkeypatch.setattr(stopped_data, "asyncio", Mock(sleep=sleep))
    with refused_if(is_refused):
        await StoppedByUser(data, owner).stop("m1")


def salvaged(*alarms, damaged=()):
    return Mock(members=[Mock(**{"salvaged.source.alarms": alarms})], damage=damaged)


@cases(
    "survivors, options, backup, is_rebuilt",
    {
        "sound": (salvaged(), "", None, False),
        "sound, with other options": (
            salvaged(),
            "--accept-data-loss --delete-history",
            None,
            False,
        ),
        "sound, on request": (salvaged(), "--rebuild", None, True),
        "sound, with a backup": (salvaged(), "", "old.db", True),
        "an alarm": (salvaged("NOSPACE"), "", None, True),
        "damaged": (salvaged(damaged={"m1"}), "", None, True),
        "empty": (Mock(members=[], damage=()), "", None, True),
    },
)
async def test_sound_data_is_rebuilt_only_on_request(
    monkeypatch, tmp_path, data, survivors, options, backup, is_rebuilt
):
    decisions = []

    async def decide(site, *_):
        decisions.append(await site.is_needed(survivors))

    monkeypatch.setattr(stopped_data, "rebuild_in_place", decide)
    await repair_stopped(StoppedByUser(data, None), unattended(options, backup=backup), tmp_path)
    assert decisions == [is_rebuilt]


async def test_data_in_use_is_not_even_read(monkeypatch, tmp_path, data):
    monkeypatch.setattr(stopped_data, "rebuild_in_place", AsyncMock())
    with pytest.raises(Refused):
        await repair_stopped(
            StoppedByUser(data, installed(1, output=b"active")), unattended(), tmp_path
        )
    stopped_data.rebuild_in_place.assert_not_called()
