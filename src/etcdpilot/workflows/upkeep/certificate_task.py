"""The task `certificates`: renews what it can, and reports what a person must renew or deliver."""

from collections.abc import Mapping
from contextlib import suppress
from copy import replace
from datetime import datetime
from functools import partial

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import CERTIFICATE_EXPIRY, UNDELIVERED_CERTIFICATE
from etcdpilot.model.errors import Busy, EtcdpilotError, HostFailed, NotInCharge, Outdated
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.next_step import for_people
from etcdpilot.model.reports.certificate_rows import (
    ISSUED,
    CertificateReport,
    CertificateRow,
    is_of_expiry,
)
from etcdpilot.model.reports.upkeep_tasks import Outcome, SkippedCheck, Task, TaskResult, Trouble
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import Action, AutomaticChange
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.planning.checks.clocks import TOLERANCE
from etcdpilot.state.records import SEEN_CERTIFICATES, SeenCertificate
from etcdpilot.workflows.pki import certificate_commands
from etcdpilot.workflows.upkeep.unattended import (
    MaintainedCluster,
    Postponed,
    Proposed,
    change_unattended,
)


async def renew_certificates(cluster: MaintainedCluster) -> TaskResult:
    """Renew what is due, and then check all certificates, also if the renewal has failed."""
    cluster, began = cluster.without_edits(), cluster.clock.now()
    renewed, errors = await renew_where_possible(cluster)
    if not errors:
        return certificates_result(cluster.wanted, await look(cluster), renewed, began)
    with suppress(EtcdpilotError):
        result = certificates_result(cluster.wanted, await look(cluster), renewed, began)
        failures = [Trouble.of_error(Task.CERTIFICATES.value, each) for each in errors]
        troubles = (*failures, *result.troubles)
        return replace(result, outcome=Outcome.FAILED, text=errors[0].what, troubles=troubles)
    raise errors[0]


async def renew_where_possible(
    cluster: MaintainedCluster,
) -> tuple[list[str], list[EtcdpilotError]]:
    """Go on without each host that fails, so that it lets no other certificate expire. Return what
    the last try has done, and all errors."""
    errors: list[EtcdpilotError] = []
    without = frozenset[str]()
    while True:
        try:
            return await renew_own_certificates(cluster, without), errors
        except Busy, NotInCharge, Outdated, Postponed, Proposed:
            if errors:
                return [], errors
            raise  # the task `doctor` watches the dates meanwhile
        except EtcdpilotError as error:
            errors.append(error)
            failed = held_back_by(error, cluster.wanted)
        if failed <= without:
            return [], errors
        without |= failed


def held_back_by(error: EtcdpilotError, wanted: ClusterSpec) -> set[str]:
    """Name the member that has failed, or all hosts of the consumer: the restart that broke one of
    those may break the others too."""
    if not isinstance(error, HostFailed):
        return set()
    if error.host in wanted.names:
        return {error.host}
    programs = {each.name for each in wanted.consumers if each.title == error.host}
    return {each.title for each in wanted.consumers if each.name in programs}


async def renew_own_certificates(cluster: MaintainedCluster, without: frozenset[str]) -> list[str]:
    """Those of members, of etcdpilot, of consumers, and of clients whose files are on this machine.
    Returns what was done."""
    wanted, renewed = cluster.wanted, []
    # With `mode: off`, members use certificates until all of them have changed to http.
    may_have_some = wanted.encrypted or bool(cluster.state.authorities())
    can_renew = wanted.tls.issuer.issues_here or wanted.tls.issuer.renews_on_hosts
    if not (wanted.has_hosts and can_renew and may_have_some):
        return []
    plan = partial(certificate_commands.renew, without=without)
    for _ in range(2):
        outcome, steps = await change_unattended(
            cluster, AutomaticChange(Action.CERTIFICATES), plan
        )
        renewed += steps
        # With an expired certificate, etcdpilot could not see the members the first time.
        if not any(isinstance(each.step, IssueOperatorCertificate) for each in outcome.last.steps):
            break
    return renewed


async def look(cluster: MaintainedCluster) -> CertificateReport:
    """Check all certificates, and note their dates for the time when a host does not answer."""
    async with cluster.opened() as context:
        report = await certificate_commands.report(context)
    if cluster.wanted.has_hosts:
        before = cluster.state.read(SEEN_CERTIFICATES)
        if (seen := first_to_expire(report, before)) != before:
            cluster.state.note(SEEN_CERTIFICATES, seen)
    return report


def first_to_expire(
    report: CertificateReport, before: Mapping[str, SeenCertificate]
) -> dict[str, SeenCertificate]:
    """Choose one leaf for each place. A place that could not be checked keeps the one it had."""
    seen: dict[str, SeenCertificate] = {}
    for row in report.rows:
        facts, earlier = row.facts, seen.get(row.place)
        if facts and not facts.is_ca and (earlier is None or facts.not_after < earlier.not_after):
            seen[row.place] = SeenCertificate(
                row.path, row.purpose, facts.not_before, facts.not_after
            )
    return {place: before[place] for place, _ in report.unseen if place in before} | seen


def certificates_result(
    wanted: ClusterSpec, report: CertificateReport, renewed: list[str], began: datetime
) -> TaskResult:
    """Report each certificate that is about to expire and was not renewed, or not delivered. A CA
    that has months left, and a client that has weeks, are warnings."""
    rows = report.rows
    if wanted.tls.issuer.issues_here or wanted.tls.issuer.renews_on_hosts:
        rows = tuple(x for x in rows if was_due(x, began) and not (renewed and is_new(x, began)))
    findings = replace(report, rows=rows).findings
    ending = [x for x in findings if is_of_expiry(x) and x.severity is not Severity.INFO]
    troubles = (*map(trouble_of, ending), *unreached_consumers(wanted, report))
    outcome = Outcome.FAILED if any(x.severity.is_bad for x in troubles) else Outcome.DONE
    unchecked = tuple(SkippedCheck(place) for place, _ in report.unseen)
    return TaskResult(
        Task.CERTIFICATES, outcome, summary(report, renewed, ending), troubles, unchecked
    )


def summary(report: CertificateReport, renewed: list[str], ending: list[Finding]) -> str:
    parts = list(dict.fromkeys(renewed))
    if not_renewed := [each for each in ending if each.rule != UNDELIVERED_CERTIFICATE]:
        parts.append(f"expired or about to expire, and not renewed: {places(not_renewed)}")
    if len(not_renewed) < len(ending):
        parts.append("renewed files must be copied to clients")
    if not report.rows and not report.unseen:
        parts.append("this cluster has none")
    elif not parts and report.rows:
        parts.append(
            "those that could be checked are valid" if report.unseen else "none is about to expire"
        )
    parts += (f"not checked: {place} ({why.rstrip('.')})" for place, why in report.unseen)
    return "; ".join(parts)


def trouble_of(finding: Finding) -> Trouble:
    """Make an error of a renewal that has not happened on a host, however much time is left."""
    finding = finding.reworded(for_people(finding))
    is_missed = finding.rule == CERTIFICATE_EXPIRY and finding.where != ISSUED
    if is_missed and not finding.severity.is_bad:
        finding = replace(finding, severity=Severity.ERROR)
    return Trouble.of(finding)


def was_due(row: CertificateRow, began: datetime) -> bool:
    """A short-lived certificate can become due during the task. The next run renews it."""
    facts = row.facts
    return facts is None or facts.is_ca or began < facts.not_before or facts.is_running_out(began)


def is_new(row: CertificateRow, began: datetime) -> bool:
    """Whether this run has issued it. With a lifetime of minutes, it is due again at once, because
    its validity begins before it is issued."""
    if row.facts is None or row.facts.is_ca:
        return False
    return began.replace(microsecond=0) - TOLERANCE <= row.facts.not_before <= began


def places(findings: list[Finding]) -> str:
    names = ("clients" if each.where == ISSUED else each.subject for each in findings)
    return "those of " + listed(dict.fromkeys(names))


def unreached_consumers(wanted: ClusterSpec, report: CertificateReport) -> list[Trouble]:
    """Nothing else renews their certificates, and no other task notices that they are away."""
    titles = {each.title for each in wanted.consumers} if wanted.issues_certificates else set()
    return [
        Trouble(
            f"{Task.CERTIFICATES.value} {place}",
            f"The certificate of {place} could not be checked or renewed.",
            why,
            Remedy(
                "Make its host reachable, or remove it from `consumers` in the cluster file. Then run:",
                Command("apply"),
            ),
        )
        for place, why in report.unseen
        if place in titles
    ]
