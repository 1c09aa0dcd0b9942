"""Finds the values that the API server cannot decode. One of them makes every list of its resource
fail."""

import functools
import re
from collections.abc import Iterator
from copy import replace
from dataclasses import dataclass, field

from msgspec import Struct

from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes.field_schema import known_kinds
from etcdpilot.libs.kubernetes.stored import KubernetesObject, may_be_object, read_stored

MOST = 200  # keys that are kept; the others are only counted
API_VERSION = re.compile(r"([a-z0-9.-]+/)?v\d+((alpha|beta)\d+)?")
# /registry/pods/…: the first part is the API server's --etcd-prefix.
PLACE = re.compile(rb"(/[^/]+/)([^/]+)/")
# Folders that are not named after their kind.
IRREGULAR = {
    b"minions": {"Node"},
    b"controllers": {"ReplicationController"},
    b"ingress": {"Ingress"},
    b"services": {"Service", "Endpoints"},
    b"ranges": {"RangeAllocation"},
    b"masterleases": {"Endpoints"},
}
NO_OBJECT = "it is not an object in protobuf, JSON or CBOR, and it is not encrypted"


class DamagedObject(Struct, frozen=True):
    """`kv` is without its value."""

    kv: KeyValue
    why: str


@dataclass(slots=True)
class DamagedObjects:
    """`first` has at most MOST of the `count`."""

    first: list[DamagedObject] = field(default_factory=list)
    count: int = 0

    def add(self, kv: KeyValue, why: str) -> None:
        self.count += 1
        if len(self.first) < MOST:
            self.first.append(DamagedObject(replace(kv, value=b""), why))

    def plus(self, other: DamagedObjects) -> DamagedObjects:
        return DamagedObjects([*self.first, *other.first][:MOST], self.count + other.count)


class DamageSearch:
    """Takes all keys in their order. Other programs use /registry/ too, so a value without the
    marks of Kubernetes counts only below a prefix that has objects in their proper folders."""

    def __init__(self) -> None:
        self._certain, self._suspected = DamagedObjects(), DamagedObjects()
        self._root, self._is_of_kubernetes = b"", False
        self._other_folder = b""  # of the last key, if Kubernetes keeps no objects in such a folder

    def add(self, kv: KeyValue) -> None:
        is_elsewhere = self._other_folder and kv.key.startswith(self._other_folder)
        if is_elsewhere and not may_be_object(kv.value):
            return
        root, folder = _place_of(kv.key)
        if root != self._root:
            self._certain, self._suspected = self.found(), DamagedObjects()
            self._root, self._is_of_kubernetes = root, False
        read = read_stored(kv.value)
        kinds = _kinds_by_folder().get(folder, ())
        # The folder of a custom resource is its API group, which has a dot.
        holds_objects = bool(kinds) or b"." in folder
        self._other_folder = root + folder + b"/" if folder and not holds_objects else b""
        if read is not None and kinds and (read.kind in kinds or read.stored_as == "encrypted"):
            self._is_of_kubernetes = True
        why = _fault(kv, read)
        if why and read is not None and read.body is None:
            self._certain.add(kv, why)
        elif why and (read is not None or holds_objects):
            self._suspected.add(kv, why)

    def found(self) -> DamagedObjects:
        return self._certain.plus(self._suspected) if self._is_of_kubernetes else self._certain


def can_be_decoded(kv: KeyValue) -> bool:
    return not _fault(kv, read_stored(kv.value))


def _fault(kv: KeyValue, read: KubernetesObject | None) -> str:
    """Empty also for what cannot be judged: encrypted values, YAML, and kinds of a newer release.
    It never quotes the value."""
    if read is None:
        return "" if kv.value.startswith(b"apiVersion: ") else NO_OBJECT
    if read.stored_as == "encrypted":
        return ""
    if read.body is None:
        return read.note
    if not read.kind or (
        read.stored_as == "protobuf" and not API_VERSION.fullmatch(read.api_version)
    ):
        return "its apiVersion or its kind is damaged"
    kinds = _kinds_by_folder().get(_place_of(kv.key)[1])
    if kinds and read.kind not in kinds:
        return f"its kind is not {' or '.join(sorted(kinds))}"
    return ""


def _place_of(key: bytes) -> tuple[bytes, bytes]:
    place = PLACE.match(key)
    if place:
        return place[1], place[2]
    return key[: key.find(b"/", 1) + 1], b""


@functools.cache
def _kinds_by_folder() -> dict[bytes, set[str]]:
    return dict(_regular_folders()) | IRREGULAR


def _regular_folders() -> Iterator[tuple[bytes, set[str]]]:
    for kind in known_kinds():
        name = kind.lower()
        plural = name[:-1] + "ies" if name.endswith("y") else name + "e" * name.endswith("s") + "s"
        yield plural.encode(), {kind}
