"""Real members are damaged and do not start. `doctor` on their machine names the damage, and its
remedy is followed as printed."""

from __future__ import annotations

import asyncio
import os
import shutil
import subprocess
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest

from etcdpilot.etcd.core_client import CoreClient
from lab.generators.field_reports.cluster import PROOF, Cluster, Member, release, until
from lab.generators.field_reports.following import follow
from lab.generators.field_reports.machine import machine_of
from lab.generators.field_reports.measuring import SITUATIONS, User, recreated
from lab.support.extent import LONG, only_long
from lab.support.local import changing
from tests.local.doctor.data_damage import cross_link, overwrite, wal_of

pytestmark = [
    pytest.mark.local,
    pytest.mark.skipif(os.geteuid() != 0, reason="a mount namespace needs root"),
]
KEYS = 250
LINES = [(3, 4), (3, 5), (3, 6), (3, 7)] if LONG else [(3, 6)]
Harm = Callable[[Path], object]


def flip_in_wal(member: Path) -> None:
    with wal_of(member).open("rb") as wal:
        overwrite(wal_of(member), wal.read(1 << 20).index(b"/app/200"), b"/bad")


OF_DATABASE: dict[str, tuple[Harm, str]] = {
    "page": (cross_link, "hangs in the tree twice"),
    "meta": (lambda member: overwrite(member / "snap/db", 0, bytes(8192)), "no valid meta page"),
    "cut": (lambda member: os.truncate(member / "snap/db", 20_000), "end of the file is missing"),
    "gone": (lambda member: (member / "snap/db").unlink(), "is missing"),
    "old": (
        lambda member: shutil.copy(member.parent.parent / "early", member / "snap/db"),
        "older",
    ),
}
OF_WAL: dict[str, tuple[Harm, str]] = {
    "checksum": (flip_in_wal, "WAL is damaged"),
    "empty": (lambda member: os.truncate(wal_of(member), 0), "is empty"),
    "noise": (lambda member: overwrite(wal_of(member), 0, b"\xa7" * 512), "its WAL file"),
}
# etcd starts with these, and then hangs or skips writes. So it is not started.
OF_SILENT_WAL: dict[str, tuple[Harm, str]] = {
    "gone": (lambda member: shutil.rmtree(member / "wal"), "WAL is missing"),
    "cut": (lambda member: os.truncate(wal_of(member), 50_001), "ends at index"),
}


def tried(harms: dict[str, tuple[Harm, str]]) -> list[str]:
    return list(harms) if LONG else list(harms)[:1]


@asynccontextmanager
async def filled(
    folder: Path, version: tuple[int, int], count: int = 1
) -> AsyncIterator[tuple[User, Member]]:
    """The user is on the machine of the last member, which is stopped."""
    async with AsyncExitStack() as cleanup:
        cluster = Cluster(release(version), folder, cleanup)
        for member in cluster.configure(count):
            member.options["snapshot-count"] = "100"
        await cluster.start()
        last = cluster.members[-1]
        await last.stop()
        shutil.copy(last.data / "member/snap/db", last.data.parent / "early")
        await cluster.start(last)
        async with CoreClient([last.client_url]) as client:
            for number in range(KEYS):
                await client.kv.put(f"/app/{number}", "x" * 200)
        await last.stop()
        machine = machine_of(last, cluster)
        machine.write_unit()
        yield User(cluster, machine), last


async def fails(member: Member) -> None:
    async def has_ended() -> bool:
        return member.has_ended

    member.start()
    await until(f"{member.name} ends", has_ended)


async def has_everything(user: User, member: Member) -> None:
    await user.cluster.insist("put", "/later", "yes", at=member)
    keys = (await user.cluster.etcdctl("get", "/", "--prefix", "--keys-only", at=member)).out
    assert {PROOF, "/later", *(f"/app/{n}" for n in range(KEYS))} <= set(keys.split())


@pytest.mark.parametrize("version", LINES)
@pytest.mark.parametrize("harm", tried(OF_DATABASE))
async def test_the_only_member_builds_its_damaged_database_again_from_the_wal(
    tmp_path: Path, version: tuple[int, int], harm: str
) -> None:
    async with filled(tmp_path, version) as (user, member):
        OF_DATABASE[harm][0](member.data / "member")
        await fails(member)
        first, *_ = await user.asks_doctor()
        assert first["rule"] == "DATA-016" and OF_DATABASE[harm][1] in first["what"], first
        assert "Its log says" in first["why"] and ".go:" not in first["why"]
        if version >= (3, 7):  # it does not start without the database of its last snapshot
            assert "repair --data-dir" in first["remedy"]
        await follow(first, user, member)
        await has_everything(user, member)
        assert list(member.data.glob("member*/snap*/*.snap"))


@only_long
@pytest.mark.parametrize("version", LINES)
@pytest.mark.parametrize("harm", [*tried(OF_WAL), *(f"silent {x}" for x in tried(OF_SILENT_WAL))])
async def test_the_only_member_with_a_damaged_wal_is_restored_from_its_database(
    tmp_path: Path, version: tuple[int, int], harm: str
) -> None:
    damage, words = OF_WAL.get(harm) or OF_SILENT_WAL[harm.removeprefix("silent ")]
    async with filled(tmp_path, version) as (user, member):
        damage(member.data / "member")
        if harm in OF_WAL:
            await fails(member)
        first, *_ = await user.asks_doctor()
        assert first["rule"] == "DATA-017" and words in first["what"], first
        await follow(first, user, member)
        await has_everything(user, member)


@pytest.mark.parametrize("version", LINES)
async def test_a_damaged_member_waits_for_a_quorum_and_is_then_replaced(
    tmp_path: Path, version: tuple[int, int]
) -> None:
    async with filled(tmp_path, version, 3) as (user, member):
        others = user.cluster.members[:2]
        for other in others:
            other.kill()
        flip_in_wal(member.data / "member")
        await fails(member)
        # The first node of kubeadm names only itself.
        peers = member.options["initial-cluster"]
        member.options["initial-cluster"] = f"{member.name}={member.peer_url}"
        user.asking.write_unit()
        first, *rest = await user.asks_doctor()
        assert first["rule"] == "DATA-017"
        assert [x["argv"][1] for each in (first, *rest) for x in each["commands"]] == ["doctor"]

        member.options["initial-cluster"] = peers
        user.asking.write_unit()
        await user.cluster.start(*others)
        first, *_ = await user.asks_doctor()
        await follow(first, user, member)
        await has_everything(user, member)


@only_long
@pytest.mark.parametrize("source", ["another member", "another cluster"])
async def test_a_copied_data_directory_is_named(tmp_path: Path, source: str) -> None:
    async with filled(tmp_path, (3, 5), 3) as (user, member):
        shutil.rmtree(member.data)
        if source == "another member":
            other = user.cluster.members[0]
            await other.stop()
            shutil.copytree(other.data, member.data)
            await user.cluster.start(other)
        else:
            options = dict(member.options)
            member.options["initial-cluster"] = f"{member.name}={member.peer_url}"
            member.start()  # without a write, which would make it a history to choose (CLU-001)
            await user.cluster.insist("get", PROOF, at=member)
            await member.stop()
            member.options = options
        first, *_ = await user.asks_doctor()
        assert first["rule"] == "DATA-018" and source in first["what"], first
        await follow(first, user, member)
        await has_everything(user, member)


@pytest.mark.parametrize(
    ("newer", "older"), [((3, 6), (3, 5)), *([((3, 5), (3, 4)), ((3, 7), (3, 6))] if LONG else [])]
)
async def test_data_of_a_newer_release_is_not_called_damaged(
    tmp_path: Path, newer: tuple[int, int], older: tuple[int, int]
) -> None:
    async with filled(tmp_path, newer) as (user, member):
        member.etcd = release(older).etcd
        await fails(member)
        first, *_ = await user.asks_doctor()
        assert first["rule"] == "DATA-019", first
        assert f"install etcd 3.{newer[1]}" in first["remedy"]
        member.etcd = release(newer).etcd
        await follow(first, user, member)
        await has_everything(user, member)


@only_long
@pytest.mark.parametrize("version", LINES)
async def test_a_member_that_was_only_stopped_is_started(
    tmp_path: Path, version: tuple[int, int]
) -> None:
    async with filled(tmp_path, version) as (user, member):
        first, *_ = await user.asks_doctor()
        assert (first["rule"], first["what"]) == ("CLU-004", "The member is down: it was stopped.")
        await follow(first, user, member)
        await has_everything(user, member)
        assert not [x for x in await user.asks_doctor() if "log says" in x["why"]]


async def write(keys: list[str], cluster: changing.Cluster) -> None:
    async with CoreClient([f"http://127.0.0.1:{cluster.ports[0][0]}"]) as client:
        for key in keys:
            await client.kv.put(key, "x" * 200)


@pytest.mark.parametrize(
    ("count", "harm"), [(1, cross_link), *([(1, flip_in_wal), (3, flip_in_wal)] if LONG else [])]
)
def test_with_a_cluster_file_the_remedy_brings_back_every_key(
    tmp_path: Path, count: int, harm: Harm
) -> None:
    """All members are stopped, and all but the first of several are damaged."""
    cluster = changing.Cluster.at(tmp_path)
    try:
        cluster.begin_with(count, "--no-tls", "--etcd-dir", str(release((3, 5)).etcd))
        cluster.edit("etcd:\n", "etcd:\n  options: {snapshot-count: 100}\n")
        cluster.run("apply", "--yes")
        keys = [f"/app/{number}" for number in range(KEYS)]
        asyncio.run(write(keys, cluster))
        cluster.run("apply", "--yes")  # the guard notes its last snapshot
        cluster.run("down", "--yes")
        for data in sorted(cluster.state.glob("members/*/data/member"))[count // 3 :]:
            harm(data)
        first = cluster.run("doctor", "-o", "json", code=1).document["findings"][0]
        assert first["rule"] in ("DATA-016", "DATA-017"), first
        for command in first["commands"]:
            if "etcdpilot" in command["argv"][0]:
                cluster.run(*command["argv"][1:], "--yes")
            else:
                subprocess.run(command["argv"], cwd=cluster.path, check=True)
        cluster.run("down", "--yes")
        cluster.run("up", code=None)  # members that were left out are still absent
        assert set(keys) <= set(
            cluster.run("ctl", "--", "get", "/app/", "--prefix", "--keys-only").out.split()
        )
    finally:
        cluster.close()


REPORTED = ["added-again-with-old-data", "flag-removed-by-upgrade"]
MORE = ["data-directory-lost", "wal-damaged", "data-belongs-to-root", "joins-without-member-add"]


@only_long
@pytest.mark.parametrize("name", REPORTED + MORE if LONG else REPORTED)
async def test_the_remedy_repairs_a_reported_situation(name: str) -> None:
    async with recreated(SITUATIONS[name], release((3, 5))) as user:
        first, *_ = await user.asks_doctor()
        assert SITUATIONS[name].cause.is_named_by(first), first
        member = user.asking.member
        await follow(first, user, member)
        await user.cluster.insist("put", "/later", "yes", at=member)
        assert PROOF in (await user.cluster.etcdctl("get", PROOF, at=member)).out
