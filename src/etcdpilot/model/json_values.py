"""Tells msgspec how our own types look in JSON.

A version is a text, a time has its ISO form, and a duration is a number of seconds. Advice is a
text, unless it has commands that must later be shown for the user's selection of the cluster.
A field with a default may be missing, and unknown fields are ignored.
"""

import json
from contextlib import suppress
from datetime import datetime, timedelta
from functools import partial
from typing import Annotated, Any

from msgspec import Meta, Struct, convert, to_builtins

from etcdpilot.model.advice import UNSELECTED, Instruction, Remedy, rendered
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.member_refs import MemberName, read_member
from etcdpilot.model.selection import Selection
from etcdpilot.model.stored_advice import StoredRemedy

TAG = "is"

# For stored times. One without a time zone could not be compared, so it counts as damage.
AwareTime = Annotated[datetime, Meta(tz=True)]


class Tagged(Struct, frozen=True, tag_field=TAG, tag=True):
    """The base of values whose objects name their class, as the members of a stored union must."""

    def __ne__(self, other: object) -> bool:
        """Follow the `__eq__` of a subclass, which a Struct does not do by itself."""
        return not self == other


def to_json(value: object, shown_for: Selection | None = None) -> Any:
    """Convert a value to what `json.dumps` accepts.

    With `shown_for`, advice becomes text for that cluster, because the document is output.
    """
    hook = partial(own_type_to_json, shown_for=shown_for)
    document = to_builtins(value, builtin_types=(datetime, timedelta, bytes), enc_hook=hook)
    return json.loads(json.dumps(document, default=time_to_json))


def from_json(kind: Any, document: object, *, has_durations: bool = False) -> Any:
    """Convert a document to a value of type `kind`. Raises ValueError if it does not match.

    msgspec takes a number for a duration only where it also converts between other types.
    """
    return convert(document, kind, strict=not has_durations, dec_hook=own_type_from_json)


def time_to_json(value: object) -> str | float:
    """Write a time or a duration. Bytes are refused, because they may be a key."""
    if isinstance(value, datetime):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def own_type_to_json(value: object, shown_for: Selection | None) -> object:
    if isinstance(value, Remedy | Instruction):
        if shown_for or not Remedy(value).commands:
            return rendered(value, shown_for or UNSELECTED)
        return StoredRemedy.of(value)
    if isinstance(value, str | Version):
        return str(value)
    raise TypeError(f"{type(value).__name__} cannot be stored as JSON")


def own_type_from_json(kind: type, document: object) -> object:
    if kind is Version:
        return Version.parse(convert(document, str))
    if kind is MemberName:
        return read_member(convert(document, str))
    return document if isinstance(document, str) else convert(document, StoredRemedy).remedy


def parse_object(text: str | bytes) -> dict[str, Any]:
    """Parse a JSON object. It is empty if the text is damaged, or has another kind of value."""
    with suppress(ValueError):
        answer = json.loads(text)
        if isinstance(answer, dict):
            return answer
    return {}
