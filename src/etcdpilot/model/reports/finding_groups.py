"""Folds findings for a reader, so that each cause stands once. JSON has them all."""

import re
from collections import Counter
from collections.abc import Sequence
from copy import replace

from msgspec import Struct, field

from etcdpilot.model.code_names import (
    AUTH_PREFIX,
    BACKUP_PREFIX,
    NO_DISRUPTION_BUDGET,
    POOR_VOTER_COUNT,
    SERVICE_NOT_ENABLED,
    SHARED_PLACE,
    VERSION_PREFIX,
)
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.sentences import listed

ROUTINE = (
    AUTH_PREFIX,
    BACKUP_PREFIX,
    VERSION_PREFIX,
    SERVICE_NOT_ENABLED,
    POOR_VOTER_COUNT,
    SHARED_PLACE,
    NO_DISRUPTION_BUDGET,
)


class FindingGroup(Struct, frozen=True):
    alike: list[Finding]  # of one rule, about different members
    consequences: list[Finding] = field(default_factory=list)


def folded(findings: Sequence[Finding], *, is_brief: bool = False) -> list[FindingGroup]:
    """Group the findings. If `is_brief`, errors are alike although their numbers differ."""
    groups: dict[object, FindingGroup] = {}
    homes: dict[object, FindingGroup] = {}  # by rule and place, and by rule alone
    for finding in findings:
        group = finding.cause and (homes.get(finding.cause) or homes.get(finding.cause[0]))
        if group:
            group.consequences.append(finding)
        else:
            group = groups.setdefault(kind_of(finding, is_brief), FindingGroup([]))
            group.alike.append(finding)
        homes.setdefault((finding.rule, finding.where), group)
        homes.setdefault(finding.rule, group)
    return list(groups.values())


def kind_of(finding: Finding, is_brief: bool = False) -> tuple[str, Severity, str]:
    """Return what findings share if they are the same fault on different members."""
    is_rough = is_brief and finding.severity.is_bad
    return (
        finding.rule,
        finding.severity,
        re.sub(r"\d+", "", finding.why) if is_rough else finding.why,
    )


def merged(alike: Sequence[Finding]) -> Finding:
    """Return one finding that names all places. What differs between them is said for each."""
    if len(alike) == 1:
        return alike[0]
    places_by_text: dict[str, list[str]] = {}
    for finding in alike:
        places_by_text.setdefault(finding.what, []).append(finding.place_name or finding.where)
    subjects = tuple(dict.fromkeys(finding.subject for finding in alike))
    lines = list(places_by_text)
    if len(lines) > 1 and len(subjects) > 1:
        lines = [f"{listed(places)}: {text}" for text, places in places_by_text.items()]
    what = "\n".join(lines)
    return replace(alike[0], where=listed(subjects), what=what, container="", place_name="")


def in_general(alike: Sequence[Finding]) -> list[Finding]:
    """Put MEMBER in place of their names in paths, if several members then say the same."""

    def general(finding: Finding) -> str:
        return finding.what.replace(f"/{finding.where}/", "/MEMBER/")

    places = {(general(each), each.where) for each in alike}
    times = Counter(what for what, _ in places)
    return [replace(x, what=general(x)) if times[general(x)] > 1 else x for x in alike]


def held_back(findings: Sequence[Finding]) -> list[Finding]:
    """Return routine reminders and earlier problems, if a critical finding needs all attention."""
    if all(each.severity is not Severity.CRITICAL for each in findings):
        return []
    minor = (each for each in findings if not each.severity.is_bad)
    return [each for each in minor if each.rule.startswith(ROUTINE) or each.is_recorded]
