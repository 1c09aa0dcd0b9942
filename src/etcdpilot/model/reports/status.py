"""The state of a cluster, as `status` shows it. Unknown values are None."""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import TYPE_CHECKING

from etcdpilot.libs.values import dataclass
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.spec.backups import LastBackup
from etcdpilot.model.state.membership import Quorum

if TYPE_CHECKING:
    from etcdpilot.model.findings import Finding
    from etcdpilot.model.state.observation import EtcdObservation
    from etcdpilot.model.state.returned import ReturnedMember


@dataclass(frozen=True, slots=True)
class MemberRow:
    """One member. IDs in hex, sizes in bytes. `state` is a MemberState's word."""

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


@dataclass(frozen=True, slots=True)
class MissingSchedule:
    """A schedule of the cluster file that is not installed. `command` installs it."""

    what: str
    command: Remedy | Command

    @property
    def warning(self) -> Remedy:
        return f"{self.what} Run: " + self.command


@dataclass(frozen=True, slots=True)
class Backups:
    """The newest verified backup, and the schedule."""

    newest: LastBackup | None
    age: timedelta | None
    wanted_every: timedelta | None  # None: not in the cluster file
    missing_schedules: tuple[MissingSchedule, ...] = ()
    on_members: bool = False  # only the members take backups, and this machine collects them

    @property
    def command(self) -> str:
        """The verb that brings a new backup."""
        return "backup collect" if self.on_members else "backup save"

    @property
    def overdue(self) -> bool:
        """Whether a backup was missed: the last one is older than twice the interval."""
        if self.wanted_every is None:
            return False
        return self.age is None or self.age > 2 * self.wanted_every


@dataclass(frozen=True, slots=True)
class Status:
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
    observed: EtcdObservation | None = None  # the answers that this was made from
    worst: Finding | None = None  # the worst thing that these answers tell
    returned: tuple[ReturnedMember, ...] = ()  # they answer with a former ID of this cluster

    @property
    def healthy(self) -> bool:
        """Every member votes and answers without errors, and there is a leader."""
        fine = all(row.state == "voting" and not row.errors for row in self.members)
        return (
            fine
            and bool(self.members)
            and self.leader is not None
            and self.quorum.holds
            and not self.alarms
            and not self.returned
        )
