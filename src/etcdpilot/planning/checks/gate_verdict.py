"""Judges a plan by what was read of the copies, once it is settled that they have one history.

`workflows/change/gate.py` does the reading.
"""

from collections.abc import Callable, Mapping, Sequence

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.consent import Consent
from etcdpilot.model.findings import Finding
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.observation import ReturnedMember
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.planning.checks import copy_checks as checks
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.general_checks import preceded_by


class Readings(Struct, frozen=True):
    """Holds what was read for one plan. The last three matter only if a stopped cluster starts."""

    evidence: ClusterEvidence
    differences: tuple[Finding, ...]  # of the members' keys, if a member joins
    returned: tuple[ReturnedMember, ...] = ()  # of a cluster that this one has replaced
    stored: tuple[DataCopy, ...] = ()  # backups and recordings, the best first
    unexamined: Mapping[str, str] = {}  # why each of these stores could not be read


def gate(
    plan: Plan,
    affected: AffectedMembers,
    readings: Readings,
    consent: Consent,
    unread_refusal: Callable[[Sequence[DataCopy]], Refusal],
) -> Plan:
    """Return the plan with protective steps and warnings, or with a refusal."""
    evidence, copies = readings.evidence, readings.evidence.copies

    # 1. A cluster that is down must not start beside its predecessor, or behind its backups.
    if refusal := checks.second_cluster_refusal(affected, readings.returned):
        return plan.refused(refusal)
    plan = with_backups_compared(plan, readings)

    # 2. A new member copies the leader, so the leader must have the right data.
    if affected.filled:
        plan = with_difference_settled(plan, affected, evidence, readings.differences)

    # 3. Data that could not be compared is named if it leaves, and copied if it starts. A probe
    # that has failed proves nothing, so such data leaves only with consent.
    unread_copies = checks.unread_and_set_aside(plan, affected, copies)
    if unread_copies and not (plan.refusals or consent.accepts_loss or consent.keeps):
        return plan.refused(unread_refusal(unread_copies))
    leaving = affected.set_aside
    if not evidence.managed:
        leaving |= affected.removed
    plan = plan.with_warnings(*checks.uncompared(leaving, copies))
    if evidence.managed and len(plan.start.names) < 2:
        return plan  # no leader could overwrite its only member
    return checks.with_copies_kept(plan, affected, copies, consent)


def with_backups_compared(plan: Plan, readings: Readings) -> Plan:
    """Refuse to start a cluster whose disks are older than its own backup or recording.

    Each store that could not be examined adds a warning instead.
    """
    copies = readings.evidence.copies
    newer = checks.newer_than_quorum(readings.stored, copies) if readings.stored else None
    if newer is None:
        gaps = readings.unexamined.items()
        warnings = (f"The members were not compared with {place}. {why}" for place, why in gaps)
        return plan.with_warnings(*warnings)
    if newer.kind is CopyKind.RECORDING:
        restore = Command("restore --at latest")
    else:
        restore = Command("restore {}", newer.name)
    remedy = Remedy(
        "To get these writes back:",
        restore,
        "To start the members without them:",
        Command("repair --accept-data-loss"),
    )
    revisions = ", ".join(f"{each.name} {each.revision}" for each in copies if each.revision)
    what = f"The data of the members is older than {newer.name}, at revision {newer.revision}."
    why = f"Their disks may have been reset to a snapshot. Their revisions: {revisions}."
    refusal = Refusal(what, why, remedy, "REF-043", facts={"topic": Topic.DATA_LOSS.value})
    return plan.refused(refusal)


def with_difference_settled(
    plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence, findings: Sequence[Finding]
) -> Plan:
    """Keep a joining member from copying wrong data, if the members' data differs.

    The plan is refused unless a majority of the staying members agrees. The leader sends its
    database, so one that the others contradict hands over first.
    """
    removed_first = set(map(plain_name, affected.removed_first))
    for difference, finding in zip(differences_in(evidence), findings, strict=True):
        staying = [
            side for side in difference.sides if not removed_first.issuperset(map(plain_name, side))
        ]
        if len(staying) < 2:
            continue
        wrong = [each for each in evidence.copies if each.name in difference.outliers]
        right = [each for each in evidence.copies if each.leader and each not in wrong]
        if not (wrong and right) or any(map(affected.gives_up, right)):
            why = f"{listed(tuple(sorted(affected.filled)))} would copy one of them, which may be the wrong one."
            facts = {"topic": Topic.HISTORY.value}
            refusal = Refusal(finding.what, why, finding.remedy, finding.rule, facts=facts)
            return plan.refused(refusal)
        for outlier in wrong:
            is_leader = as_hex(outlier.leader) == outlier.member_id
            if is_leader:
                plan = preceded_by(plan, [MoveLeader(outlier.name, right[0].name)])
    return plan
