"""A second copy of a file is exact, and moves only the pieces that have changed."""

import os

import pytest

from etcdpilot.hosts.data_directory.copy_scripts import HEAD, PIECE
from etcdpilot.hosts.data_directory.data_mirror import SMALL, DataMirror
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.failed_start_scripts import READ_BLOCKS
from etcdpilot.model.reports.starts import ListedFile

SIZE = SMALL + 4096


class Transfers:
    def __init__(self, folder):
        self.database, self.copy = folder / "db", folder / "copy/db"
        self.mirror, self.prelude = DataMirror(folder / "mirror"), ""
        self.database.write_bytes(b"x" * SIZE)

    async def moved_bytes(self, stamp):
        sizes = []

        async def run(doing, script, *words):
            printed = await LocalMachine().run(doing, self.prelude + script, *words)
            sizes.append(len(printed) if script == READ_BLOCKS else 0)
            return printed

        self.copy.unlink(missing_ok=True)
        file = ListedFile(str(self.database), self.database.stat().st_size, 0, "", 0, 0.0, stamp)
        await self.mirror.copy(run, file, self.copy)
        is_exact = self.copy.read_bytes() == self.database.read_bytes()
        assert is_exact
        return sum(sizes)

    def write_at(self, offset):
        with self.database.open("r+b") as file:
            file.seek(offset)
            file.write(b"new")


async def test_a_database_moves_once_and_then_only_its_changes(tmp_path):
    host = Transfers(tmp_path)
    assert await host.moved_bytes("first") == SIZE
    assert await host.moved_bytes("first") == 0
    host.write_at(PIECE + 5)
    assert await host.moved_bytes("") == PIECE
    host.write_at(SIZE)
    assert await host.moved_bytes("") == 4096 + 3
    os.truncate(host.database, SIZE - 1)
    assert await host.moved_bytes("shrunk") == 0


async def test_without_digests_all_of_it_moves_again(tmp_path):
    host = Transfers(tmp_path)
    await host.moved_bytes("first")
    host.prelude = "sha256sum() { return 127; }\n"
    host.write_at(PIECE)
    assert await host.moved_bytes("second") == SIZE


@pytest.mark.parametrize("prelude", ["", "cmp() { return 127; }\n"], ids=["cmp", "cksum"])
async def test_what_bbolt_has_only_allocated_stays_on_the_host(tmp_path, prelude):
    host = Transfers(tmp_path)
    host.prelude = prelude
    os.truncate(host.database, 4096)
    os.truncate(host.database, 2 * PIECE)
    assert await host.moved_bytes("first") == HEAD
