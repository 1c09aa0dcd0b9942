"""Findings: what is wrong, why it matters, and what to do."""

from collections.abc import Iterable
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from enum import Enum

from etcdpilot.model.advice import Advice
from etcdpilot.model.facts import FindingFacts, Fix

NO_FACTS = FindingFacts()


class Severity(Enum):
    """Says how urgent a finding is. The values go from the most to the least severe."""

    CRITICAL = "critical"  # the cluster is down, or one event away from losing quorum or data
    ERROR = "error"  # something that ought to work does not
    WARNING = "warning"  # it works today
    INFO = "info"

    @property
    def rank(self) -> int:
        """Return the place in the order in which findings are shown: 0 is the most severe."""
        return list(Severity).index(self)

    @staticmethod
    def worst(severities: Iterable[Severity]) -> Severity:
        return min(severities, key=lambda each: each.rank)

    @property
    def is_bad(self) -> bool:
        """Tell whether this is an error or critical: something is broken, or is about to stop."""
        return self in (Severity.CRITICAL, Severity.ERROR)


class HealthQuestion(Enum):
    """Names one of the five questions that decide whether a cluster is healthy."""

    SERVICE = "service"
    CLIENTS = "clients"
    DATA = "data"
    RESTART = "restart"
    RESTORE = "restore"

    @property
    def is_about_now(self) -> bool:
        """Tell whether the question is about the present, and not a future restart or restore."""
        return self not in (HealthQuestion.RESTART, HealthQuestion.RESTORE)


@dataclass(frozen=True, slots=True)
class Finding:
    """Describes one problem that a rule has found: where it is, why it matters, and what to do.

    `rule` is its code, such as TLS-003. `where` is usually the name of a member, or "cluster".
    """

    rule: str
    severity: Severity
    where: str
    what: str
    why: str = ""
    remedy: Advice = ""
    stops: bool = False  # the cluster would not work with it, so a plan is refused
    details: tuple[str, ...] = ()  # a list that is too long for the terminal; JSON has it
    isolates: tuple[str, ...] = ()  # members that it keeps from connecting to their peers
    cause: tuple[str, str] | None = None  # the rule and place of the finding that explains it
    container: str = ""  # of the member in `where`
    # The question that it answers with no although the members work. It blocks no backup or repair.
    denies: HealthQuestion | None = None
    consumer: str = field(default="", compare=False)  # the program that it keeps from connecting
    # Decisions read these, and never `remedy`.
    facts: FindingFacts = field(default=NO_FACTS, compare=False)
    deadline: datetime | None = field(default=None, compare=False)  # when it becomes an outage
    # Makes it a problem of its own among those of its rule and place, such as a client's name.
    about: str = field(default="", compare=False)
    # The part of `what` that explains a symptom, for a reader who has just been told the symptom.
    reason: str = field(default="", compare=False)
    lacks_cause: bool = field(default=False, compare=False)  # it says that a member fails, not why
    is_intended: bool = field(default=False, compare=False)  # a command was meant to cause it
    is_recorded: bool = field(default=False, compare=False)  # by the timer, and not seen now
    place_name: str = field(default="", compare=False)  # for people, if `where` is a word of JSON

    @property
    def is_present_fault(self) -> bool:
        """Tell whether it is an error or critical now, and not only for a restart or restore."""
        return self.severity.is_bad and (self.denies is None or self.denies.is_about_now)

    @property
    def subject(self) -> str:
        """Return where the finding is, as a user calls it: the member, its container, or both.

        Both are named if they differ, unless the member has etcd's default name, "default".
        """
        if self.container in ("", self.where) or self.where == "default":
            return self.container or self.place_name or self.where
        return f"{self.container} (member {self.where})"

    @staticmethod
    def warning(
        rule: str, where: str, what: str, why: str = "", remedy: Advice | Fix = ""
    ) -> Finding:
        """Make a finding about something that still works today."""
        return Finding(rule, Severity.WARNING, where, what, why).with_fix(remedy)

    @staticmethod
    def error(
        rule: str, where: str, what: str, why: str = "", remedy: Advice | Fix = ""
    ) -> Finding:
        """Make a finding about something that ought to work, and does not."""
        return Finding(rule, Severity.ERROR, where, what, why).with_fix(remedy)

    @staticmethod
    def critical(
        rule: str, where: str, what: str, why: str = "", remedy: Advice | Fix = ""
    ) -> Finding:
        """Make a finding about an outage, or an imminent loss of quorum or data."""
        return Finding(rule, Severity.CRITICAL, where, what, why).with_fix(remedy)

    def reworded(self, remedy: Advice) -> Finding:
        """Return a copy with other advice for people. The facts that `repair` reads stay."""
        return replace(self, remedy=remedy)

    def with_fix(self, fix: Advice | Fix) -> Finding:
        """Return a copy with the facts and the advice of this fix. Mere advice states no facts."""
        if isinstance(fix, Fix):
            return replace(self, remedy=fix.advice, facts=fix.facts)
        return self.instead(fix)

    def instead(self, remedy: Advice) -> Finding:
        """Return a copy with other advice and without facts, so that `repair` does not act."""
        return replace(self, remedy=remedy, facts=NO_FACTS)

    def because_of(self, cause: Finding, remedy: Advice) -> Finding:
        """Return a copy that names another finding as its cause, and has this remedy instead."""
        return replace(self.instead(remedy), cause=(cause.rule, cause.where))

    def __str__(self) -> str:
        """Return one line with the severity, the code, the place and the problem."""
        return f"{self.severity.value} {self.rule} {self.place_name or self.where}: {self.what}"


def by_severity(findings: Iterable[Finding]) -> list[Finding]:
    """Sort the findings with the worst first. Those of equal severity keep their order."""
    return sorted(findings, key=lambda finding: finding.severity.rank)
