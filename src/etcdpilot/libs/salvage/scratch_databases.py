"""Opens temporary SQLite databases: a million keys would not fit into the memory of a small
machine."""

from __future__ import annotations

import tempfile
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import sqlite3

CACHE_KIB = 24_000


def scratch_database(folder: Path, stack: ExitStack, schema: str) -> sqlite3.Connection:
    """Create one in `folder`. It has no name, so that no interruption leaves it behind."""
    import sqlite3  # `doctor` loads this module also where Python lacks SQLite

    with tempfile.NamedTemporaryFile(dir=folder) as named:
        database = sqlite3.connect(named.name, isolation_level=None)
        stack.callback(database.close)
        database.executescript(
            f"""PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA locking_mode = EXCLUSIVE;
            PRAGMA cache_size = -{CACHE_KIB}; {schema}; BEGIN"""
        )
    return database
