"""The open problems as people get them: errors, warnings, and warnings that they have accepted."""

from __future__ import annotations

from collections.abc import Sequence
from copy import replace
from datetime import datetime, timedelta

from msgspec import Struct

from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.reports.maintenance import OpenProblem, Trouble, UpkeepRecord

# A little less than a day, so that even a daily timer sends a warning within two days.
LASTING = timedelta(hours=23)


class AcceptedWarning(Struct, frozen=True):
    """A person's decision to live with a warning. It also holds if that ends and returns."""

    key: str
    what: str
    at: AwareTime
    reason: str = ""
    deadline: AwareTime | None = None
    count: int = 1

    @classmethod
    def of(cls, warning: Trouble, now: datetime, reason: str = "") -> AcceptedWarning:
        return cls(warning.key, warning.what, now, reason, warning.deadline, warning.count)

    def covers(self, trouble: Trouble) -> bool:
        """Tell whether it is this warning: no error, no other deadline, no further finding."""
        if self.key == trouble.code:  # accepted with --always
            return not trouble.severity.is_bad
        is_same = (trouble.key, trouble.deadline) == (self.key, self.deadline)
        return is_same and not trouble.severity.is_bad and trouble.count <= self.count


class ProblemList(Struct, frozen=True):
    """What the timer, the operator, the dashboard and the metrics report."""

    errors: tuple[OpenProblem, ...] = ()
    warnings: tuple[OpenProblem, ...] = ()
    accepted: tuple[OpenProblem, ...] = ()
    keys: frozenset[str] = frozenset()  # of all, also of those that only repeat another

    @classmethod
    def of(cls, record: UpkeepRecord, decisions: Sequence[AcceptedWarning] = ()) -> ProblemList:
        errors, warnings, accepted = [], [], []
        for problem in record.distinct_problems:
            if problem.trouble.severity.is_bad:
                errors.append(problem)
            elif any(each.covers(problem.trouble) for each in decisions):
                accepted.append(problem)
            else:
                warnings.append(problem)
        keys = frozenset(each.key for each in record.open_problems)
        return cls(tuple(errors), tuple(warnings), tuple(accepted), keys)

    @property
    def lasting_warnings(self) -> tuple[OpenProblem, ...]:
        """List those that are worth a message."""
        return tuple(filter(is_lasting, self.warnings))

    def demoting_accepted(self, findings: Sequence[Finding]) -> tuple[Finding, ...]:
        """Return the findings, with those that a person has accepted as mere information."""
        keys, judged = {each.key for each in self.accepted}, []
        for each in findings:
            is_accepted = each.severity is Severity.WARNING and Trouble.of(each).key in keys
            judged.append(replace(each, severity=Severity.INFO) if is_accepted else each)
        return tuple(sorted(judged, key=lambda each: each.severity.rank))

    def beyond(self, findings: Sequence[Finding]) -> tuple[OpenProblem, ...]:
        """List the errors and warnings that these findings do not show."""
        shown = {Trouble.of(each).key for each in findings}
        return tuple(each for each in (*self.errors, *self.warnings) if each.key not in shown)


def is_lasting(warning: OpenProblem) -> bool:
    if warning.trouble.is_lasting or warning.trouble.deadline:
        return True
    return warning.last_seen - warning.since >= LASTING


def is_named(key: str, name: str) -> bool:
    """Tell whether `name` is this key or its first words, such as the code of a finding."""
    return f"{key} ".casefold().startswith(f"{name} ".casefold())
