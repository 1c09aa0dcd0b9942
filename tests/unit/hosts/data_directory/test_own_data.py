"""The scripts that stage and swap the data of our own members, on real directories."""

import hashlib
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.hosts.data_directory.data_state import look_at_data
from etcdpilot.hosts.data_directory.own_data import OwnData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.snapshot.event_records import record_name
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.errors import HostFailed, Refused
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.restore_record import RestoreSource

# As on macOS, where local members run too.
WITHOUT_GNU = r"""
mkdir "$1.bin"
for tool in stat fallocate truncate; do printf 'exit 1' >"$1.bin/$tool"; done
printf 'case $1 in -*T*) exit 1 ;; esac; exec /bin/mv "$@"' >"$1.bin/mv"
chmod +x "$1.bin"/*
"""


@pytest.fixture
def new(tmp_path):
    path = tmp_path / "snapshot.db"
    write_snapshot(path, {b"key": [(record_name(2, 0), b"")], b"meta": []})
    sha256 = hashlib.sha256(path.read_bytes()).hexdigest()
    source = RestoreSource(str(path), path.name, path.stat().st_size, sha256, 2, None)
    return NewMemberData("a", {"a": ("http://a:2380",)}, "token", source, 0, "mark", "aside")


def place_at(data, before=""):
    async def run(doing, script, *arguments, **options):
        return await LocalMachine().run(doing, before + script, *arguments, **options)

    return OwnData(run, str(data), "")


def identity_in(data):
    seen = look_at_data(data)
    return seen.cluster_id, seen.member_id


@pytest.mark.parametrize("kind", ["missing", "link", "without GNU tools"])
async def test_each_step_can_be_repeated_and_leaves_nothing_behind(tmp_path, new, kind):
    data, before = tmp_path / "data", ""
    if kind == "link":
        (tmp_path / "disk").mkdir()
        data.symlink_to(tmp_path / "disk")
    elif kind == "without GNU tools":
        await LocalMachine().run("hiding tools", WITHOUT_GNU, str(data))
        before = "PATH=$1.bin:$PATH\n"
    place = place_at(data, before)

    for _ in range(2):
        await place.stage(new)
        assert look_at_data(data).prepared == "mark" and not look_at_data(data).has_member
    for _ in range(2):
        await place.swap("mark")

    assert identity_in(data) == new.identity and data.is_symlink() == (kind == "link")
    assert [each.stat().st_size for each in data.glob("member/wal/*")] == [64_000_000]
    assert not list(tmp_path.rglob("*.restoring"))


async def test_a_swap_takes_only_the_marked_data_and_replaces_no_other(tmp_path, new):
    place = place_at(data := tmp_path / "data")
    await place.stage(replace(new, token="earlier", mark="earlier"))
    with pytest.raises(HostFailed) as failure:
        await place.swap("mark")
    assert "is missing" in failure.value.why

    await place.stage(new)
    (data / "member").mkdir(parents=True)
    with pytest.raises(HostFailed) as failure:
        await place.swap("mark")
    assert "still contains other data" in failure.value.why

    (data / "member").rmdir()
    await place.swap("mark")
    assert identity_in(data) == new.identity


async def test_nothing_is_staged_on_a_full_disk_or_from_a_snapshot_that_has_changed(tmp_path, new):
    full = "df() { printf 'head\\ndisk 9 9 1000 99%% /\\n'; }\n"
    with pytest.raises(HostFailed) as failure:
        await place_at(tmp_path / "data", full).stage(new)
    assert "not enough space" in failure.value.why

    snapshot = Path(new.source.path)
    snapshot.write_bytes(snapshot.read_bytes()[:-32] + bytes(32))
    with pytest.raises(Refused, match="has changed"):
        await place_at(tmp_path / "data").stage(new)
    assert list(tmp_path.iterdir()) == [snapshot]
