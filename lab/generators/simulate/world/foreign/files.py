"""Shows a machine as a tree of files, with those of etcd's data directories."""

import posixpath
import stat
from typing import NamedTuple

from etcdpilot.hosts.data_directory.member_data import BLOCKER, STAGING
from etcdpilot.model.state.rebuild_record import JOIN_MARK
from lab.generators.simulate.world.disk import FIRST_WAL, is_within, said
from lab.generators.simulate.world.machine import UNITS
from lab.generators.simulate.world.raft_files import wal_of
from lab.generators.simulate.world.salvage import DAMAGED
from lab.generators.simulate.world.store import EMPTY_BYTES

WANTED = f"{UNITS}/multi-user.target.wants"
WAL_BYTES = 4096


class Entry(NamedTuple):
    """What `stat` says of a file or a directory."""

    path: str
    size: int
    changed: float
    mode: int = stat.S_IFREG | 0o600
    inode: int = 0

    @property
    def listing(self):
        return f"{self.size} 0 {self.mode:x} {self.changed:.6f} root {self.path}"

    @property
    def stamp(self):
        times = f"{self.changed:.9f}:{self.changed:.9f}"
        return f"{int(self.changed)} {self.size} 1:{self.inode}:{times} {self.path}"


def holder_of(machine, path):
    """Return the process that has locked the database in this directory, or None."""
    data = machine.data.get(path)
    processes = (each.process for each in machine.services.values() if each.process)
    return next((each for each in processes if each.data is data), None)


def data_files(world, machine, path):
    """List etcd's own files in a data directory. A process keeps writing to them."""
    data = machine.data.get(path)
    if data is None:
        return []
    changed = world.now if holder_of(machine, path) else data.closed_at
    sizes = {"snap/db": EMPTY_BYTES, f"wal/{FIRST_WAL}": WAL_BYTES}
    if data.is_damaged:
        sizes[f"snap/{DAMAGED}"] = 0
    return [
        Entry(f"{path}/member/{name}", size, changed, inode=hash((data.member_id, name)))
        for name, size in sorted(sizes.items())
    ]


def data_folders(machine, path):
    """List the directories of a data directory that exist."""
    folders = [path] if any(is_within(each, path) for each in machine.data) else []
    if machine.data.get(path) or path in machine.blocked:
        folders += [f"{path}/member", f"{path}/member/snap", f"{path}/member/wal"]
    if path in machine.blocked:
        folders.append(f"{path}/member/wal/{BLOCKER}")
    return folders


def stamps(world, files):
    return [("now", int(world.now)), ("stamps", "\n".join(each.stamp for each in files))]


def small_files(machine):
    """Return the contents of all files but etcd's own, by their paths."""
    files = {path: file.content for path, file in machine.files.items()}
    files |= {f"{directory}/etcd": b"\x7fELF" for directory in machine.releases}
    for name, service in machine.services.items():
        if service.is_enabled:
            files[f"{WANTED}/{name}.service"] = machine.read(f"{UNITS}/{name}.service")
    for path, data in machine.data.items():
        if data and "." not in path:
            files |= {f"{path}/member/{name}": content for name, content in data.notes.items()}
    return files


def names_in(world, machine, folder):
    """Return None if there is no such directory."""
    paths = [*small_files(machine), *(f"{path}/{STAGING}" for path in machine.staged)]
    for path in machine.data:
        paths += data_folders(machine, path)
        paths += (each.path for each in data_files(world, machine, path))
    inner = [each.removeprefix(folder) for each in paths if is_within(each, folder)]
    return sorted({each.split("/")[1] for each in inner if each}) if inner else None


def send(world, machine, mark, with_units, *paths, processes=()):
    """Answer as send_files.sh does. `processes` has the files below /proc."""
    files, sent = small_files(machine), {}
    for path in paths:
        if path in files:
            sent[path] = files[path]
        elif path.endswith("/") and (names := names_in(world, machine, path[:-1])) is not None:
            sent[path] = "".join(f"{name}\0" for name in names).encode()
    if with_units:
        sent |= {x: files[x] for x in files if posixpath.dirname(x) == UNITS}
        sent |= {path: text.encode() for path, text in processes}
    return b"".join(f"{mark}{path}\0".encode() + content for path, content in sent.items())


def read_blocks(world, machine, path, first_block, _count):
    """The first piece has it all. Return None unless this is a file of a member's data."""
    directory, _, name = path.rpartition("/member/")
    data = machine.data.get(directory)
    if data is None:
        return None
    if first_block != "0" or name == f"snap/{DAMAGED}":
        return b""
    return world.database(data.store, "survivor") if name == "snap/db" else wal_of(data)


def data_start(_world, machine, path, *_others):
    data = machine.data.get(path)
    if data is None:
        return said(("closed", ""))
    pairs = [("restored", int(data.restored_at))] if data.restored_at else []
    pairs += [("rejoined", "") for name in data.notes if name.startswith(JOIN_MARK)]
    return said(*pairs, ("searched", ""))
