"""Copies of records in the local folder, for programs that read them as files."""

from __future__ import annotations

from etcdpilot.state.store import RecordDirectory


class RecordCopies:
    """`always`: beginnings of the names of records that need one. Others have one from the moment
    when somebody asks for their file."""

    def __init__(self, folder: RecordDirectory, always: tuple[str, ...]) -> None:
        self.folder, self.always = folder, always

    def exists(self, name: str) -> bool:
        return is_inside(name) and (self.folder.root / name).is_file()

    def has(self, name: str) -> bool:
        return (is_inside(name) and name.startswith(self.always)) or self.exists(name)

    def write(self, name: str, content: bytes | None) -> None:
        if self.folder.read(name) != content:
            self.folder.write(name, content)


def is_inside(name: str) -> bool:
    return all(part not in ("", ".", "..") for part in name.split("/"))
