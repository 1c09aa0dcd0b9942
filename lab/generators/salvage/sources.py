"""Builds the data directories that the trials damage, and records from etcd what they contain."""

from __future__ import annotations

import random
import shutil
from dataclasses import dataclass, field
from pathlib import Path

from lab.generators.salvage.server import Content, Session, Stored, running
from lab.generators.salvage.unusual import UnusualLoad
from lab.support.local.raw_etcd import Binaries, RawMember

# whole: the WAL begins with the first entry. purged: its first file is gone, as in every cluster
# after some time. plain: the same without authentication.
KINDS = ("whole", "purged", "plain")
# These have fewer than 20 keys, often so few that they lie in the root page. empty: the base and
# the database never had a key. restored: the WAL begins after a restore.
TINY_KINDS = ("empty", "tiny", "restored")
FILLER = 1_400_000


@dataclass
class Source:
    """Its database is older than its WAL, as after a crash."""

    binaries: Binaries
    kind: str
    folder: Path
    events: list[tuple[int, bytes, Stored | None]] = field(default_factory=list)
    compacted: int = 0  # in the database
    in_database: Content = field(init=False)
    in_the_end: Content = field(init=False)

    @property
    def data(self) -> Path:
        return self.folder / "a.etcd"

    @property
    def base(self) -> Path:
        """An older backup, after which the WAL is complete."""
        return self.folder / "base.db"

    @property
    def snapshot(self) -> Path:
        """With the content of the database."""
        return self.folder / "snapshot.db"

    @property
    def older_database(self) -> Path:
        return self.folder / "older.db"

    def keys_at(self, revision: int) -> dict[bytes, Stored]:
        keys = {key: content for at, key, content in self.events if at <= revision}
        return {key: content for key, content in keys.items() if content is not None}

    def record(self, session: Session) -> int:
        """Returns the revision."""
        revision = int(session.call("Range", key=b"x").header.revision)
        self.events += session.events(self.events[-1][0] if self.events else 1, revision)
        return revision

    def compact(self, session: Session, keep: int) -> int:
        revision = self.record(session) - keep
        session.call("Compact", revision=revision, physical=True)
        return revision

    def copy_database(self, member: RawMember, session: Session, copy: Path) -> None:
        session.save(self.snapshot)  # which commits
        member.pause()
        shutil.copyfile(self.data / "member/snap/db", copy)
        member.go_on()


def build(binaries: Binaries, kind: str, folder: Path, seed: int = 1) -> Source:
    source = Source(binaries, kind, folder)
    if kind in TINY_KINDS:
        fill_tiny(source, random.Random(f"{binaries} {kind} {seed}"))
        return source
    database = source.data / "member" / "snap" / "db"
    with running(binaries, folder) as (member, session):
        load = UnusualLoad(session, seed)
        load.run(300)
        if kind != "plain":
            load.enable_auth()
        for _ in range(60):
            load.grant()
        if kind != "whole":
            begin_next_wal_file(source, session)
        load.run(200, admin=kind != "plain")
        session.save(source.base)
        load.run(300, admin=kind != "plain")
        load.compacted = source.compact(session, 50)
        load.run(300, admin=kind != "plain")
        load.compacted = source.compacted = source.compact(session, 100)
        load.run(250, admin=kind == "whole")
        source.copy_database(member, session, source.older_database)
        load.run(250, admin=kind == "whole")
        session.call("Put", key=b"/last", value=b"in the database")
        source.in_database = session.content()
        source.copy_database(member, session, folder / "db")
        load.run(100, admin=True)
        if kind != "plain":
            load.compacted = source.compact(session, 30)
        load.run(50, admin=True)
        source.record(session)
        source.in_the_end = session.content()
    (folder / "db").replace(database)
    if kind != "whole":
        min((source.data / "member" / "wal").glob("*.wal")).unlink()
    assert source.keys_at(source.in_the_end.revision) == source.in_the_end.keys
    return source


def fill_tiny(source: Source, chance: random.Random) -> None:
    folder, first = source.folder, None
    if source.kind == "restored":
        first = folder / "first.db"
        with running(source.binaries, folder / "first") as (_, session):
            UnusualLoad(session, chance.getrandbits(32), is_tiny=True).run(chance.randrange(8))
            source.record(session)
            session.save(first)
        shutil.rmtree(folder / "first")
    with running(source.binaries, folder, first) as (member, session):
        load = UnusualLoad(session, chance.getrandbits(32), is_tiny=True)

        def write(counts: list[int]) -> None:
            load.run(chance.choice(counts), admin=True)
            revision = source.record(session)
            if revision > max(load.compacted, 1) + 1 and chance.random() < 0.2:
                load.compacted = source.compact(session, 1)

        counts = [0] if source.kind == "empty" else [0, 1, 3, 6, 20]
        write(counts)
        session.save(source.base)
        write(counts)
        source.copy_database(member, session, source.older_database)
        write(counts)
        source.compacted, source.in_database = load.compacted, session.content()
        source.copy_database(member, session, folder / "db")
        write([0, 2, 10, 60])
        source.in_the_end = session.content()
    (folder / "db").replace(source.data / "member/snap/db")
    assert source.keys_at(source.in_the_end.revision) == source.in_the_end.keys


def begin_next_wal_file(source: Source, session: Session) -> None:
    """With requests that etcd rejects, so that the database stays small."""
    for _ in range(64_000_000 // FILLER + 1):
        assert not session.attempt("Put", key=b"filler", value=b"x" * FILLER, lease=1)
    assert len(list((source.data / "member" / "wal").glob("*.wal"))) == 2
