"""The inventory lists every copy, and reads no pair of them twice."""

import asyncio
from contextlib import nullcontext

from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.snapshot.event_records import record_name, record_value
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.model.knowledge import Unknown
from etcdpilot.workflows.context.inventory import Inventory
from tests.unit.data_copies import data_copy
from tests.unit.kept_copies import kept_copy


def write_database(path, keys):
    pairs = (KeyValue(b"/%d" % n, b"v", n, n, 1, 0) for n in range(2, 2 + keys))
    records = [(record_name(each.mod_revision, 0), record_value(each)) for each in pairs]
    write_snapshot(path, {b"key": records, b"meta": []})


def test_members_of_one_name_on_two_hosts_both_have_their_copy_listed():
    inventory = Inventory()
    for _ in range(2):
        inventory.add_kept(kept_copy("default", "/etcd.old", host) for host in ("one", "two"))
    assert [copy.kept.host for copy in inventory.newest_first()] == ["one", "two"]


async def test_a_pair_of_copies_is_read_once_for_both_directions(tmp_path):
    inventory, opened = Inventory(), []

    def add(name, keys):
        def opener():
            opened.append(name)
            return nullcontext(BackupInput(tmp_path / name, name))

        write_database(tmp_path / name, keys)
        inventory.add(data_copy(name, ""), opener)

    add("old", 3)
    add("new", 5)
    inventory.add(data_copy("unread", ""))
    deadline = asyncio.get_running_loop().time() + 600
    back = (await inventory.differences("new", "old", deadline)).value
    forth = (await inventory.differences("old", "new", deadline)).value
    assert (back.lost, back.added, forth.lost, forth.added) == (2, 0, 0, 2)
    assert opened == ["new", "old"]
    unknown = await inventory.differences("old", "unread", deadline)
    assert unknown == Unknown("the data of unread was not read")
