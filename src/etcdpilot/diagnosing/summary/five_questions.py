"""Answers the five questions of health, for all platforms.

A yes names what was observed. That no rule has found anything is never enough for it.
"""

from collections.abc import Sequence

from etcdpilot.diagnosing.cluster_state import (
    counted_members,
    quorum_of,
    standings_of_voters,
)
from etcdpilot.diagnosing.database.member_snapshot_rules import age_of, is_overdue
from etcdpilot.diagnosing.database.past_data_rules import data_answer
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.summary.reach_answers import clients_answer, restart_answer
from etcdpilot.model.code_names import (
    BACKUP_STORE_MISSING,
    CORRUPT_ALARM,
    DAMAGED_BACKUP,
    DATABASE_FULL,
    DIFFERENT_CLUSTERS,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    FAILED_WRITE,
    HOST_BACKUP_FAILED,
    KEYS_DELETED,
    NO_MEMBER_ANSWERS,
    NO_QUORUM,
    NO_RECENT_BACKUP,
    NO_USABLE_SNAPSHOT,
    PEER_CALLS_FAIL,
    SNAPSHOT_SKIPPED,
    SPLIT_BRAIN,
)
from etcdpilot.model.etcd.comparison import TOO_LARGE, comparable
from etcdpilot.model.findings import Finding, HealthQuestion
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, HealthAnswers, Reply, against
from etcdpilot.model.reports.histories import digests_in
from etcdpilot.model.reports.known_backups import HashCheck, HashResult
from etcdpilot.model.reports.member_snapshots import Checksum, MemberSnapshot, SnapshotOrigin
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.member_state import described
from etcdpilot.model.units import roughly, size
from etcdpilot.model.unreachable import NoAnswer

OF_DIFFERENT_DATA = (DIFFERENT_CLUSTERS, SPLIT_BRAIN, DIFFERENT_DATA, DIFFERENT_REVISIONS)
OF_ALARMS = (CORRUPT_ALARM, DATABASE_FULL)


def health_answers(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswers:
    """Answer the five questions: service, clients' access, data, a restart, and a restore.

    All five are in doubt if this machine is misled by outdated copies, or the cluster is being
    destroyed or is not built.
    """
    has_errors = any(finding.severity.is_bad for finding in findings)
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
    """Return why no question of health can be answered, or an empty string if they can be."""
    desired = evidence.desired
    if evidence.outdated and evidence.outdated.misleads:
        return "this machine is outdated"
    if desired and desired.being_destroyed:
        return "the cluster is being destroyed"
    if desired and not desired.exists:
        return "no cluster is recorded here"
    return ""


def service_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer whether the cluster serves. A yes needs all voters, the same data, and no alarm."""
    if denial := service_denial(evidence, findings):
        return denial
    voters = standings_of_voters(evidence)
    members = counted_members(evidence) or evidence.members
    if not any(member.signs.proves_quorum for member in members):
        return HealthAnswer.in_doubt("no voter has answered a quorum read")
    if not (voters and quorum_of(evidence).is_listed):
        return HealthAnswer.not_checked("a quorum serves, but its member list was not shown")
    unreached = {name: standing for name, standing in voters.items() if standing.is_out_of_reach}
    if unreached:
        return HealthAnswer.not_checked(f"a quorum serves, but {described(unreached)}")
    if any(member.denied or member.signs.refuses_login for member in evidence.members):
        return HealthAnswer.not_checked("a quorum serves, but this user may not see its state")
    if isinstance(evidence.alarms, Unknown):
        return unanswered("all voters serve, but the alarms were not read", evidence.alarms)
    if failed := tuple(x.where for x in evidence.leader_calls if x.checked and not x.holds):
        return HealthAnswer.in_doubt(f"all voters read, but leases fail at {listed(failed)}")
    if len(voters) == 1:
        return HealthAnswer.yes("the only voter serves, without an alarm")
    if not is_data_uncompared(evidence):
        return HealthAnswer.yes(f"all {len(voters)} voters serve the same data, without an alarm")
    what = "all voters serve, but their data was not compared"
    for member in evidence.members:
        if member.name in voters and isinstance(member.hash, Unknown):
            return unanswered(what, member.hash)
    return HealthAnswer.in_doubt(f"{what}: their hashes are of different revisions")


def is_data_uncompared(evidence: ClusterEvidence) -> bool:
    """Tell whether there are several voters, and their data was not compared at one revision."""
    voters = standings_of_voters(evidence).keys()
    groups = comparable(digests_in(evidence))
    return len(voters) > 1 and not any(voters <= group.keys() for group in groups)


def service_denial(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer | None:
    """Return a no with its reason if the evidence proves that the cluster does not serve fully.

    The reasons are different data, an alarm, a failed voter, no quorum, a failed test write, or a
    member that cannot call a peer. Without such proof, return None.
    """

    def errors(*rules: str) -> list[Finding]:
        """Return the errors of these rules."""
        return [each for each in findings if each.rule in rules and each.severity.is_bad]

    quorum = quorum_of(evidence)
    if faults := errors(*OF_DIFFERENT_DATA):
        return HealthAnswer.no("the members have different data", faults)
    alarms = [each.value for each in evidence.alarm_types]
    if alarms:
        return HealthAnswer.no(f"etcd has raised {listed(alarms)}", errors(*OF_ALARMS))
    if all_have_failed(evidence):
        return HealthAnswer.no("no member runs", errors(NO_QUORUM, NO_MEMBER_ANSWERS))
    if quorum.may_hold_elsewhere:
        return None
    voters = standings_of_voters(evidence)
    failed = {name: standing for name, standing in voters.items() if standing.has_failed}
    if failed:
        reason = f"no quorum: {described(failed)}"
        if quorum.holds:
            reason = f"not fully, because {described(failed)}; a quorum still serves"
        own = (each for each in findings if each.where in failed and each.severity.is_bad)
        return HealthAnswer.no(reason, (*own, *errors(NO_QUORUM)))
    if faults := errors(NO_QUORUM):
        return HealthAnswer.no("no quorum", faults)
    if faults := errors(FAILED_WRITE):
        return HealthAnswer.no("a test write has failed", faults)
    if faults := errors(PEER_CALLS_FAIL):
        names = listed(dict.fromkeys(each.where for each in faults))
        return HealthAnswer.no(f"not fully, because connections to peers fail at {names}", faults)
    return None


def all_have_failed(evidence: ClusterEvidence) -> bool:
    """Tell whether the host of each member shows that its etcd does not run, or crash-loops."""
    if {evidence.has_process(member.name) for member in evidence.members} == {False}:
        return True
    if evidence.has_answer or not evidence.starts:
        return False
    examined = failed_members(evidence)
    known = (max(len(each.first_peers), len(each.data.stored)) for each in examined)
    are_all_seen = len(examined) >= max(len(evidence.members), *known)
    return are_all_seen and all(x.examination.runs is False or x.log.crash for x in examined)


def unanswered(what: str, cause: Unknown) -> HealthAnswer:
    """Answer "not checked" if a size limit or a permission is the cause, and else "in doubt"."""
    if cause == TOO_LARGE or cause.kind is NoAnswer.PERMISSION_DENIED:
        return HealthAnswer.not_checked(f"{what}: {cause.why}")
    return HealthAnswer.in_doubt(f"{what}: {cause.why}")


def restore_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer whether the cluster could be restored from a backup.

    A yes needs a verified backup that is as recent as the cluster file asks, and whose stored
    file has the SHA-256 of its manifest.
    """
    if failed_drills := against(HealthQuestion.RESTORE, findings):
        return HealthAnswer.no("the last test of its backups has failed", failed_drills)
    if deletions := [finding for finding in findings if finding.rule == KEYS_DELETED]:
        return HealthAnswer.no("the deleted keys only from an older backup", deletions)
    by_store = backups_answer(evidence, findings)
    if by_store.reply is Reply.YES:
        return by_store
    return snapshots_answer(evidence, findings) or by_store


def snapshots_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer | None:
    """Answer by the members' own snapshots. Return None if a store has more, or they take none."""
    found, backups = evidence.snapshots, evidence.backups
    if found is None:
        return None
    stored = backups.newest if backups and not backups.predates_restore else None
    best = found.best
    if stored is not None and stored.revision > ((best.revision or 0) if best else 0):
        return None
    rules = (NO_RECENT_BACKUP, HOST_BACKUP_FAILED, SNAPSHOT_SKIPPED, NO_USABLE_SNAPSHOT)
    causes = [finding for finding in findings if finding.rule in rules]
    if best is not None:
        return answer_by_snapshot(best, evidence, causes)
    if not any(each.every for each in found.folders) or (backups and backups.newest):
        return None
    if found.unread or any(found.origin(each) is SnapshotOrigin.UNKNOWN for each in found.by_time):
        return HealthAnswer.not_checked("not all of the members' snapshots could be read")
    if any(each.is_damaged for each in found.by_time):
        return HealthAnswer.not_checked("the members' newest snapshots are damaged")
    if backups is None:
        return HealthAnswer.not_checked("the members have no snapshot with its keys yet")
    return HealthAnswer.no("no backup or snapshot has its keys yet", causes)


def answer_by_snapshot(
    best: MemberSnapshot, evidence: ClusterEvidence, causes: Sequence[Finding]
) -> HealthAnswer:
    """Answer by the newest snapshot of the present cluster that is not known to be damaged."""
    age = roughly(age_of(best, evidence))
    if is_overdue(best, evidence):
        if evidence.desired is None:
            return HealthAnswer.not_checked(f"the members' newest snapshot is {age} old")
        return HealthAnswer.no(f"only from a snapshot that is {age} old", causes)
    facts = f"the members' snapshot {best.name} is {age} old, at revision {best.revision}"
    if best.checksum is Checksum.MATCHES:
        return HealthAnswer.yes(f"{facts}; its SHA-256 matches")
    return HealthAnswer.not_checked(f"{facts}, but it was not hashed: it has {size(best.size)}")


def backups_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer the question of a restore by what is known of the newest backup."""
    backups = evidence.backups
    if backups is None:
        return HealthAnswer.not_checked("backups are known only with a cluster file and its state")

    def no(reason: str, rule: str) -> HealthAnswer:
        """Answer no for this reason, and point to the findings of that rule."""
        return HealthAnswer.no(reason, (finding for finding in findings if finding.rule == rule))

    newest = backups.newest
    if newest is None or backups.age is None:
        if backups.on_members:
            return HealthAnswer.not_checked("the members' own snapshots were not read")
        if backups.damage and backups.wanted_every is None:
            return no("a backup is damaged, and no sound one is known here", DAMAGED_BACKUP)
        if backups.wanted_every is None:
            return HealthAnswer.not_checked("etcdpilot has taken no backup, and knows of no other")
        return no("no verified backup is known here", NO_RECENT_BACKUP)
    if any(newest.where.startswith(each) for each in backups.missing_stores):
        return no("the store of the newest backup is missing", BACKUP_STORE_MISSING)
    if any(newest.name in where or newest.where == where for where, _ in backups.damage):
        return no("a copy of the newest backup is damaged or missing", DAMAGED_BACKUP)
    age = roughly(backups.age)
    if backups.overdue:
        return no(f"only from a backup that is {age} old", NO_RECENT_BACKUP)
    if backups.predates_restore and backups.wanted_every is not None:
        return no("only from a backup that is older than the last restore", NO_RECENT_BACKUP)
    outdated = ", from before the last restore" if backups.predates_restore else ""
    facts = f"the newest verified backup is {age} old, at revision {newest.revision}{outdated}"
    if backups.newest_hash is None and not quorum_of(evidence).holds:
        # A mount can hang, so no store is read during an outage, when a wrong yes costs most.
        return HealthAnswer.not_checked(f"no backup store is read without quorum; {facts}")
    check = backups.newest_hash or HashCheck(HashResult.UNREAD, "no backup store was read")
    damage = [finding for finding in findings if finding.rule == DAMAGED_BACKUP]
    return answer_by_hash(check, newest.where, facts, damage)


def answer_by_hash(
    check: HashCheck, where: str, facts: str, damage: Sequence[Finding]
) -> HealthAnswer:
    """Answer by the stored file of the newest backup, which is recent enough."""
    match check.result:
        case HashResult.MATCHES:
            return HealthAnswer.yes(f"{facts}; its SHA-256 matches")
        case HashResult.UNCHANGED:
            return HealthAnswer.yes(f"{facts}; it is unchanged since its SHA-256 matched")
        case HashResult.DIFFERS:
            return HealthAnswer.no("the newest backup is damaged", damage)
        case HashResult.MISSING if where.startswith(("/", "file:")):
            return HealthAnswer.not_checked(f"this machine does not have the backup {where}")
        case HashResult.MISSING:
            return HealthAnswer.no("the newest backup or its manifest is missing in its store")
        case HashResult.UNREAD:
            return HealthAnswer.not_checked(f"{facts}, but it was not hashed: {check.why}")
