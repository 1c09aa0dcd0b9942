"""How a record is declared. `records.py` has the declarations."""

import json
import re
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from etcdpilot.model.errors import SpecError
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.state.store import RecordPlaces

if TYPE_CHECKING:
    from typing_extensions import TypeForm  # the Python of the executable lacks it

# Makes the error for a damaged record, from its name and the cause. None: it counts as missing.
IfDamaged = Callable[[RecordPlaces, str, str], SpecError] | None


class Stored[Value_co]:
    """`kind`: its type, which is stored as JSON, or `bytes`. `missing`: its value until it is
    written."""

    def __init__(
        self,
        name: str,
        kind: TypeForm[Value_co],
        missing: Value_co,
        *,
        if_damaged: IfDamaged,
    ) -> None:
        self.name, self.missing = name, missing
        self.kind: Any = kind
        self.if_damaged = if_damaged

    def value_of(self, content: bytes | None, places: RecordPlaces) -> Value_co:
        if content is None:
            return self.missing
        try:
            value = content if self.kind is bytes else from_json(self.kind, json.loads(content))
        except ValueError as error:
            return self.instead(places, f"It is not a valid record: {error}.")
        return cast("Value_co", value)

    def instead(self, places: RecordPlaces, why: str) -> Value_co:
        """The value of a record that cannot be read. SpecError if nothing may replace it."""
        if self.if_damaged is not None:
            raise self.if_damaged(places, self.name, why) from None
        return self.missing

    def content_of(self, value: object) -> bytes | None:
        """None if it needs no file."""
        if value == self.missing:
            return None
        if isinstance(value, bytes):
            return value
        return json.dumps(to_json(value), indent=1).encode()


class Record[Value](Stored[Value]):
    """A fact about the cluster. Only the holder of the lock writes it. All records are part of an
    export, because another machine needs them to manage the cluster."""


class Note[Value](Stored[Value]):
    """What this machine has seen or done without changing the cluster, such as its last backup.

    Timers write notes while a change runs, so a note is updated in one step, without the lock.
    Nothing that keeps the quorum or the data safe may depend on one. Notes are not exported.
    """


class PairRecords(NamedTuple):
    certificate: Record[bytes | None]
    key: Record[bytes | None]


class Family:
    """Records with contents in another format, such as PEM: one for each name that matches."""

    def __init__(self, folder: str, pattern: str = r"[\w.-]+\.(crt|key)") -> None:
        self.folder, self.pattern = folder, pattern

    def __getitem__(self, name: str) -> Record[bytes | None]:
        return file_record(f"{self.folder}/{name}")

    def pair(self, stem: str) -> PairRecords:
        return PairRecords(self[f"{stem}.crt"], self[f"{stem}.key"])

    def has(self, name: str) -> bool:
        return name not in (".", "..") and re.fullmatch(self.pattern, name) is not None


def file_record(name: str) -> Record[bytes | None]:
    """Whoever parses its content reports damage."""
    return Record(name, bytes, None, if_damaged=None)
