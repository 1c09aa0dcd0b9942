"""What the scripts of `hosts/data_directory/member_data.py` do. Each happens at once."""

from etcdpilot.model.state.rebuild_record import JOIN_MARK, REBUILD_FILE
from lab.generators.simulate.world.disk import said
from lab.generators.simulate.world.foreign.files import data_files, stamps
from lab.generators.simulate.world.foreign.written_data import data_from


def unbundled(bundle, names_and_sizes):
    files = {}
    for name, size in zip(names_and_sizes[::2], names_and_sizes[1::2], strict=True):
        files[name], bundle = bundle[: int(size)], bundle[int(size) :]
    return files


class DataDirectory:
    """`staged` has the files in its directory `member.repair`, or is None without that."""

    def __init__(self, host, path, stdin):
        self.host, self.world, self.machine = host, host.world, host.machine
        self.path, self.stdin = path, stdin

    @property
    def staged(self):
        return self.machine.staged.get(self.path)

    @property
    def is_blocked(self):
        return self.path in self.machine.blocked

    def enter(self):
        if self.staged is None:
            raise self.host.failed(f"{self.path}/member.repair is not ours")
        return self.staged

    def aside(self, stamp):
        return f"{self.path}/member.{stamp}"

    def look(self):
        staged, files = self.staged or {}, data_files(self.world, self.machine, self.path)
        stamp = staged.get("stamp", b"").decode()
        signs = {
            "blocked": self.is_blocked,
            "moving": stamp and self.aside(stamp) in self.machine.data,
            "blocker": self.is_blocked,
            "moved": "moved" in staged,
        }
        return said(
            ("stamp", stamp),
            ("mark", staged.get("mark", b"").decode()),
            ("written", staged.get("written", b"").decode()),
            *((word, "") for word, holds in signs.items() if holds),
            *(("file", f"{each.size} {each.changed:.9f} {each.path}") for each in files),
            *stamps(self.world, files),
        )

    def sync(self):
        self.enter()

    def clear(self):
        self.machine.blocked.discard(self.path)
        self.remove_staged()

    def remove_staged(self):
        self.machine.staged.pop(self.path, None)

    def append(self, name, size, total):
        self.machine.data.setdefault(self.path, None)
        staged = self.machine.staged.setdefault(self.path, {})
        staged[name] = (staged.get(name, b"") if size != total else b"") + self.stdin
        if len(staged[name]) != int(total):
            raise self.host.failed(f"{name} was not received completely")

    def seal(self, stamp, _size, *names_and_sizes):
        self.enter().update(unbundled(self.stdin, names_and_sizes), stamp=stamp.encode())

    def block(self):
        if "moved" not in self.enter():
            self.machine.blocked.add(self.path)

    def swap(self, mark):
        """Only etcd's own files move, so the notes in `member` stay."""
        staged, places = self.enter(), self.machine.data
        if staged.get("mark", staged.get("stamp")) != mark.encode():
            raise self.host.failed(f"the new data next to {self.path} is missing")
        aside = self.aside(staged["stamp"].decode())
        if "moved" not in staged:
            if not self.is_blocked:
                raise self.host.failed("rmdir: failed to remove the blocker")
            old = places.get(self.path)
            notes = old.notes if old else {}
            self.move_data_to(aside)
            new = places[self.path] = data_from(self.world, staged)
            new.notes = notes | {REBUILD_FILE: staged["record"]} if "record" in staged else notes
            staged["moved"] = b""
            if old:
                old.notes = {}
        self.machine.blocked.discard(self.path)
        return aside.encode() if places.get(aside) else b""

    def vacate(self, stamp):
        self.remove_staged()
        places = self.machine.data
        if self.is_blocked and not places.get(self.path):
            return
        if self.aside(stamp) in places:
            stamp += f".{self.world.number()}"
        if places.get(self.path):
            self.move_data_to(self.aside(stamp))
        places[self.path] = None
        self.machine.blocked.add(self.path)

    def move_data_to(self, place):
        places = self.machine.data
        self.host.require_unused(places.get(self.path))
        places[place], places[self.path] = places.get(self.path), None

    def begin_anew(self, member_id):
        if not self.is_blocked:
            self.remove_staged()
            return b""
        data = self.machine.data[self.path] = data_from(self.world, {"0.wal": self.enter()["log"]})
        data.notes = {JOIN_MARK + member_id: b""}
        self.clear()
        return b"begun\n"
