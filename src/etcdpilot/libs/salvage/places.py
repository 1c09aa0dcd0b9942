"""Finds the database and the WAL of a member."""

from pathlib import Path

from msgspec import Struct

from etcdpilot.libs.salvage.results import Unsalvageable


class DataPlaces(Struct, frozen=True):
    """Where they should be: a path that does not exist is damage. Without `wal`, none is
    expected."""

    database: Path | None
    wal: Path | None
    snap: Path | None = None  # the directory, which may have a database that the leader has sent


def find_places(path: Path, wal_dir: Path | None = None) -> DataPlaces:
    """`path` is a data directory, its member/ or member/snap/, or a file. A file has no WAL unless
    `wal_dir` is given."""
    if not path.is_dir():
        return DataPlaces(path, wal_dir)
    for member in (path / "member", path):
        if (member / "snap").is_dir() or (member / "wal").is_dir():
            return DataPlaces(member / "snap" / "db", wal_dir or member / "wal", member / "snap")
    if (path / "db").is_file() or path.resolve().name == "snap":
        return DataPlaces(path / "db", wal_dir or path.resolve().parent / "wal", path)
    if wal_dir is not None:
        return DataPlaces(path / "member" / "snap" / "db", wal_dir)
    raise Unsalvageable(
        f"{path} is not a data directory of etcd: it has no member/snap and no member/wal{data_below(path)}"
    )


def data_below(path: Path) -> str:
    """Name the data directories in this one, such as default.etcd, as the end of a sentence."""
    inner = sorted(str(each.parent.parent) for each in path.glob("*/member/snap"))
    return f". Name {' or '.join(inner[:5])} instead" if inner else ""


def unread_wal_notes(file: Path) -> tuple[str, ...]:
    """etcd's errors name member/snap/db, so users do too. Its last writes are only in the WAL."""
    member = file.absolute().parent.parent
    if (file.absolute().parent.name, file.name) != ("snap", "db") or not any(
        member.glob("wal/*.wal")
    ):
        return ()
    return (
        f"The WAL beside this database may have newer writes. To apply it, name the directory {member} instead.",
    )
