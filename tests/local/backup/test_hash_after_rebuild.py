"""Each release shows the hash of keys that a restore in place has computed from the snapshot."""

import pytest

from etcdpilot.backups.member_comparison import hash_of_member
from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.model.reports.disk_room import PRUNE
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.staged_data import DataOrigin
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.repair.rebuild import rebuild_files
from lab.support.local.raw_etcd import found_binaries
from lab.support.local.snapshot_lab import fill_with_everything, one_member

pytestmark = [pytest.mark.local, pytest.mark.no_rotation]


async def rebuild(filled, snapshot, revision):
    """Give the member the keys of this snapshot, and return the hash that it must show."""
    (member,) = filled.cluster.members.values()
    place = MemberLocation(member.name, {}, str(member.folder / f"{member.name}.etcd"), LogSource())
    data = MemberData(LocalMachine().run, place)
    new = rebuild_files.NewCluster(
        snapshot, filled.folder / "db", revision, {member.name: (member.peer_url,)}
    )
    member.kill()
    disks = rebuild_files.Disks({member.name: data}, "", PRUNE)
    await rebuild_files.stage(new, str(revision), DataOrigin(snapshot.name), disks, {})
    await data.block()
    await data.swap((await data.look()).mark)
    await data.clear()
    filled.cluster.start()
    await filled.cluster.up()
    return new.keys_hash()


@pytest.mark.parametrize("binaries", found_binaries(), ids=str)
async def test_a_rebuilt_member_has_the_computed_hash(binaries, tmp_path):
    """The first snapshot has no key, and the second has the empty one of a rebuild."""
    async with one_member(binaries, tmp_path) as filled:
        for revision in (1000, 2000):
            expected = await rebuild(filled, await filled.save(f"before-{revision}"), revision)
            if revision == 1000:
                await fill_with_everything(filled.client)
            await filled.client.kv.put("/last", "after the rebuild")
            assert await hash_of_member(filled.client, revision) == expected
