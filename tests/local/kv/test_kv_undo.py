"""`kv undo` brings earlier values back, and loses nothing that others write meanwhile."""

from __future__ import annotations

import asyncio
import json
import shlex
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.etcd.api.txn import Put
from etcdpilot.etcd.call_errors import Failure, UnknownOutcome
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.salvage.new_member import member_json
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.writer import write_snapshot
from etcdpilot.observing.probes.served_records import served_records
from etcdpilot.testing.local_cluster import LocalCluster
from etcdpilot.workflows.keys.undo_writes import KeyUndo, plan_undo
from lab.support.extent import only_long
from tests.local.kv.helping import kv, run

pytestmark = pytest.mark.local


@pytest.fixture
async def client(etcd_cluster: LocalCluster) -> AsyncIterator[CoreClient]:
    async with etcd_cluster.client(timeout=60) as opened:
        await opened.kv.delete(b"", prefix=True)
        yield opened
        await opened.kv.delete(b"", prefix=True)


async def write(client: CoreClient, **pairs: str) -> int:
    puts = [Put(f"/u/{key}", value) for key, value in pairs.items()]
    return (await client.kv.txn((), puts)).header.revision


async def present(client: CoreClient) -> dict[str, str]:
    return {each.key[3:].decode(): each.value.decode() async for each in client.kv.scan("/u/")}


async def undo(
    client: CoreClient, revision: int, meanwhile: Callable[[], Awaitable[Any]], **options: bool
) -> KeyUndo:
    options = {"only_missing": False, "drop_leases": False} | options
    plan = await plan_undo(client, b"/u/", served_records(client, b"/u/", revision), **options)
    work = KeyUndo(client, plan)
    await work.run(meanwhile)
    return work


async def test_it_shows_asks_and_can_be_taken_back(
    etcd_cluster: LocalCluster, client: CoreClient, tmp_path: Path
) -> None:
    before = str(await write(client, deleted="1", changed="1", same="1"))
    run(etcd_cluster, "backup", "save", str(tmp_path / "before.db"))
    await client.kv.delete("/u/deleted")
    await write(client, changed="2", created="2")
    await client.kv.put("/other", "stays")
    unasked = run(etcd_cluster, "kv", "undo", "/u/", "--revision", before, code=3)
    assert [line.split()[:2] for line in unasked.stdout.decode().splitlines()[:3]] == [
        ["+", "/u/deleted"],
        ["~", "/u/changed"],
        ["-", "/u/created"],
    ]
    after = {"changed": "2", "created": "2", "same": "1"}
    assert await present(client) == after
    done = run(etcd_cluster, "kv", "undo", "/u/", "--revision", before, "--yes")
    assert await present(client) == {"changed": "1", "deleted": "1", "same": "1"}
    advice = shlex.split(done.stderr.decode().splitlines()[-1])
    await client.kv.compact(await write(client, later="3"))
    run(etcd_cluster, *advice[1:], "--yes")
    assert await present(client) == after | {"later": "3"}
    await client.kv.delete("/u/later")
    words = ("undo", "/u/", "--backup", str(tmp_path / "before.db"), "--only-missing", "-o", "json")
    assert json.loads(kv(etcd_cluster, *words, "--yes"))["changed"] == 1
    assert await present(client) == after | {"deleted": "1"}
    assert await client.kv.get("/other")
    unrecorded = run(etcd_cluster, "kv", "undo", "/u/", "--since", "10m", code=2)
    assert b"backup stream" in unrecorded.stderr


@pytest.mark.parametrize("is_watch_late", [False, True])
async def test_no_change_after_the_question_is_overwritten(
    client: CoreClient, is_watch_late: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = await write(client, again="1", back="1", changed="1", gone="1", plain="1")
    await client.kv.delete("/u/", prefix=True)
    await write(client, changed="2", created="2", gone="2")
    watch = KeyUndo._watch

    async def late(self: KeyUndo) -> None:
        while not self.undone:
            await asyncio.sleep(0.01)
        await watch(self)

    async def meanwhile() -> None:
        await write(client, again="3", back="3", changed="3", created="3")
        await client.kv.delete("/u/again")
        await client.kv.delete("/u/gone")

    if is_watch_late:
        monkeypatch.setattr(KeyUndo, "_watch", late)
    work = await undo(client, before, meanwhile)
    assert await present(client) == {"back": "3", "changed": "3", "created": "3", "plain": "1"}
    assert work.undone == 1 and len(work.kept) == 5


async def test_keys_get_their_lease_back_or_are_left_out_if_it_has_ended(
    client: CoreClient,
) -> None:
    leases = {name: await client.leases.grant(600) for name in ("alive", "ended", "ends")}
    puts = [Put(f"/u/{name}", "1", lease) for name, lease in leases.items()]
    before = (await client.kv.txn((), puts)).header.revision
    await client.kv.delete("/u/", prefix=True)
    await client.leases.revoke(leases["ended"])
    work = await undo(client, before, lambda: client.leases.revoke(leases["ends"]))
    assert [each.lease async for each in client.kv.scan("/u/")] == [leases["alive"].id]
    assert (*work.plan.expired, work.expired) == (b"/u/ended", [b"/u/ends"])
    await undo(client, before, lambda: asyncio.sleep(0), drop_leases=True)
    assert [each.lease async for each in client.kv.scan("/u/")] == [leases["alive"].id, 0, 0]


async def test_locks_stay_with_their_present_holders(
    etcd_cluster: LocalCluster, client: CoreClient
) -> None:
    former, holder = [await client.leases.grant(600) for _ in range(2)]
    for lease in (former, holder):
        before = await write(client, config="good")
        await client.kv.delete("/u/l", prefix=True)
        for key in ("leader", f"lock/{lease.id:x}"):
            await client.kv.put(f"/u/{key}", str(lease.id), lease=lease)
    held = await present(client)
    await write(client, config="bad")
    words = ("undo", "/u/", "--revision", str(before), "--yes")
    assert b"/u/leader" in kv(etcd_cluster, *words) and await present(client) == held
    kv(etcd_cluster, *words, "--include-leased")
    assert set((await present(client)).values()) == {"good", str(former.id)}


async def test_a_value_that_fits_no_transaction_is_named_and_holds_up_no_other(
    client: CoreClient,
) -> None:
    await client.kv.put("/u/large", "x" * 1_572_820)
    before = await write(client, small="1")
    await client.kv.delete("/u/", prefix=True)
    work = await undo(client, before, lambda: asyncio.sleep(0))
    assert list(work.left_out.values()) == [[b"/u/large"]] and work.undone == 1


async def test_large_values_and_a_lost_answer_do_not_stop_it(
    client: CoreClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in "abc":
        before = await write(client, **{name: "x" * 900_000})
    await client.kv.delete("/u/", prefix=True)
    txn, lost = client.kv.txn, []

    async def loses_an_answer(*words: Any, **options: Any) -> Any:
        answer = await txn(*words, **options)
        if not lost:
            lost.append(answer)
            raise UnknownOutcome("Txn", "No answer.", Failure("a", "UNAVAILABLE", "cut off"))
        return answer

    monkeypatch.setattr(client.kv, "txn", loses_an_answer)
    work = await undo(client, before, lambda: asyncio.sleep(0))
    assert list(await present(client)) == ["a", "b", "c"] and work.undone == 3 and not work.kept


async def test_after_ctrl_c_it_names_the_command_that_continues(
    etcd_cluster: LocalCluster, client: CoreClient
) -> None:
    before = await write(client, gone="1")
    await client.kv.delete("/u/gone")
    script = (
        "import asyncio, signal; from etcdpilot.workflows.keys.undo_writes import KeyUndo\n"
        "KeyUndo._write = lambda *_: signal.raise_signal(signal.SIGINT) or asyncio.sleep(60)\n"
        "signal.signal(signal.SIGINT, signal.default_int_handler)\n"
        "import runpy; runpy.run_module('etcdpilot', run_name='__main__')"
    )
    words = ("-f", etcd_cluster.file, "kv", "undo", "/u/", "--revision", str(before), "--yes")
    stopped = await asyncio.to_thread(
        subprocess.run, [sys.executable, "-c", script, *words], capture_output=True, text=True
    )
    assert stopped.returncode == 130 and "0 of 1 key were changed" in stopped.stderr, stopped
    run(etcd_cluster, *shlex.split(stopped.stderr.splitlines()[-1])[1:], "--yes")
    assert await present(client) == {"gone": "1"}


async def test_after_its_time_limit_it_ends_with_124_and_the_command_that_continues(
    etcd_cluster: LocalCluster, client: CoreClient
) -> None:
    before = await write(client, gone="1")
    await client.kv.delete("/u/gone")
    script = (  # the limit expires during the first write
        "import asyncio; from etcdpilot.workflows.keys.undo_writes import KeyUndo\n"
        "from etcdpilot.workflows.context.time_limit import TIME_LIMIT\n"
        "async def hang(*_):\n"
        "    with TIME_LIMIT._changed:\n"
        "        TIME_LIMIT._interrupts = 0.0; TIME_LIMIT._changed.notify_all()\n"
        "    await asyncio.sleep(60)\n"
        "KeyUndo._write = hang\n"
        "import runpy; runpy.run_module('etcdpilot', run_name='__main__')"
    )
    words = ("-f", etcd_cluster.file, "kv", "undo", "/u/", "--revision", str(before), "--yes")
    command = [sys.executable, "-c", script, *words, "--timeout", "1h", "-o", "json"]
    stopped = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True)
    assert stopped.returncode == 124, stopped
    remedy = json.loads(stopped.stdout)["error"]["remedy"]
    assert "0 of 1 key were changed" in remedy and remedy.endswith(f"--revision {before}")


@only_long
async def test_ten_thousand_deletes_are_undone_while_others_write(
    etcd_cluster: LocalCluster, client: CoreClient
) -> None:
    names = [f"{number:05d}" for number in range(10_000)]
    for at in range(0, len(names), 125):
        before = await write(client, **dict.fromkeys(names[at : at + 125], "old"))
    await client.kv.delete("/u/", prefix=True)
    words = ("undo", "/u/", "--revision", str(before), "--only-missing", "--yes")
    undoing = asyncio.create_task(asyncio.to_thread(kv, etcd_cluster, *words, code=None))
    theirs: dict[str, str] = {}
    while not undoing.done():
        name = names[len(theirs) * 3571 % len(names)]
        pairs = {name: "theirs", f"new-{name}": "theirs"}
        await write(client, **pairs)
        theirs |= pairs
        await asyncio.sleep(0.01)
    assert b"keys changed" in await undoing
    assert theirs and await present(client) == dict.fromkeys(names, "old") | theirs


async def test_an_import_counts_the_values_that_it_overwrites(
    etcd_cluster: LocalCluster, client: CoreClient
) -> None:
    await write(client, same="1", changed="1", deleted="1")
    export = kv(etcd_cluster, "export", "/u/")
    await write(client, changed="2")
    await client.kv.delete("/u/deleted")
    assert b"3 keys written    1 had another value" in kv(etcd_cluster, "import", "-", stdin=export)


def test_a_backup_of_another_cluster_is_named_before_the_question(
    etcd_cluster: LocalCluster, tmp_path: Path
) -> None:
    own, foreign = tmp_path / "own.db", tmp_path / "foreign.db"
    run(etcd_cluster, "backup", "save", str(own))
    member = StoredMember(1, "staging", ("http://staging:2380",), (), False)
    empty = dict.fromkeys(b"alarm auth authRoles authUsers cluster key lease meta".split(), ())
    write_snapshot(foreign, empty | {b"members": [(b"1", member_json(member))]})
    for backup in (own, foreign):
        said = run(etcd_cluster, "kv", "undo", "/u/", "--backup", str(backup), "--dry-run").stderr
        assert (b"of another cluster" in said) == (backup == foreign)
