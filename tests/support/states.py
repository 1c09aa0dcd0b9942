"""State directories for tests."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from datetime import datetime
from pathlib import Path

from etcdpilot.model.errors import Busy
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.store import RecordPlaces


def writing(state: StateFolder | Path, command: str = "apply") -> LockedState:
    """To prepare records, without taking the lock."""
    return LockedState(StateFolder(state) if isinstance(state, Path) else state, command)


class RecordsInMemory:
    """A `RecordStore` without files. With `writes_left`, the process seems to die after so many."""

    def __init__(self, contents: Mapping[str, bytes] | None = None) -> None:
        self.contents = dict(contents or {})
        self.places = RecordPlaces(Path())
        self.is_locked = False
        self.writes_left: int | None = None

    def read(self, name: str) -> bytes | None:
        return self.contents.get(name)

    def names(self, folder: str) -> list[str]:
        places = (name.rpartition("/") for name in self.contents)
        return sorted(name for parent, _, name in places if parent == folder)

    @contextmanager
    def locked(self, holder: Mapping[str, object], now: datetime) -> Iterator[None]:
        if self.is_locked:
            raise Busy("The records are locked.")
        self.is_locked = True
        try:
            yield
        finally:
            self.is_locked = False

    def problem(self) -> None:
        return None

    def holder(self) -> None:
        return None

    def write(self, name: str, content: bytes | None) -> None:
        assert self.is_locked, name
        self.update(name, lambda _: content)

    def append(self, name: str, line: bytes) -> None:
        self.write(name, self.contents.get(name, b"") + line)

    def update(self, name: str, change: Callable[[bytes | None], bytes | None]) -> None:
        if self.writes_left == 0:
            raise KeyboardInterrupt
        if self.writes_left is not None:
            self.writes_left -= 1
        content = change(self.contents.get(name))
        if content is None:
            self.contents.pop(name, None)
        else:
            self.contents[name] = content
