"""Finds the outages of k3s, RKE2 and k0s that only the data on their hosts shows."""

from collections.abc import Iterator

from etcdpilot.diagnosing.cluster_state import (
    CLUSTER,
    OUTAGES,
    examination_of,
    quorum_of,
    statuses_of,
)
from etcdpilot.diagnosing.faults.manager_steps import on_host
from etcdpilot.diagnosing.faults.start_faults import failed_members
from etcdpilot.diagnosing.thresholds import MANY_RESTARTS
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import (
    DATABASE_FULL,
    MEMBER_CRASHES,
    MEMBER_DOWN,
    UNKNOWN_CRASH,
)
from etcdpilot.model.etcd.space import quota_in
from etcdpilot.model.findings import Finding
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.database_room import COMPACT_ALL
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.member_view import MemberView
from etcdpilot.model.reports.starts import StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.embedded_etcd import Embedded, K0s, K3s

# k3s exits without a quorum, with a line that is not etcd's.
OF_MEMBER = (MEMBER_DOWN, MEMBER_CRASHES, UNKNOWN_CRASH)
FIRST_SNAPSHOT = 10_000  # their `snapshot-count`; until then, the raft log has every write
RESTARTING = ("activating", "failed")
STILL_CLOSED = Remedy(
    "From here, once its client port is open, free the space:",
    Command("repair"),
    "Only if its client port stays closed, do the following.",
)
BETWEEN_CRASHES = Remedy(
    "From here, free the space while k0s runs etcd between two crashes. It may take several tries:",
    Command("repair"),
    "Only if etcd never runs long enough, do the following.",
)


def with_embedded_outages(found: list[Finding], evidence: ClusterEvidence) -> list[Finding]:
    """Put them before their symptoms, and after any other cause."""
    if not isinstance(evidence.manager, Embedded):
        return found
    idle = [each for each in failed_members(evidence) if not each.works]
    found = [*found, *unexplained_outsiders(idle, evidence), *failing_servers(evidence)]
    causes = [*lost_voters(idle, evidence), *blocked_starts(idle, found, evidence)]
    if not causes:
        return found
    replaced = {*OUTAGES, *(each.rule for each in causes)}
    at = next((i for i, x in enumerate(found) if x.rule in (*replaced, *OF_MEMBER)), 0)
    return [*found[:at], *causes, *(x for x in found[at:] if x.rule not in replaced)]


def unexplained_outsiders(idle: list[MemberView], evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a host that the member list lacks, also if its examination has shown no more."""
    for each in idle if evidence.member_list else ():
        if each.entry is None and each.examination.runs is None and not each.faults:
            yield Finding.error(
                "CLU-032",
                each.name,
                "It is not in the member list.",
                "Its host could not be examined, or etcd runs there without its service.",
                Remedy("Do not start it. When its etcd has exited, look again:", Command("doctor")),
            )


def failing_servers(evidence: ClusterEvidence) -> Iterator[Finding]:
    """Report a service of RKE2 that crash-loops while its pod serves. At each start it gives
    `etcd-arg` to a temporary etcd too, which then finds the ports of the pod taken."""
    for seen in evidence.servers:
        location, is_down = seen.location, seen.unit.properties.get("ActiveState") in RESTARTING
        crash = seen.log_report.crash
        if not (crash and is_down and seen.unit.restarts >= MANY_RESTARTS):
            continue
        remedy = Remedy("Leave etcd and its data as they are. Read its log:", location.log.command)
        if crash.fault is StartFault.PORT:
            remedy = Remedy(
                "If etcd has that port: the service starts a temporary etcd with the same `etcd-arg`. "
                "Remove the `listen-` option there. For metrics, use `etcd-expose-metrics: true`.",
                evidence.manager.options_place,
            )
        what = f"etcd serves, but {location.log.unit} is crash-looping."
        why = f"Restarts by systemd: {seen.unit.restarts}. Its log says: {crash.line}"
        yield Finding.error("CLU-037", location.name, what, why, remedy)


def lost_voters(idle: list[MemberView], evidence: ClusterEvidence) -> Iterator[Finding]:
    """Take the voters from the data: a survivor that has restarted gives no member list."""
    waiting = [each for each in idle if each.log.awaits_quorum and not each.examination.resume]
    if not waiting or evidence.has_answer:
        return
    newest = max(waiting, key=lambda each: each.data.logged)
    voters = [each for each in newest.data.stored if not each.is_learner]
    read = {each.data.member_id for each in idle}
    examined = {each.location.name for each in idle if not isinstance(each.examination.data, Known)}
    others = (x for x in voters if as_hex(x.id) not in read and x.name not in examined)
    absent = tuple(sorted(each.name or as_hex(each.id) for each in others))
    if absent and 2 * len(absent) >= len(voters):
        yield Finding.critical(
            "CLU-003",
            CLUSTER,
            f"No quorum: {newest.name} finds no leader. Of its {len(voters)} voters, "
            f"{listed(absent)} cannot be examined.",
            "Unless the others have a quorum without it, etcd accepts no writes and no linearizable reads.",
            Remedy(
                f"Start {listed(absent)}, and name all hosts with --host. That loses nothing.",
                "Only if most machines are gone for good, do the following.",
                evidence.manager.recovery,
            ),
        )


def blocked_starts(
    idle: list[MemberView], found: list[Finding], evidence: ClusterEvidence
) -> Iterator[Finding]:
    """k3s and RKE2 first open a copy of the data in a temporary etcd, and NOSPACE can keep them
    there. The client port stays closed, so nobody can disarm the alarm. k0s does start etcd, but
    exits when its own first write fails. It recovers once the others have disarmed the alarm."""
    manager, has_quorum = evidence.manager, quorum_of(evidence).holds
    is_disarmed = has_quorum and all(each.rule != DATABASE_FULL for each in found)
    blocked = [each for each in idle if each.data.is_full and is_closed(each, evidence)]
    if not blocked or (isinstance(manager, K0s) and is_disarmed):
        return
    names, steps = tuple(each.name for each in blocked), manager.recovery
    if has_quorum:
        steps = Remedy(
            *stops_before_removal(blocked, evidence),
            "From here, free the space of the others. That deletes old revisions, as Kubernetes does:",
            *(Command("member remove {}", each.name) for each in blocked if each.entry),
            COMPACT_ALL,
            *room_for_replay(blocked, evidence),
            manager.rejoining(names),
        )
        steps = manager.with_caveat(steps)
    if isinstance(manager, K0s):
        stopped = (each for each in blocked if each.examination.runs is False)
        starts = (Remedy(f"{on_host(x)}, start it:", manager.start) for x in stopped)
        steps = Remedy(*starts, BETWEEN_CRASHES, steps)
    else:
        steps = manager.with_caveat(Remedy(*larger_quota(blocked, evidence), STILL_CLOSED, steps))
    yield Finding.critical(
        "DATA-005",
        listed(names),
        "The database was full (alarm NOSPACE), and etcd does not listen.",
        "With this alarm, k3s and RKE2 can hang before they start etcd, and k0s crash-loops.",
        steps,
    )


def is_closed(member: MemberView, evidence: ClusterEvidence) -> bool:
    """Tell whether it is known not to listen: from its host, or else from its client port."""
    if member.examination.listeners is not None:
        return not member.examination.listeners
    asked = (x for x in evidence.members if examination_of(x, evidence) == member.examination)
    return not (
        member.examination.resume or any(x.answers or x.signs.client_port.accepts for x in asked)
    )


def larger_quota(blocked: list[MemberView], evidence: ClusterEvidence) -> Iterator[Remedy]:
    """A server defragments and disarms at its start, and its temporary etcd gets `etcd-arg` too."""
    sizes = [
        x.size
        for each in blocked
        for x in each.examination.files
        if x.path == each.location.database
    ]
    quota = 2 * max([*sizes, *(quota_in(each.location.options) for each in blocked)])
    for member in blocked:
        manager = evidence.manager_of(member.location.name)
        yield Remedy(
            f"{raising_quota(member, quota, evidence)} Restart it, which clears the alarm and loses nothing:",
            manager.stop,
            manager.start_without_waiting if isinstance(manager, Embedded) else manager.start,
        ).on(member.name)


def raising_quota(member: MemberView, quota: int, evidence: ClusterEvidence) -> str:
    manager, option = evidence.manager_of(member.location.name), f"quota-backend-bytes={quota}"
    if isinstance(manager, K3s):
        return f"{on_host(member)}, set `{option}` in {manager.etcd_arg_place}."
    return f"{member.name} needs `{option}`. {manager.options_place}"


def stops_before_removal(idle: list[MemberView], evidence: ClusterEvidence) -> Iterator[Remedy]:
    """Stop the servers that would restart empty once removed. The quorum holds without them."""
    for member in idle:
        manager = evidence.manager_of(member.location.name)
        if member.entry and not isinstance(manager, K0s):
            yield Remedy(f"{on_host(member)}, stop it:", manager.stop).on(member.name)


def room_for_replay(joining: list[MemberView], evidence: ClusterEvidence) -> Iterator[str]:
    """A member that joins a young cluster gets the raft log, not a snapshot. It repeats the writes
    that have filled the database, and would raise NOSPACE for all members again."""
    manager, statuses = evidence.manager, statuses_of(evidence).values()
    if isinstance(manager, K3s) and any(x.raft_index <= FIRST_SNAPSHOT for x in statuses):
        quota = 2 * max(each.db_size for each in statuses)
        for member in joining:
            yield (
                f"{raising_quota(member, quota, evidence)} "
                "When it joins, it replays all writes of this young cluster, and needs room for them."
            )
