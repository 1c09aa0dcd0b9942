"""Shows backups and their contents, as text and as JSON."""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator, Iterator, Sequence
from copy import replace
from itertools import groupby, islice
from pathlib import Path
from typing import TYPE_CHECKING, Any

from msgspec import Struct

from etcdpilot.backups.lineage import timeline_of
from etcdpilot.console.documents import fields_of, line, plain
from etcdpilot.console.shown_advice import shown
from etcdpilot.console.text import clean, columns, mark, printable
from etcdpilot.libs.key_value import KeyValue
from etcdpilot.libs.prefixes import PrefixSize
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.mvcc import OutOfRange, live_count, live_keys, read_revisions
from etcdpilot.libs.snapshot.sizes import sizes_by_prefix
from etcdpilot.libs.snapshot.snapshot_diff import (
    ChangeKind,
    KeyChange,
    differences,
    table_differences,
)
from etcdpilot.libs.snapshot.snapshot_values import (
    V2_ENDING,
    KeysCompared,
    Manifest,
    V2Copy,
    Verdict,
)
from etcdpilot.libs.snapshot.table_values import Tables
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.errors import SpecError
from etcdpilot.model.sentences import text_or_none
from etcdpilot.model.units import plural, size, time_text

if TYPE_CHECKING:
    from etcdpilot.backups.catalogue import StoredBackups
    from etcdpilot.backups.saving import Saved
    from etcdpilot.backups.store_check import CheckedCopy
    from etcdpilot.workflows.backup.prune import Pruned

SIGNS = {
    ChangeKind.ADDED: "+",
    ChangeKind.REMOVED: "-",
    ChangeKind.CHANGED: "~",
    ChangeKind.REWRITTEN: "=",
}
# What follows the checks of the file. Only a complete comparison stands behind "verified".
KEYS_COMPARED = {
    KeysCompared.NOT: "\n  not checked: whether the member has the same keys",
    KeysCompared.HASH: ", same hash of keys as the member",
    KeysCompared.PRESENT: ", same keys as the member",
    KeysCompared.SAMPLE: "\n  only sampled: whether the member has the same keys",
}

# These columns give way on a narrow terminal. The name of a backup has its revision and its time.
OPTIONAL = ("etcd", "revision", "member", "test restore", "taken at")


def saved_text(saved: Saved) -> str:
    manifest = saved.manifest
    keys = KEYS_COMPARED[saved.keys_compared]
    lines = [
        f"{mark(True)} {clean(saved.where)}" + ("" if saved.fresh else "  (already stored)"),
        f"  revision {manifest.revision}    {plural(manifest.keys, 'key')}    {size(manifest.size)}"
        f"    from {clean(manifest.member)}, etcd {clean(manifest.etcd_version)}, in {manifest.duration.total_seconds():.2f} s",
        f"  verified: SHA-256, every page{keys}",
    ]
    lines += [f"  name: {clean(manifest.name)}"] if "://" in saved.where else []
    lines += [f"  {v2_text(manifest.v2)}"] if manifest.v2 else []
    lines += [f"  {encryption_text(manifest)}"] if manifest.signature else []
    lines += [f"  copied to {clean(saved.copy)}"] if saved.copy else []
    return "\n".join(lines + [f"! {clean(note)}" for note in saved.notes])


def encryption_text(manifest: Manifest) -> str:
    sealed = manifest.encryption
    if sealed is None:
        return "signed, but not encrypted"
    keys = plural(len(sealed.recipients), "key")
    return f"compressed to {size(sealed.size)}, encrypted for {keys}, signed"


def v2_text(copy: V2Copy) -> str:
    hidden = "" if copy.has_hidden else ", without hidden ones"
    return f"{plural(copy.keys, 'v2 key')} in the file *{V2_ENDING} beside the snapshot{hidden}"


def saved_document(saved: Saved) -> dict[str, Any]:
    return {
        **fields_of(saved, "where", "fresh", "keys_compared", "notes", "warnings", "copy"),
        "manifest": saved.manifest.to_json(),
    }


def backups_text(stored: StoredBackups, url: str) -> str:
    rows = [_manifest_cells(manifest) for manifest in stored.backups]
    head = ("taken at", "revision", "keys", "size", "member", "etcd", "test restore", "name")
    lines = [columns(head, rows, OPTIONAL)] if rows else [f"No backups in {clean(url)}."]
    by_owner = _by_owner(stored)
    if stored.foreign or len(by_owner) > 1:
        lines = lines if stored.foreign and rows else []
        for owner, cells in by_owner.items():
            lines += [f"! {clean(owner)}:", columns(head, cells, OPTIONAL)]
    return "\n".join(lines + troubles_of(stored, mark(False)))


def troubles_of(stored: StoredBackups, sign: str = "!") -> list[str]:
    lines = [
        f"! The backups up to {clean(x)} are from before a restore or rebuild."
        for x in _abandoned(stored)[-1:]
    ]
    for name, fault in sorted(stored.damage.items()):
        if name in stored.archived:
            lines.append(f"! {clean(name)}: {fault}")
        else:
            lines.append(f"{sign} {clean(name)}: damaged: {clean(fault.what)}")
    for copy in _damaged_copies(stored):
        lines.append(clean("! {name}: damaged in {store}: {why}".format_map(copy)))
    lines += [
        f"! {clean(name)}: not a complete backup, because its manifest is missing; it was interrupted or is still being saved"
        for name in stored.without_manifest
        if not name.startswith(tuple(stored.damage))
    ]
    lines += [
        f"{sign} {clean(manifest.name)}: not trusted, because {clean(why)}"
        for manifest, why in stored.untrusted
    ]
    return lines


def _abandoned(stored: StoredBackups) -> list[str]:
    return [each.name for each in stored.backups if stored.is_abandoned(timeline_of(each))]


def _damaged_copies(stored: StoredBackups) -> Iterator[dict[str, str]]:
    """List the damage that the other store makes up for."""
    sound = {each.name for each in stored.sound}
    for store, alone in stored.by_store.items():
        faults = {name: fault.what for name, fault in alone.damage.items()}
        faults |= {manifest.name: why for manifest, why in alone.untrusted}
        for name in sorted(faults.keys() & sound - set(alone.archived)):
            yield {"name": name, "store": store.url, "why": faults[name]}


def _by_owner(stored: StoredBackups) -> dict[str, list[tuple[str, ...]]]:
    """Group the backups that are listed apart, under headings that say whose they are."""
    attribution = stored.attribution
    sides = attribution.rivals if attribution.is_certain else attribution.heads
    later = attribution.later_timelines
    groups: dict[str, list[tuple[str, ...]]] = {}
    for manifest in stored.foreign if attribution.is_certain else stored.backups:
        if attribution.own.owns(manifest):  # --lineage has selected another one
            owner = "This cluster"
        elif timeline_of(manifest) in later:
            owner = "This cluster after a restore that this state does not know"
        else:
            owner = (
                "Another cluster with this name" if stored.foreign else "A cluster with this name"
            )
        heading = f"{owner}, lineage {_lineage(stored, manifest)}"
        timeline = timeline_of(manifest)
        if timeline in sides and attribution.tree.shared_with_others(timeline):
            heading = (
                f"Restored without the old members, lineage {attribution.option_for(timeline)}"
            )
        groups.setdefault(heading, []).append(_manifest_cells(manifest))
    return groups


def _lineage(stored: StoredBackups, manifest: Manifest) -> str:
    return stored.attribution.lineage_of(timeline_of(manifest))


def _manifest_cells(manifest: Manifest) -> tuple[str, ...]:
    return (
        time_text(manifest.taken_at),
        str(manifest.revision),
        str(manifest.keys),
        size(manifest.stored_size) + (", encrypted" if manifest.encryption else ""),
        manifest.member,
        manifest.etcd_version or "?",
        manifest.proved_at.strftime("%Y-%m-%d") if manifest.proved_at else "never",
        manifest.name,
    )


def backups_document(stored: StoredBackups) -> dict[str, Any]:
    complete = sorted((*stored.backups, *stored.foreign), key=stored.attribution.tree.order)
    return {
        "backups": [{"name": manifest.name, **manifest.to_json()} for manifest in complete],
        "foreign": [{"name": x.name, "lineage": _lineage(stored, x)} for x in stored.foreign],
        "damaged": sorted(stored.damage.keys() - stored.archived),
        "archived": stored.archived,
        "damaged_copies": list(_damaged_copies(stored)),
        "abandoned": _abandoned(stored),
        "latest": stored.latest,
        "without_manifest": list(stored.without_manifest),
        "without_snapshot": list(stored.without_snapshot),
        "unreadable": [{"name": name, "why": why} for name, why in stored.unreadable],
        "untrusted": [{"name": manifest.name, "why": why} for manifest, why in stored.untrusted],
    }


def others_text(others: Sequence[Manifest], folder: Path) -> str:
    """Backups that are not in the store. They are named by their path, as `restore` takes them."""
    rows = [
        (*_manifest_cells(manifest)[:-1], str(folder / manifest.snapshot_name))
        for manifest in others
    ]
    head = ("taken at", "revision", "keys", "size", "member", "etcd", "test restore", "file")
    return "\n".join(["", "In the state directory:", columns(head, rows, OPTIONAL[:-1])])


def others_document(others: Sequence[Manifest], folder: Path | None) -> dict[str, Any]:
    rows = [{"name": x.name, "file": f"{folder}/{x.snapshot_name}", **x.to_json()} for x in others]
    return {"beside_state": rows}


def checked_text(copies: Sequence[CheckedCopy]) -> str:
    lines, has_headings = [], len({each.store.url for each in copies if each.store}) > 1
    for store, group in groupby(copies, lambda each: each.store):
        lines += [f"In {clean(store.url)}:"] if store and has_headings else []
        lines += [verdict_text(each.name, _with_advice(each)) for each in group]
    return "\n".join(lines)


def checked_document(copy: CheckedCopy) -> dict[str, Any]:
    document = verdict_document(copy.name, _with_advice(copy)) | fields_of(copy, "kind", "given_up")
    return document | {"store": copy.store and copy.store.url, "damaged_files": copy.damaged}


def _with_advice(copy: CheckedCopy) -> Verdict:
    advice = "This loss was accepted." if copy.given_up else " ".join(shown(copy.advice).split())
    return replace(copy.verdict, notes=(*copy.verdict.notes, advice)) if advice else copy.verdict


def verdict_text(name: str, verdict: Verdict) -> str:
    snapshot = verdict.snapshot
    if verdict.sound:
        what = "intact"
    elif not verdict.was_read:
        what = "not verified"
    else:
        what = "intact, but not the expected one" if verdict.intact else "DAMAGED"
    head = f"{mark(verdict.sound)} {clean(name)}: {what}"
    if snapshot is not None:
        head += f"    revision {snapshot.current_revision}    hash {snapshot.hash_text}    {size(verdict.size)}"
    if verdict.v2_keys is not None:
        head += f"    {plural(verdict.v2_keys, 'v2 key')}"
    if verdict.keys_compared is not KeysCompared.NOT and verdict.sound:
        head += "    same keys as the cluster"
    lines = [f"    {clean(str(fault))}" for fault in verdict.faults] + [
        f"  ! {clean(note)}" for note in verdict.notes
    ]
    return "\n".join([head, *lines])


def verdict_document(name: str, verdict: Verdict) -> dict[str, Any]:
    snapshot, keys = verdict.snapshot, verdict.hash_of_keys
    return {
        "name": name,
        **fields_of(verdict, "sound", "intact", "was_read"),
        "faults": [{"kind": fault.kind.value, "what": fault.what} for fault in verdict.faults],
        **fields_of(verdict, "notes", "size", "sha256", "v2_keys"),
        "revision": snapshot and snapshot.current_revision,
        "hash": snapshot and snapshot.hash,
        "records": snapshot and snapshot.records,
        "total_size": snapshot and snapshot.total_size,
        "compact_revision": snapshot and snapshot.compact_revision,
        "storage_version": snapshot and snapshot.storage_version,
        "hash_of_keys": keys
        and {"hash": keys.hash, "revision": keys.revision, "compacted": keys.compact_revision},
        **fields_of(verdict, "same_cluster", "keys_compared"),
    }


class Wanted(Struct, frozen=True):
    """Which parts of a snapshot to show."""

    prefix: bytes
    keys: bool
    values: bool
    sizes: bool
    depth: int | None
    at: int | None
    limit: int | None


def snapshot_lines(database: BoltFile, wanted: Wanted, manifest: Manifest | None) -> Iterator[str]:
    if wanted.sizes:
        yield columns(
            ("prefix", "keys", "live", "records", "with history"),
            map(_size_cells, _sizes(database, wanted)),
        )
    if wanted.keys:
        yield from (_key_line(pair, wanted) for pair in _pairs(database, wanted))
    if not wanted.sizes and not wanted.keys:
        yield from _summary_lines(database, manifest)


def snapshot_json(
    database: BoltFile, wanted: Wanted, manifest: Manifest | None = None
) -> Iterator[str]:
    """One JSON document, but for keys one line each, because there may be a million."""
    if wanted.keys:
        yield from (line(_key_document(pair, wanted)) for pair in _pairs(database, wanted))
    elif wanted.sizes:
        yield json.dumps([_size_document(each) for each in _sizes(database, wanted)], indent=2)
    else:
        v2 = {"v2": manifest.v2.to_json()} if manifest and manifest.v2 else {}
        yield json.dumps(_summary_document(database) | v2, indent=2, default=plain)


def _pairs(database: BoltFile, wanted: Wanted) -> Iterator[KeyValue]:
    try:
        yield from islice(live_keys(database, at=wanted.at, prefix=wanted.prefix), wanted.limit)
    except OutOfRange as why:
        raise SpecError(
            f"The keys at revision {wanted.at} cannot be shown.", why=str(why)
        ) from None


def _sizes(database: BoltFile, wanted: Wanted) -> Sequence[PrefixSize]:
    return sizes_by_prefix(database, depth=wanted.depth, prefix=wanted.prefix)[: wanted.limit]


def _size_cells(each: PrefixSize) -> tuple[str, ...]:
    name = printable(each.prefix) if each.prefix else "(no slash)"
    if each.is_rest:
        name = f"{printable(each.prefix)} (other keys)".lstrip()
    return (name, str(each.keys), size(each.live_bytes), str(each.records), size(each.record_bytes))


def _size_document(each: PrefixSize) -> dict[str, Any]:
    return {
        **_bytes_fields("prefix", each.prefix),
        **fields_of(each, "keys", "live_bytes", "records", "record_bytes", "is_rest", "is_key"),
    }


def _key_line(pair: KeyValue, wanted: Wanted) -> str:
    head = f"{printable(pair.key)}    rev {pair.mod_revision}    {size(len(pair.value))}"
    if pair.lease:
        head += f"    lease {pair.lease & (1 << 64) - 1:x}"
    return f"{head}\n  {printable(pair.value)}" if wanted.values else head


def _key_document(pair: KeyValue, wanted: Wanted) -> dict[str, Any]:
    return {
        **_bytes_fields("key", pair.key),
        **fields_of(pair, "mod_revision", "create_revision", "version", "lease"),
        "size": len(pair.value),
        **(_bytes_fields("value", pair.value) if wanted.values else {}),
    }


def _summary_lines(database: BoltFile, manifest: Manifest | None) -> Iterator[str]:
    found = _summary_document(database)
    tables: Tables = found["tables"]
    compacted = (
        "never compacted" if found["compacted"] < 0 else f"compacted at {found['compacted']}"
    )
    keys, total = plural(found["keys"], "key"), size(found["total_size"])
    yield f"revision {found['revision']}    {compacted}    {keys}    {total}"
    if manifest:
        when = time_text(manifest.taken_at)
        yield clean(f"taken from {manifest.member} at {when}, etcd {manifest.etcd_version}")
    if manifest and manifest.signature:
        yield encryption_text(manifest)
    if manifest and manifest.v2:
        yield v2_text(manifest.v2)
    progress = tables.progress
    yield clean(
        f"cluster version {progress.cluster_version or '?'}    storage version {progress.storage_version or 'none'}"
        f"    log index {progress.consistent_index}    term {progress.term}"
    )
    for member in tables.members:
        learner = "    learner" if member.is_learner else ""
        yield f"member {member.id:x}    {clean(member.name)}    {clean(','.join(member.peer_urls))}{learner}"
    yield from (f"removed {identity:x}" for identity in tables.removed_members)
    ghosts = set(tables.ghost_alarms)
    for alarm in tables.alarms:
        ghost = "    (not in the member list)" if alarm in ghosts else ""
        yield f"{mark(False)} alarm {getattr(alarm.kind, 'name', alarm.kind)} of {alarm.member:x}{ghost}"
    yield f"{plural(len(tables.leases), 'lease')}    auth {'on' if tables.auth_enabled else 'off'}"
    for user in tables.users:
        yield f"user {clean(user.name)}    {clean(', '.join(user.roles))}".rstrip()
    for role in tables.roles:
        yield f"role {clean(role.name)}    {plural(len(role.permissions), 'permission')}"


def _summary_document(database: BoltFile) -> dict[str, Any]:
    revisions = read_revisions(database)
    return {
        "revision": revisions.current,
        "compacted": revisions.compacted,
        "keys": live_count(database),
        "total_size": database.meta.size,
        "tables": read_tables(database),
    }


class Difference:
    """Compares two snapshots, and shows the differences while it reads them. `any`: whether there
    were any."""

    def __init__(self, before: BoltFile, after: BoltFile, prefix: bytes) -> None:
        self.changes = differences(before, after, prefix=prefix)
        self.tables = table_differences(before, after)
        self.counts = dict.fromkeys(ChangeKind, 0)

    @property
    def any(self) -> bool:
        return any(self.counts.values()) or bool(self.tables.only_before + self.tables.only_after)

    async def lines(self) -> AsyncIterator[str]:
        async for change in self._counted():
            if change.kind is not ChangeKind.REWRITTEN:
                yield f"{SIGNS[change.kind]} {printable(change.key)}{_sizes_of(change)}"
        for sign, words in (("-", self.tables.only_before), ("+", self.tables.only_after)):
            for word in words:
                yield f"{sign} {clean(word)}"
        yield "    ".join(f"{count} {kind.value}" for kind, count in self.counts.items())

    async def json(self) -> AsyncIterator[str]:
        """One line for each changed key, and a last one with the counts and all other
        differences."""
        async for change in self._counted():
            states = {"before": change.before, "after": change.after}
            yield line({"change": change.kind.value, **_bytes_fields("key", change.key), **states})
        counts = {kind.value: count for kind, count in self.counts.items()}
        yield line({"counts": counts, **fields_of(self.tables, "only_before", "only_after")})

    async def _counted(self) -> AsyncIterator[KeyChange]:
        async for change in self.changes:
            self.counts[change.kind] += 1
            yield change


def _sizes_of(change: KeyChange) -> str:
    before, after = change.before, change.after
    if before and after:
        return f"    {size(before.size)} → {size(after.size)}    rev {before.mod_revision} → {after.mod_revision}"
    only = before or after
    return f"    {size(only.size)}    rev {only.mod_revision}" if only else ""


ONLY_HIDDEN = (
    "This bucket keeps versions, so a deletion only hides a backup. To free the space, give the bucket a lifecycle "
    "rule that expires noncurrent versions."
)


def pruned_text(pruned: Pruned, *, done: bool) -> str:
    lines = [
        f"  keep  {clean(each.manifest.name)}    {', '.join(each.reasons)}"
        for each in reversed(pruned.kept)
    ]
    lines += gone_lines(pruned, "deleted" if done else "delete")
    if not pruned.has_gone and not (pruned.copy and pruned.copy.has_gone):
        lines += [] if pruned.has_failed else ["No old backups to delete."]
    elif not done:
        lines.append("Nothing was deleted. To delete them, use --yes without --dry-run.")
    return "\n".join(lines)


def gone_lines(pruned: Pruned, word: str) -> list[str]:
    lines = [f"  {word}  {clean(manifest.name)}" for manifest in pruned.gone]
    if pruned.segments:
        lines.append(f"  {word}  {plural(pruned.segments, 'segment')} of recorded changes")
    lines += [f"! {ONLY_HIDDEN}"] if pruned.only_hidden else []
    if pruned.copy is not None and pruned.copy.has_gone:
        lines += [f"In the second store, {clean(pruned.copy.url)}:", *gone_lines(pruned.copy, word)]
    return lines + [f"! {clean(warning)}" for warning in pruned.warnings]


def pruned_document(pruned: Pruned, *, done: bool) -> dict[str, Any]:
    return {
        "kept": [
            {"name": each.manifest.name, "reasons": list(each.reasons)} for each in pruned.kept
        ],
        "gone": [manifest.name for manifest in pruned.gone],
        "segments": pruned.segments,
        "only_hidden": pruned.only_hidden,
        "copy": pruned.copy and pruned_document(pruned.copy, done=done),
        "warnings": list(pruned.warnings),
        "done": done,
    }


def _bytes_fields(name: str, raw: bytes) -> dict[str, str | None]:
    """Bytes as fields of a document: as text if they are valid UTF-8, and always in base64."""
    return {name: text_or_none(raw), f"{name}_base64": base64.b64encode(raw).decode()}
