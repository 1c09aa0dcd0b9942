"""Draws the sequences that `copies.py` runs. Each tells one story with random details."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from lab.generators.sequences.sequence import Command, Sequence, Variant

RELEASES = ("3.5.30", "3.5.37", "3.6.18")
REPAIR = "type repair --yes"
WITHOUT_CONSENT = ("type apply --yes", "type up", "type restart --yes")


def perhaps(chance: Random, probability: float, *lines: str) -> tuple[str, ...]:
    return lines if chance.random() < probability else ()


def last_command(chance: Random, *others: str) -> Iterator[str]:
    yield chance.choice(others) if others and chance.random() < 0.3 else REPAIR
    yield from perhaps(chance, 0.7, f"answer {chance.randrange(6)}")


def as_lost(names: str) -> str:
    return " ".join(f"--lost {name}" for name in names.split())


def returned_majority(chance: Random, minority: str, majority: str) -> Iterator[str]:
    yield f"lose {majority}"
    yield f"type recover quorum {as_lost(majority)}"
    yield from (f"return {majority}", "write")
    yield from perhaps(chance, 0.3, f"stop {majority}")
    yield from last_command(chance, *WITHOUT_CONSENT)


def older_images(chance: Random, minority: str, majority: str) -> Iterator[str]:
    yield from (f"image {majority}", "write", f"stop {minority} {majority}")
    yield f"roll-back {majority}"
    if chance.random() < 0.85:
        yield from (f"start {majority}", "write")
        yield from perhaps(chance, 0.7, "compact")
        yield from perhaps(chance, 0.8, "forget-log")
    yield from last_command(chance, *WITHOUT_CONSENT, f"type member start {minority} --yes")


def newer_backup(chance: Random, minority: str, majority: str) -> Iterator[str]:
    yield from (f"stop {minority}", "write", "type backup save", f"wipe {majority}")
    yield from perhaps(chance, 0.3, f"start {minority}")
    yield from last_command(chance, f"{REPAIR} --rebuild", "type recover quorum")


def unapplied_edits(chance: Random, minority: str, majority: str) -> Iterator[str]:
    yield chance.choice(("draft release", "draft option", "draft users", "user-by-hand"))
    yield f"{chance.choice(('wipe', 'wipe', 'stop'))} {minority}"
    yield from last_command(chance)


def hidden_majority(chance: Random, minority: str, majority: str) -> Iterator[str]:
    yield from (f"stop {minority}", f"hide {majority}")
    yield chance.choice((f"{REPAIR} --rebuild", "type recover quorum")) + f" {as_lost(majority)}"


def forced_split(chance: Random, minority: str, majority: str) -> Iterator[str]:
    other = chance.choice(majority.split())
    yield from (f"image {minority}", f"stop {minority} {majority}")
    yield from (f"force {minority}", f"force {other}", "write")
    yield from perhaps(chance, 0.7, f"lock-out {minority}")
    yield from perhaps(chance, 0.7, f"{chance.choice(('unlink', 'roll-back'))} {minority}")
    yield from perhaps(chance, 0.3, "type down --yes")
    yield from last_command(chance, *WITHOUT_CONSENT)


def draw_copies(seed: int, *, hosts: bool = False) -> Sequence:
    """Only `hosts` can be hidden from the controller, and only local members are forced."""
    chance = Random(f"copies {seed}")
    stories = [returned_majority, older_images, older_images, newer_backup, unapplied_edits]
    story = chance.choice([*stories, hidden_majority if hosts else forced_split])
    first, *others = chance.sample([f"etcd-{number}" for number in range(3)], 3)
    lines = list(story(chance, first, " ".join(sorted(others))))
    has_auth = "user-by-hand" in lines or (story is unapplied_edits and chance.random() < 0.3)
    has_tls = chance.random() < 0.3 and story is not hidden_majority
    commands = tuple(Command(tuple(line.split())) for line in lines)
    release = chance.choice(RELEASES)
    if story not in (unapplied_edits, hidden_majority):  # two clusters have different tokens
        has_auth |= chance.random() < 0.3
    if f"lock-out {first}" in lines:
        has_tls, has_auth = False, True  # with TLS, etcdpilot needs no password
    return Sequence(release, 3, commands, Variant(has_tls, has_auth))
