"""Groups the folders around a member's data into copies, by their names and without I/O."""

import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from copy import replace
from datetime import UTC, datetime

from msgspec import Struct

from etcdpilot.hosts.data_directory.kept_folders import DiskEntry, DiskFolder, DiskSurvey
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import SET_ASIDE

STAMP = re.compile(r"(\d{8}T\d{6})(\.\d{1,6})?Z")
OLD_WORDS = "old|bak|back(up)?|orig(inal)?|saved?|copy|broken|corrupt(ed)?"
OLD_NAME = re.compile(rf"[._-](.*((?<![a-z])({OLD_WORDS})(?![a-z])|\d{{6}}).*)|~", re.I)
WORKING_FILE = re.compile(r"db\.tmp.*|tmp\d+|.*\.(wal|tmp|snap|snap\.db|part|wal\.broken)")
PAGE = 4096  # a snapshot has 32 bytes more: it is somebody's backup, and no kept copy
BY_HAND = "renamed or copied by hand"
BY_DESTROY = "renamed by destroy, or by hand"  # NAME-TIME is also a suffix that a person may choose
OF_EARLIER_CLUSTER = "of an earlier cluster, not of this one"
REASONS = (
    (r"-rescued$", "deleted files of a running member"),
    (r"^member\.kept-", "copied before a start"),
    (r"\.aside-\d{8}T\d{6}(\.\d{6})?Z", "repair"),
    (r"aside-\d", SET_ASIDE),
    (r"^etcd-(old|backup)-\d{10}$", "set aside by k3s or RKE2"),
    (r"\.[\w-]+-\d{8}T\d{6}Z$", BY_DESTROY),
)


class KeptFiles(Struct, frozen=True):
    """The files of what may be a copy. `parts`: the real paths that hold nothing else."""

    path: str
    parts: tuple[str, ...]
    changed: int
    database: DiskEntry | None = None
    snap: DiskFolder | None = None
    wal: DiskFolder | None = None
    borrows_wal: bool = False  # the WAL is still in the member's place
    problem: str = ""

    @property
    def logs(self) -> list[DiskEntry]:
        return self.wal.logs if self.wal else []

    @property
    def is_only_wal(self) -> bool:
        return self.wal is not None and self.wal.path == self.path

    @property
    def used(self) -> int:
        folders = filter(None, (self.snap, None if self.borrows_wal else self.wal))
        files = {self.database, *(x for folder in folders for x in folder.files.values())}
        return sum(each.used for each in files if each)

    def with_wal(self, wal: DiskFolder) -> KeptFiles:
        return replace(self, wal=wal, parts=(*self.parts, wal.real))


def time_in_name(path: str) -> datetime | None:
    if stamp := STAMP.search(posixpath.basename(path)):
        with suppress(ValueError):
            return datetime.fromisoformat(stamp[0]).astimezone(UTC)
    return None


def has_our_name(path: str) -> bool:
    return "aside-" in path or time_in_name(path) is not None


def reason_in_name(path: str) -> str:
    name = posixpath.basename(path)
    return next((reason for pattern, reason in REASONS if re.search(pattern, name)), BY_HAND)


def is_below(path: str, folder: str) -> bool:
    return f"{path}/".startswith(f"{folder}/")


class KeptLayout:
    def __init__(self, survey: DiskSurvey, place: MemberLocation) -> None:
        self.place, self.folders = place, survey.folders
        snap, wal = self.folders.get(place.snap), self.folders.get(place.wal)
        self.live = KeptFiles(place.data, (), 0, snap.files.get("db") if snap else None, snap, wal)
        self.in_use = {each.real for each in (snap, wal) if each}
        self.in_use |= {f"{x}/{part}" for x in survey.of_others for part in ("snap", "wal")}
        busy = {each.real for each in self.folders.values() if each.is_busy}
        self.in_use |= busy | {posixpath.join(posixpath.dirname(each), "wal") for each in busy}

    def copies(self) -> list[KeptFiles]:
        """Return each once, even if links or mounts give it several paths."""
        folders = list(self.folders.values())
        folders.sort(key=lambda x: (not self.is_own_by_place(x.path), x.path != x.real, x.path))
        unused = [each for each in folders if each.real not in self.in_use]
        candidates = (
            *(self.of_folder(each) for each in unused if "db" in each.files),
            *(self.of_folder(each) for each in unused if each.logs),
            *(copy for each in folders for copy in self.single_files(each)),
        )
        seen = {each.inode for each in (self.live.database, *self.live.logs) if each}
        copies = []
        for copy in candidates:
            inodes = [each.inode for each in (copy.database, *copy.logs) if each]
            if inodes and inodes[0] not in seen:
                copies.append(copy)
                seen.update(inodes)
        return [*copies, *self.unreadable()]

    def unused(self, path: str) -> DiskFolder | None:
        folder = self.folders.get(path)
        return None if folder is None or folder.real in self.in_use else folder

    def of_folder(self, folder: DiskFolder) -> KeptFiles:
        """Return the copy that this folder with a database or a WAL belongs to."""
        above, name = posixpath.split(folder.path)
        member = self.folders.get(above)
        has_sibling = f"{above}/snap" in self.folders or "member" in posixpath.basename(above)
        if member and name in ("snap", "wal") and has_sibling and not self.has_live_data(member):
            return self.of_member(member)
        database = folder.files.get("db")
        if database is None:
            parts = self.parts_of(folder, folder.logs)
            return KeptFiles(folder.path, parts, folder.changed, wal=folder)
        if "snap" not in name or self.has_live_data(folder):
            return self.of_file(folder, database)
        parts = self.parts_of(folder, [database])
        return self.with_its_wal(KeptFiles(folder.path, parts, folder.changed, database, folder))

    def parts_of(self, folder: DiskFolder, files: list[DiskEntry]) -> tuple[str, ...]:
        is_pure = all(x == "db" or WORKING_FILE.fullmatch(x) for x in folder.files)
        if is_pure and not self.has_live_data(folder):
            return (folder.real,)
        return tuple(f"{folder.real}/{each.name}" for each in files)

    def has_live_data(self, folder: DiskFolder) -> bool:
        is_above = is_below(f"{self.place.data}/member", folder.path)
        return is_above or any(is_below(each, folder.real) for each in self.in_use)

    def of_member(self, member: DiskFolder) -> KeptFiles:
        snap, wal = self.unused(f"{member.path}/snap"), self.unused(f"{member.path}/wal")
        top = self.folders.get(member.path.removesuffix("/member"), member)
        top = member if self.has_live_data(top) else top
        parts = tuple(each.real for each in (snap, wal) if each)
        database = snap.files.get("db") if snap else None
        return self.with_its_wal(KeptFiles(top.path, parts, top.changed, database, snap, wal))

    def with_its_wal(self, copy: KeptFiles) -> KeptFiles:
        """Add a separate WAL that has moved with the data, or has got the same suffix."""
        data, wal = self.place.data, self.place.wal
        names = "|".join(map(re.escape, (posixpath.basename(data), "member", "snap")))
        paths = [copy.path + wal.removeprefix(data)] if is_below(wal, data) else []
        if renamed := re.fullmatch(rf"(\.?)(?:{names})(.+)", posixpath.basename(copy.path)):
            folder, name = posixpath.split(wal)
            paths.append(posixpath.join(folder, f"{renamed[1]}{name}{renamed[2]}"))
        logs = [each for each in map(self.unused, paths) if each and each.logs]
        return copy.with_wal(logs[0]) if logs and not copy.logs else copy

    def of_file(self, folder: DiskFolder, file: DiskEntry) -> KeptFiles:
        return KeptFiles(file.path, (f"{folder.real}/{file.name}",), file.changed, file)

    def single_files(self, folder: DiskFolder) -> Iterator[KeptFiles]:
        for name, file in folder.files.items():
            is_other = name == "db" or WORKING_FILE.fullmatch(name)
            if file.size >= 4 * PAGE and not (file.size % PAGE or is_other):
                yield self.of_file(folder, file)

    def unreadable(self) -> Iterator[KeptFiles]:
        for path, folder in self.folders.items():
            if folder.is_closed and self.has_old_name(path):
                yield KeptFiles(path, (), folder.changed, problem="permission denied")

    def is_own_by_place(self, path: str) -> bool:
        """Tell whether it was this member's, whatever it contains. No etcd can run with it."""
        data, wal = self.place.data, self.place.wal
        if path.startswith((f"{data}/member", f"{data}/.member", f"{data}.repairs/")):
            return f"{path}/member" not in self.folders
        stems = (data, wal, posixpath.join(posixpath.dirname(data), "member"))
        return any(re.match(rf"{re.escape(x)}\.(aside-\d|{STAMP.pattern})", path) for x in stems)

    def has_old_name(self, path: str) -> bool:
        """Tell whether its name suggests a copy. That decides only if its content cannot."""
        data = self.place.data
        stems = (data, self.place.wal, posixpath.dirname(data), f"{data}/db")
        rests = (path.removeprefix(x).partition("/")[0] for x in stems if path.startswith(x))
        return self.is_own_by_place(path) or any(map(OLD_NAME.fullmatch, rests))
