"""Decides whether a cluster that serves has the data that it had."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from copy import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import CLUSTER, quorum_of, statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.code_names import (
    BEHIND_BACKUP,
    DIFFERENT_CLUSTERS,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    EMPTY_CONTAINER,
    KEYS_DELETED,
    NEXT_START_LOSES_DATA,
    OLD_MEMBERS_RETURNED,
    SPLIT_BRAIN,
    STARTED_EMPTY,
)
from etcdpilot.model.facts import FindingFacts
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.health_answers import HealthAnswer, against
from etcdpilot.model.reports.past_data_signs import DataStart, Descent, PastData
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.backup_settings import path_or_url
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.model.spec.backup_settings import BackupMark


# Until a person has chosen one history, nobody can say what the cluster lacks.
OF_HISTORIES = (
    DIFFERENT_CLUSTERS,
    SPLIT_BRAIN,
    OLD_MEMBERS_RETURNED,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
)
ACCEPT = Remedy(
    "To go on without them. This deletes nothing:", Command("repair --accept-data-loss")
)
GO_BACK = "To get them back, and give up what was written since:"


def with_lost_writes(findings: Sequence[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add findings if the cluster lacks writes of its backups, or of older data on its hosts.

    They come after all other findings, because those may name the cause, and cure it.
    """
    past = evidence.past
    errors = {finding.rule for finding in findings if finding.severity.is_bad}
    if past is None or not errors.isdisjoint((*OF_HISTORIES, EMPTY_CONTAINER)):
        return list(findings)
    losses = list(started_empty(evidence)) or list(started_without_mount(past))
    with_mounts = [finding for finding in findings if finding.rule == EMPTY_CONTAINER]
    if losses and with_mounts:
        findings = [finding for finding in findings if finding.rule != EMPTY_CONTAINER]
        losses = [replace(each, severity=Severity.ERROR) for each in with_mounts]  # now proven
    losses += behind_its_backup(past, evidence)
    for cause in findings:
        if cause.severity.is_bad and cause.denies is None and cause.where != CLUSTER:
            later = f"Keep that copy. First follow the finding {cause.rule}."
            losses = [loss.instead(later) for loss in losses]
            break
    no_cure = FindingFacts()  # only a person goes back
    losses = [replace(loss, denies=HealthQuestion.DATA, facts=no_cure) for loss in losses]
    return [*findings, *losses]


def is_restored_since(mark: BackupMark, past: PastData) -> bool:
    """Tell whether a member's data was restored from a snapshot after this backup was taken.

    The cluster ID does not show that, because etcdutl and k3s keep it.
    """
    taken = int(mark.backup.taken_at.timestamp())
    return any(start.restored_at and start.restored_at > taken for start in past.starts)


def behind_its_backup(past: PastData, evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a cluster that lacks writes which one of its backups has, with the way back."""
    missed = [mark for mark in past.backups.missed if not is_restored_since(mark, past)]
    if not missed:
        return
    mark = max(missed, key=lambda each: each.backup.revision)
    backup = mark.backup
    is_own = past.has_file or existed_at_backup(mark, past)
    whose = "its own backup" if is_own else "a backup with its ID and address"
    what = f"The cluster lacks writes of {whose}, taken at {time_text(backup.taken_at)}."
    if mark.missed_at and mark.missed_at < backup.revision:
        what += f" That has revision {backup.revision}, and the cluster was later seen at {mark.missed_at}."
    else:
        what += f" It has reached revision {backup.revision} again, with other writes."
    why = "The disks of its members may have been reset to a snapshot, or emptied."
    name = backup.name if past.has_file and "://" in backup.where else path_or_url(backup.where)
    way_back = Remedy(GO_BACK, Command("restore {}", name))
    if not evidence.managed:
        way_back = Remedy("To get them back, restore that backup on all members.")
    remedy = Remedy(diff_advice(name), way_back, ACCEPT)
    if is_own:
        yield Finding.error(BEHIND_BACKUP, CLUSTER, what, why, remedy)
    else:
        why += " Or this is a new cluster: the same options give the same ID."
        yield Finding.warning(BEHIND_BACKUP, CLUSTER, what, why, remedy)


def existed_at_backup(mark: BackupMark, past: PastData) -> bool:
    """Tell whether the present data existed when the backup was taken."""
    for start in past.starts:
        began = start.origin.began if start.origin else start.restored_at
        if began and began < mark.backup.taken_at.timestamp():
            return True
    return False


def diff_advice(name: str) -> Remedy:
    """Advise the command that shows which keys of this backup or copy the cluster lacks."""
    return Remedy("To see which keys are missing:", Command("backup diff {} --summary", name))


def abandoned_copies(evidence: ClusterEvidence) -> list[tuple[DataStart, DataCopy]]:
    """Return the copies beside which the cluster has started empty, or from an earlier copy.

    A member's WAL shows that it was among the founders of an empty cluster, and when. Nothing from
    before that moment is in the cluster, however much was written since. A restore and a rejoin
    leave another WAL. etcd deletes the first WAL file in time, so a noted copy needs no new proof.
    """
    past = evidence.past
    if past is None or any(start.is_accepted for start in past.starts):
        return []
    is_restored = any(start.restored_at for start in past.starts)
    older, noted, left_behind = [], [], []
    for start in past.starts:
        if is_restored and not start.restored_at:
            continue
        for nearby in start.copies:
            if is_left_behind(nearby, start, past, evidence):
                left_behind.append((start, nearby))
            if is_restored:  # a restore gives up what was before it
                continue
            if is_older(nearby, start, evidence) and not is_given_up(nearby, start, past):
                older.append((start, nearby))
            if start.origin is None and start.key_of(nearby) in past.noted:
                noted.append((start, nearby))
    holders = len({start.member for start, _ in older})
    of_cluster = [
        (start, nearby)
        for start, nearby in older
        if was_of_cluster(nearby, start, holders, evidence)
    ]
    return [*of_cluster, *noted, *left_behind]


def is_left_behind(
    nearby: DataCopy, start: DataStart, past: PastData, evidence: ClusterEvidence
) -> bool:
    """Tell whether the cluster runs on an earlier copy of this data, as after a failed move."""
    descent = start.descents.get(nearby.name)
    if descent is Descent.FORKED or (descent and start.key_of(nearby) in past.noted):
        return True
    return descent is Descent.AHEAD and (nearby.revision or 0) > present_revision(evidence)


def is_older(nearby: DataCopy, start: DataStart, evidence: ClusterEvidence) -> bool:
    """Tell whether a nearby copy has writes from before the member's empty start.

    A damaged copy may have some.
    """
    revision = nearby.revision
    if start.origin is None or revision == 1:
        return False
    if nearby.storage.origin is not None:
        return nearby.storage.origin.began < start.origin.began
    is_ahead = (revision or 0) > present_revision(evidence)
    return nearby.storage.written + (0 if is_ahead else 1) <= start.origin.began  # in whole seconds


def is_given_up(nearby: DataCopy, start: DataStart, past: PastData) -> bool:
    """Tell whether somebody asked for a new cluster in place of this copy, as after `destroy`."""
    assert start.origin is not None
    if nearby.cluster_id not in ("", as_hex(start.origin.cluster_id)):
        return nearby.storage.has_our_name or past.built_at is not None
    return past.built_at is not None and nearby.storage.written <= past.built_at


def was_of_cluster(
    nearby: DataCopy, start: DataStart, holders: int, evidence: ClusterEvidence
) -> bool:
    """Tell whether a nearby copy is of the whole cluster, and not of one member that ran alone.

    It is if its member list has a majority of the present founders, or as many `holders` have one.
    """
    assert start.origin is not None
    founders = start.origin.founders
    former = {member.id: member.name for member in nearby.members}
    names = {entry.id: entry.name for entry in evidence.member_entries}
    shared = sum(each in former or names.get(each) in former.values() for each in founders)
    return max(shared, holders) >= majority(len(founders))


def present_revision(evidence: ClusterEvidence) -> int:
    """Return the highest revision that any member reports, or 0 if none answers."""
    return max((each.revision for each in statuses_of(evidence).values()), default=0)


def started_empty(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a cluster that started empty or from an earlier copy, beside data that it lacks."""
    pairs = sorted(abandoned_copies(evidence), key=lambda each: each[1].name)
    if not pairs:
        return
    start, copy = max(pairs, key=lambda each: each[1].revision or 0)
    origin, descent = start.origin, start.descents.get(copy.name)
    when = ""
    if origin:
        when = f" at {time_text(datetime.fromtimestamp(origin.began, UTC))}"
    has = (
        f"has revision {copy.revision}"
        if copy.revision
        else f"was not read: {copy.storage.problem}"
    )
    what = f"The cluster started empty{when}, beside older data. {copy.name} {has}."
    why = f"Clients get only what was written since. It is now at revision {present_revision(evidence)}."
    if descent:
        what = f"The cluster has started from an earlier copy of its data. {copy.name} {has}."
        why = f"Clients do not get the later writes. It is now at revision {present_revision(evidence)}."
    if descent is Descent.FORKED:
        what = f"The cluster lacks writes of another copy of its data. {copy.name} {has}."
        why = "It has other writes at that revision. It has started from an earlier copy, or a trial has run on that one."
    remedy = Remedy(way_back_to(copy, start, evidence), ACCEPT)
    names = tuple(each.name for _, each in pairs)
    yield Finding(STARTED_EMPTY, Severity.ERROR, CLUSTER, what, why, remedy, details=names)


def started_without_mount(past: PastData) -> Iterator[Finding]:
    """Report a cluster that is empty because a reboot has ended the mount with its data."""
    starts = sorted((x for x in past.starts if x.lost_mount), key=lambda each: each.member)
    if not starts:
        return
    when = time_text(datetime.fromtimestamp(starts[0].began, UTC))
    places = listed(f"{start.lost_mount} of {start.member}" for start in starts)
    what = f"The cluster started empty at {when}. Its earlier data was on the mount {places}."
    why = "No fstab had that mount, so a reboot ends it. Clients get only what was written since."
    remedy = Remedy(
        "To get the earlier keys back, first save what was written since:",
        Command("backup save since.db"),
        "Mount each disk elsewhere, and check that it still has the data: a mount hides the present data.",
        instruct(
            "Only then stop all members, mount it in its old place, add it to /etc/fstab, and start them.",
            Act.STOP_ALL,
            Act.START,
        ),
        ACCEPT,
    )
    yield Finding.error(STARTED_EMPTY, CLUSTER, what, why, remedy)


def way_back_to(nearby: DataCopy, start: DataStart, evidence: ClusterEvidence) -> Remedy:
    """Advise how to get back the keys of an abandoned copy.

    No rebuild is advised while the old cluster may still serve on other hosts.
    """
    name = nearby.name
    if evidence.managed:
        return Remedy(diff_advice(name), GO_BACK, Command("restore {}", name))
    if nearby.kept.path in start.elsewhere:
        return Remedy(
            "`data-dir`, a mount, or the name of a volume or project, may have changed. If that was a mistake, "
            "change it back. First save what was written since:",
            Command("backup save since.db"),
        )
    entries = evidence.member_entries
    ids, names = {entry.id for entry in entries}, {entry.name for entry in entries}
    named = (member for member in nearby.members if member.name)
    others = tuple(sorted(x.name for x in named if x.id not in ids and x.name not in names))
    if others and len(nearby.members) > 1:
        return Remedy(
            f"That data is of a cluster with {listed(others)}, which may still serve its keys. "
            "Change nothing yet. Name all hosts:",
            Command("doctor --host HOST…"),
            diff_advice(name),
        )
    return Remedy(
        diff_advice(name),
        "If `data-dir` or a mount was changed by mistake, change it back.",
        "If you need those keys, and can give up what was written since:",
        Command("repair --rebuild --backup {}", name),
    )


def data_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    """Answer whether the cluster still has the data it had, by its backups and older copies."""
    faults = against(HealthQuestion.DATA, findings, (EMPTY_CONTAINER,))
    if errors := [fault for fault in faults if fault.severity.is_bad]:
        if errors[0].rule == BEHIND_BACKUP:
            return HealthAnswer.no("it lacks writes that its own backup has", errors)
        return HealthAnswer.no("it lacks the writes of older data on its hosts", errors)
    if deletions := [fault for fault in faults if fault.rule == KEYS_DELETED]:
        return HealthAnswer.no("nearly all keys were deleted", deletions)
    if faults:
        return HealthAnswer.in_doubt("it lacks the writes of a backup that may be its own")
    if any(finding.rule in OF_HISTORIES and finding.severity.is_bad for finding in findings):
        return HealthAnswer.not_checked("there is more than one history")
    is_accepted = evidence.past and any(start.is_accepted for start in evidence.past.starts)
    if not is_accepted and any(finding.rule == EMPTY_CONTAINER for finding in findings):
        return HealthAnswer.in_doubt("it has no keys, and data on its host may be its own")
    if not quorum_of(evidence).holds:
        if any(member.signs.proves_quorum for member in evidence.members):
            return HealthAnswer.not_checked("too few members have shown their state")
        return HealthAnswer.not_checked("no quorum has answered")
    for member in evidence.installed:
        if member.seen.next_start and member.seen.next_start.other_data:
            return answer_for_other_data(member, evidence, findings)
    if evidence.past is None:
        return HealthAnswer.not_checked("neither its backups nor its hosts were read")
    return answer_without_loss(evidence.past, evidence)


def answer_for_other_data(
    member: InstalledMember, evidence: ClusterEvidence, findings: Sequence[Finding]
) -> HealthAnswer:
    """Answer the question of data for a member that does not use the directory which was searched.

    It is no for a lone static pod outside its volumes: that has started empty, and only other
    voters could have given it the keys. Otherwise it is "not checked".
    """
    outside = [x for x in findings if (x.rule, x.where) == (NEXT_START_LOSES_DATA, member.name)]
    is_alone = quorum_of(evidence).voters == 1
    if outside and member.is_static_pod and is_alone and member.seen.data_folders:
        return HealthAnswer.no("it has started empty beside older data", outside)
    return HealthAnswer.not_checked(f"{member.name} does not use {member.data} of its host")


def answer_without_loss(past: PastData, evidence: ClusterEvidence) -> HealthAnswer:
    """Answer the question of data if no loss was found: yes only with a proof."""
    if past.backups.has_failed:
        return HealthAnswer.in_doubt("no member answered the comparison with its backup")
    if failed := next((start for start in past.starts if start.problem), None):
        return HealthAnswer.in_doubt(f"the search beside {failed.member} failed: {failed.problem}")
    if unseen := [member.name for member in evidence.installed if member.seen.has_failed]:
        return HealthAnswer.in_doubt(f"the search on the host of {min(unseen)} has failed")
    if unowned := [start.of_unknown_owner for start in past.starts if start.of_unknown_owner]:
        return HealthAnswer.not_checked(f"no etcd uses {min(unowned)}, which may be its data")
    proofs = []
    if reached := [mark.backup.revision for mark in past.backups.marks if mark.missed_at is None]:
        if past.backups.is_by_revision:
            reason = f"it has reached the revision of its backup, {max(reached)}, but no key could be compared"
            return HealthAnswer.not_checked(reason)
        proofs.append(f"it is not behind its backup of revision {max(reached)}")
    starts = [start for start in past.starts if not start.is_closed]
    unknown = copies_of_unknown_age(starts)
    is_ahead = any((each.revision or 0) > present_revision(evidence) for each in unknown)
    if past.backups.is_accepted or any(start.is_accepted for start in starts):
        proofs.append("apart from a loss that was accepted")
    elif any(start.restored_at for start in starts):
        proofs.append("it continues the snapshot from which it was restored")
    elif is_ahead or (unknown and not proofs):
        name = min(each.name for each in unknown)
        return HealthAnswer.not_checked(f"the WAL no longer shows whether it continues {name}")
    elif starts and not unknown:
        names = listed(sorted(start.member for start in starts))
        proofs.append(f"{names} did not start empty beside older data")
    if proofs:
        return HealthAnswer.yes("; ".join(proofs))
    return HealthAnswer.not_checked(
        "no backup of it is known, and its data directories were not read"
    )


def copies_of_unknown_age(starts: Sequence[DataStart]) -> list[DataCopy]:
    """Return the copies beside members whose WAL no longer shows how their data began."""
    return [copy for start in starts if start.origin is None for copy in start.copies]
