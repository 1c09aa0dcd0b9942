"""Reads the state of a data directory from the names of its files.

WAL files are named `<sequence>-<index of their first entry>.wal` and snapshots
`<term>-<index>.snap`, both in hex.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from etcdpilot.libs.wal.head import HEAD, is_blank, owner
from etcdpilot.model.state.observation import DataObservation

INDEXED = re.compile(r"[0-9a-f]{16}-([0-9a-f]{16})\.(?:wal|snap)")
# Installers make the data directory the home of etcd's user. This is what `useradd`, a shell and
# Ansible leave there. `.ssh` is missing on purpose: it shows the home of a person.
OF_A_HOME = re.compile(
    r"\.(bash\w+|z?profile|(z|m?k|t?c)shrc|inputrc|emacs|face(\.icon)?|cloud-locale-test\.skip"
    r"|ansible(_async)?|cache|config|local|mozilla|lesshst|viminfo)"
)


def look_at_data(path: Path) -> DataObservation:
    """PermissionError if the directory cannot be read."""
    if not path.is_dir():
        return DataObservation(path.exists(), False, path.exists(), 0, prepared=mark_beside(path))
    wal = [entry.name for entry in (path / "member" / "wal").glob("*.wal")]
    snapshots = [entry.name for entry in (path / "member" / "snap").glob("*.snap")]
    entries = [entry.name for entry in path.iterdir()]
    return data_seen([*wal, *snapshots], entries, head_of_log(path, wal), mark_beside(path))


def mark_beside(path: Path) -> str:
    """The mark of restored data that is not in its place yet; empty without any."""
    for folder in (path.with_name(f"{path.name}.restoring"), path / "member.restoring"):
        with suppress(OSError):
            return (folder / "ready" / "mark").read_text()
    return ""


def head_of_log(path: Path, names: list[str]) -> bytes:
    """The beginning of the first file of the log; empty without one."""
    try:
        with (path / "member" / "wal" / min(names, default="")).open("rb") as file:
            return file.read(HEAD)
    except OSError:
        return b""


def data_seen(
    indexed: Iterable[str], entries: list[str], head: bytes, prepared: str
) -> DataObservation:
    """From a listing, which may come from another machine. `head`: the beginning of a WAL file."""
    names = tuple(indexed)
    has_wal = any(name.endswith(".wal") for name in names)
    found = indexes(names)
    snapshots = indexes(name for name in names if name.endswith(".snap"))
    member, cluster = owner(head)
    return DataObservation(
        exists=True,
        has_member=has_wal,
        foreign=any(map(is_foreign, entries)) and not has_wal,
        last_index=max(found, default=0),
        member_id=member,
        cluster_id=cluster,
        prepared=prepared,
        snapshot_index=max(snapshots, default=0),
        blank=found == [0] and is_blank(head),
        lacks_wal="member" in entries and not has_wal,
        log_files=len(names),
    )


def indexes(names: Iterable[str]) -> list[int]:
    return [int(match[1], 16) for name in names if (match := INDEXED.fullmatch(name))]


def is_foreign(name: str) -> bool:
    """Whether an entry of a data directory belongs neither to etcd, its user nor the file system,
    and is not data that etcdpilot has renamed."""
    if OF_A_HOME.fullmatch(name):
        return False
    return name not in ("member", "lost+found", "proxy") and not name.startswith("member.")
