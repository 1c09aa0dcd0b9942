"""Shows the result of a salvage, as text and as JSON."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from msgspec.structs import asdict

from etcdpilot.console.text import clean, marked, printable, wrapped
from etcdpilot.libs.salvage.results import DamageKind, LostRevisions, Salvage
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.units import plural

if TYPE_CHECKING:
    from etcdpilot.workflows.backup.salvage import SalvagedFile

SHOWN_RANGES = 8
UNCHECKED = (
    "etcd's database has no checksums in its pages. Damage inside a value or the name of a key cannot be seen, "
    "also in certain keys."
)


def salvaged_file_text(saved: SalvagedFile) -> str:
    result = saved.result
    lines = [*damage_lines(result), *result_lines(result)]
    if result.doubtful:
        lines += ["", "Doubtful keys may be outdated, or may have been deleted:"]
        lines += [f"  {printable(key)}" for key in saved.first_doubtful]
        more = result.doubtful - len(saved.first_doubtful)
        lines += [f"  … and {more:,} more"] if more else []
    lines += ["", *(wrapped("! ", each) for each in notes_of(result))]
    if saved.keys:
        lines.append(
            wrapped("", f"{clean(str(saved.keys))} lists every key as certain or doubtful.")
        )
    return "\n".join([*lines, wrapped("", next_step(saved))])


def next_step(saved: SalvagedFile) -> Remedy:
    restore = Remedy(
        Command("restore {}", str(saved.out)),
        instruct(
            "Without a cluster file, stop the member, and put it into its data directory:", Act.STOP
        ),
        Command("repair --data-dir DIR --backup {}", str(saved.out), selects=False),
    )
    if saved.result.is_complete:
        return Remedy(f"Wrote {saved.out}. Restore it with:", restore)
    return Remedy(
        f"Wrote {saved.out}. Another member may have more. So may this one with an older backup as --base. "
        "If not, restore it with:",
        restore,
    )


def damage_lines(result: Salvage) -> Iterator[str]:
    if result.is_sound and not result.discrepancies:
        yield marked(True, "No damage was found.")
    for each in result.damage:
        effect = " Nothing is lost by that." if each.is_repaired else ""
        yield marked(False, clean(f"{each.file} {each.text}.{effect}"))


def result_lines(result: Salvage) -> Iterator[str]:
    yield ""
    index = f", raft index {result.consistent_index}" if result.consistent_index else ""
    yield f"Revision  {result.revision}{index}"
    if result.wal is not None:
        unmarked = (
            f", {result.uncommitted:,} of them without a commit mark" if result.uncommitted else ""
        )
        missing = f"; {result.unapplied:,} could not be read" if result.unapplied else ""
        yield f"WAL       {plural(result.replayed, 'newer entry', 'newer entries')} applied{unmarked}{missing}"
    yield f"Keys      {result.certain:,} certain, {result.doubtful:,} doubtful"
    lost = [lost_text(each) for each in result.lost[:SHOWN_RANGES]]
    if result.discrepancies:
        lost.append("an unknown number of changes: see below")
    if more := result.lost[SHOWN_RANGES:]:
        lost.append(
            f"{plural(len(more), 'more range')} after revision {more[0].first - 1}; -o json lists all"
        )
    for place, text in enumerate(lost or ["no revision"]):
        yield wrapped(" " * 10 if place else "Lost      ", text)


def lost_text(lost: LostRevisions) -> str:
    if lost.last is None:
        return (
            f"revisions from {lost.first} on, if there were any: changes of any key may be missing"
        )
    span = (
        f"revisions {lost.first} to {lost.last}"
        if lost.last > lost.first
        else f"revision {lost.first}"
    )
    if lost.is_compacted:
        return f"{span}: keys that were last written then may be missing"
    return f"{span}: changes of any key may be missing"


def notes_of(result: Salvage) -> Iterator[str]:
    if result.is_consistent and not result.is_complete:
        yield (
            f"The result is exactly the state at revision {result.revision}. "
            "Its keys are doubtful only because later writes may be lost."
        )
    if result.guessed:
        yield (
            f"The data does not show what etcd did with {plural(result.guessed, 'request')} in the WAL. "
            "Their keys are doubtful, or may be missing."
        )
    if any(each.kind is DamageKind.WAL_MISSING for each in result.damage):
        yield "If the member has its WAL in another place (wal-dir), run this again with --wal-dir and another --out."
    yield from result.notes
    if not result.are_values_checked:
        yield UNCHECKED


def salvage_document(result: Salvage) -> dict[str, Any]:
    numbers = ("revision", "compact_revision", "consistent_index", "term", "database_index")
    entries = ("replayed", "uncommitted", "unapplied", "guessed")
    return {
        "sound": result.is_sound,
        "complete": result.is_complete,
        "consistent": result.is_consistent,
        "values_checked": result.are_values_checked,
        **{name: getattr(result, name) for name in numbers},
        "cluster_id": f"{result.cluster_id:x}" if result.cluster_id else None,
        "member_id": f"{result.member_id:x}" if result.member_id else None,
        "members": [
            {"id": f"{x.id:x}", "name": x.name, "peer_urls": x.peer_urls} for x in result.members
        ],
        "wal": asdict(result.wal) if result.wal else None,
        "entries": {name: getattr(result, name) for name in entries},
        "keys": {"certain": result.certain, "doubtful": result.doubtful},
        "lost": [
            {"first": x.first, "last": x.last, "compacted": x.is_compacted} for x in result.lost
        ],
        "damage": [
            {"kind": x.kind.value, "file": x.file, "what": x.text, "repaired": x.is_repaired}
            for x in result.damage
        ],
        "compared_with_inputs": result.is_audited,
        "matches_inputs": not result.discrepancies,
        "notes": list(notes_of(result)),
    }


def salvaged_file_document(saved: SalvagedFile) -> dict[str, Any]:
    files = {"out": str(saved.out), "keys_file": str(saved.keys) if saved.keys else None}
    return files | salvage_document(saved.result) | {"next": next_step(saved)}
