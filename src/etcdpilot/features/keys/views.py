"""How keys and values are shown: decoded for people; etcd's own field names, and the text beside,
for programs."""

from __future__ import annotations

import base64
import json
import sys
import time
from collections.abc import Iterator
from functools import lru_cache
from itertools import batched, chain, islice
from typing import TYPE_CHECKING, Any

import click

from etcdpilot.console.documents import fields_of
from etcdpilot.console.results.key_value_output import HIDDEN, read, value_lines
from etcdpilot.console.text import printable, terminal_width
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.kubernetes import KubernetesObject
from etcdpilot.model.etcd.answers import EventType, WatchEvent
from etcdpilot.model.sentences import text_or_none
from etcdpilot.model.units import plural, size

if TYPE_CHECKING:
    from etcdpilot.features.keys.key_size_tree import Branch
    from etcdpilot.features.keys.queries import CompactedGap
    from etcdpilot.workflows.keys.undo_writes import DifferenceKind, KeyDifference
    from etcdpilot.workflows.keys.writes import Imported

LONGEST_LINE = 160
BLOCK_ROWS = 500
SIGNS = {"added": "+", "removed": "-", "changed": "~"}


def key_lines(kv: KeyValue, *, secrets: bool, keys_only: bool = False) -> Iterator[str]:
    found, hidden = (None, False) if keys_only else read(kv, secrets=secrets)
    yield click.style(printable(kv.key), bold=True) + click.style(
        about(kv, keys_only=keys_only), dim=True
    )
    if not keys_only:
        yield from (f"  {line}" for line in value_lines(kv.value, found, hidden=hidden))


def about(kv: KeyValue, *, keys_only: bool = False) -> str:
    words = [f"rev {kv.mod_revision}", f"version {kv.version}"]
    words += [] if keys_only else [size(len(kv.value))]
    words += [f"lease {kv.lease & (1 << 64) - 1:x}"] if kv.lease else []
    return "    " + "    ".join(words)


def key_document(kv: KeyValue, *, secrets: bool, keys_only: bool = False) -> dict[str, Any]:
    found, hidden = (None, False) if keys_only else read(kv, secrets=secrets)
    document: dict[str, Any] = {
        "key": _base64(kv.key),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
    }
    if not keys_only:
        document["value"] = None if hidden else _base64(kv.value)
    if kv.lease:
        document["lease"] = kv.lease
    document["key_text"] = text_or_none(kv.key)
    if not keys_only:
        document["value_text"] = None if hidden else text_or_none(kv.value)
    if hidden:
        document["errors"] = {"value": HIDDEN}
    if found is not None:
        document["kubernetes"] = _object_document(found)
    return document


def _object_document(found: KubernetesObject) -> dict[str, Any]:
    return {
        "apiVersion": found.api_version,
        **fields_of(found, "kind", "name", "namespace", "stored_as", "whole", "note"),
        "object": found.body,
    }


def event_text(event: WatchEvent | CompactedGap, *, secrets: bool, stamp: str) -> Iterator[str]:
    if not isinstance(event, WatchEvent):
        yield click.style(lost_text(event), fg="yellow")
        return
    kv = event.kv
    head = f"{stamp}rev {kv.mod_revision}    {event.type.name:<6}    {printable(kv.key)}"
    if event.type is EventType.DELETE:
        yield head
        return
    found, hidden = read(kv, secrets=secrets)
    lines = list(value_lines(kv.value, found, hidden=hidden))
    if len(lines) == 1 and len(lines[0]) <= LONGEST_LINE:
        yield f"{head}    {lines[0]}"
    else:
        yield head
        yield from (f"  {line}" for line in lines)


def lost_text(lost: CompactedGap) -> str:
    return (
        f"! revisions {lost.since} to {lost.until - 1} were compacted, so their changes cannot be shown. "
        f"Continuing from {lost.until}."
    )


def event_document(event: WatchEvent | CompactedGap, *, secrets: bool) -> dict[str, Any]:
    if not isinstance(event, WatchEvent):
        return {"type": "COMPACTED", "from": event.since, "compact_revision": event.until}
    gone = event.type is EventType.DELETE
    document = {
        "type": event.type.name,
        "kv": key_document(event.kv, secrets=secrets, keys_only=gone),
    }
    if event.previous is not None:
        document["prev_kv"] = key_document(event.previous, secrets=secrets)
    return document


def tree_blocks(root: Branch, name: bytes) -> Iterator[str]:
    """Yield the listing in blocks of lines.

    The widths are known only after the last row. Until then the paths of a block wait as one text,
    because a million rows need much memory.
    """
    head = printable(name) or "(all)", (plural(root.keys, "key"), size(root.size))
    blocks, lengths, all_cells = [], set[int](), set[tuple[str, str]]()
    for block in batched(chain([head], _rows(root, "  ")), BLOCK_ROWS, strict=False):
        paths, numbers = zip(*block, strict=True)
        lengths.update(map(len, paths))
        all_cells.update(numbers)
        blocks.append(("\n".join(paths), numbers))
    of_keys, of_amount = (max(map(len, column)) for column in zip(*all_cells, strict=True))
    room = terminal_width() - of_keys - of_amount - 4 if sys.stdout.isatty() else sys.maxsize
    width = max((length for length in lengths if length <= room), default=0)
    ends = {each: f"  {each[0]:>{of_keys}}  {each[1]:>{of_amount}}" for each in all_cells}
    for text, numbers in blocks:
        # One long key must not widen all rows, so its numbers go to the next line.
        yield "\n".join(
            [
                (path.ljust(width) if len(path) <= width else f"{path}\n{'':{width}}") + ends[each]
                for path, each in zip(text.split("\n"), numbers, strict=True)
            ]
        )


@lru_cache(4096)
def cells(keys: int, amount: int) -> tuple[str, str]:
    """Word the numbers of a row. A key has no `keys` below it, and counts as one."""
    return plural(keys or 1, "key"), size(amount)


def _rows(branch: Branch, indent: str) -> Iterator[tuple[str, tuple[str, str]]]:
    if leaves := branch.only_leaves:  # there may be a million, so no Branch is made for each
        names, keys, amounts = leaves.printable_columns()
        numbers = map(cells, keys, amounts, strict=True)
        yield from zip(map(indent.__add__, names), numbers, strict=True)
        return
    for name, below in branch.below():
        # A street without a crossing is one line.
        while not below.own and len(next_ones := list(islice(below.below(), 2))) == 1:
            ((more, below),) = next_ones
            name += more
        yield indent + printable(name), cells(below.keys, below.size)
        if not below.is_last:
            yield from _rows(below, indent + "  ")


def tree_json(branch: Branch, name: bytes, line_start: str = "\n") -> Iterator[str]:
    """Yield the pieces of an indented document, which may be far larger than the memory."""
    inner = line_start + "  "
    yield (
        f'{{{inner}"name": {json.dumps(printable(name))},{inner}"keys": {branch.keys},'
        f'{inner}"size": {branch.size},{inner}"is_key": {"true" if branch.own else "false"},'
        f'{inner}"below": ['
    )
    for number, (part, each) in enumerate(branch.below()):
        yield f"{',' if number else ''}{inner}  "
        yield from tree_json(each, part, inner + "  ")
    yield f"{'' if branch.is_last else inner}]{line_start}}}"


def difference_text(found: KeyDifference) -> str:
    sizes = " → ".join(size(len(each)) for each in (found.before, found.after) if each is not None)
    return f"{SIGNS[found.change.value]} {printable(found.key)}    {sizes}"


def difference_document(found: KeyDifference) -> dict[str, Any]:
    values = {"before": found.before, "after": found.after}
    return {
        "change": found.change.value,
        "key": _base64(found.key),
        "key_text": text_or_none(found.key),
        **{name: None if value is None else {"size": len(value)} for name, value in values.items()},
    }


def counts_text(counts: dict[DifferenceKind, int]) -> str:
    return "    ".join(f"{count} {change.value}" for change, count in counts.items())


class Counter:
    """How far it is, in place on a terminal; nothing elsewhere."""

    def __init__(self, quiet: bool = False) -> None:
        self.shown = not quiet and sys.stderr.isatty()
        self.last = 0.0

    def show(self, keys: int, expected: int, amount: int | None = None) -> None:
        if self.shown and time.monotonic() - self.last > 0.1:
            self.last = time.monotonic()
            of = f" of {expected}" if expected else ""
            of_size = "" if amount is None else f", {size(amount)}"
            click.echo(f"\r\x1b[K… {keys}{of} keys{of_size}", nl=False, err=True)

    def imported(self, done: Imported) -> None:
        self.show(done.keys, done.expected, done.size)

    def end(self) -> None:
        if self.shown:
            click.echo("\r\x1b[K", nl=False, err=True)


def _base64(raw: bytes) -> str:
    return base64.b64encode(raw).decode()
