"""Decides whether a finding names a planted mistake. Findings are those of `doctor -o json`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from lab.generators.broken.cases import Case
from lab.generators.broken.installation import TLS_OPTIONS, TUNING, Member
from lab.generators.broken.table import Clue, literal, option

Finding = dict[str, Any]
MOST_OPTIONS = 3  # advice that mentions more is a list of things to check
SPECULATION = (
    r"(?i)^\W*(check|look|see|read|compare|if|perhaps|maybe)\b|\b(may|might|could) (be|have)\b"
)


def is_error(finding: Finding) -> bool:
    return finding["severity"] in ("error", "critical")


def names_a_mistake(case: Case, finding: Finding) -> bool:
    """Require a member that has the mistake, unless all have it, and the mistake's clue."""
    named = {each.name for each in members_in(case, f"{finding['where']} {finding['what']}")}
    named |= {each.name for edit in finding.get("edits", ()) for each in targets_of(case, edit)}
    text = "\n".join(assertions(case, finding))
    return any(
        matches(clue, text)
        for mistake in case.mistakes
        for name, clue in mistake.clues.items()
        if name in named or len(mistake.clues) == case.design.size
    )


def assertions(case: Case, finding: Finding) -> Iterator[str]:
    """Yield what a finding asserts, without its speculations and its lists of things to check."""
    yield finding["where"]
    yield finding["what"]
    for edit in finding.get("edits", ()):
        for change in edit.get("changes", ()):
            yield from (*change["old"], *change["new"])
    options = {*case.sound[0].options, *TLS_OPTIONS, *TUNING}
    for passage in (finding["why"], finding["remedy"]):
        firm = [x for x in sentences(passage) if not re.search(SPECULATION, x)]
        text = "\n".join(firm)
        if sum(matches(Clue(option(each)), text) for each in options) <= MOST_OPTIONS:
            yield text


def sentences(text: str) -> list[str]:
    """Split text into sentences. Indented lines belong to the sentence that introduces them."""
    return re.split(r"(?<=[^\d\s]\.) +(?=[A-Z])|\n(?=\S)", text)


def matches(clue: Clue, text: str) -> bool:
    return all(re.search(each, text, re.IGNORECASE) for each in (clue.thing, clue.defect))


def members_in(case: Case, text: str) -> list[Member]:
    """List the members that a text mentions by name, address or host, or by a wrong name that no
    other member has."""
    right_names = {each.name for each in case.sound}
    mentioned = []
    for sound, planted in zip(case.sound, case.members, strict=True):
        wrong_names = {planted.options.get("name") or sound.name} - right_names
        names = (sound.name, sound.address, sound.ssh_address, sound.host, *wrong_names)
        if re.search(literal(*names), text):
            mentioned.append(sound)
    return mentioned


def targets_of(case: Case, edit: dict[str, Any]) -> list[Member]:
    return members_in(case, edit.get("host") or edit.get("member") or "")
