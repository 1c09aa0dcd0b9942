"""Exports and imports keep every byte, also after an interruption, and if etcd accepts only small
requests."""

from __future__ import annotations

import json
import os
import random
import shlex
import shutil
import subprocess
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from etcdpilot.backups.export_lines import End, Head, LeaseLine, Line, Pair, read_line, write_line
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.testing.local_cluster import LocalCluster
from etcdpilot.workflows.keys.writes import Imported, KeyImport
from lab.support.extent import LONG
from tests.local.kv.helping import call_with_client, command, delete_all_keys, environment, kv, run

pytestmark = pytest.mark.local
MANY = 100_000 if LONG else 10_000


def pairs(count: int, largest: int = 60) -> list[Pair]:
    chance = random.Random(8)
    made = {
        b"/e/" + chance.randbytes(12): chance.randbytes(chance.randrange(largest))
        for _ in range(count)
    }
    return [Pair(key, value) for key, value in sorted(made.items())]


async def lines(given: list[Pair]) -> AsyncIterator[list[Line]]:
    yield [Head(b"/e/", 1, len(given)), *given, End(len(given))]


def imported(cluster: LocalCluster, given: list[Pair], **how: Any) -> Imported:
    return call_with_client(cluster, lambda client: KeyImport(client, **how).run(lines(given)))


def stored(cluster: LocalCluster, prefix: bytes = b"/e/") -> list[tuple[bytes, bytes]]:
    async def read(client: CoreClient) -> list[tuple[bytes, bytes]]:
        return [(kv.key, kv.value) async for kv in client.kv.scan(prefix)]

    return call_with_client(cluster, read)


def test_an_export_on_a_terminal_contains_no_control_characters() -> None:
    """Some terminals also interpret the control characters from U+0080 to U+009F."""
    pair = Pair("/ä".encode(), "\x1b[31m \x9b31m \u202e ü".encode())
    text = write_line(pair)
    assert text.isprintable()
    assert read_line(text.encode(), 1, "") == pair


@pytest.mark.parametrize("text", [b"[1]", b"5", b"null", b'{"key": "a"}'])
def test_a_line_that_no_export_contains_is_named(text: bytes) -> None:
    with pytest.raises(SpecError, match="keys:3 is not a line of a key export"):
        read_line(text, 3, "keys")


def test_export_piped_into_import_gives_the_same_keys_and_values(
    etcd_cluster: LocalCluster, new_etcd_cluster: Any
) -> None:
    delete_all_keys(etcd_cluster)
    given = pairs(MANY)
    assert imported(etcd_cluster, given).written == len(given)
    other = new_etcd_cluster(members=1)
    out = subprocess.Popen(
        command(etcd_cluster, "kv", "export", "/e/"), stdout=subprocess.PIPE, env=environment()
    )
    into = subprocess.run(
        command(other, "kv", "import", "-"),
        stdin=out.stdout,
        capture_output=True,
        env=environment(),
        check=False,
    )
    assert (out.wait(60), into.returncode) == (0, 0), into.stderr
    assert stored(other) == [(pair.key, pair.value) for pair in given]
    delete_all_keys(etcd_cluster)


def test_deleted_keys_are_restored_from_a_backup_without_changing_others(
    etcd_cluster: LocalCluster, tmp_path: Path
) -> None:
    delete_all_keys(etcd_cluster)
    for key, value in (("/e/b", "1"), ("/e/a", "2"), ("/other", "old")):
        kv(etcd_cluster, "put", key, value)
    run(etcd_cluster, "backup", "save", "--store", str(tmp_path))
    kv(etcd_cluster, "put", "/other", "new")
    revision = call_with_client(
        etcd_cluster, lambda client: client.kv.delete("/e/", prefix=True)
    ).header.revision
    call_with_client(etcd_cluster, lambda client: client.kv.compact(revision))
    (snapshot,) = tmp_path.rglob("*.db")
    exported = kv(etcd_cluster, "export", "/e/", "--backup", str(snapshot))
    (tmp_path / "keys.jsonl").write_bytes(exported)
    kv(etcd_cluster, "put", "/e/b", "newer")
    told = kv(etcd_cluster, "import", str(tmp_path / "keys.jsonl"), "--only-missing")
    assert told == b"1 key written    1 already existed\n"
    assert stored(etcd_cluster, b"/") == [(b"/e/a", b"2"), (b"/e/b", b"newer"), (b"/other", b"new")]
    kv(etcd_cluster, "import", str(tmp_path / "keys.jsonl"))
    assert stored(etcd_cluster) == [(b"/e/a", b"2"), (b"/e/b", b"1")]
    delete_all_keys(etcd_cluster)


def test_an_import_that_was_killed_is_finished_by_resume(
    new_etcd_cluster: Any, tmp_path: Path
) -> None:
    cluster, given = new_etcd_cluster(members=1), pairs(20_000, 300)
    imported(cluster, given)
    file = tmp_path / "keys.jsonl"
    file.write_bytes(kv(cluster, "export", "/e/"))
    delete_all_keys(cluster)
    process = subprocess.Popen(command(cluster, "kv", "import", str(file)), env=environment())

    async def a_few(client: CoreClient) -> int:
        count = 0
        while count < 500 and process.poll() is None:
            count = (await client.kv.range("/e/", prefix=True, count_only=True)).count
        process.kill()
        process.wait()
        return (await client.kv.range("/e/", prefix=True, count_only=True)).count

    there = call_with_client(cluster, a_few)
    assert 0 < there < len(given)
    told = json.loads(kv(cluster, "import", str(file), "--resume", "-o", "json"))
    assert (told["same"], told["written"]) == (there, len(given) - there)
    assert stored(cluster) == [(pair.key, pair.value) for pair in given]


def test_an_import_goes_on_while_a_member_dies(etcd_cluster: LocalCluster) -> None:
    given, name = pairs(5_000), etcd_cluster.members[0].name
    killed: list[int] = []

    def kill(done: Imported) -> None:
        if done.keys > 1_000 and not killed:
            killed.append(done.keys)
            etcd_cluster.kill(name)

    imported(etcd_cluster, given, progress=kill)
    etcd_cluster.restart(name)
    assert killed and stored(etcd_cluster) == [(pair.key, pair.value) for pair in given]
    delete_all_keys(etcd_cluster)


def test_a_large_import_is_sent_in_requests_that_etcd_accepts(new_etcd_cluster: Any) -> None:
    cluster = new_etcd_cluster(
        members=1, options={"max-txn-ops": "5", "max-request-bytes": "20000"}
    )
    given = pairs(300, 4_000)
    imported(cluster, given)
    assert stored(cluster) == [(pair.key, pair.value) for pair in given]
    assert imported(cluster, given, resume=True).same == len(given)
    with pytest.raises(Refused, match="too large"):
        imported(cluster, [Pair(b"/big", b"x" * 40_000)])


def advised(said: bytes, verb: str) -> list[str]:
    """Return the arguments of the command that the output advises."""
    (line,) = (each for each in said.decode().splitlines() if f" kv {verb} " in each)
    words = shlex.split(line)
    return words[words.index("kv") + 1 :]


def test_an_export_that_was_cut_short_writes_nothing(
    etcd_cluster: LocalCluster, tmp_path: Path
) -> None:
    delete_all_keys(etcd_cluster)
    imported(etcd_cluster, [Pair(b"/e/%03d" % number, b"old") for number in range(700)])
    file, whole = tmp_path / "cut", kv(etcd_cluster, "export", "/e/")
    kv(etcd_cluster, "put", "/e/000", "newer")
    before, all_lines = stored(etcd_cluster), whole.splitlines(keepends=True)
    without_end = b"".join(all_lines[:-1])
    too_large = write_line(Pair(b"/e/large", b"x" * 1_600_000)).encode()
    for text, cause in (
        (without_end, b"is incomplete"),
        (without_end + b"{", b"--allow-incomplete"),
        (without_end + '{"key": "/e/Ä'.encode()[:-1], b"--allow-incomplete"),
        (without_end + whole, b"is incomplete"),
        (whole + without_end, b"is incomplete"),
        (b"".join(all_lines[:-2] + all_lines[-1:]), b"its last line says 700"),
        (whole + b"700 keys exported\n", b":703 is not a line"),
        (without_end + b'{"key": "", "value": ""}\n{"end": true, "keys": 701}', b"key is empty"),
        (without_end + too_large + b'\n{"end": true, "keys": 701}', b"too large"),
    ):
        refused = run(etcd_cluster, "kv", "import", "-", stdin=text, code=None)
        assert refused.returncode in (2, 3) and cause in refused.stderr
        assert stored(etcd_cluster) == before
    for text in (b"", all_lines[0]):
        said = run(etcd_cluster, "kv", "import", "-", stdin=text, code=2).stderr
        assert b"No key was imported" in said and (b"is empty" in said) == (not text)

    file.write_bytes(whole[:-30])
    assert b"is incomplete" in run(etcd_cluster, "kv", "diff", "/e/", str(file), code=2).stderr
    said = run(etcd_cluster, "kv", "import", str(file), code=2).stderr
    assert stored(etcd_cluster) == before
    assert b"699 keys written" in kv(etcd_cluster, *advised(said, "import"))
    assert stored(etcd_cluster)[0] == (b"/e/000", b"old")
    delete_all_keys(etcd_cluster)


def test_the_printed_command_takes_an_import_back_after_a_compaction(etcd_cluster):
    delete_all_keys(etcd_cluster)
    imported(etcd_cluster, [Pair(b"/e/a", b"old"), Pair(b"/e/b", b"same"), Pair(b"/e/c", b"1")])
    export = kv(etcd_cluster, "export", "/e/")
    kv(etcd_cluster, "put", "/e/a", "newer")
    kv(etcd_cluster, "del", "/e/c")
    said = run(etcd_cluster, "kv", "import", "-", stdin=export).stderr
    later = call_with_client(etcd_cluster, lambda client: client.kv.put("/e/b", "later"))
    call_with_client(etcd_cluster, lambda client: client.kv.compact(later.header.revision))
    kv(etcd_cluster, *advised(said, "undo"), "--yes")
    assert stored(etcd_cluster) == [(b"/e/a", b"newer"), (b"/e/b", b"later")]
    delete_all_keys(etcd_cluster)


@pytest.fixture
def without_room_for_replaced_keys(etcd_cluster):
    folder = next(etcd_cluster.file.parent.rglob("identity.json")).with_name("replaced-keys")
    shutil.rmtree(folder, ignore_errors=True)
    folder.touch()
    yield
    folder.unlink()


@pytest.mark.usefixtures("without_room_for_replaced_keys")
def test_no_value_is_replaced_unless_it_is_saved_or_given_up(etcd_cluster, tmp_path):
    delete_all_keys(etcd_cluster)
    first = call_with_client(etcd_cluster, lambda client: client.kv.put("/e/a", "old"))
    file = tmp_path / "export"
    file.write_bytes(kv(etcd_cluster, "export", "/e/"))
    for words in (("import", str(file)), ("undo", "/e/", f"--revision={first.header.revision}")):
        yes = ("--yes",) if words[0] == "undo" else ()
        kv(etcd_cluster, "put", "/e/a", "newer")
        said = run(etcd_cluster, "kv", *words, *yes, code=3).stderr
        assert stored(etcd_cluster) == [(b"/e/a", b"newer")]
        kv(etcd_cluster, *advised(said, words[0]), *yes)
        assert stored(etcd_cluster) == [(b"/e/a", b"old")]
        delete_all_keys(etcd_cluster)
        kv(etcd_cluster, *words, *yes)  # a missing key has no value to lose
        assert stored(etcd_cluster) == [(b"/e/a", b"old")]
    delete_all_keys(etcd_cluster)


def test_an_export_from_a_pipe_is_compared_like_a_file(etcd_cluster, tmp_path):
    delete_all_keys(etcd_cluster)
    kv(etcd_cluster, "put", "/e/x", "1")
    export, pipe = kv(etcd_cluster, "export", "/e/"), tmp_path / "pipe"
    kv(etcd_cluster, "diff", "--exit-code", "-", "/e/", stdin=export)
    os.mkfifo(pipe)
    threading.Thread(target=pipe.write_bytes, args=(export,), daemon=True).start()
    kv(etcd_cluster, "diff", "--exit-code", str(pipe), "/e/")
    delete_all_keys(etcd_cluster)


def test_joined_exports_are_all_imported_and_never_compared_in_part(etcd_cluster, tmp_path):
    delete_all_keys(etcd_cluster)
    joined = b""
    for key, value in (("/e/two/b", "old"), ("/e/one/a", "1"), ("/e/two/b", "2")):
        kv(etcd_cluster, "put", key, value)
        joined += kv(etcd_cluster, "export", key[:-1])
    delete_all_keys(etcd_cluster)
    file = tmp_path / "joined"
    file.write_bytes(joined + b"1 key exported\n")
    assert b":10 is not a line" in run(etcd_cluster, "kv", "import", str(file), code=2).stderr
    assert stored(etcd_cluster) == []
    file.write_bytes(joined)
    kv(etcd_cluster, "import", str(file))
    assert stored(etcd_cluster) == [(b"/e/one/a", b"1"), (b"/e/two/b", b"2")]
    refused = run(etcd_cluster, "kv", "diff", "/e/two/", str(file), code=2)
    assert b"line 4" in refused.stderr and not refused.stdout
    delete_all_keys(etcd_cluster)


def test_of_a_key_that_comes_twice_the_later_line_wins(etcd_cluster: LocalCluster) -> None:
    imported(etcd_cluster, [Pair(b"/e/a", b"1"), Pair(b"/e/b", b"1"), Pair(b"/e/a", b"2")])
    assert stored(etcd_cluster) == [(b"/e/a", b"2"), (b"/e/b", b"1")]
    delete_all_keys(etcd_cluster)


def test_leases_are_named_and_granted_anew_only_when_asked(
    etcd_cluster: LocalCluster, tmp_path: Path
) -> None:
    async def leased(client: CoreClient) -> int:
        lease = await client.leases.grant(600)
        for name in ("a", "b"):
            await client.kv.put(f"/e/{name}", "1", lease=lease.id)
        return lease.id

    lease = call_with_client(etcd_cluster, leased)
    file = tmp_path / "keys"
    file.write_bytes(kv(etcd_cluster, "export", "/e/"))
    assert f'"lease": "{lease & (1 << 64) - 1:x}"'.encode() in file.read_bytes()
    delete_all_keys(etcd_cluster)
    assert b"2 keys had a lease" in run(etcd_cluster, "kv", "import", str(file)).stderr
    assert all(
        each.lease == 0
        for each in call_with_client(
            etcd_cluster, lambda client: client.kv.range("/e/", prefix=True)
        ).kvs
    )
    kv(etcd_cluster, "import", str(file), "--leases")
    found = call_with_client(etcd_cluster, lambda client: client.kv.range("/e/", prefix=True)).kvs
    (new,) = {each.lease for each in found}
    assert new not in (0, lease)
    assert (
        call_with_client(etcd_cluster, lambda client: client.leases.time_to_live(new)).granted_ttl
        == 600
    )
    delete_all_keys(etcd_cluster)


def test_an_import_grants_a_lease_again_that_ended_before_its_last_key(
    etcd_cluster: LocalCluster,
) -> None:
    async def import_slowly(client: CoreClient) -> int:
        async def slow_lines() -> AsyncIterator[list[Line]]:
            yield [Head(b"/e/", 1, 1), LeaseLine(77, 600)]
            for lease in await client.leases.list():
                await client.leases.revoke(lease)
            yield [Pair(b"/e/a", b"1", 77), End(1)]

        await KeyImport(client, with_leases=True).run(slow_lines())
        found = await client.kv.get("/e/a")
        assert found is not None
        return (await client.leases.time_to_live(found.lease)).granted_ttl

    assert call_with_client(etcd_cluster, import_slowly) == 600


def test_diff_tells_what_was_added_removed_and_changed(
    etcd_cluster: LocalCluster, tmp_path: Path
) -> None:
    for key in ("/a/same", "/a/gone", "/a/other", "/b/same", "/b/new", "/b/other"):
        kv(etcd_cluster, "put", key, key if key.endswith("other") else "1")
    told = [
        json.loads(line) for line in kv(etcd_cluster, "diff", "/a", "/b", "-o", "json").splitlines()
    ]
    assert [(each["change"], each["key_text"]) for each in told[:-1]] == [
        ("removed", "/gone"),
        ("added", "/new"),
        ("changed", "/other"),
    ]
    file = tmp_path / "a"
    file.write_bytes(kv(etcd_cluster, "export", "/a"))
    kv(etcd_cluster, "diff", str(file), "/a", "--exit-code")
    kv(etcd_cluster, "put", "/a/same", "2")
    assert b"~ /same" in kv(etcd_cluster, "diff", str(file), "/a", "--exit-code", code=1)
    delete_all_keys(etcd_cluster)
