"""The note on a host of Patroni that says whether etcdpilot has paused its failover. It outlives
the state directory.

A pause may be resumed from another host while the first one cannot be reached. So a resumption is
noted too, and the newest note of all hosts counts.
"""

import json
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime

from msgspec import Struct

from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.consumers import ConsumerObservation, ConsumerSpec
from etcdpilot.model.spec.files import FileToWrite

ObservedConsumers = Iterable[tuple[str, Known[ConsumerObservation] | Unknown]]


class FailoverNote(Struct, frozen=True):
    paused: bool
    written: float  # seconds since 1970, by the clock of etcdpilot's machine


def note_file(consumer: ConsumerSpec, now: datetime, *, paused: bool) -> FileToWrite:
    note = to_json(FailoverNote(paused, now.timestamp()))
    return FileToWrite(consumer.failover_note, 0o644, "", f"{json.dumps(note)}\n".encode())


def is_noted_as_paused(hosts: Iterable[ConsumerSpec], observed: ObservedConsumers) -> bool:
    """`hosts`: those of one program. A pause outlives its cluster: Patroni keeps a copy of its
    settings, and writes it into the next one."""
    notes = list(notes_on(hosts, observed))
    return bool(notes) and max(notes, key=lambda each: each.written).paused


def notes_on(hosts: Iterable[ConsumerSpec], observed: ObservedConsumers) -> Iterator[FailoverNote]:
    """A damaged one counts as missing."""
    by_title = dict(observed)
    for consumer in hosts:
        found = by_title.get(consumer.title)
        if isinstance(found, Known) and (file := found.value.file(consumer.failover_note)):
            with suppress(ValueError):
                yield from_json(FailoverNote, json.loads(file.text))
