"""What the stores really have. It imports nothing of etcdpilot.

A file belongs to the cluster whose command has written it, and is intact as long as it has the
bytes that were written. The keys of a revision are those that the test's own client has written.
"""

import base64
import json
import os
import re
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

import pyrage

FIRST, SECOND = STORES = ("first", "second")
BACKUP_NAME = re.compile(r"prod/\d{8}T\d{6}Z-(\d+)-[0-9a-f]{8}")
KINDS = {
    ".db": "snapshot",
    ".age": "snapshot",
    ".json": "manifest",
    ".state": "state",
    ".seg": "segment",
}
CA_KEY = "authorities/client-ca.key"
SIGNING_KEY = "backup-signing.json"


@dataclass(eq=False)
class Cluster:
    """One cluster through all its restores."""

    ca_keys: list[bytes] = field(default_factory=list)  # the last one is in use
    lineage: str = ""  # what the user gives to --lineage
    predecessor: Cluster | None = None  # the lost one in whose place it was built empty
    origin: Cluster | None = None  # of a clone: the one that lived on
    peer_ca: bytes = b""
    ids: list[str] = field(default_factory=list)  # as etcd reports them, from old to new
    # These are numbers of timelines:
    blind_restores: list[int] = field(default_factory=list)  # begun without the present state
    protected: int = 0  # earlier ones may still run, as far as this cluster knows
    confirmed: int = 0  # the user has said that all earlier ones have ended


@dataclass(eq=False)
class Timeline:
    """A cluster from one restore to the next. `writes` has all keys after each revision."""

    cluster: Cluster
    writes: dict[int, dict[str, str]]
    number: int = 0
    source: tuple[int, int] = (0, 0)  # the position from which it was restored
    earlier: Timeline | None = None

    @property
    def keys(self):
        return self.writes[max(self.writes)]

    def keys_at(self, revision):
        return self.writes[max(each for each in self.writes if each <= revision)]


@dataclass(eq=False)
class Item:
    """A backup with all its files, or a segment. Both stores have it under the same name."""

    name: str
    timeline: Timeline
    revision: int
    is_backup: bool
    needs: tuple[str, ...] = ()  # of a segment: its base, and the segments from there to itself
    is_signed: bool = False
    is_scheduled: bool = False
    time: float = 0  # the true one
    clock_error: float = 0  # of its writer

    def __post_init__(self):
        self.ca_key = b"".join(self.cluster.ca_keys[-1:])
        self.confirmed = self.cluster.confirmed

    @property
    def position(self):
        return self.timeline.number, self.revision

    @property
    def date(self):
        return self.time + self.clock_error

    @property
    def cluster(self):
        return self.timeline.cluster

    @property
    def keys(self):
        return self.timeline.keys_at(self.revision)


@dataclass(eq=False)
class File:
    store: str
    name: str
    item: Item | None
    written: bytes
    content: bytes | None  # None after a fault has deleted it
    writer: Timeline
    ca_keys: frozenset[bytes] = frozenset()  # in a copy of the state
    signer: str = ""  # of that copy

    @property
    def kind(self):
        return KINDS.get(os.path.splitext(self.name)[1], "mark")

    @property
    def is_intact(self):
        return self.content == self.written

    def opens_with(self, private_keys):
        try:
            return bool(pyrage.decrypt(self.written, private_keys))
        except pyrage.DecryptError:
            return False


@dataclass
class Changes:
    added: list[File] = field(default_factory=list)
    replaced: list[tuple[File, File]] = field(default_factory=list)  # old and new
    deleted: list[File] = field(default_factory=list)

    @property
    def touched(self):
        return [*self.added, *self.deleted, *(old for old, _ in self.replaced)]


class Stores:
    def __init__(self, folder):
        self.roots = {each: folder / each for each in STORES}
        self.files = {}  # by store and name
        self.items = {}  # by name, from old to new
        self.private_keys = []

    def read_changes(self, timeline, began, clock_error):
        """Take note of what a command has done. New items are of this timeline."""
        changes, present = Changes(), dict(self.contents())
        for place, file in list(self.files.items()):
            if file.content is not None and place not in present:
                changes.deleted.append(self.files.pop(place))
        for place, content in sorted(present.items()):
            old = self.files.get(place)
            if old and old.content == content:
                continue
            self.files[place] = self.new_file(*place, content, timeline)
            if old and old.content is not None:
                changes.replaced.append((old, self.files[place]))
            else:
                changes.added.append(self.files[place])
        for item in self.items.values():
            if not item.time:
                item.time = date_in(item.name) - clock_error if item.is_backup else began
                item.clock_error = clock_error
        return changes

    def contents(self):
        for store in STORES:
            root = f"{self.roots[store]}/"
            for directory, folders, names in os.walk(root):
                folders[:] = [each for each in folders if not each.startswith(".")]
                for name in (each for each in names if each != ".gitignore"):
                    path = os.path.join(directory, name)
                    with open(path, "rb", buffering=0) as file:
                        yield (store, path.removeprefix(root)), file.read()

    def new_file(self, store, name, content, timeline):
        original = self.files.get((other_store(store), name))
        if original and original.content == content:  # a copy of damage is damage
            return replace(original, store=store)
        file = File(store, name, None, content, content, timeline)
        if file.kind == "segment":
            file.item = self.segment_item(name, content, timeline)
        elif named := BACKUP_NAME.match(name):
            backup = Item(named[0], timeline, int(named[1]), is_backup=True)
            file.item = self.items.setdefault(backup.name, backup)
        else:
            file.item = self.items.get(name.removesuffix(Path(name).suffix))
        if file.kind == "manifest":
            manifest = json.loads(content)
            file.item.is_signed = bool(manifest.get("signature"))
            file.item.is_scheduled = bool(manifest.get("scheduled"))
            file.item.cluster.lineage = file.item.cluster.lineage or manifest["lineage"]
        if file.kind == "state":
            file.ca_keys, file.signer = keys_in(content, self.private_keys)
        return file

    def segment_item(self, name, content, timeline):
        """A new signature leaves it the same item. But a name that was lost can be used again."""
        files = filter(None, (self.files.get((store, name)) for store in STORES))
        for file in files:
            if without_signature(file.written) == without_signature(content):
                return file.item
        self.items.pop(name, None)
        return self.items.setdefault(name, segment_of(name, content, timeline))

    def damage(self, file, content):
        path = self.roots[file.store] / file.name
        file.content = content
        if content is None:
            path.unlink()
        else:
            path.write_bytes(content)

    def private_key(self, public):
        return next(each for each in self.private_keys if str(each.to_public()) == public)

    def present(self, *stores):
        """List the files with data or a state, by default of both stores."""
        files = (each for each in self.files.values() if each.store in (stores or STORES))
        return [each for each in files if each.content is not None and each.kind != "mark"]

    def base_of(self, segment):
        return self.items[segment.needs[0]]

    def twins(self, backup):
        """Name it, and the backups with the same data that a wrong clock has put after it."""
        related = (x for x in self.items.values() if x.is_backup and x.timeline is backup.timeline)
        return [x.name for x in related if x.revision == backup.revision and x.date >= backup.date]

    def newest(self, cluster, *stores):
        own = reversed(self.announced(cluster, *stores))
        return max(own, key=lambda each: each.position, default=None)

    def files_of(self, item, *stores):
        return [each for each in self.files.values() if each.item is item and each.store in stores]

    def is_whole(self, item, *stores):
        intact = {each.kind for each in self.files_of(item, *stores) if each.is_intact}
        return intact >= ({"snapshot", "manifest"} if item.is_backup else {"segment"})

    def is_sound(self, item, *stores):
        """Tell whether these stores together can restore it."""
        needed = [item, *map(self.items.get, item.needs)]
        return all(each and self.is_whole(each, *stores) for each in needed)

    def is_announced(self, item, *stores):
        """A backup without a manifest looks like a save that was interrupted."""
        kinds = {each.kind for each in self.files_of(item, *stores) if each.content is not None}
        return bool(kinds & {"manifest", "segment"})

    def is_anonymous(self, backup, *stores):
        manifests = [each for each in self.files_of(backup, *stores) if each.kind == "manifest"]
        return self.is_announced(backup, *stores) and not any(x.is_intact for x in manifests)

    def is_untouched(self, item):
        return all(each.is_intact for each in self.files_of(item, *STORES))

    def newer_than(self, item):
        items = list(self.items.values())
        return items[items.index(item) + 1 :]

    def announced(self, cluster, *stores):
        own = (each for each in self.items.values() if each.cluster is cluster)
        return [each for each in own if self.is_announced(each, *stores)]

    def backups(self, cluster, *stores):
        return [each for each in self.announced(cluster, *stores) if each.is_backup]

    def segments(self, cluster, *stores):
        return [each for each in self.announced(cluster, *stores) if not each.is_backup]

    def newest_sound(self, items, store):
        return next((each for each in reversed(items) if self.is_sound(each, store)), None)

    def copies_of_ca_key(self, cluster, *stores):
        intact = (each for each in self.files.values() if each.store in stores and each.is_intact)
        own = (each for each in intact if each.writer.cluster is cluster)
        return [each for each in own if cluster.ca_keys[-1] in each.ca_keys]


def date_in(name):
    return datetime.fromisoformat(name.removeprefix("prod/").partition("-")[0]).timestamp()


def other_store(store):
    return SECOND if store == FIRST else FIRST


def segment_of(name, content, timeline):
    line, proof, _ = content.split(b"\n", 2)
    head = json.loads(line)
    numbers = range(head["base"]["needs_from"], head["number"])
    earlier = [f"{os.path.dirname(name)}/{number:012d}.seg" for number in numbers]
    needs = (head["base"]["name"], *earlier)
    return Item(name, timeline, head["last"], False, needs, len(proof.split()) > 1)


def without_signature(segment):
    return segment.split(b"\n", 2)[::2]


def keys_in(copy, private_keys):
    """Return the CA keys in a copy of the state, and its public key for signatures."""
    records = json.loads(pyrage.decrypt(copy, private_keys))
    names = (name for name in records if name.startswith("authorities/") and name.endswith(".key"))
    signing = json.loads(base64.b64decode(records.get(SIGNING_KEY, "")) or "{}")
    return frozenset(base64.b64decode(records[name]) for name in names), signing.get("public", "")
