"""Finds what would go wrong at the next start of a working member of a cluster file."""

from collections.abc import Iterator
from copy import replace

from etcdpilot.diagnosing.cluster_state import statuses_of
from etcdpilot.diagnosing.members.option_risks import options_of
from etcdpilot.lint.installed_files import MemberFiles
from etcdpilot.lint.start_rules import service_findings
from etcdpilot.model.code_names import NEXT_START_FAILS
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.facts import EDITED
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.reports.evidence import ClusterEvidence, EditedStart
from etcdpilot.model.sentences import clean


def failing_next_starts(evidence: ClusterEvidence) -> Iterator[Finding]:
    for edited in evidence.edited_starts:
        if faults := list(faults_of(edited, evidence)):
            what = clean(" ".join(("Its next start would fail.", *faults)))
            why = "Its files have changed since it started."
            remedy = EDITED.fix_in_steps("Put back what the cluster file says")
            finding = Finding.error(NEXT_START_FAILS, edited.member, what, why, remedy)
            yield replace(finding, denies=HealthQuestion.RESTART)


def faults_of(edited: EditedStart, evidence: ClusterEvidence) -> Iterator[str]:
    status = statuses_of(evidence).get(edited.member)
    if status is None:
        return
    if edited.missing:
        yield from (f"{path} is missing." for path in edited.missing)
        return
    files = MemberFiles(edited.files)
    for each in service_findings(files.texts, (Version.parse(status.version),)):
        if each.is_fatal:
            yield f"{each.place.document.name}:{each.place.line}: {each.option} {each.what}."
    data = files.in_force.value("data-dir") if files.in_force else None
    in_use = options_of(evidence).get(edited.member, {}).get("data-dir")
    if data and in_use and data.rstrip("/") not in (in_use.rstrip("/"), edited.wanted_data):
        yield f"Its data is in {in_use}, but by its files, `data-dir` is {data}."
