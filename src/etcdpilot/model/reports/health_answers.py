"""The results of health checks, the answers to the five questions of health, and the verdict that
follows from them."""

from collections.abc import Collection, Iterable
from enum import StrEnum

from msgspec import Struct

from etcdpilot.model.advice import Advice
from etcdpilot.model.findings import Finding, HealthQuestion


class Reply(StrEnum):
    YES = "yes"
    NO = "no"
    NOT_CHECKED = "not-checked"


class Overall(StrEnum):
    HEALTHY = "healthy"
    UNHEALTHY = "unhealthy"
    UNPROVEN = "unproven"  # nothing is known to be wrong, but a check has failed


class HealthAnswer(Struct, frozen=True):
    """One answer. `reason` is a clause: the evidence for a yes, or why it was not checked."""

    reply: Reply
    reason: str
    rules: tuple[str, ...] = ()  # of the findings behind a no
    is_in_doubt: bool = False

    @staticmethod
    def yes(evidence: str) -> HealthAnswer:
        return HealthAnswer(Reply.YES, evidence)

    @staticmethod
    def no(reason: str, findings: Iterable[Finding] = ()) -> HealthAnswer:
        return HealthAnswer(Reply.NO, reason, tuple(dict.fromkeys(x.rule for x in findings)))

    @staticmethod
    def not_checked(reason: str) -> HealthAnswer:
        """Answer a question that this kind of look cannot check, such as files without --host."""
        return HealthAnswer(Reply.NOT_CHECKED, reason)

    @staticmethod
    def in_doubt(reason: str) -> HealthAnswer:
        """Answer a question whose probe has failed. The cluster is then not called healthy."""
        return HealthAnswer(Reply.NOT_CHECKED, reason, is_in_doubt=True)


class HealthAnswers(Struct, frozen=True):
    """An answer to each question. `has_errors` also counts findings that belong to none."""

    answers: dict[HealthQuestion, HealthAnswer]
    has_errors: bool

    @property
    def overall(self) -> Overall:
        """Judge the cluster. A no to the last two questions counts only if it is an error."""
        vital = (x for question, x in self.answers.items() if question.is_about_now)
        if self.has_errors or any(each.reply is Reply.NO for each in vital):
            return Overall.UNHEALTHY
        if any(each.is_in_doubt for each in self.answers.values()):
            return Overall.UNPROVEN
        return Overall.HEALTHY


def against(
    question: HealthQuestion, findings: Iterable[Finding], rules: Collection[str] = ()
) -> list[Finding]:
    """Return the findings that deny this question by themselves, and the errors of `rules`."""
    return [
        each
        for each in findings
        if each.denies is question or (each.rule in rules and each.severity.is_bad)
    ]


class ProofOf(StrEnum):
    """Names the health checks whose results other code looks for."""

    SAME_DATA = "same data on all members that answer"
    READ = "a read"
    RENEWAL = "a lease renewal"
    LOG_IN = "log in to the host"


class Proof(Struct, frozen=True):
    """Holds the result of one health check, and why it failed.

    `where` is a member, or empty for the cluster. `checked` is False if the check does not hold
    only because it could not be made.
    """

    what: str
    where: str
    holds: bool
    why: Advice = ""
    checked: bool = True

    @property
    def title(self) -> str:
        """Name the check and its member for a report, such as "a read from etcd-0"."""
        return f"{self.what} from {self.where}" if self.where else self.what


class Health(Struct, frozen=True):
    """Holds the results of all health checks of a cluster."""

    proofs: tuple[Proof, ...]

    @property
    def healthy(self) -> bool:
        """Tell whether at least one check was made, and all have passed."""
        return bool(self.proofs) and all(proof.holds for proof in self.proofs)
