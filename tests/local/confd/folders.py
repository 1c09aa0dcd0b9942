"""A configuration directory of confd with resources and templates, and a source of keys in
memory."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from etcdpilot.features.confd.confd_log import ConfdLog
from etcdpilot.features.confd.confd_settings import ConfdSettings
from etcdpilot.features.confd.loops import Confd, HistoryLost, KeyUpdate, State, covers
from etcdpilot.features.confd.templates.world import TemplateEnvironment


@dataclass
class Memory:
    """A source of keys in memory. It keeps all changes until `forget` deletes them, as a compaction
    does."""

    entries: dict[bytes, bytes] = field(default_factory=dict)
    history: list[KeyUpdate] = field(default_factory=list)
    forgotten: int = 0
    states: int = 0  # how often `state` was called
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)

    @property
    def revision(self) -> int:
        return self.forgotten + len(self.history)

    async def put(self, key: str, value: str | None) -> None:
        """Write a key. The value None deletes it."""
        change = KeyUpdate(key.encode(), None if value is None else value.encode())
        async with self.changed:
            self.history.append(change)
            if change.value is None:
                self.entries.pop(change.key, None)
            else:
                self.entries[change.key] = change.value
            self.changed.notify_all()

    def forget(self) -> None:
        self.forgotten += len(self.history)
        self.history.clear()

    async def state(self, paths: Sequence[str]) -> State:
        self.states += 1
        found = {
            key: value
            for key, value in self.entries.items()
            if any(covers(path, key) for path in paths)
        }
        return State(found, self.revision)

    def _is_after(self, revision: int) -> bool:
        return self.revision > revision

    async def changes(self, path: str, after: int) -> AsyncGenerator[KeyUpdate]:
        while True:
            async with self.changed:
                await self.changed.wait_for(partial(self._is_after, after))
                if after < self.forgotten:
                    raise HistoryLost("compacted")
                waiting = self.history[after - self.forgotten :]
                after = self.revision
            for change in waiting:
                if covers(path, change.key):
                    yield change


@dataclass
class Folder:
    """A configuration directory of confd in `root`, whose resources write their files to
    `root/out`. `lines` collects the log."""

    root: Path
    lines: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        for name in ("conf.d", "templates", "out"):
            (self.root / name).mkdir()

    def resource(self, name: str, template: str, *, keys: str = '["/"]', more: str = "") -> Path:
        """Create the resource NAME.toml and its template. Returns the path of the file that confd
        will write."""
        dest = self.root / "out" / f"{name}.conf"
        (self.root / "templates" / f"{name}.tmpl").write_text(template)
        text = f'[template]\nsrc = "{name}.tmpl"\ndest = "{dest}"\nkeys = {keys}\n{more}\n'
        (self.root / "conf.d" / f"{name}.toml").write_text(text)
        return dest

    def confd(self, source: Memory, **settings: Any) -> Confd:
        wanted = ConfdSettings(confdir=str(self.root), **settings)
        return Confd(wanted, source, TemplateEnvironment(), ConfdLog("debug", self.lines.append))

    @property
    def log(self) -> str:
        return "\n".join(self.lines)

    @property
    def left_behind(self) -> list[str]:
        """Hidden files that confd left in `out`: unfinished files, and notes about reloads that are
        still due."""
        return sorted(
            path.name for path in (self.root / "out").iterdir() if path.name.startswith(".")
        )
