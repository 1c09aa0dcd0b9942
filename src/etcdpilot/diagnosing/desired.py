"""The cluster held against its cluster file, and against what is recorded of it."""

from collections.abc import Iterator
from datetime import datetime, timedelta

from etcdpilot.diagnosing.client_side.access_rules import refused_login
from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    lost_data_finding,
    refusal_finding,
    shared_places,
    standing,
)
from etcdpilot.diagnosing.members.membership_rules import obstacle
from etcdpilot.model.advice import Command, Remedy, mention
from etcdpilot.model.code_names import (
    ALARM_COMES_FIRST,
    CERTIFICATE_EXPIRY,
    LEADER_MUST_HAND_OVER,
    LEARNER_NOT_CAUGHT_UP,
    NEEDED_HOST_UNREACHABLE,
    REMOVAL_WHILE_MEMBER_DOWN,
    START_WITHOUT_OWN_DATA,
    STOPPED_FOR_MAINTENANCE,
    UNFINISHED_OPERATION,
    WOULD_LOSE_QUORUM,
)
from etcdpilot.model.facts import DRIFT, NOT_CREATED, Ailment, AilmentKind, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.evidence import ClusterEvidence, active_alarms
from etcdpilot.model.reports.way_back import way_to_cancel
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.recorded_state import OPEN_WATCHES_CODE, how_to_end
from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.model.steps.certificate_steps import IssueOperatorCertificate
from etcdpilot.model.steps.steps import StartMembers
from etcdpilot.model.units import time_text

# Promises that a plan breaks only because something else is wrong.
FOLLOWING = (
    WOULD_LOSE_QUORUM,
    LEARNER_NOT_CAUGHT_UP,
    START_WITHOUT_OWN_DATA,
    REMOVAL_WHILE_MEMBER_DOWN,
    LEADER_MUST_HAND_OVER,
    NEEDED_HOST_UNREACHABLE,
    ALARM_COMES_FIRST,
    STOPPED_FOR_MAINTENANCE,
)
ROTATION_DAYS = timedelta(days=3)
NOT_CHECKED = "It has begun to start the members, but has not checked their data."
# What and why. The other operations have findings of their own, or leave steps for `apply`.
UNFINISHED = {
    OperationKind.RESTORE: ("The restore is not finished.", NOT_CHECKED),
    OperationKind.RECOVERY: ("The rebuild is not finished.", NOT_CHECKED),
    OperationKind.ROTATION: (
        "The CA rotation is not finished.",
        "The old CA may still be trusted.",
    ),
    OperationKind.RESCUE: ("The replacement of the CAs is not finished.", "Members may be down."),
    OperationKind.PAUSE: (
        "Patroni's automatic failover is still paused.",
        "An interrupted change has paused it.",
    ),
    OperationKind.TAKE_OVER: (
        "This machine has not finished taking the cluster over.",
        "Changes are refused.",
    ),
}


def not_built(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.desired is None or evidence.desired.exists:
        return
    if evidence.has_answer:
        what = "Members answer, but the state directory has no record of their cluster."
        why = "Its creation was interrupted, or it belongs to another state directory."
        remedy = NOT_CREATED.fix("Finish the creation, or find out whose it is")
    elif any(each.kind is OperationKind.FIRST_START for each in evidence.desired.unfinished):
        what, why = "The first start of the cluster is not finished.", ""
        remedy = NOT_CREATED.fix("Remove the cause if members have failed, and finish it")
    elif any(each.handshake or each.signs.client_port.accepts for each in evidence.members):
        what = "Something listens at the addresses of members, but the state directory has no record of their cluster."
        why = "It was built from another machine or directory, or its creation was interrupted."
        remedy = Fix(
            "If it was built elsewhere, import its state:",
            Command("state import FILE"),
            "Otherwise, finish the creation:",
            Command("apply"),
        )
    else:
        what = "The cluster does not exist."
        why = "There is a cluster file, but its cluster was not created yet, or it was destroyed."
        remedy = NOT_CREATED.fix("Create it")
        if stored := evidence.desired.stored_backups:
            remedy = Fix(stored, "For an empty cluster:", Command("apply --empty"))
    yield Finding.error("TOOL-004", CLUSTER, what, why, remedy)


def unfinished_restore(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.desired and (verb := evidence.desired.restoring):
        restores = (each.restore for each in evidence.desired.unfinished if each.restore)
        yield Finding.critical(
            "TOOL-001",
            CLUSTER,
            f"{mention(verb)} is not finished.",
            "It has begun to stop the old cluster, and has not started the new one yet.",
            Ailment(AilmentKind.UNFINISHED, verb=verb).fix_in_steps(
                "Unless it still runs, continue it", *map(way_to_cancel, restores)
            ),
        )


def unfinished_operations(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report what only its own command finishes. A rotation may wait some days for its clients."""
    if evidence.desired is None or evidence.is_changing:
        return
    for operation in evidence.desired.unfinished:
        if operation.kind not in UNFINISHED or (operation.restore and evidence.desired.restoring):
            continue
        what, why = UNFINISHED[operation.kind]
        severity, condition = Severity.WARNING, "To finish it:"
        if rotation := operation.rotation:
            condition = rotation.phase.condition
            began = datetime.fromisoformat(rotation.began) if rotation.began else None
            why = f"It began at {time_text(began)}. {why}" if began else why
            if began and rotation.phase.trusts_both and evidence.now - began < ROTATION_DAYS:
                severity = Severity.INFO
        remedy, about = Remedy(condition, operation.command), operation.kind.value
        yield Finding(UNFINISHED_OPERATION, severity, CLUSTER, what, why, remedy, about=about)


def consumers_left(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the consumers that a restore has stopped, or could not restart."""
    desired = evidence.desired
    if desired is None or desired.is_changing or desired.restoring:
        return
    for what, why, remedy in desired.consumers_left:
        yield Finding(
            UNFINISHED_OPERATION, Severity.WARNING, CLUSTER, what, why, remedy, about=what
        )


def new_cas_without_backup(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a replacement of the CAs that has ended before its backup."""
    desired = evidence.desired
    if desired is not None and desired.lacks_backup_of_new_cas and not desired.is_changing:
        yield Finding(
            UNFINISHED_OPERATION,
            Severity.WARNING,
            CLUSTER,
            "The CAs were replaced, but not every backup store has a backup that names the new ones.",
            "A restore with an older copy of the state could bring the former CAs back.",
            Remedy("Save one:", Command("backup save")),
            about="new-cas",
        )


def watches_without_access(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the members that have not started since a change took access away."""
    desired = evidence.desired
    if desired is None or desired.open_watches is None or desired.is_changing:
        return
    watches = desired.open_watches
    what = "Clients that have lost their access may still receive the keys that they watch."
    why = "etcd checks permissions only when a watch begins."
    if watches.has_revoked:
        what = "Connections with revoked certificates may still be open, and can read and write."
        why = "etcd checks a certificate only when a connection begins."
    yield Finding(
        OPEN_WATCHES_CODE,
        Severity.WARNING,
        CLUSTER,
        what,
        f"{why} Access was taken away at {time_text(watches.since)}. "
        f"Not known to have started since: {listed(watches.members)}.",
        how_to_end(len(desired.plan.start.voters)),
        about=watches.subject,
    )


def unusable_state(evidence: ClusterEvidence) -> Iterator[Finding]:
    if evidence.desired and evidence.desired.state_problem:
        what, why, remedy = evidence.desired.state_problem
        why = f"{why} Changes are refused. This diagnosis may rely on the copy on this machine."
        yield Finding.warning("TOOL-006", CLUSTER, what, why.strip(), remedy)


def lost_data(evidence: ClusterEvidence) -> Iterator[Finding]:
    for name, what in evidence.lost.items():
        yield lost_data_finding(name, what, evidence)


def refused(evidence: ClusterEvidence) -> Iterator[Finding]:
    """What keeps `apply` from doing its work, unless the finding of a member that is down or of an
    alarm tells it."""
    if evidence.desired is None or refused_login(evidence):
        return
    ailing = [each.name for each in evidence.members if not standing(each, evidence).works]
    obstacles = [obstacle(name, evidence) for name in ailing]
    # A member that is yet to join has no finding.
    absent = (
        x.name for x in evidence.members if isinstance(evidence.entries, Known) and not x.entry
    )
    is_explained = bool(set(ailing).difference(absent) or active_alarms(evidence))
    for refusal in evidence.desired.plan.refusals:
        if refusal in obstacles or (refusal.code in FOLLOWING and is_explained):
            continue
        yield refusal_finding(refusal)


def differs(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report that `apply` has work to do.

    Other findings report members that are down, and an expired certificate of ours. So steps that
    only start members do not count, nor does a plan that begins by renewing that certificate.
    """
    if evidence.desired is None or evidence.is_changing or evidence.desired.restoring:
        return
    steps = [each.step for each in evidence.desired.plan.steps]
    steps = [step for step in steps if not isinstance(step, StartMembers)]
    if not steps:
        return
    why = f"{mention('apply')} would begin with this step: {steps[0].title}."
    if interrupted := evidence.desired.interrupted:
        what = f"A change was interrupted at this step: {interrupted}."
        yield Finding.error("TOOL-001", CLUSTER, what, why, DRIFT.fix("Finish it"))
    elif not (isinstance(steps[0], IssueOperatorCertificate) and has_expired(evidence)):
        what = "The cluster differs from its cluster file."
        remedy = Remedy(
            "See all differences: " + Command("plan"),
            "If the file is right, apply it: " + Command("apply"),
        )
        yield Finding.warning("TOOL-002", CLUSTER, what, why, remedy)


def has_expired(evidence: ClusterEvidence) -> bool:
    """Tell whether a certificate was found to have expired."""
    expiries = (each for each in evidence.findings if each.rule == CERTIFICATE_EXPIRY)
    return any(each.severity is Severity.CRITICAL for each in expiries)


def shared_zone(evidence: ClusterEvidence) -> Iterator[Finding]:
    zones = evidence.desired.zones if evidence.desired else ()
    return shared_places(evidence, zones, "zone", "{members} are in one zone ({place}).")


def weak_hardware(evidence: ClusterEvidence) -> Iterator[Finding]:
    for names, shortcoming in evidence.desired.hardware if evidence.desired else ():
        yield Finding.warning(
            "HOST-007",
            names,
            f"{shortcoming[0].upper()}{shortcoming[1:]}.",
            "",
            "Move the member to a better machine, or give this one more resources.",
        )


BEFORE_THE_FIRST_START = (not_built, refused, weak_hardware)
RULES = (
    unusable_state,
    lost_data,
    refused,
    differs,
    unfinished_operations,
    new_cas_without_backup,
    consumers_left,
    watches_without_access,
)
OF_MACHINES = (shared_zone, weak_hardware)
