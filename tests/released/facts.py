"""An interface as a list: for each subject, such as a command, the words that are true of it."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path

Facts = Mapping[str, list[str]]
REQUIRED = "requires:"


def write_facts(path: Path, facts: Facts) -> None:
    lines = (" ".join((subject, "::", *sorted(set(facts[subject])))) for subject in sorted(facts))
    path.write_text("\n".join(lines) + "\n")


def read_facts(path: Path) -> dict[str, list[str]]:
    lines = (line.partition(" ::") for line in path.read_text().splitlines())
    return {subject: words.split() for subject, _, words in lines}


def breaks(released: Facts, today: Facts) -> list[str]:
    """What a program that was written for the release would miss today. Additions break nothing,
    unless they are required."""
    found = []
    for subject, words in released.items():
        if subject not in today:
            found.append(f"{subject} is missing")
            continue
        lost, new = set(words) - set(today[subject]), set(today[subject]) - set(words)
        found += [f"{subject} has lost {word}" for word in lost if not word.startswith(REQUIRED)]
        found += [f"{subject} {word}" for word in new if word.startswith(REQUIRED)]
    return sorted(found)


def fields_of(value: object, path: str = "") -> Iterator[str]:
    """The paths in a JSON document, with the types of their values. Null fits every type."""
    if path:
        yield path
    if isinstance(value, dict):
        for name, each in value.items():
            yield from fields_of(each, f"{path}.{name.replace(' ', '_')}")
    elif isinstance(value, list):
        for each in value:
            yield from fields_of(each, f"{path}[]")
    elif value is not None:
        yield f"{path}={'number' if type(value) in (int, float) else type(value).__name__}"
