"""Converts immutable values to JSON and back, according to their types.

A dataclass becomes an object with its type under `is`, an Enum its value, a tuple a list, a time
its ISO form, and a duration its seconds. Only types in the annotations of fields are created. A
field with a default may be missing, because earlier releases did not have it.

Most records of the state directory are not `tagged`: their objects have no `is`, a version is a
text, and fields that this release does not know are ignored.
"""

import types
from dataclasses import MISSING, fields, is_dataclass
from datetime import datetime, timedelta
from enum import Enum
from functools import cache
from importlib import import_module
from typing import Any, Union, get_args, get_origin, get_type_hints

from etcdpilot.libs.values import field_names
from etcdpilot.model.advice import UNSELECTED, Instruction, Part, Remedy, rendered, with_conditions
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.member_refs import MemberRef, read_member
from etcdpilot.model.selection import Selection

PLAIN = (str, int, float, bool)
TAG = "is"

# Types that had another name when earlier releases wrote saved plans, records and events.
FORMER_NAMES = {
    "BeginAnew": "SwitchToRestoredCluster",
    "CheckMemberTables": "CheckStoredMembership",
    "ClusterSight": "RecordedStatus",
    "Fenced": "PlannedStep",
    "Given": "ProvidedFile",
    "IssueOperator": "IssueOperatorCertificate",
    "MakeAuthorities": "CreateAuthorities",
    "MemberSight": "RecordedMember",
    "PlaceData": "ActivateRestoredData",
    "Source": "RestoreSource",
    "Stale": "PlanBecameStale",
    "TurnAuthorities": "AdvanceCaRotation",
}


class LazyType:
    """Stands for a type that an annotation names without importing it, so that `status` starts
    quickly. It is imported when a document has such a value."""


LAZY_TYPES = {
    name: type(name, (LazyType,), {"__module__": f"etcdpilot.{module}"})
    for name, module in (
        ("AuthSpec", "model.spec.users"),
        ("BackupSpec", "model.spec.backups"),
        ("ConsumerSpec", "model.spec.consumers"),
        ("LossReport", "model.losses"),
        ("PodsSpec", "model.spec.pods"),
        ("RetentionPolicy", "libs.snapshot.values"),
        ("SharedStateSpec", "model.spec.shared_state"),
        ("UpkeepPolicy", "model.spec.upkeep_policy"),
    )
}


def encode(value: object, shown_for: Selection | None = None, *, tagged: bool = True) -> Any:
    """TypeError for types that plans do not contain, such as bytes. `shown_for`: advice becomes
    text for that cluster, because the document is output and is not read again."""
    if value is None or type(value) in (*PLAIN, MemberRef):
        return value
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, tuple | list):
        return [encode(each, shown_for, tagged=tagged) for each in value]
    if isinstance(value, frozenset):
        return sorted(encode(each) for each in value)
    if isinstance(value, dict):
        return {name: encode(each, shown_for, tagged=tagged) for name, each in value.items()}
    if isinstance(value, Version) and not tagged:
        return str(value)
    if isinstance(value, Remedy | Instruction) and (shown_for or not Remedy(value).commands):
        return rendered(value, shown_for or UNSELECTED)
    if isinstance(value, Remedy):
        return {TAG: Remedy.__name__, "parts": encode(with_conditions(value).parts)}
    if is_dataclass(value) and not isinstance(value, type):
        # Fields that are not compared only explain the others, and are not stored.
        tag = {TAG: type(value).__name__} if tagged else {}
        content = {each.name: getattr(value, each.name) for each in fields(value) if each.compare}
        return encode(tag | content, shown_for, tagged=tagged)
    raise TypeError(f"{type(value).__name__} cannot be part of a plan")


def decode(kind: Any, document: Any) -> Any:
    """The value of type `kind`; ValueError if the document does not match."""
    if kind is type(None) or kind in PLAIN:
        return of_plain(kind, document)
    origin = get_origin(kind)
    if origin in (Union, types.UnionType):
        return of_union(get_args(kind), document)
    if origin is tuple:
        return of_tuple(get_args(kind), document)
    if origin is frozenset:
        return frozenset(of_tuple((*get_args(kind), ...), document))
    if origin is dict:
        values = get_args(kind)[1]
        return {name: decode(values, each) for name, each in of_plain(dict, document).items()}
    if kind is Any:
        return document
    return of_class(kind, document)


def of_class(kind: Any, document: Any) -> Any:
    if kind is Version and isinstance(document, str):
        return Version.parse(document)
    if kind is Remedy and isinstance(document, dict):
        return Remedy(decode(tuple[Part, ...], document.get("parts")))
    try:
        if issubclass(kind, Enum):
            return kind(document)
        if issubclass(kind, datetime):
            return of_time(document)
        if issubclass(kind, timedelta):
            return timedelta(seconds=document)
    except TypeError as error:
        raise ValueError(str(error)) from error
    return of_dataclass(kind, document)


def of_time(document: str) -> datetime:
    time = datetime.fromisoformat(document)
    if time.tzinfo is None:
        raise ValueError(f"{document!r} has no time zone")
    return time


def of_plain(kind: type, document: Any) -> Any:
    if kind is str and isinstance(document, str):
        return read_member(document)
    if kind is float and type(document) is int:
        return float(document)
    if (document is None and kind is type(None)) or type(document) is kind:
        return document
    raise ValueError(f"{document!r} is not a {kind.__name__}")


def of_tuple(kinds: tuple[Any, ...], document: Any) -> tuple[Any, ...]:
    if not isinstance(document, list):
        raise ValueError(f"{document!r} is not a list")
    if len(kinds) == 2 and kinds[1] is Ellipsis:
        return tuple(decode(kinds[0], each) for each in document)
    if len(kinds) != len(document):
        raise ValueError(f"expected {len(kinds)} values, found {len(document)}")
    return tuple(decode(kind, each) for kind, each in zip(kinds, document, strict=True))


def type_name(document: dict[str, Any]) -> Any:
    name = document.get(TAG)
    return FORMER_NAMES.get(name, name) if isinstance(name, str) else name


def of_union(kinds: tuple[Any, ...], document: Any) -> Any:
    """The member of the set that the document names, or the first plain one that it fits."""
    if document is not None and kinds[1:] == (type(None),):
        return decode(kinds[0], document)
    if isinstance(document, dict):
        named = next(
            (kind for kind in kinds if getattr(kind, "__name__", "") == type_name(document)), None
        )
        if named is None:
            raise ValueError(
                f"{document.get(TAG)!r} is not one of {', '.join(kind.__name__ for kind in kinds)}"
            )
        return decode(named, document)
    for kind in kinds:
        if not is_dataclass(kind):
            try:
                return decode(kind, document)
            except ValueError:
                continue
    raise ValueError(f"{document!r} is not allowed here")


def of_dataclass(kind: Any, document: Any) -> Any:
    if not isinstance(document, dict) or type_name(document) not in (None, kind.__name__):
        raise ValueError(f"{document!r} is not a {kind.__name__}")
    if issubclass(kind, LazyType):
        kind = getattr(import_module(kind.__module__), kind.__name__)
    hints = hints_of(kind)
    if TAG not in document:
        document = {name: each for name, each in document.items() if name in hints}
    missing = hints.keys() - document.keys()
    if missing:
        missing &= {x.name for x in fields(kind) if x.default is x.default_factory is MISSING}
    if odd := missing | (set(document) - {TAG, *hints}):
        raise ValueError(f"{kind.__name__} has missing or unknown fields: {', '.join(sorted(odd))}")
    return kind(
        **{name: decode(hints[name], each) for name, each in document.items() if name != TAG}
    )


@cache
def hints_of(kind: type) -> dict[str, Any]:
    imported = vars(import_module(kind.__module__))
    lazy = {name: each for name, each in LAZY_TYPES.items() if name not in imported}
    hints = get_type_hints(kind, localns=lazy)
    return {name: hints[name] for name in field_names(kind)}
