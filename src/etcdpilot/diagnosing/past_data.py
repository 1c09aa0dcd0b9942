"""Decides whether a cluster that serves has the data that it had."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.cluster_state import CLUSTER, quorum_of, statuses_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Act, Command, Remedy, instruct
from etcdpilot.model.codes.names import (
    BEHIND_BACKUP,
    DIFFERENT_CLUSTERS,
    DIFFERENT_DATA,
    DIFFERENT_REVISIONS,
    EMPTY_CONTAINER,
    NEXT_START_LOSES_DATA,
    OLD_MEMBERS_RETURNED,
    SPLIT_BRAIN,
    STARTED_EMPTY,
)
from etcdpilot.model.facts import FindingFacts
from etcdpilot.model.findings import Finding, HealthQuestion, Severity
from etcdpilot.model.reports.health_answers import HealthAnswer, against
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import majority
from etcdpilot.model.units import time_text

if TYPE_CHECKING:
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.reports.past_data import DataStart, NearbyCopy, PastData
    from etcdpilot.model.spec.backups import BackupMark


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


def with_lost_writes(found: Sequence[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Add the losses after all other findings: those may name the cause, and cure it."""
    past, errors = evidence.past, {each.rule for each in found if each.severity.is_bad}
    if past is None or not errors.isdisjoint((*OF_HISTORIES, EMPTY_CONTAINER)):
        return list(found)
    losses = list(started_empty(evidence)) or list(started_without_mount(past))
    if losses and (with_mounts := [each for each in found if each.rule == EMPTY_CONTAINER]):
        found = [each for each in found if each.rule != EMPTY_CONTAINER]
        losses = [replace(each, severity=Severity.ERROR) for each in with_mounts]  # now proven
    losses += behind_its_backup(past, evidence)
    causes = (x for x in found if x.severity.is_bad and x.denies is None and x.where != CLUSTER)
    if first := next(causes, None):
        later = f"Keep that copy. First follow the finding {first.rule}."
        losses = [each.instead(later) for each in losses]
    no_cure = FindingFacts()  # only a person goes back
    return [*found, *(replace(x, denies=HealthQuestion.DATA, facts=no_cure) for x in losses)]


def is_restored_since(mark: BackupMark, past: PastData) -> bool:
    """Tell whether somebody has chosen a snapshot since. etcdutl and k3s keep the cluster ID."""
    taken = int(mark.backup.taken_at.timestamp())
    return any(each.restored_at and each.restored_at > taken for each in past.starts)


def behind_its_backup(past: PastData, evidence: ClusterEvidence) -> Iterator[Finding]:
    missed = [each for each in past.backups.missed if not is_restored_since(each, past)]
    if not missed:
        return
    mark = max(missed, key=lambda each: each.backup.revision)
    backup = mark.backup
    is_own = past.has_file or is_as_old_as(mark, past)
    whose = "its own backup" if is_own else "a backup with its ID and address"
    what = f"The cluster lacks writes of {whose}, taken at {time_text(backup.taken_at)}."
    if mark.missed_at and mark.missed_at < backup.revision:
        what += f" That has revision {backup.revision}, and the cluster was later seen at {mark.missed_at}."
    else:
        what += f" It has reached revision {backup.revision} again, with other writes."
    why = "The disks of its members may have been reset to a snapshot, or emptied."
    name = backup.name if past.has_file and "://" in backup.where else backup.where
    name = name.removeprefix("file://")
    way_back = Remedy(GO_BACK, Command("restore {}", name))
    if not evidence.managed:
        way_back = Remedy("To get them back, restore that backup on all members.")
    remedy = Remedy(comparing(name), way_back, ACCEPT)
    if is_own:
        yield Finding.error(BEHIND_BACKUP, CLUSTER, what, why, remedy)
    else:
        why += " Or this is a new cluster: the same options give the same ID."
        yield Finding.warning(BEHIND_BACKUP, CLUSTER, what, why, remedy)


def is_as_old_as(mark: BackupMark, past: PastData) -> bool:
    """Tell whether the present data existed when the backup was taken."""
    times = (each.origin.began if each.origin else each.restored_at for each in past.starts)
    return any(each and each < mark.backup.taken_at.timestamp() for each in times)


def comparing(name: str) -> Remedy:
    return Remedy("To see which keys are missing:", Command("backup diff {} --summary", name))


def abandoned_copies(evidence: ClusterEvidence) -> list[tuple[DataStart, NearbyCopy]]:
    """Return the copies beside which the cluster has started empty, or from an earlier copy.

    A member's WAL shows that it was among the founders of an empty cluster, and when. Nothing from
    before that moment is in the cluster, however much was written since. A restore and a rejoin
    leave another WAL. etcd deletes the first WAL file in time, so a noted copy needs no new proof.
    """
    past = evidence.past
    if past is None or any(each.is_accepted for each in past.starts):
        return []
    pairs = [(start, each) for start in past.starts for each in start.copies]
    if any(each.restored_at for each in past.starts):
        return [(x, y) for x, y in pairs if x.restored_at and is_left_behind(y, x, past, evidence)]
    older = [(x, y) for x, y in pairs if is_older(y, x, evidence) and not is_given_up(y, x, past)]
    holders = len({start.member for start, _ in older})
    return [
        *((x, y) for x, y in older if was_of_cluster(y, x, holders, evidence)),
        *((x, y) for x, y in pairs if x.origin is None and x.key_of(y) in past.noted),
        *((x, y) for x, y in pairs if is_left_behind(y, x, past, evidence)),
    ]


def is_left_behind(
    nearby: NearbyCopy, start: DataStart, past: PastData, evidence: ClusterEvidence
) -> bool:
    """Tell whether the cluster runs on an earlier copy of this data, as after a failed move."""
    if nearby.has_other_writes or (nearby.has_same_origin and start.key_of(nearby) in past.noted):
        return True
    return nearby.is_ahead and (nearby.copy.revision or 0) > present_revision(evidence)


def is_older(nearby: NearbyCopy, start: DataStart, evidence: ClusterEvidence) -> bool:
    """Tell whether it has writes from before the empty start. A damaged copy may have some."""
    revision = nearby.copy.revision
    if start.origin is None or revision == 1:
        return False
    if nearby.origin is not None:
        return nearby.origin.began < start.origin.began
    is_ahead = (revision or 0) > present_revision(evidence)
    return nearby.written + (0 if is_ahead else 1) <= start.origin.began  # in whole seconds


def is_given_up(nearby: NearbyCopy, start: DataStart, past: PastData) -> bool:
    """Tell whether somebody has asked for a new cluster in its place, as after `destroy`."""
    assert start.origin is not None
    if nearby.copy.cluster_id not in ("", as_hex(start.origin.cluster_id)):
        return nearby.is_ours or past.built_at is not None
    return past.built_at is not None and nearby.written <= past.built_at


def was_of_cluster(
    nearby: NearbyCopy, start: DataStart, holders: int, evidence: ClusterEvidence
) -> bool:
    """Tell the data of the whole cluster from that of one member which had run alone."""
    assert start.origin is not None
    founders, former = start.origin.founders, dict(nearby.members)
    names = {each.entry.id: each.entry.name for each in evidence.members if each.entry}
    shared = sum(each in former or names.get(each) in former.values() for each in founders)
    return max(shared, holders) >= majority(len(founders))


def present_revision(evidence: ClusterEvidence) -> int:
    return max((each.revision for each in statuses_of(evidence).values()), default=0)


def started_empty(evidence: ClusterEvidence) -> Iterator[Finding]:
    pairs = sorted(abandoned_copies(evidence), key=lambda each: each[1].copy.name)
    if not pairs:
        return
    start, best = max(pairs, key=lambda each: each[1].copy.revision or 0)
    copy, origin = best.copy, start.origin
    when = f" at {time_text(datetime.fromtimestamp(origin.began, UTC))}" if origin else ""
    has = f"has revision {copy.revision}" if copy.revision else f"was not read: {copy.problem}"
    what = f"The cluster started empty{when}, beside older data. {copy.name} {has}."
    why = f"Clients get only what was written since. It is now at revision {present_revision(evidence)}."
    if best.has_same_origin:
        what = f"The cluster has started from an earlier copy of its data. {copy.name} {has}."
        why = f"Clients do not get the later writes. It is now at revision {present_revision(evidence)}."
    if best.has_other_writes:
        what = f"The cluster lacks writes of another copy of its data. {copy.name} {has}."
        why = "It has other writes at that revision. It has started from an earlier copy, or a trial has run on that one."
    remedy = Remedy(way_back_to(best, evidence), ACCEPT)
    names = tuple(each.copy.name for _, each in pairs)
    yield Finding(STARTED_EMPTY, Severity.ERROR, CLUSTER, what, why, remedy, details=names)


def started_without_mount(past: PastData) -> Iterator[Finding]:
    """Report a cluster that is empty because a reboot has ended the mount with its data."""
    starts = sorted((x for x in past.starts if x.lost_mount), key=lambda each: each.member)
    if not starts:
        return
    when = time_text(datetime.fromtimestamp(starts[0].began, UTC))
    places = listed(tuple(f"{each.lost_mount} of {each.member}" for each in starts))
    what = f"The cluster started empty at {when}. Its earlier data was on the mount {places}."
    why = "No fstab had that mount, so a reboot ends it. Clients get only what was written since."
    remedy = Remedy(
        "To get the earlier keys back, first save what was written since:",
        Command("backup save since.db"),
        instruct(
            "Then stop all members, mount that disk again, add it to /etc/fstab, and start them.",
            Act.STOP_ALL,
            Act.START,
        ),
        ACCEPT,
    )
    yield Finding.error(STARTED_EMPTY, CLUSTER, what, why, remedy)


def way_back_to(nearby: NearbyCopy, evidence: ClusterEvidence) -> Remedy:
    """Advise no rebuild while the old cluster may still serve on other hosts."""
    name, entries = nearby.copy.name, [each.entry for each in evidence.members if each.entry]
    if evidence.managed:
        return Remedy(comparing(name), GO_BACK, Command("restore {}", name))
    if nearby.is_on_other_volume:
        return Remedy(
            "`data-dir`, a mount, or the name of a volume or project, may have changed. If that was a mistake, "
            "change it back. First save what was written since:",
            Command("backup save since.db"),
        )
    ids, names = {each.id for each in entries}, {each.name for each in entries}
    others = tuple(sorted(y for x, y in nearby.members if y and x not in ids and y not in names))
    if others and len(nearby.members) > 1:
        return Remedy(
            f"That data is of a cluster with {listed(others)}, which may still serve its keys. "
            "Change nothing yet. Name all hosts:",
            Command("doctor --host HOST…"),
            comparing(name),
        )
    return Remedy(
        comparing(name),
        "If `data-dir` or a mount was changed by mistake, change it back.",
        "If you need those keys, and can give up what was written since:",
        Command("repair --rebuild --backup {}", name),
    )


def data_answer(evidence: ClusterEvidence, findings: Sequence[Finding]) -> HealthAnswer:
    faults = against(HealthQuestion.DATA, findings, (EMPTY_CONTAINER,))
    if errors := [each for each in faults if each.severity.is_bad]:
        if errors[0].rule == BEHIND_BACKUP:
            return HealthAnswer.no("it lacks writes that its own backup has", errors)
        return HealthAnswer.no("it lacks the writes of older data on its hosts", errors)
    if faults:
        return HealthAnswer.in_doubt("it lacks the writes of a backup that may be its own")
    if any(each.rule in OF_HISTORIES and each.severity.is_bad for each in findings):
        return HealthAnswer.not_checked("there is more than one history")
    is_accepted = evidence.past and any(each.is_accepted for each in evidence.past.starts)
    if not is_accepted and any(each.rule == EMPTY_CONTAINER for each in findings):
        return HealthAnswer.in_doubt("it has no keys, and data on its host may be its own")
    if not quorum_of(evidence).holds:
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
    """The search has read a directory that this member does not use. A static pod outside its
    volumes has started empty, and only other voters could have given it the keys."""
    outside = [x for x in findings if (x.rule, x.where) == (NEXT_START_LOSES_DATA, member.name)]
    is_alone = quorum_of(evidence).voters == 1
    if outside and member.is_static_pod and is_alone and member.seen.data_folders:
        return HealthAnswer.no("it has started empty beside older data", outside)
    return HealthAnswer.not_checked(f"{member.name} does not use {member.data} of its host")


def answer_without_loss(past: PastData, evidence: ClusterEvidence) -> HealthAnswer:
    if past.backups.has_failed:
        return HealthAnswer.in_doubt("no member answered the comparison with its backup")
    if failed := next((each for each in past.starts if each.problem), None):
        return HealthAnswer.in_doubt(f"the search beside {failed.member} failed: {failed.problem}")
    if unseen := [each.name for each in evidence.installed if each.seen.has_failed]:
        return HealthAnswer.in_doubt(f"the search on the host of {min(unseen)} has failed")
    if unowned := [each.of_unknown_owner for each in past.starts if each.of_unknown_owner]:
        return HealthAnswer.not_checked(f"no etcd uses {min(unowned)}, which may be its data")
    proofs = []
    if reached := [x.backup.revision for x in past.backups.marks if x.missed_at is None]:
        if past.backups.is_by_revision:
            reason = f"it has reached the revision of its backup, {max(reached)}, but no key could be compared"
            return HealthAnswer.not_checked(reason)
        proofs.append(f"it is not behind its backup of revision {max(reached)}")
    starts = [each for each in past.starts if not each.is_closed]
    unknown = [x.copy for start in starts if start.origin is None for x in start.copies]
    is_ahead = any((each.revision or 0) > present_revision(evidence) for each in unknown)
    if past.backups.is_accepted or any(each.is_accepted for each in starts):
        proofs.append("apart from a loss that was accepted")
    elif any(each.restored_at for each in starts):
        proofs.append("it continues the snapshot from which it was restored")
    elif is_ahead or (unknown and not proofs):
        name = min(each.name for each in unknown)
        return HealthAnswer.not_checked(f"the WAL no longer shows whether it continues {name}")
    elif starts and not unknown:
        names = listed(tuple(sorted(each.member for each in starts)))
        proofs.append(f"{names} did not start empty beside older data")
    if proofs:
        return HealthAnswer.yes("; ".join(proofs))
    return HealthAnswer.not_checked(
        "no backup of it is known, and its data directories were not read"
    )
