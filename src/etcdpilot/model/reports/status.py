"""A diagnosis as `status` shows it. Unknown values are None."""

from __future__ import annotations

from collections.abc import Iterable
from copy import replace
from datetime import datetime
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.findings import Finding, Severity
from etcdpilot.model.reports.known_backups import Backups
from etcdpilot.model.state.membership import Quorum

if TYPE_CHECKING:
    from etcdpilot.model.next_step import NextStep
    from etcdpilot.model.reports.diagnosis import Diagnosis
    from etcdpilot.model.state.indirect_endpoints import Entrance
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.model.state.locks import RunningChange
    from etcdpilot.model.state.observation import ReturnedMember


ROLES = {"voting": "follower", "learning": "learner"}


class MemberRow(Struct, frozen=True):
    """One member. IDs in hex, sizes in bytes. `state`: from `Membership.word_for`.

    `works`: whether it takes part in the cluster; None if that is not known. `note`: why it cannot
    be asked, if that is no fault of the cluster.
    """

    name: str
    id: str | None
    state: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    version: str | None = None
    db_size: int | None = None
    db_size_in_use: int | None = None
    is_leader: bool | None = None
    raft_term: int | None = None
    raft_index: int | None = None
    applied_index: int | None = None
    certificate_expires: datetime | None = None
    errors: tuple[str, ...] = ()
    is_learner: bool = False
    works: bool | None = None
    note: str = ""
    lag: int | None = None  # Raft entries that the leader has applied, and this member has not
    db_size_quota: int | None = None  # before etcd 3.6, that of the cluster file

    @property
    def role(self) -> str:
        """`state` as tables show it."""
        return "leader" if self.is_leader else ROLES.get(self.state, self.state)

    @property
    def is_voter(self) -> bool:
        return not self.is_learner and self.state not in ("absent", "added", "learning")

    @property
    def is_fine(self) -> bool:
        """It votes, and nothing is known against it."""
        return not self.errors and self.is_voter and (self.state == "voting" or bool(self.note))


class Status(Struct, frozen=True):
    """`version` is the lowest that a member runs: what the cluster as a whole can do."""

    name: str
    id: str | None
    revision: int | None
    leader: str | None
    quorum: Quorum
    version: str | None
    members: tuple[MemberRow, ...]
    alarms: tuple[str, ...]
    backups: Backups | None = None  # None: of a cluster that was not built here
    is_missing: bool = False  # no cluster is known, and nothing listens at its addresses
    findings: tuple[Finding, ...] = ()  # as `doctor` has them, without its notes
    is_misled: bool = False  # the rows may be wrong, because this machine is outdated
    undiagnosed: str = ""  # why there are none from a diagnosis, although it was begun
    returned: tuple[ReturnedMember, ...] = ()  # they answer with a former ID of this cluster
    entrances: tuple[Entrance, ...] = ()
    has_unseen_consumers: bool = False  # their certificates are on hosts that were not read
    shared_options: tuple[tuple[str, str], ...] = ()  # for a member that waits to be started
    installed: tuple[InstalledMember, ...] = ()  # likewise
    diagnosis: Diagnosis | None = None  # if it has gone on to the hosts
    next_step: NextStep | None = None
    stopped: tuple[str, ...] = ()  # by `member stop`
    change: RunningChange | None = None
    has_unread_hosts: bool = False  # `doctor` would log in to them

    @property
    def failed(self) -> frozenset[str]:
        return frozenset(row.name for row in self.members if not row.is_fine and row.id)

    @property
    def is_as_planned(self) -> bool:
        """Tell whether a running change explains every member that does not vote."""
        return self.change is not None and self.failed <= self.change.stopped and not self.alarms

    def judged_by(self, findings: Iterable[Finding]) -> Status:
        problems = tuple(each for each in findings if each.severity is not Severity.INFO)
        return replace(self, findings=problems)

    @property
    def worst(self) -> Finding | None:
        return next(iter(self.findings), None)

    @property
    def is_bad(self) -> bool:
        """The verdict of `status`. A change needs only that the members are `healthy`."""
        return not self.healthy or any(each.is_present_fault for each in self.findings)

    @property
    def healthy(self) -> bool:
        """Every member votes without known errors, and there is a leader."""
        fine = all(row.is_fine for row in self.members)
        return (
            fine
            and bool(self.members)
            and self.leader is not None
            and self.quorum.holds
            and not self.alarms
            and not self.returned
        )
