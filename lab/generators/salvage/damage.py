"""Damages a copy of a source, as disks, crashes and people do."""

from __future__ import annotations

import os
import random
import shutil
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

from lab.generators.salvage.sources import Source

PAGE, SECTOR = 4096, 512


@dataclass
class Layout:
    """The pages of a sound database. Read here, so that the trials do not trust the product."""

    root: int = 0
    size: int = 0
    branches: list[int] = field(default_factory=list)  # of the keys
    leaves: list[tuple[int, int, int]] = field(default_factory=list)  # page, overflow, revision
    tables: list[int] = field(default_factory=list)


def layout_of(content: bytes) -> Layout:
    metas = [struct.unpack_from("<5Q", content, page * PAGE + 32) for page in (0, 1)]
    root, _, _, pages, _ = max(metas, key=lambda each: each[4])
    layout = Layout(root, pages * PAGE)

    def walk(page: int, bucket: bytes) -> None:
        _, kind, count, overflow = struct.unpack_from("<QHHI", content, page * PAGE)
        places = range(page * PAGE + 16, page * PAGE + 16 + 16 * count, 16)
        if bucket not in (b"", b"key"):
            layout.tables.append(page)
        if kind == 1:
            layout.branches += [page] if bucket == b"key" else []
            for at in places:
                walk(struct.unpack_from("<Q", content, at + 8)[0], bucket)
            return
        for at in places[: None if not bucket else 1]:
            _, position, size, _ = struct.unpack_from("<4I", content, at)
            name = content[at + position : at + position + size]
            if bucket == b"key":
                layout.leaves.append((page, overflow, int.from_bytes(name[:8], "big")))
            elif not bucket and (
                below := struct.unpack_from("<Q", content, at + position + size)[0]
            ):
                walk(below, name)

    walk(root, b"")
    return layout


class DamagedCopy:
    """The attributes say what a salvage can be expected to do."""

    def __init__(self, source: Source, folder: Path, form: str, chance: random.Random) -> None:
        """`form`: directory, database or snapshot."""
        self.source, self.chance, self.form = source, chance, form
        self.path = folder / "input"
        if form == "directory":
            shutil.copytree(
                source.data,
                self.path,
                copy_function=sparse_copy,
                ignore=shutil.ignore_patterns("*.tmp"),
            )
            self.database = self.path / "member" / "snap" / "db"
        else:
            self.database = self.path
            shutil.copyfile(
                source.snapshot if form == "snapshot" else source.data / "member/snap/db", self.path
            )
        self.layout = layout_of(self.database.read_bytes())
        self.is_wal_intact = form == "directory"
        self.is_state_before_complete = True  # the keys before the first damaged page
        self.may_hide_in_value = False
        self.looks_like_earlier_crash = False

    @property
    def wal(self) -> Path:
        return max((self.path / "member" / "wal").glob("*.wal"))

    def spoil(self, path: Path, offset: int, length: int) -> bool:
        """With zeros, or with noise: then it returns True."""
        is_noise = self.chance.random() < 0.4
        with path.open("r+b") as file:
            file.seek(offset)
            file.write(self.chance.randbytes(length) if is_noise else bytes(length))
        return is_noise

    def spoil_page(self, page: int) -> None:
        self.spoil(self.database, page * PAGE, PAGE)

    def nothing(self) -> None:
        pass

    def one_meta(self) -> None:
        self.spoil_page(self.chance.randrange(2))

    def both_metas(self) -> None:
        self.spoil(self.database, 0, 2 * PAGE)

    def root(self) -> None:
        self.spoil_page(self.layout.root)
        self.is_state_before_complete = False

    def branch(self) -> None:
        self.spoil_page(self.chance.choice(self.layout.branches))
        self.is_state_before_complete = False

    def new_leaves(self) -> None:
        leaves = [
            page for page, _, first in self.layout.leaves if first > self.source.compacted + 10
        ]
        for page in self.chance.sample(leaves, self.chance.choice([1, 1, 2, 5])):
            self.spoil_page(page)

    def last_leaves(self) -> None:
        for page, _, _ in self.layout.leaves[-self.chance.randint(1, 4) :]:
            self.spoil_page(page)

    def old_leaf(self) -> None:
        self.spoil_page(
            self.chance.choice(
                [x for x, _, first in self.layout.leaves if first <= self.source.compacted]
            )
        )
        self.is_state_before_complete = False

    def table(self) -> None:
        self.spoil_page(self.chance.choice(self.layout.tables))
        self.is_state_before_complete = False

    def overflow(self) -> None:
        page, overflow, _ = self.chance.choice([each for each in self.layout.leaves if each[1]])
        self.may_hide_in_value |= self.spoil(
            self.database, (page + self.chance.randint(1, overflow)) * PAGE, PAGE
        )
        self.is_state_before_complete = False

    def sector(self) -> None:
        page, overflow, _ = self.chance.choice(self.layout.leaves)
        offset = page * PAGE + self.chance.randrange(8 * (overflow + 1)) * SECTOR
        self.may_hide_in_value |= self.spoil(self.database, offset, SECTOR)
        self.is_state_before_complete = False

    def any_sector(self) -> None:
        """Spoil the beginning of a page with keys. In a tiny database, that is the root."""
        page = self.chance.choice([self.layout.root, *(each[0] for each in self.layout.leaves)])
        offset = page * PAGE + self.chance.randrange(4) * SECTOR
        self.may_hide_in_value |= self.spoil(self.database, offset, SECTOR)
        self.is_state_before_complete = False

    def stretch(self) -> None:
        """Up to 64 pages in a row, wherever they are."""
        first = self.chance.choice([0, *self.chance.choices(range(self.layout.size // PAGE), k=4)])
        length = min(self.chance.randint(2, 64) * PAGE, self.layout.size - first * PAGE)
        self.may_hide_in_value |= self.spoil(self.database, first * PAGE, length)
        self.is_state_before_complete = False

    def lost_write(self) -> None:
        """A leaf has what the disk had there before."""
        older, now = (
            self.source.older_database.read_bytes().ljust(self.layout.size, b"\0"),
            self.database.read_bytes(),
        )
        spans = [
            slice(page * PAGE, (page + 1 + more) * PAGE) for page, more, _ in self.layout.leaves
        ]
        span = self.chance.choice([each for each in spans if older[each] != now[each]])
        with self.database.open("r+b") as file:
            file.seek(span.start)
            file.write(older[span])
        self.is_state_before_complete = False

    def older_last_leaf(self) -> None:
        """The same, where nothing in the file shows it: the leaf only has one record less."""
        page = self.layout.leaves[-1][0]
        with self.database.open("r+b") as file:
            content = os.pread(file.fileno(), 1 << 20, page * PAGE)
            _, _, count, overflow = struct.unpack_from("<QHHI", content)
            *kept, _ = struct.iter_unpack("<4I", content[16 : 16 + 16 * count])
            texts = content[16 + 16 * count :][: sum(key + value for _, _, key, value in kept)]
            elements = [struct.pack("<4I", 0, at - 16, key, value) for _, at, key, value in kept]
            older = b"".join((struct.pack("<QHHI", page, 2, count - 1, overflow), *elements, texts))
            os.pwrite(file.fileno(), older.ljust((overflow + 1) * PAGE, b"\0"), page * PAGE)

    def cut(self) -> None:
        size = int(self.layout.size * self.chance.choice([0.99, 0.9, 0.5, self.chance.random()]))
        os.truncate(self.database, size - size % self.chance.choice([1, PAGE]))
        self.is_state_before_complete = False

    def no_database(self) -> None:
        os.truncate(self.database, 0)
        if self.chance.random() < 0.5:
            self.database.unlink()
        self.is_state_before_complete = False

    def wal_block(self) -> None:
        used, length = used_size(self.wal), self.chance.choice([SECTOR, PAGE, 8 * PAGE])
        offset = self.place_in(used) // SECTOR * SECTOR
        self.spoil(self.wal, offset, length)
        self.looks_like_earlier_crash |= offset + length >= used
        self.is_wal_intact = False

    def wal_bit(self) -> None:
        with self.wal.open("r+b") as file:
            offset = self.place_in(used_size(self.wal))
            byte = os.pread(file.fileno(), 1, offset)[0] ^ 1 << self.chance.randrange(8)
            os.pwrite(file.fileno(), bytes([byte]), offset)
        self.is_wal_intact = False

    def wal_cut(self) -> None:
        os.truncate(self.wal, self.place_in(used_size(self.wal)) // SECTOR * SECTOR)
        self.is_wal_intact = False

    def wal_torn(self) -> None:
        """What a power cut leaves. Nothing shows that there was more."""
        size = self.wal.stat().st_size
        os.truncate(self.wal, self.place_in(used_size(self.wal)) // SECTOR * SECTOR)
        os.truncate(self.wal, size)
        self.is_wal_intact, self.looks_like_earlier_crash = False, True

    def no_wal(self) -> None:
        shutil.rmtree(self.wal.parent)
        self.is_wal_intact = False

    def place_in(self, used: int) -> int:
        """Often among the entries that the database lacks."""
        return self.chance.randrange(self.chance.choice([0, used * 9 // 10]), used)


Damage = Callable[[DamagedCopy], None]
COPY = DamagedCopy
OF_PAGES: list[Damage] = [
    *(COPY.one_meta, COPY.both_metas, COPY.root, COPY.branch, COPY.table, COPY.old_leaf),
    *(COPY.new_leaves, COPY.new_leaves, COPY.last_leaves, COPY.overflow, COPY.sector),
    *(COPY.stretch, COPY.lost_write),
]
OF_TINY_PAGES: list[Damage] = [
    COPY.nothing,
    COPY.one_meta,
    COPY.both_metas,
    COPY.root,
    COPY.any_sector,
    COPY.stretch,
]
OF_FILES: list[Damage] = [COPY.cut, COPY.cut, COPY.no_database]
OF_LOGS: list[Damage] = [
    COPY.wal_block,
    COPY.wal_block,
    COPY.wal_bit,
    COPY.wal_cut,
    COPY.wal_torn,
    COPY.no_wal,
]


def used_size(wal: Path) -> int:
    with wal.open("rb") as file:
        return len(file.read(8 << 20).rstrip(b"\0"))


def sparse_copy(source: str, copy: str) -> None:
    """Most of a WAL file is zeros."""
    if not source.endswith(".wal"):
        shutil.copyfile(source, copy)
        return
    with open(source, "rb") as file:
        Path(copy).write_bytes(file.read(8 << 20))
    os.truncate(copy, os.path.getsize(source))
