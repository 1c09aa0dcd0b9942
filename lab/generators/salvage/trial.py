"""One trial: damages a copy, salvages it, and compares what a real etcd serves from the result with
what the original etcd has served."""

from __future__ import annotations

import base64
import hashlib
import json
import random
from copy import replace
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.console.recovery.salvage_output import UNCHECKED, salvaged_file_text
from etcdpilot.libs.salvage.results import Salvage
from etcdpilot.model.errors import SpecError
from etcdpilot.workflows.backup.salvage import SalvageOrder, salvage_to_file
from lab.generators.salvage.damage import (
    OF_FILES,
    OF_LOGS,
    OF_PAGES,
    OF_TINY_PAGES,
    Damage,
    DamagedCopy,
)
from lab.generators.salvage.server import Content, Stored, running
from lab.generators.salvage.sources import KINDS, TINY_KINDS, Source
from lab.support.local.raw_etcd import Binaries


@dataclass(frozen=True)
class Trial:
    seed: int
    kind: str  # of the source
    form: str
    damage: tuple[Damage, ...]
    has_base: bool = False

    def __str__(self) -> str:
        names = "+".join(each.__name__ for each in self.damage)
        return f"{self.seed} {self.kind} {self.form} {names}{' --base' if self.has_base else ''}"


@dataclass(frozen=True)
class TrialResult:
    result: Salvage | None  # None: nothing was left to salvage
    had_to_be_complete: bool = False
    right: float = 0.0  # the share of the true keys that the result has
    damaged_values: int = 0  # of certain keys, where the format cannot show it


def draw(seed: int, *, is_tiny: bool = False) -> Trial:
    chance = random.Random(seed)
    pages = OF_TINY_PAGES if is_tiny else OF_PAGES
    form = chance.choices(["directory", "database", "snapshot"], [8, 1, 1])[0]
    shapes = [[pages], [pages, pages], [OF_FILES[:2]], [pages, OF_FILES[:2]]]
    if form == "directory":
        shapes = [
            *shapes,
            [pages],
            [OF_FILES],
            [OF_LOGS],
            [OF_LOGS],
            [pages, OF_LOGS],
            [OF_FILES, OF_LOGS],
        ]
    damage = tuple(chance.choice(each) for each in chance.choice(shapes))
    if is_tiny:
        return Trial(seed, chance.choice(TINY_KINDS), form, damage, chance.random() < 0.5)
    return Trial(seed, chance.choice(KINDS), form, damage, chance.random() < 0.2)


def run(trial: Trial, source: Source, folder: Path) -> TrialResult:
    """Raises AssertionError."""
    copy = DamagedCopy(source, folder, trial.form, random.Random(trial.seed))
    for damage in trial.damage:
        damage(copy)
    before = fingerprint(copy.path)
    base = source.base if trial.has_base else None
    has_origin = trial.kind in ("whole", "empty", "tiny") or trial.has_base
    try:
        saved = salvage_to_file(
            SalvageOrder(copy.path, folder / "out.db", base, keys=folder / "keys")
        )
    except SpecError as error:
        is_gone = (
            not copy.database.exists() or copy.database.stat().st_size < copy.layout.size // 20
        )
        if trial.kind in TINY_KINDS:  # one page can be all that it had
            assert not (base or (has_origin and copy.is_wal_intact)), error
        else:
            assert is_gone and not copy.is_wal_intact and not base, error
        return TrialResult(None)
    assert fingerprint(copy.path) == before, "the input was changed"
    result, served = saved.result, served_by_etcd(source.binaries, saved.out, folder / "restored")
    assert not result.discrepancies or copy.may_hide_in_value, result.discrepancies
    listed = {
        x["key"].encode() if "key" in x else base64.b64decode(x["key_base64"]): x["state"]
        for x in map(json.loads, (folder / "keys").read_text().splitlines())
    }
    assert listed.keys() == served.keys.keys() and served.revision == result.revision
    certain = [key for key, state in listed.items() if state == "certain"]
    assert (len(certain), len(listed) - len(certain)) == (result.certain, result.doubtful)

    truth = source.in_the_end if trial.form == "directory" else source.in_database
    keys = truth.keys
    if copy.looks_like_earlier_crash and result.consistent_index:
        keys = keys_before_crash(source, result, served, certain)
    hidden = [
        key
        for key in listed
        if copy.may_hide_in_value and has_damaged_value(served.keys[key], keys.get(key))
    ]
    wrong = [
        key
        for key in certain
        if key not in hidden and essence(served.keys[key]) != essence(keys.get(key))
    ]
    assert not wrong, f"certain keys are outdated: {wrong[:5]}"
    assert not set(hidden) & set(certain) or UNCHECKED in salvaged_file_text(saved)
    unexplained = [
        key for key in keys.keys() - listed.keys() if not is_reported_lost(keys[key][2], result)
    ]
    assert not unexplained, f"keys are missing without a word: {unexplained[:5]}"
    if result.is_consistent:
        assert without(served.keys, copy) == without(source.keys_at(result.revision), copy)
    if result.is_complete and not copy.looks_like_earlier_crash:
        require_equal(served, truth, copy)

    must = copy.is_wal_intact and (has_origin or copy.is_state_before_complete)
    if must:
        require_equal(served, truth, copy)
        # A restore of 3.4 leaves the old member in the database, so rejected reads are guesses.
        may_guess = not has_origin or len(result.members) > 1
        assert result.is_complete or (result.guessed and may_guess), (
            "all is there, but it does not say so"
        )
    right = sum(essence(served.keys.get(key)) == essence(each) for key, each in keys.items())
    return TrialResult(
        result, must, right / len(keys) if keys else 1, len(set(hidden) & set(certain))
    )


def served_by_etcd(binaries: Binaries, snapshot: Path, folder: Path) -> Content:
    """It must also write and compact: some wrong trees fail only then."""
    with running(binaries, folder, snapshot) as (member, session):
        content = session.content()
        for alarm in session.call("Alarm").alarms:
            session.call("Alarm", action=2, member_id=alarm.member_id, alarm=alarm.alarm)
        session.call("DeleteRange", key=b"/a/", range_end=b"/c/")
        revision = session.call("Put", key=b"after", value=b"1").header.revision
        session.call("Compact", revision=revision, physical=True)
        left = {each.key for each in session.call("Range", key=b"\0", range_end=b"\0").kvs}
        assert left == {b"after", *(key for key in content.keys if not b"/a/" <= key < b"/c/")}
        assert "failed to attach a lease" not in member.log
    return content


def keys_before_crash(
    source: Source, result: Salvage, served: Content, certain: list[bytes]
) -> dict[bytes, Stored]:
    """The WAL looks as if etcd had crashed earlier. With guesses, the result's revision is only
    near the one of that moment."""
    if result.is_consistent:
        return source.keys_at(result.revision)
    revisions = range(source.in_database.revision, source.in_the_end.revision + 1)
    return min(
        map(source.keys_at, revisions),
        key=lambda keys: (
            sum(essence(served.keys[key]) != essence(keys.get(key)) for key in certain),
            len(keys.keys() ^ served.keys.keys()),
        ),
    )


def essence(content: Stored | None) -> tuple[bytes, int] | None:
    """The value and the lease."""
    return content and (content[0], content[4])


def has_damaged_value(found: Stored, true: Stored | None) -> bool:
    """The right record, but for noise in its value."""
    return (
        true is not None
        and found != true
        and (len(found[0]), *found[1:]) == (len(true[0]), *true[1:])
    )


def without(keys: dict[bytes, Stored], copy: DamagedCopy) -> dict[bytes, object]:
    if not copy.may_hide_in_value:
        return dict(keys)
    return {key: (len(each[0]), *each[1:]) for key, each in keys.items()}


def is_reported_lost(revision: int, result: Salvage) -> bool:
    is_lost = any(
        x.first <= revision and (x.last is None or revision <= x.last) for x in result.lost
    )
    return is_lost or bool(result.guessed) or (not result.certain and not result.is_complete)


def require_equal(served: Content, truth: Content, copy: DamagedCopy) -> None:
    assert without(served.keys, copy) == without(truth.keys, copy), "keys differ"
    if copy.may_hide_in_value:
        served = replace(served, keys=truth.keys, hash=truth.hash)
    for name in ("revision", "leases", "users", "roles", "alarms", "has_auth", "hash"):
        assert getattr(served, name) == getattr(truth, name), f"{name} differs"


def fingerprint(path: Path) -> list[tuple[Path, int, int, bytes]]:
    files = sorted(each for each in (path, *path.rglob("*")) if each.is_file())
    return [(x, x.stat().st_size, x.stat().st_mtime_ns, beginning_of(x)) for x in files]


def beginning_of(file: Path) -> bytes:
    with file.open("rb") as opened:
        return hashlib.sha256(opened.read(8 << 20)).digest()
