"""The files that we write for a new member are compared with those of each release's own tool."""

import json
import subprocess
from copy import replace
from pathlib import Path

import pytest

from etcdpilot.hosts.data_directory.member_data import MemberData
from etcdpilot.hosts.data_directory.own_data import OwnData
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.errors import Refused
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.spec.cluster_spec import Directory
from etcdpilot.model.staged_data import NewMemberData
from etcdpilot.model.state.installed import LogSource
from etcdpilot.model.state.restore_record import RestoreSource, can_bump
from lab.support.local.raw_etcd import found_binaries
from lab.support.local.snapshot_lab import one_member

pytestmark = [pytest.mark.local, pytest.mark.no_rotation]

PEERS = {name: (f"https://127.0.0.1:{port}",) for name, port in zip("abc", (1, 2, 3), strict=True)}
WRITES, BUMP = 40, 1000
ENTRY, SNAPSHOT = 2, 5  # kinds of records
AUTO_LEAVE = b"\x28\0"  # a field that only some tools write if it is false


async def new_member(binaries, folder):
    """Save a snapshot with history, a deletion, a lease and a user, and say how to restore it."""
    async with one_member(binaries, folder) as member:
        lease = await member.client.leases.grant(600)
        for number in range(WRITES):
            await member.client.kv.put(f"key-{number % 30}", "x" * 3000, lease=lease.id)
        await member.client.kv.delete("key-0")
        await member.client.auth.add_role("reader")
        path = await member.save("snapshot")
    source = RestoreSource(str(path), path.name, path.stat().st_size, "", WRITES + 2, None)
    release, programs = Version.parse(binaries.version), Directory(str(binaries.etcd.parent))
    return NewMemberData("b", PEERS, "token", source, 0, "mark", "aside", b"", release, programs)


def raised(new):
    revision = new.source.revision + BUMP
    source = replace(new.source, keys_hash=KeysHash(0, revision, revision))
    return replace(new, source=source, bump=BUMP)


async def written_by_us(new, data):
    place = OwnData(LocalMachine().run, str(data), "")
    await place.stage(new)
    await place.swap(new.mark)
    assert not any(each.stat().st_mode & 0o077 for each in (data, *data.rglob("*")))
    return content_of(data)


async def swapped_in_place(new, data):
    """Do the same for a member that somebody else runs."""
    place = MemberData(LocalMachine().run, MemberLocation(new.name, {}, str(data), LogSource()))
    await place.stage(new)
    await place.block()
    await place.swap(new.mark)
    await place.clear()
    return content_of(data)


def written_by_tool(binaries, new, data):
    tool = binaries.etcdutl or binaries.etcdctl
    words = [tool, "snapshot", "restore", new.source.path, f"--data-dir={data}", *new.flags]
    subprocess.run(words, env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
    return content_of(data)


def content_of(data):
    """Return all that etcd reads from a data directory, without the times that it contains."""
    files = [each for each in data.rglob("*") if each.is_file() and each.suffix != ".tmp"]
    (wal,), (snap,) = data.glob("member/wal/*.wal"), data.glob("member/snap/*.snap")
    with BoltFile.open(data / "member/snap/db") as database:
        buckets = {each.name: database.table(each.name) for each in database.buckets()}
    buckets[b"meta"].pop(b"confState", None)  # the tools leave the old one, which etcd replaces
    buckets[b"members"] = {key: json.loads(text) for key, text in buckets[b"members"].items()}
    raft_snapshot = fields(fields(snap.read_bytes())[2])
    position = fields(raft_snapshot[2])
    return {
        "files": sorted(str(each.relative_to(data)) for each in files),
        "size of the WAL": wal.stat().st_size,
        "records of the WAL": list(records_in(wal)),
        "raft snapshot": (position[1].removesuffix(AUTO_LEAVE), position[2], position[3]),
        "v2 keys": dict(v2_values(json.loads(raft_snapshot[1])["Root"])),
        "buckets": buckets,
    }


def fields(message):
    """Decode one level of protobuf, with no help from the code under test."""
    found, at = {}, 0

    def number():
        nonlocal at
        end = next(x for x in range(at, len(message)) if message[x] < 0x80) + 1
        value = sum((byte & 0x7F) << 7 * place for place, byte in enumerate(message[at:end]))
        at = end
        return value

    while at < len(message):
        tag, value = number(), number()
        if tag & 7 == 2:
            value, at = message[at : at + value], at + value
        found[tag >> 3] = value
    return found


def records_in(wal: Path):
    with wal.open("rb") as file:
        while length := int.from_bytes((frame := file.read(8))[:7], "little"):
            record = fields(file.read(length + (frame[7] & 7))[:length])
            kind, content = record[1], record.get(3, b"")
            if kind == SNAPSHOT:
                position = fields(content)
                voters = position.get(3, b"").removesuffix(AUTO_LEAVE)
                content = (position.get(1, 0), position.get(2, 0), voters)
            elif kind == ENTRY:  # 3.7 leaves out the ID of a change of members, which is 0
                entry = fields(content)
                content = entry | {4: {1: 0} | fields(entry[4])}
            yield kind, content


def v2_values(node):
    if node.get("Value"):
        yield node["Path"], node["Value"]
    for child in (node.get("Children") or {}).values():
        yield from v2_values(child)


@pytest.mark.parametrize("binaries", found_binaries(), ids=str)
async def test_our_files_have_the_same_content_as_those_of_etcds_tool(binaries, tmp_path):
    plain = await new_member(binaries, tmp_path)
    for new in (plain, raised(plain)) if can_bump(plain.release) else (plain,):
        ours = await written_by_us(new, tmp_path / f"ours-{new.bump}")
        assert await swapped_in_place(new, tmp_path / f"found-{new.bump}") == ours
        theirs = written_by_tool(binaries, new, tmp_path / f"theirs-{new.bump}")
        if binaries.line == (3, 4):  # it has its members only in the v2 keys and the raft snapshot
            theirs["buckets"][b"members"] = ours["buckets"][b"members"]
            theirs["records of the WAL"][-1] = SNAPSHOT, (3, 1, theirs["raft snapshot"][0])
        if binaries.line >= (3, 6):  # a young member has not stored this yet, and we may add it
            for each in (ours, theirs):
                each["buckets"][b"meta"].setdefault(b"storageVersion", b"%d.%d.0" % binaries.line)
        for part, content in theirs.items():
            assert ours[part] == content, part


@pytest.mark.parametrize("binaries", [x for x in found_binaries() if x.etcdutl][-1:], ids=str)
async def test_an_unknown_release_is_given_to_its_own_etcdutl_or_refused(binaries, tmp_path):
    programs, data = tmp_path / "programs", tmp_path / "ours"
    programs.mkdir()
    for name in ("etcd", "etcdctl"):
        write_program(programs / name, "echo etcd Version: 3.99.0")
    new = await new_member(binaries, tmp_path)
    new = replace(new, release=Version(3, 99, 0), programs=Directory(str(programs)))

    with pytest.raises(Refused, match=r"does not know the files of etcd 3\.99\.0"):
        await written_by_us(new, data)
    assert not list(tmp_path.glob("ours*"))

    write_program(programs / "etcdutl", f'touch "$0.has-run"; exec {binaries.etcdutl} "$@"')
    assert await written_by_us(new, data) == written_by_tool(binaries, new, tmp_path / "theirs")
    assert (programs / "etcdutl.has-run").exists()


def write_program(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
