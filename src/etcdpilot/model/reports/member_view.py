"""Everything that a diagnosis knows of one member. `diagnosing/member_views.py` joins it."""

from __future__ import annotations

import re
import stat
from collections.abc import Iterable
from enum import Enum, auto
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.knowledge import Known
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.copies import Copies
from etcdpilot.model.reports.evidence import NOT_ASKED, MemberEvidence
from etcdpilot.model.reports.starts import (
    Crash,
    DataReport,
    ListedFile,
    LogReport,
    MemberLocation,
    StartEvidence,
    StartFault,
)
from etcdpilot.model.state.installed import InstalledMember, LogSource
from etcdpilot.model.state.member_state import Standing

if TYPE_CHECKING:
    from etcdpilot.model.edits import EditTarget

NOT_EXAMINED = StartEvidence(MemberLocation("", {}, "", LogSource()), NOT_ASKED, NOT_ASKED)
OPENED = ("/db", ".snap", ".snap.db", ".wal", ".tmp")  # by etcd; people leave copies beside them


class HostAccess(Enum):
    """Says whether the host, container or pod of a member was read."""

    READ = auto()
    SILENT = auto()  # it was asked in vain, no node takes the pod, or a stranger has the address
    UNREAD = auto()  # none that was read has the member


class MemberView(Struct, frozen=True):
    """Joins what a member answers, what its host shows, and its data.

    Its log and its data are examined only if it does not work, has just started, or shows signs of
    a fault. The fields after `examination` are what follows from that. Without it they say nothing,
    and neither do they about a probe in its `failed_probes`.
    """

    name: str
    seat: Seat
    standing: Standing
    answers: MemberEvidence | None = None  # if it is among the members that were asked
    peer_urls: tuple[str, ...] = ()  # as the others know it
    stays: bool = True  # False if there is a cluster file, and that does not have it

    host: HostAccess = HostAccess.UNREAD
    installed: InstalledMember | None = None  # its files and its manager, without a cluster file

    examination: StartEvidence = NOT_EXAMINED
    faults: tuple[Crash, ...] = ()  # what must be repaired, in this order
    failure: Crash | None = None  # its last one; if it works now, only a repeated one
    changed_file: str = ""  # since that failure, which the change may have cured
    loop: Crash | None = None  # how its runs end, if it is crash-looping
    is_supported: bool = False  # the others have a quorum, which may still lack its writes
    # It runs on deleted files, refuses us, and may be a second cluster.
    hides_only_copy: bool = False

    @property
    def works(self) -> bool:
        """Tell whether it is known to take part in the cluster."""
        return bool(self.standing.works)

    @property
    def entry(self) -> MemberEntry | None:
        """Return its entry in the member list, if it has one."""
        return self.answers.entry if self.answers else None

    @property
    def has_examination(self) -> bool:
        """Tell whether its log and its data were asked for, whether or not the probes answered."""
        return self.examination is not NOT_EXAMINED

    @property
    def may_vote(self) -> bool:
        """Tell whether it may be a voter: it is neither a learner nor known as removed."""
        if self.entry is not None:
            return not self.entry.is_learner
        return not any(fault.fault is StartFault.REMOVED for fault in self.faults)

    @property
    def blocks_rejoin(self) -> bool:
        """Tell whether an empty member could not start on its host either.

        That is so if its disk is full or read-only, it cannot bind a port, or its data is locked.
        """
        faults = {each.fault for each in self.faults}
        lacks_room = StartFault.DISK_FULL in faults and self.examination.is_disk_full
        is_taken = bool(faults & {StartFault.PORT, StartFault.LOCKED})
        return lacks_room or is_taken or self.examination.is_read_only

    def is_dispensable(self, copies: Copies) -> bool:
        """Tell whether its data may be set aside without a question, by these compared copies."""
        own = (copy for copy in copies if copy.place == self.location)
        return self.has_no_write or any(map(copies.may_set_aside, own))

    @property
    def location(self) -> MemberLocation:
        """Return where the member's data, log and options are."""
        return self.examination.location

    @property
    def data(self) -> DataReport:
        """Return what its data directory shows, or an empty report if that was not read."""
        return self.examination.data_report

    @property
    def log(self) -> LogReport:
        """Return what the end of its log shows, or an empty report if that was not read."""
        return self.examination.log_report

    @property
    def is_empty(self) -> bool:
        """Tell whether its data directory was read, and has neither a WAL nor damaged files."""
        return isinstance(self.examination.data, Known) and not (
            self.data.has_wal or self.data.damage
        )

    @property
    def has_no_write(self) -> bool:
        """Tell whether its data was read, and no client has ever written to it."""
        return isinstance(self.examination.data, Known) and self.data.has_no_write

    @property
    def must_keep_running(self) -> bool:
        """Tell whether only its process still has its data, so that a stop could lose writes.

        A quorum can do without the deleted data of a member that takes no part.
        """
        is_spare = self.is_supported and not (self.works or self.examination.displaced)
        return self.hides_only_copy or (self.examination.is_detached and not is_spare)

    @property
    def is_spoiled(self) -> bool:
        """Tell whether one of its faults keeps it from going on with the data that it has."""
        return any(fault.fault.spoils_data for fault in self.faults)

    @property
    def stored_urls(self) -> tuple[str, ...]:
        """Return its own peer URLs in the member list of its data."""
        own = (x.peer_urls for x in self.data.stored if as_hex(x.id) == self.data.member_id)
        return next(own, ())

    @property
    def first_peers(self) -> list[str]:
        """Return the peer URLs in its option `initial-cluster`."""
        return re.findall(r"=(\w+://[^,\s]+)", self.location.options.get("initial-cluster", ""))

    @property
    def foreign_files(self) -> tuple[ListedFile, ...]:
        """Return the files and directories of its data that its user probably may not write."""
        unusable = []
        for file in self.examination.files:
            is_opened = stat.S_ISDIR(file.mode) or file.path.endswith(OPENED)
            if not is_opened or file.path.endswith("/lost+found"):
                continue
            if not is_usable(file, self.examination.uid):
                unusable.append(file)
        return tuple(unusable)


def is_usable(file: ListedFile, uid: int) -> bool:
    """Tell whether the user with this uid may read and write the file, by its owner and mode.

    The user's groups are not known, so they get the benefit of the doubt.
    """
    needed = 0o7 if stat.S_ISDIR(file.mode) else 0o6
    modes = (file.mode >> 6,) if file.uid == uid else (file.mode >> 3, file.mode)
    return not uid or any(each & needed == needed for each in modes)


def name_at(place: MemberLocation | EditTarget, members: Iterable[MemberView]) -> str:
    """Return the name of the member that is installed at this place. Its files may have another.

    If it is none of these `members`, return the name in its files.
    """
    for member in members:
        own = member.installed
        if own and (own.host, own.where) == (place.host, place.where):
            return member.name
    return place.name
