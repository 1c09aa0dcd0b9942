"""Writes `status.warnings`: those among the open problems, and the gaps in the spec.

Each is a text that begins with its name. A person accepts it by that name, in an annotation.
"""

from collections.abc import Iterator, Sequence
from copy import replace
from datetime import UTC, datetime

from etcdpilot.features.operator.conditions import MOST_PROBLEMS, for_reader
from etcdpilot.features.operator.status_writer import ResourceReport
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.code_names import KEYS_DELETED, TWO_SITES_SERVED
from etcdpilot.model.findings import Severity
from etcdpilot.model.reports.known_backups import FORK_ADVICE, Backups
from etcdpilot.model.reports.upkeep_tasks import (
    AcceptedWarning,
    ProblemList,
    Trouble,
    UpkeepRecord,
    is_named,
)
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.resources import ACCEPT, ResourceName
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.upkeep_notes import ACCEPTED
from etcdpilot.workflows.context.cluster import Cluster

AFTER_NAME = " — "
BY_ANNOTATION = f"the annotation {ACCEPT}"
NO_BACKUPS = "spec.backup"
NOT_RECORDING, UNKNOWN_SIGNER, MAY_BE_FORK = "BAK-005", "BAK-009", "BAK-020"


def accepted_names(report: ResourceReport) -> list[str]:
    names = (" ".join(each.split()) for each in report.annotation(ACCEPT).split(","))
    return list(filter(None, names))


def is_accepted(trouble: Trouble, report: ResourceReport) -> bool:
    """Tell whether the annotation names it. A loss needs its whole name: a code that stays in Git
    would also accept the next loss, and let the backup from before it expire."""
    if trouble.code in (TWO_SITES_SERVED, KEYS_DELETED):
        return trouble.key in accepted_names(report)
    return any(is_named(trouble.key, name) for name in accepted_names(report))


def open_problems(report: ResourceReport, state: StateFolder, record: UpkeepRecord) -> ProblemList:
    """Record what the annotation accepts, so that the command line agrees, and return the list."""
    before = state.read(ACCEPTED)
    decisions = [each for each in before if each.reason != BY_ANNOTATION]
    for trouble in (each.trouble for each in ProblemList.of(record, decisions).warnings):
        if is_accepted(trouble, report):
            new = AcceptedWarning.of(trouble, datetime.now(UTC), BY_ANNOTATION)
            decisions.append(next((each for each in before if each.covers(trouble)), new))
    if set(decisions) != set(before):
        state.note(ACCEPTED, tuple(decisions))
    return ProblemList.of(record, decisions)


def write_warnings(
    report: ResourceReport,
    cluster: Cluster,
    problems: ProblemList,
    backups: Backups | None = None,
) -> None:
    """Write them, and an event for each new one."""
    troubles = [each.trouble for each in problems.warnings]
    if report.condition("Recording").get("reason") == "Starting":
        troubles = [each for each in troubles if each.code != NOT_RECORDING]
    if backups and backups.signers:
        troubles = [with_signers(each, backups.signers, report.name) for each in troubles]
    troubles += recovery_gaps(cluster, report.name)
    if backups:
        troubles += left_after_recovery(report, backups)
    troubles += (warning(f"spec.{each.path}", each.what) for each in cluster.warnings)
    accepted = {each.key for each in problems.accepted}
    accepted |= {each.key for each in troubles if is_accepted(each, report)}
    texts = [text_of(each, report) for each in troubles if each.key not in accepted]
    known = set(map(name_of, (*report.first_warnings, *report.status.get("warnings", ()))))
    report.write(
        {
            "warnings": texts[:MOST_PROBLEMS] or None,
            "warningCount": len(texts),
            "acceptedWarnings": sorted(accepted) or None,
        }
    )
    for text in texts[:MOST_PROBLEMS]:
        if name_of(text) not in known:
            report.event("NewWarning", text, is_warning=True)


def text_of(trouble: Trouble, report: ResourceReport) -> str:
    accepting = report.name.annotate(ACCEPT, ",".join((*accepted_names(report), trouble.key)))
    place = trouble.key.removeprefix(f"{trouble.code} ")
    headline = trouble.key + AFTER_NAME + trouble.what.removeprefix(f"{place}: ")
    return for_reader(Remedy(headline, trouble.why, trouble.remedy), report.name, accepting)


def name_of(text: str) -> str:
    return text.partition(AFTER_NAME)[0]


def warning(key: str, what: str, why: str = "", remedy: Advice = "") -> Trouble:
    return Trouble(key, what, why, remedy, severity=Severity.WARNING)


def with_signers(trouble: Trouble, signers: Sequence[str], name: ResourceName) -> Trouble:
    """Give the warning about the first signer the patch that adds it."""
    if trouble.code != UNKNOWN_SIGNER or len(signers) > 1:
        return trouble
    why = "If the namespace is lost, the operator cannot tell these backups from forged ones."
    patch = name.patch({"backup": {"signed-by": signers}})
    remedy = Remedy("Add it, also to your copy of the resource:", patch)
    return replace(trouble, why=why, remedy=remedy)


def recovery_gaps(cluster: Cluster, name: ResourceName) -> Iterator[Trouble]:
    """Report what the spec lacks to bring a deleted namespace back with its CAs."""
    backup = cluster.wanted.backup
    if backup is None:
        yield no_backups(cluster.wanted, name)
        return
    if not backup.recovery_key and cluster.wanted.issues_certificates:
        yield warning(
            "spec.backup.recovery-key",
            "The backups do not contain the CAs.",
            "If the namespace is lost, the cluster gets new CAs, and every client needs a new certificate.",
            "Write a public key of age or SSH there. Keep the private key outside of Kubernetes.",
        )
    elif backup.recovery_key and not backup.keys.wants_signatures:
        yield warning(
            "spec.backup.encrypt-to",
            "The backups are not signed, because they are not encrypted.",
            "If the namespace is lost, the operator takes the CAs only from a signed backup.",
            "Write a public key of age or SSH there.",
        )


def no_backups(wanted: ClusterSpec, name: ResourceName) -> Trouble:
    why = "If the namespace or the volumes are lost, so is the data."
    if wanted.issues_certificates:
        why += f" The keys of the CAs are only in the Secret {name.name}-state."
    remedy = Remedy(
        "Add the section `backup`, with a `store` and a `recovery-key`:",
        name.kubectl("edit"),
        "Or accept this, if the data can be lost:",
        Command("upkeep accept {}", NO_BACKUPS),
    )
    return warning(NO_BACKUPS, "No backups are taken.", why, remedy)


def left_after_recovery(report: ResourceReport, backups: Backups) -> Iterator[Trouble]:
    start = report.resource["spec"].get("start") or {}
    removal = report.name.patch({"start": None})
    if start and report.status.get("startedWithNewCAs"):
        yield warning(
            "spec.start",
            "The cluster was restored with new CAs, because no backup had the old ones.",
            "Clients with old certificates are locked out.",
            Remedy("Give them new certificates. Then remove `start`, and its Secret:", removal),
        )
    elif secret := start.get("secret"):
        yield warning(
            "spec.start",
            f"The Secret {secret} with the private key is no longer needed.",
            remedy=Remedy(
                "Delete it, and remove `start`:",
                report.name.in_namespace("delete", "secret", secret, "--ignore-not-found"),
                removal,
            ),
        )
    if backups.may_be_fork:
        yield warning(
            f"{MAY_BE_FORK} cluster",
            "This cluster was restored without the old one, which may still run.",
            "Its backups do not expire, and after another loss, `latest` is ambiguous.",
            FORK_ADVICE,
        )
