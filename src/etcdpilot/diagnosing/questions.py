"""Answers the five questions of health, for all platforms.

A yes names what was observed. That no rule has found anything is never enough for it.
"""

from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import (
    counted_members,
    quorum_of,
    standings_of_voters,
)
from etcdpilot.diagnosing.data import digests_in, raised
from etcdpilot.diagnosing.past_data import data_answer
from etcdpilot.diagnosing.reach_answers import clients_answer, restart_answer
from etcdpilot.model.codes.names import (
    CORRUPT_ALARM,
    DATABASE_FULL,
    DIFFERENT_CLUSTERS,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    FAILED_WRITE,
    SPLIT_BRAIN,
)
from etcdpilot.model.etcd.comparison import TOO_LARGE, comparable
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, HealthAnswers, against
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import described
from etcdpilot.model.units import roughly
from etcdpilot.model.unreachable import NoAnswer

OF_DIFFERENT_DATA = (DIFFERENT_CLUSTERS, SPLIT_BRAIN, DIFFERENT_DATA, DIFFERENT_REVISIONS)
OF_ALARMS = (CORRUPT_ALARM, DATABASE_FULL)


def health_answers(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswers:
    has_errors = any(each.severity.is_bad for each in findings)
    if reason := why_nothing_is_known(evidence):
        unknown = dict.fromkeys(HealthQuestion, HealthAnswer.in_doubt(reason))
        return HealthAnswers(unknown, has_errors)
    answers = {
        HealthQuestion.SERVICE: service_answer(evidence, findings),
        HealthQuestion.CLIENTS: clients_answer(evidence, findings),
        HealthQuestion.DATA: data_answer(evidence, findings),
        HealthQuestion.RESTART: restart_answer(evidence, findings),
        HealthQuestion.RESTORE: restore_answer(evidence, findings),
    }
    return HealthAnswers(answers, has_errors)


def why_nothing_is_known(evidence: ClusterEvidence) -> str:
    desired = evidence.desired
    if desired and desired.outdated and desired.outdated.misleads:
        return "this machine is outdated"
    if desired and desired.being_destroyed:
        return "the cluster is being destroyed"
    if desired and not desired.exists:
        return "no cluster is recorded here"
    return ""


def service_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Require a quorum, every voter, the same data on each, and no alarm."""
    if denial := service_denial(evidence, findings):
        return denial
    voters = standings_of_voters(evidence)
    if not any(x.signs.proves_quorum for x in counted_members(evidence) or evidence.members):
        return HealthAnswer.in_doubt("no voter has answered a quorum read")
    if not (voters and quorum_of(evidence).is_listed):
        return HealthAnswer.not_checked("a quorum serves, but its member list was not shown")
    if apart := {name: each for name, each in voters.items() if each.is_out_of_reach}:
        return HealthAnswer.not_checked(f"a quorum serves, but {described(apart)}")
    if any(each.denied or each.signs.refuses_login for each in evidence.members):
        return HealthAnswer.not_checked("a quorum serves, but this user may not see its state")
    if isinstance(evidence.alarms, Unknown):
        return unanswered("all voters serve, but the alarms were not read", evidence.alarms)
    if len(voters) == 1:
        return HealthAnswer.yes("the only voter serves, without an alarm")
    if any(voters.keys() <= group.keys() for group in comparable(digests_in(evidence))):
        return HealthAnswer.yes(f"all {len(voters)} voters serve the same data, without an alarm")
    what = "all voters serve, but their data was not compared"
    for member in evidence.members:
        if member.name in voters and isinstance(member.hash, Unknown):
            return unanswered(what, member.hash)
    return HealthAnswer.in_doubt(f"{what}: their hashes are of different revisions")


def service_denial(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer | None:
    def errors(*rules: str) -> list[Finding]:
        return against(HealthQuestion.SERVICE, findings, rules)

    quorum = quorum_of(evidence)
    if faults := errors(*OF_DIFFERENT_DATA):
        return HealthAnswer.no("the members have different data", faults)
    if alarms := tuple(dict.fromkeys(each.type.value for each in raised(evidence))):
        return HealthAnswer.no(f"etcd has raised {listed(alarms)}", errors(*OF_ALARMS))
    if {evidence.has_process(each.name) for each in evidence.members} == {False}:
        return HealthAnswer.no("no member runs", errors("CLU-003", "CLU-022"))
    if quorum.may_hold_elsewhere:
        return None
    if failed := {x: each for x, each in standings_of_voters(evidence).items() if each.has_failed}:
        lead = "a quorum serves, but" if quorum.holds else "no quorum:"
        own = (x for x in findings if x.where in failed and x.severity.is_bad)
        return HealthAnswer.no(f"{lead} {described(failed)}", (*own, *errors("CLU-003")))
    if faults := errors("CLU-003"):
        return HealthAnswer.no("no quorum", faults)
    if faults := errors(FAILED_WRITE):
        return HealthAnswer.no("a test write has failed", faults)
    return None


def unanswered(what: str, cause: Unknown) -> HealthAnswer:
    """Tell a limit of this look from a probe that has failed."""
    if cause == TOO_LARGE or cause.kind is NoAnswer.PERMISSION_DENIED:
        return HealthAnswer.not_checked(f"{what}: {cause.why}")
    return HealthAnswer.in_doubt(f"{what}: {cause.why}")


def restore_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Require a verified backup that is as recent as the cluster file asks, and is still there."""
    backups = evidence.desired.backups if evidence.desired else None
    if backups is None:
        return HealthAnswer.not_checked("backups are known only with a cluster file and its state")

    def no(reason: str, rule: str) -> HealthAnswer:
        return HealthAnswer.no(reason, (each for each in findings if each.rule == rule))

    newest = backups.newest
    if newest is None or backups.age is None:
        if backups.on_members:
            return HealthAnswer.not_checked("the members' own backups were never collected")
        if backups.wanted_every is None:
            return HealthAnswer.not_checked("etcdpilot has taken no backup, and knows of no other")
        return no("there is no verified backup", "BAK-001")
    if any(newest.where.startswith(each) for each in backups.missing_stores):
        return no("the store of the newest backup is missing", "BAK-019")
    if any(newest.name in where or newest.where == where for where, _ in backups.damage):
        return no("a copy of the newest backup is damaged or missing", "BAK-011")
    age = roughly(backups.age)
    if backups.overdue:
        return no(f"only from a backup that is {age} old", "BAK-001")
    if backups.predates_restore:
        return no("only from a backup that is older than the last restore", "BAK-001")
    if backups.is_newest_present is False:
        return HealthAnswer.not_checked(f"this machine does not have the backup {newest.where}")
    proof = f"the newest verified backup is {age} old, at revision {newest.revision}"
    unread = "" if backups.is_newest_present else "; its store was not read now"
    return HealthAnswer.yes(proof + unread)
