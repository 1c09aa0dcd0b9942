"""Folds findings for a reader, so that each cause stands once. JSON has them all."""

from collections.abc import Sequence
from dataclasses import field

from etcdpilot.libs.values import dataclass
from etcdpilot.model.codes.names import (
    AUTH_PREFIX,
    BACKUP_PREFIX,
    POOR_VOTER_COUNT,
    SERVICE_NOT_ENABLED,
    VERSION_PREFIX,
)
from etcdpilot.model.findings import Finding, Severity

ROUTINE = (AUTH_PREFIX, BACKUP_PREFIX, VERSION_PREFIX, SERVICE_NOT_ENABLED, POOR_VOTER_COUNT)


@dataclass(frozen=True, slots=True)
class FindingGroup:
    alike: list[Finding]  # of one rule, about different members
    consequences: list[Finding] = field(default_factory=list)


def folded(findings: Sequence[Finding]) -> list[FindingGroup]:
    groups: dict[object, FindingGroup] = {}
    homes: dict[object, FindingGroup] = {}  # by rule and place, and by rule alone
    for finding in findings:
        group = finding.cause and (homes.get(finding.cause) or homes.get(finding.cause[0]))
        if group:
            group.consequences.append(finding)
        else:
            kind = (finding.rule, finding.severity, finding.why)
            group = groups.setdefault(kind, FindingGroup([]))
            group.alike.append(finding)
        homes.setdefault((finding.rule, finding.where), group)
        homes.setdefault(finding.rule, group)
    return list(groups.values())


def held_back(findings: Sequence[Finding]) -> list[Finding]:
    """Return the routine reminders, if a critical finding needs all attention."""
    if all(each.severity is not Severity.CRITICAL for each in findings):
        return []
    return [x for x in findings if x.rule.startswith(ROUTINE) and not x.severity.is_bad]
