"""Tokens and who registered under them, in a file that survives a kill at any moment.

Every change is one index, as in etcd's v2 store: a member's place in its cluster is the order of
these.
"""

import secrets
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from msgspec import Struct

from etcdpilot.files.permissions import require_trusted
from etcdpilot.libs.durable_files import make_directory

TOKEN_BYTES = 16  # 128 bits, so that tokens cannot be guessed
LARGEST_CLUSTER = 64
MOST_TOKENS = 100_000
MOST_SURPLUS = 32  # that may register beyond the size; etcd tells them that the cluster is full
LONGEST_VALUE = 4096

SCHEMA = """
PRAGMA locking_mode=EXCLUSIVE; -- two services on one file would not wake each other
PRAGMA journal_mode=WAL;
PRAGMA synchronous=FULL;
CREATE TABLE IF NOT EXISTS tokens (
  token TEXT PRIMARY KEY, size INTEGER NOT NULL, at INTEGER NOT NULL, made REAL NOT NULL, touched REAL NOT NULL);
CREATE TABLE IF NOT EXISTS nodes (
  at INTEGER PRIMARY KEY, token TEXT NOT NULL, member TEXT NOT NULL, value TEXT NOT NULL, UNIQUE (token, member));
CREATE INDEX IF NOT EXISTS nodes_of_token ON nodes (token, at);
CREATE TABLE IF NOT EXISTS counter (at INTEGER NOT NULL);
INSERT INTO counter SELECT 3 WHERE NOT EXISTS (SELECT * FROM counter);
"""


class Full(Exception):
    """The service takes no more of what was sent."""


class DiscoveryToken(Struct, frozen=True):
    token: str
    size: int
    at: int  # index at which it was made


class RegisteredMember(Struct, frozen=True):
    """A member that registered: `value` is `name=peerURL[,name=peerURL]`, `at` the index at which
    it came."""

    token: str
    member: str
    value: str
    at: int


class Registry:
    """One writer. Every change is on the disk before it is answered. sqlite3.Error where the file
    is none of ours, is in use, or its disk is full; Refused where other users can change it."""

    def __init__(self, path: Path) -> None:
        make_directory(path.parent)
        path.touch(mode=0o600)
        require_trusted(path, "The file of tokens", there=True)
        self._database = sqlite3.connect(path, isolation_level=None, timeout=1)
        self._database.executescript(SCHEMA)

    def close(self) -> None:
        self._database.close()

    @property
    def index(self) -> int:
        """The index of the last change."""
        return int(self._database.execute("SELECT at FROM counter").fetchone()[0])

    def new_token(self, size: int, now: float) -> DiscoveryToken:
        """Full when there are too many; the size was checked."""
        if self._database.execute("SELECT count(*) FROM tokens").fetchone()[0] >= MOST_TOKENS:
            raise Full("there are too many tokens")
        with self._change() as at:
            made = DiscoveryToken(secrets.token_hex(TOKEN_BYTES), size, at)
            self._database.execute(
                "INSERT INTO tokens VALUES (?, ?, ?, ?, ?)", (made.token, size, at, now, now)
            )
        return made

    def token(self, token: str) -> DiscoveryToken | None:
        found = self._database.execute(
            "SELECT token, size, at FROM tokens WHERE token = ?", (token,)
        ).fetchone()
        return DiscoveryToken(*found) if found else None

    def nodes(self, token: str) -> tuple[RegisteredMember, ...]:
        """In the order in which they came."""
        rows = self._database.execute(
            "SELECT token, member, value, at FROM nodes WHERE token = ? ORDER BY at", (token,)
        )
        return tuple(RegisteredMember(*row) for row in rows)

    def register(
        self, token: DiscoveryToken, member: str, value: str, now: float
    ) -> RegisteredMember | None:
        """The new node; None when that member is there already, which is how etcd finds out that it
        was here before."""
        nodes = self.nodes(token.token)
        if any(node.member == member for node in nodes):
            return None
        if len(nodes) >= token.size + MOST_SURPLUS:
            raise Full("too many members have registered under this token")
        with self._change() as at:
            self._database.execute(
                "INSERT INTO nodes VALUES (?, ?, ?, ?)", (at, token.token, member, value)
            )
            self._database.execute(
                "UPDATE tokens SET touched = ? WHERE token = ?", (now, token.token)
            )
        return RegisteredMember(token.token, member, value, at)

    def forget(self, before: float) -> int:
        """Drop tokens that were not used since then, because a cluster needs its token only to
        form. Returns their number."""
        old = "SELECT token FROM tokens WHERE touched < ?"
        with self._change():
            self._database.execute(f"DELETE FROM nodes WHERE token IN ({old})", (before,))
            deleted = self._database.execute("DELETE FROM tokens WHERE touched < ?", (before,))
        return deleted.rowcount

    @contextmanager
    def _change(self) -> Iterator[int]:
        self._database.execute("BEGIN IMMEDIATE")
        with self._database:  # commits, or rolls back
            self._database.execute("UPDATE counter SET at = at + 1")
            yield self.index
