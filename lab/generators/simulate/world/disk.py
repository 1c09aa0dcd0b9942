"""What the scripts beside a member's data do, on a host and in a pod."""

import posixpath
from collections import defaultdict
from pathlib import Path

from etcdpilot.hosts.data_directory import copy_scripts, disk_usage, kept_deletion, kept_folders
from etcdpilot.hosts.scripts.failed_start_scripts import READ_BLOCKS
from lab.generators.simulate.world.database import database_of
from lab.generators.simulate.world.raft_files import inode_of, keep_copy, listing
from lab.generators.simulate.world.time import EPOCH

FIRST_WAL = "0000000000000000-0000000000000000.wal"
WAL_BYTES = 64_000_000
DISK_KIB = 100 << 20


def is_within(path, folder):
    return f"{path}/".startswith(f"{folder}/")


def rename(places, old, new):
    """Rename a directory, with the copies in it."""
    for path in [each for each in places if is_within(each, old)]:
        places[new + path.removeprefix(old)] = places.pop(path)


def said(*pairs):
    return "".join(f"{word}\0{value}\0" for word, value in pairs).encode()


class Disk:
    """`places`: the data of a machine. A pod sees only those within `volume`, at `mount`."""

    def __init__(self, places, volume="", mount=""):
        self.places, self.volume, self.mount = places, volume, mount

    def key_of(self, path):
        return self.volume + path.removeprefix(self.mount).removesuffix("/member")

    def data_at(self, path):
        return self.places.get(self.key_of(path))

    @property
    def visible(self):
        return {
            self.mount + key.removeprefix(self.volume): data
            for key, data in self.places.items()
            if data and is_within(key, self.volume)
        }

    def list_files(self, path, wal):
        return listing(self.data_at(path) or self.data_at(wal.removesuffix("/wal")))

    def read_database(self, path, first_block, _count):
        """The first piece has it all."""
        data = self.data_at(path.removesuffix("/snap/db"))
        is_readable = data and not data.is_damaged and first_block == "0"
        return database_of(data.store) if is_readable else b""

    def search(self, own, _wal, *others):
        folders = defaultdict(list)
        for path, data in self.visible.items():
            if not is_within(path, posixpath.dirname(own)):
                continue
            member = path if "/member." in path else f"{path}/member"
            for folder in (posixpath.dirname(member), member):
                folders.setdefault(folder, [])
            folders[f"{member}/snap"].append((inode_of(data), data.store.bytes_in_use, "db"))
            folders[f"{member}/wal"].append((f"{inode_of(data)}0", WAL_BYTES, FIRST_WAL))
        pairs = [("other", f"{each}/member") for each in others]
        for folder, files in folders.items():
            lines = (
                f"{inode} {size} {size // 512} {int(EPOCH)} {int(EPOCH)} {folder}/{name}"
                for inode, size, name in (("1:1", 0, ""), *files)
            )
            pairs += [("folder", folder), ("real", folder), ("files", "\n".join(lines))]
        return said(*pairs)

    def measure(self, path, _wal, *more):
        """There is one disk, and it is never full."""
        pairs = [("disk", f"1 /dev/vda {DISK_KIB} 0 {DISK_KIB} 0% /")] * (3 + len(more))
        if data := self.data_at(path):
            pairs.append(("database", f"{data.size >> 10}\t{path}/member/snap/db"))
            pairs.append(("log", f"{WAL_BYTES >> 10}\t{path}/member/wal/{FIRST_WAL}"))
        return said(*pairs)

    def guard(self, path, _parts, expected, *live):
        data = self.data_at(path)
        fingerprint = f"{data.member_id} {data.store.index}" if data else "0 0"
        if data and data in map(self.data_at, live):
            return said(("hold", "live"))
        if expected not in ("", fingerprint):
            return said(("hold", "changed"))
        return said(("fingerprint", fingerprint))

    def delete(self, path, *more):
        answer = self.guard(path, *more)
        if not answer.startswith(b"hold"):
            self.places.pop(self.key_of(path), None)
        return answer

    def keep(self, path, _wal):
        return keep_copy(self.places, self.key_of(path))


def on_controller(real):
    """Return `LocalMachine.run`, which now deletes a file of the state without a process."""

    async def run(machine, doing, script, *arguments):
        if script not in (kept_deletion.GUARDS, kept_deletion.DELETE_KEPT):
            return await real(machine, doing, script, *arguments)
        if script == kept_deletion.DELETE_KEPT:
            for part in arguments[1].splitlines():
                Path(part).unlink(missing_ok=True)
        return said(("fingerprint", "0 0"))

    return run


READING = {
    copy_scripts.LIST: Disk.list_files,
    READ_BLOCKS: Disk.read_database,
    kept_folders.SEARCH_KEPT: Disk.search,
    disk_usage.MEASURE: Disk.measure,
    kept_deletion.GUARDS: Disk.guard,
}
WRITING = {copy_scripts.KEEP_COPY: Disk.keep, kept_deletion.DELETE_KEPT: Disk.delete}
