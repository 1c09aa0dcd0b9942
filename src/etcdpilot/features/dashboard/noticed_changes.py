"""Notices what happens to a cluster between two looks: a lost quorum, new leaders, failed members,
alarms."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from msgspec import Struct

from etcdpilot.model.sentences import listed
from etcdpilot.model.units import size
from etcdpilot.pki.authority import CLOCK_TOLERANCE

if TYPE_CHECKING:
    from etcdpilot.libs.snapshot.snapshot_values import Manifest
    from etcdpilot.model.reports.certificate_rows import CertificateReport
    from etcdpilot.model.reports.status import MemberRow, Status
    from etcdpilot.model.state.membership import Quorum

HOLDS, LOST, UNSEEN = "holds", "lost", "unseen"
# What is said of one member and of several that come into a state, and whether that is bad.
BECOMING = {
    "voting": ("is back up", "are back up", False),
    "learning": ("runs as a learner", "run as learners", False),
    "added": ("was added and has not started yet", "were added and have not started yet", False),
    "down": ("is down", "are down", True),
    "unreachable": ("is unreachable", "are unreachable", True),
    "no leader": ("runs without a leader", "run without a leader", True),
    "does not read": ("does not serve reads", "do not serve reads", True),
    "refuses login": ("refuses our login", "refuse our login", True),
}
JOINED = ("joined as a voter", "joined as voters", False)
PROMOTED = ("was promoted to a voter", "were promoted to voters", False)
LEFT = ("left the cluster", "left the cluster", False)


class Happening(NamedTuple):
    """`at` in seconds since 1970. `kind`: quorum, leader, member, alarm, plan, …"""

    at: float
    kind: str
    what: str
    bad: bool = False
    page: str = ""  # where more about it is
    members: tuple[str, ...] = ()


class RecordedMember(Struct, frozen=True):
    name: str
    state: str
    id: str = ""
    version: str = ""


@dataclass(frozen=True, slots=True)
class RecordedStatus:
    """Holds the parts of a status whose change is an event. The history keeps the last one.

    `quorum`: HOLDS, LOST or UNSEEN; empty while there is no cluster. `problem`: why the dashboard
    could not look; the other fields are then those of the last look."""

    quorum: str = ""
    counted: str = field(default="", compare=False)
    leader: str = ""
    members: tuple[RecordedMember, ...] = ()
    alarms: tuple[str, ...] = ()
    problem: str = ""


def quorum_word(quorum: Quorum) -> str:
    """That this machine reaches too few members proves nothing about their quorum."""
    if not quorum.voters:
        return ""
    if quorum.holds:
        return HOLDS
    return UNSEEN if quorum.answering + quorum.unseen >= quorum.needed else LOST


def status_to_record(status: Status, before: RecordedStatus | None = None) -> RecordedStatus:
    """Reduce a status to what the history keeps.

    A silent member keeps its ID and version. Alarms are known only with a quorum."""
    known = {each.name: each for each in before.members} if before else {}

    def member(row: MemberRow) -> RecordedMember:
        earlier = known.get(row.name) or RecordedMember(row.name, "")
        return RecordedMember(
            row.name, row.state, row.id or earlier.id, row.version or earlier.version
        )

    return RecordedStatus(
        quorum_word(status.quorum),
        status.quorum.counted,
        (status.leader or "") if status.quorum.holds else "",
        tuple(member(row) for row in status.members if row.state != "absent"),
        status.alarms if status.quorum.holds or before is None else before.alarms,
    )


def happened(before: RecordedStatus | None, now: RecordedStatus, at: float) -> Iterator[Happening]:
    """The cause before its effect. Of the first look, only what is wrong is told."""
    if before is None:
        yield Happening(at, "dashboard", "The history begins")
    if before is None or (before.problem and not before.members):
        well = tuple(RecordedMember(each.name, "voting") for each in now.members)
        problem = before.problem if before else ""
        before = RecordedStatus(HOLDS if now.quorum else "", "", now.leader, well, (), problem)
    if now.problem:
        if now.problem != before.problem:
            yield Happening(at, "dashboard", f"The cluster cannot be checked: {now.problem}", True)
        return
    if before.problem:
        yield Happening(at, "dashboard", "The cluster can be checked again")
    yield from of_members(before, now, at)
    if now.leader and now.leader != before.leader:
        former = f", after {before.leader}" if before.leader else ""
        names = tuple(filter(None, (now.leader, before.leader)))
        yield Happening(at, "leader", f"{now.leader} is the leader{former}", members=names)
    if now.quorum != before.quorum:
        what = {
            HOLDS: f"The quorum is {'back' if before.quorum else 'established'}: {now.counted}",
            LOST: f"The quorum is lost: {now.counted}",
            UNSEEN: f"No quorum can be seen from here: {now.counted}",
        }.get(now.quorum, "No member gives a member list")
        yield Happening(at, "quorum", what, now.quorum != HOLDS)
    for alarm in sorted({*now.alarms} - {*before.alarms}):
        yield Happening(at, "alarm", f"Alarm raised: {alarm}", True)
    for alarm in sorted({*before.alarms} - {*now.alarms}):
        yield Happening(at, "alarm", f"Alarm cleared: {alarm}")


def of_members(before: RecordedStatus, now: RecordedStatus, at: float) -> Iterator[Happening]:
    """Members to which the same has happened share an event."""
    known = {each.name: each for each in before.members}
    groups: dict[tuple[str, str, bool], list[str]] = defaultdict(list)
    for member in now.members:
        earlier = known.pop(member.name, None)
        if earlier is not None and earlier.id and member.id and earlier.id != member.id:
            groups["has a new member ID", "have new member IDs", False].append(member.name)
        if earlier is None or earlier.state != member.state:
            groups[words_for(earlier.state if earlier else "", member.state)].append(member.name)
        if earlier is not None and earlier.version and member.version not in ("", earlier.version):
            release = f"etcd {member.version}, after {earlier.version}"
            groups[f"runs {release}", f"run {release}", False].append(member.name)
    if known and now.quorum:
        groups[LEFT] = list(known)
    for (one, several, bad), names in groups.items():
        what = f"{listed(tuple(names))} {several if len(names) > 1 else one}"
        yield Happening(at, "member", what, bad, members=tuple(names))


def words_for(before: str, state: str) -> tuple[str, str, bool]:
    if state == "voting" and before in ("", "added", "learning"):
        return PROMOTED if before else JOINED
    return BECOMING.get(state, (f"is {state}", f"are {state}", False))


def of_certificates(report: CertificateReport) -> Iterator[Happening]:
    """Ours are valid from a little before they were issued. They are not counted, because the
    number depends on which hosts are reachable."""
    for row in report.rows:
        if row.facts and (at := row.facts.not_before + CLOCK_TOLERANCE) <= report.now:
            yield Happening(at.timestamp(), "certificate", "Issued certificates")


def of_backup(backup: Manifest) -> Iterator[Happening]:
    what = f"Backup of revision {backup.revision:,}"
    yield Happening(backup.taken_at.timestamp(), "backup", f"{what}, {size(backup.size)}")
    if backup.proved_at:
        yield Happening(backup.proved_at.timestamp(), "backup", f"{what} was restored in a test")
