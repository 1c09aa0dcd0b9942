"""Reports members with different data, alarms, and databases that are full or fragmented."""

__lazy_modules__ = ["etcdpilot.diagnosing.wording.option_edits"]

from collections import defaultdict
from collections.abc import Iterator, Sequence

from etcdpilot.diagnosing import thresholds
from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    is_one_cluster,
    metrics_of,
    replacement_advice,
    statuses_of,
)
from etcdpilot.diagnosing.wording.option_edits import with_places
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import SOME_MEMBER, Act, Advice, Command, Remedy, instruct
from etcdpilot.model.etcd.answers import Alarm, AlarmType, MemberStatus
from etcdpilot.model.etcd.comparison import Difference
from etcdpilot.model.etcd.space import is_worth_defragmenting
from etcdpilot.model.facts import FRAGMENTED, FULL, Fix
from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.database_room import room_remedy
from etcdpilot.model.reports.evidence import NOT_ASKED, ClusterEvidence, active_alarms
from etcdpilot.model.reports.histories import differences_in
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.restore_record import DEFAULT_QUOTA
from etcdpilot.model.units import plural, size


def different_data(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report members whose hashes show different keys or values at the same revision."""
    for difference in differences_in(evidence):
        outliers = difference.outliers
        subject = "keys or values" if difference.subject == "keys" else difference.subject
        yield Finding.critical(
            "DATA-002",
            listed(outliers) if outliers else CLUSTER,
            f"The members hold different {subject}. {difference.text[0].upper()}{difference.text[1:]}.",
            "What a client reads depends on the member that it asks. etcd itself does not notice this.",
            replacement_advice(evidence, outliers[0])
            if outliers
            else choosing_a_side(difference, evidence),
        )


def comparing_sides(sides: Sequence[Sequence[str]]) -> Remedy:
    """Say how to see the keys in which groups of members differ."""
    names = [side[0] for side in sides]
    saves = (Command("backup save {} --member {}", f"{name}.db", name) for name in names)
    diffs = (
        Command("backup diff {} {}", f"{names[0]}.db", f"{name}.db", selects=False)
        for name in names[1:]
    )
    return Remedy("To see which keys differ:", *saves, *diffs)


def choosing_a_side(difference: Difference, evidence: ClusterEvidence) -> Remedy:
    """Advise how to compare the members' data and keep one side, if no majority shows the right
    one.
    """
    compare = comparing_sides(difference.sides)
    if not evidence.can_choose_data:
        return Remedy(compare, "Then keep the right member, and replace the others.")
    commands = (Command("repair --member {}", side[0]) for side in difference.sides)
    return Remedy(compare, "Then keep the data of the right member:", *commands)


def different_revisions(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report members that have different revisions after the same log entry.

    It runs only if no hashes could be compared.
    """
    if any(isinstance(member.hash, Known) for member in evidence.members):
        return
    by_index: dict[int, dict[str, int]] = defaultdict(dict)
    if is_one_cluster(evidence):
        for name, status in statuses_of(evidence).items():
            if status.raft_applied_index:  # not reported before 3.4
                by_index[status.raft_applied_index][name] = status.revision
    for index, revisions in by_index.items():
        if len(set(revisions.values())) < 2:
            continue
        revisions_text = ", ".join(f"{name} {revision}" for name, revision in revisions.items())
        yield Finding.critical(
            "DATA-003",
            CLUSTER,
            f"The members hold different data. Revisions after log entry {index}: {revisions_text}.",
            "Members that have applied the same log entries must have the same revision.",
            "Save a backup of each member first, and compare them. Then replace the members that are wrong.",
        )


def corrupt(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the alarm CORRUPT, with the members that it names."""
    alarms = [each for each in active_alarms(evidence) if each.type is AlarmType.CORRUPT]
    if not alarms:
        return
    names = listed(dict.fromkeys(alarmed_member(alarm, evidence) for alarm in alarms))
    known = not any(alarm.member_id == 0 for alarm in alarms)
    yield Finding.critical(
        "DATA-004",
        names if known else CLUSTER,
        "etcd found that members hold different data, and raised the alarm CORRUPT.",
        "The cluster refuses writes until the alarm is disarmed.",
        "Find the member that differs with "
        + Command("doctor --deep")
        + instruct(". Remove it, disarm the alarm with ", Act.REMOVE, on=[SOME_MEMBER])
        + Command.shell("etcdctl alarm disarm")
        + ", then add the member again",
    )


def no_space(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the alarm NOSPACE with the databases' sizes, and separately one of a non-member."""
    alarms = [each for each in active_alarms(evidence) if each.type is AlarmType.NOSPACE]
    ours = [alarm for alarm in alarms if not is_of_non_member(alarm, evidence)]
    if ours:
        names = tuple(dict.fromkeys(alarmed_member(alarm, evidence) for alarm in ours))
        sizes = ", ".join(
            f"{name} {size_and_quota(name, status, evidence)}"
            for name, status in statuses_of(evidence).items()
        )
        history = long_history(evidence)
        prevention = ""
        if history:
            prevention = (
                "Keep the history short from now on: set `auto-compaction-retention` on all members. With Kubernetes, "
                "check that kube-apiserver runs, which compacts every five minutes."
            )
        yield Finding.critical(
            "DATA-005",
            listed(names),
            f"The cluster refuses writes, because a database was full (alarm NOSPACE). Sizes: {sizes}.",
            f"{history} A larger or emptier disk does not help. The limit is the quota of the database, "
            "`quota-backend-bytes`.".lstrip(),
            Fix(FULL.fix("Make room in the database, and allow writes again"), prevention),
        )
    unknown = [as_hex(alarm.member_id) for alarm in alarms if is_of_non_member(alarm, evidence)]
    if unknown:
        yield Finding.critical(
            "DATA-005",
            CLUSTER,
            f"The cluster refuses writes because of an alarm NOSPACE of {listed(unknown)}, which is not a member.",
            "The alarm came with a backup that was taken while the database was full.",
            FULL.fix("Free space and disarm it"),
        )


def long_history(evidence: ClusterEvidence) -> str:
    """Return a sentence that old revisions fill the database, or "" if the metrics do not show it.

    Each revision has at least one record, and each key only one that is current. Their sizes are
    known only after a scan.
    """
    statuses = statuses_of(evidence)
    for name, metrics in metrics_of(evidence).items():
        if name not in statuses or not metrics.keys or metrics.compacted_revision is None:
            continue
        old = statuses[name].revision - max(1, metrics.compacted_revision) - metrics.keys
        if old >= thresholds.MUCH_HISTORY * metrics.keys:
            never = ", and was never compacted" if metrics.compacted_revision <= 0 else ""
            return (
                f"Most of its records are history: it has at least {old} old revisions for "
                f"{plural(metrics.keys, 'key')}{never}."
            )
    return ""


def alarmed_member(alarm: Alarm, evidence: ClusterEvidence) -> str:
    """Return the name of the member that an alarm is about, or its hex ID if it is not listed."""
    member_id = as_hex(alarm.member_id)
    return evidence.names_by_id.get(member_id, member_id)


def is_of_non_member(alarm: Alarm, evidence: ClusterEvidence) -> bool:
    """Tell whether the alarm names a member ID that the member list does not have."""
    if not isinstance(evidence.entries, Known) or alarm.member_id == 0:
        return False
    return alarm.member_id not in {entry.id for entry in evidence.entries.value}


def quota_of(name: str, status: MemberStatus, evidence: ClusterEvidence) -> int | None:
    """Return a member's database quota in bytes: negative if it is off, and None if not known.

    Before 3.6, etcd tells it only in its metrics.
    """
    metrics = metrics_of(evidence).get(name)
    quota = status.db_size_quota
    if not quota and metrics is not None:
        quota = metrics.quota
    return DEFAULT_QUOTA if quota == 0 else quota


def size_and_quota(name: str, status: MemberStatus, evidence: ClusterEvidence) -> str:
    """Format the size of a member's database, with its quota if known: "1.9 GiB of 2 GiB"."""
    quota = quota_of(name, status, evidence) or 0
    return size(status.db_size) + (f" of {size(quota)}" if quota > 0 else "")


def nearly_full(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report the member whose database is closest to its quota, unless NOSPACE is raised already.

    The first member that reaches its quota stops writes for all.
    """
    if AlarmType.NOSPACE in evidence.alarm_types:
        return
    shares = {}
    for name, status in statuses_of(evidence).items():
        quota = quota_of(name, status, evidence)
        if quota:
            shares[name] = status.db_size / quota
    name = max(shares, key=lambda each: shares[each], default="")
    share = shares.get(name, 0.0)
    if share < thresholds.QUOTA_WARNING:
        return
    severity = Severity.ERROR if share >= thresholds.QUOTA_ERROR else Severity.WARNING
    if share >= thresholds.QUOTA_CRITICAL:
        severity = Severity.CRITICAL
    status = statuses_of(evidence)[name]
    free = status.db_size - status.most_in_use
    may_be_free = has_much_free_space(name, status, evidence) or not status.db_size_in_use
    unused = f" {size(free)} of the file are unused." if status.db_size_in_use else ""
    if may_be_free:
        remedy: Advice | Fix = FRAGMENTED.fix("Reclaim the free space")
    elif evidence.contents == NOT_ASKED:
        purpose = "To see whether keys or their history fill it, and what frees enough:"
        remedy = Fix(purpose, Command("doctor --deep"))
    else:
        quota = quota_of(name, status, evidence) or 0
        remedy = room_remedy(evidence.contents, status.most_in_use, quota, evidence.wanted)
    sizes = size_and_quota(name, status, evidence)
    what = f"The database file takes {share:.0%} of its quota: {sizes}.{unused}"
    why = "When one member reaches its quota, the whole cluster refuses writes."
    yield Finding("DATA-006", severity, name, what, why).with_fix(remedy)


def has_much_free_space(name: str, status: MemberStatus, evidence: ClusterEvidence) -> bool:
    """Tell whether so much of this member's database is unused that defragmenting is worth it."""
    return is_worth_defragmenting(
        status.db_size, status.most_in_use, quota_of(name, status, evidence)
    )


def fragmented(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn, in one finding, of all members whose databases are worth defragmenting."""
    worth = {
        name: (status.db_size - status.most_in_use, status.db_size)
        for name, status in statuses_of(evidence).items()
        if has_much_free_space(name, status, evidence)
    }
    if not worth:
        return
    sizes = ", ".join(
        f"{name} {size(unused)} of {size(all_)}" for name, (unused, all_) in worth.items()
    )
    yield Finding.warning(
        "DATA-007",
        listed(worth),
        f"Much of the database is free space: {sizes}.",
        "It counts towards the quota, and makes backups and restarts slower.",
        FRAGMENTED.fix("Reclaim it, one member at a time"),
    )


def large_quota(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Warn of each member whose database quota is above the 8 GiB that etcd recommends."""
    for name, status in statuses_of(evidence).items():
        quota = quota_of(name, status, evidence)
        if quota is not None and quota > thresholds.LARGEST_QUOTA:
            yield Finding.warning(
                "DATA-011",
                name,
                f"The quota of the database is {size(quota)}; etcd recommends 8 GiB at most.",
                "With a larger database, members take long to start, to join and to recover.",
                with_places(
                    "Lower `quota-backend-bytes`, and store large or numerous values elsewhere.",
                    {"quota-backend-bytes": str(thresholds.LARGEST_QUOTA)},
                    evidence,
                    name,
                ),
            )


RULES = (
    different_data,
    different_revisions,
    corrupt,
    no_space,
    nearly_full,
    fragmented,
    large_quota,
)
