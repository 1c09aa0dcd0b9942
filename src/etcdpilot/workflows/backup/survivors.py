"""Makes and compares the snapshots from which a cluster can be built again, on every platform.

Members that run are not stopped. They could also give a snapshot, but that lacks the last
acknowledged writes: without a majority, a member does not learn that they are committed. It is only
used if the copy of their files is not complete.
"""

import asyncio
import shutil
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import AsyncExitStack, nullcontext, suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path

from etcdpilot.backups.catalogue import BACKUP_NAME, manifest_path
from etcdpilot.backups.plain_snapshot import BackupInput, require_sqlite
from etcdpilot.drivers.data_place import DataPlace
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.libs.snapshot.bbolt import BoltFile
from etcdpilot.libs.snapshot.samples import newest_writes
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.libs.snapshot.tables import read_progress
from etcdpilot.model.errors import EtcdpilotError, HostFailed
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.reports.copies import (
    Copies,
    CopyContent,
    CopyKind,
    CopyStorage,
    DataCopy,
    Relations,
    Salvaged,
)
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.salvaged_copies import losses, may_be_base
from etcdpilot.model.reports.sources import best_source
from etcdpilot.model.reports.starts import DataReport
from etcdpilot.model.state.restore_record import LogEnd
from etcdpilot.observing import restore_source
from etcdpilot.observing.starts.data_copies import end_of_log
from etcdpilot.planning.repair.source import SourceCandidates
from etcdpilot.state.restores import keep_fetched, last_restore, recovery_folder
from etcdpilot.state.store import RECOVERY
from etcdpilot.state.store_patience import store_patience
from etcdpilot.workflows.backup.cross_check import CrossCheck, compare_writes
from etcdpilot.workflows.backup.member_salvage import TERMS, MemberSalvage, SalvageTerms, Tell
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.stored_copies import add_file

MOST_OPENED = 4  # stored copies, if the first ones do not help


@dataclass(frozen=True)
class SalvageRequest:
    """Names the members whose data is read, and the way to their backups."""

    members: Sequence[MemberSalvage]
    terms: SalvageTerms
    find_stored: Callable[[set[str]], Awaitable[Inventory]]  # by the cluster IDs in their files
    tell: Tell
    base: BackupInput | None = None  # the user's backup, which is tried before the stored ones
    named: str | None = None  # the member that the user has chosen
    left_out: Mapping[str, DataPlace] = field(default_factory=dict)  # only their logs count

    @property
    def usable(self) -> Copies:
        """Return the best snapshot so far of each member that has given one."""
        return Copies(tuple(member.best for member in self.members if member.best))

    @property
    def logs(self) -> dict[str, LogEnd]:
        return {member.name: member.log for member in self.members if member.log}

    def has_gaps(self, backups: Sequence[DataCopy]) -> bool:
        """Tell whether the best snapshot lacks writes, or none exists, and a WAL may add some."""
        best = best_source(self.usable, backups)
        is_lacking = best is None or any(losses(best, self.logs, self.terms.old.voters))
        return is_lacking and any(member.is_incomplete for member in self.members)


class SalvagedCopies(SourceCandidates, frozen=True, kw_only=True):
    """Holds the candidates for a source, and what else was read, for messages and checks."""

    terms: SalvageTerms
    stores: Inventory
    base: BackupInput | None = None
    only_compared: Sequence[DataCopy] = ()  # stored copies that were read, but are no source
    reports: Sequence[DataReport] = ()  # of the members' files
    damage: Mapping[str, tuple[str, ...]] = {}  # why these members cannot start with their data
    failures: Mapping[str, str] = {}  # why these gave no snapshot
    copy_errors: Mapping[str, HostFailed] = {}  # also of those whose process gave a snapshot

    @property
    def has_v2_keys(self) -> bool:
        """Tell whether the data of any member has keys of the v2 API."""
        return any(self.v2_keys.values())

    @property
    def failure_lines(self) -> list[str]:
        return [f"{name}: {why}" for name, why in self.failures.items()]

    def member_list(self, name: str) -> tuple[StoredMember, ...]:
        """Return the member list stored in this member's data, or none if it was not read."""
        return next((each.salvaged.members for each in self.members if each.name == name), ())


async def salvage_copies(request: SalvageRequest) -> SalvagedCopies:
    """Salvage the data of each member, fill its gaps, read backups, and compare them all.

    The backup with the highest revision is always read: it may go further than all members, or have
    another history.
    """
    require_sqlite()
    members = request.members
    async with AsyncExitStack() as folders:
        # All are fetched at once, but salvaged one after the other, which limits the memory.
        tasks = [task for member in members for task in member.begin(folders)]
        try:
            for member in members:
                await member.read(request.tell)
            await fill_gaps(request)
            stores = await list_stored(request)
            backups = await read_stored(request, stores)
            await asyncio.to_thread(look_up_anchors, request)
            only_compared = await read_further_evidence(request, stores, backups)
            conflicts = await cross_check(request, (*backups, *only_compared))
            compared = await asyncio.to_thread(compare_keys, request.usable, backups, conflicts)
        finally:
            await cancel_all(*tasks)
    return SalvagedCopies(
        compared,
        request.logs,
        backups,
        stores.ranked(),
        await logs_left_out(request),
        None if any(member.earlier for member in members) else request.terms.old.voters,
        {member.name: member.v2_keys for member in members if member.v2_keys is not None},
        conflicts=conflicts,
        unread=unread_copies(stores),
        uncopied=[member.name for member in members if member.copy_error and member.failure],
        terms=request.terms,
        stores=stores,
        base=request.base,
        only_compared=only_compared,
        reports=[member.report for member in members if member.report],
        damage={member.name: member.damage for member in members if member.damage},
        failures={member.name: member.failure for member in members if member.failure},
        copy_errors={member.name: member.copy_error for member in members if member.copy_error},
    )


async def fill_gaps(request: SalvageRequest) -> None:
    """Apply the WAL of each member with incomplete data to the others' snapshots it continues."""
    for other in sorted(request.usable, key=lambda each: -each.salvaged.index):
        continuing = []
        for member in request.members:
            if member.name != other.name and member.log and may_be_base(other.salvaged, member.log):
                continuing.append(member)
        await try_base(request, as_base(other, f"the data of {other.name}"), continuing, ())


async def try_base(
    request: SalvageRequest,
    base: BackupInput,
    members: Iterable[MemberSalvage],
    backups: Sequence[DataCopy],
) -> None:
    """Apply each incomplete member's WAL to `base`, the longest first, until no gap is left."""
    logs, incomplete = request.logs, [member for member in members if member.is_incomplete]
    for member in sorted(incomplete, key=lambda x: (-logs[x.name].term, -logs[x.name].index)):
        if not request.has_gaps(backups):
            return
        request.tell(f"applying the log of {member.name} to {base.name}")
        try:
            await member.apply_log_to(base)
        except EtcdpilotError as error:
            request.tell(f"{base.name} does not help: {error.why or error.what}")


async def list_stored(request: SalvageRequest) -> Inventory:
    """List the stored copies and the user's backup, to which the WALs are applied first."""
    request.tell("looking for backups")
    ids = {member.report.cluster_id for member in request.members if member.report} - {""}
    with store_patience(waits=not request.usable or request.has_gaps(())):
        stores = await request.find_stored(ids)
    if base := request.base:
        await add_file(stores, base.name, lambda: nullcontext(base))
        await try_base(request, base, request.members, ())
    return stores


async def read_stored(request: SalvageRequest, stores: Inventory) -> list[DataCopy]:
    """Read this cluster's backups, until one fits the best member's history and no gap is left.

    The WALs of members with incomplete data are applied to them.
    """
    usable = request.usable
    member = best_source(usable.only(x for x in usable if x.name == request.named) or usable)
    ranked = stores.ranked(member.cluster_id if member else request.terms.old.id)
    complete_to = member.salvaged.revision if member and not request.has_gaps(()) else 0
    # Any backup may help. Other copies must go beyond the revision that a member has.
    useful = (x for x in ranked if x.kind is CopyKind.BACKUP or (x.revision or 0) > complete_to)
    backups: list[DataCopy] = []
    for copy in [each for each in useful if each.name in stores.openers][:MOST_OPENED]:
        request.tell(f"reading {copy.name}")
        with stores.examining(copy.name):
            backup = await open_stored(request.terms, stores, copy, member)
            fits = member is None or compare_writes(backup, member) is not Relation.DIFFERS
            if copy.kind is CopyKind.BACKUP:
                await try_base(request, as_base(backup, copy.name), request.members, backups)
            backups.append(backup)
            if (fits or backup.salvaged.revision <= complete_to) and not request.has_gaps(backups):
                break
    return backups


async def open_stored(
    terms: SalvageTerms, stores: Inventory, copy: DataCopy, member: DataCopy | None
) -> DataCopy:
    """Fetch, verify and keep a stored copy, and return it with that snapshot.

    Recorded changes have no raft position, so theirs is derived from that of `member`.
    """
    async with stores.openers[copy.name]() as file:
        of_file = replace(TERMS, manifest=file.manifest, without_checksum=not file.manifest)
        of_file = replace(of_file, unchecked=file.unchecked)
        source = await restore_source.verify_source(file.path, copy.name, of_file, terms.floor)
        recovery_folder(terms.state)
        name = f"{RECOVERY}/{source.sha256}.stored"
        path = await asyncio.to_thread(keep_fetched, terms.state, file.path, name)
    with BoltFile.open(path) as database:
        progress, writes = read_progress(database), newest_writes(database)
    term, index = progress.term, progress.consistent_index
    if copy.kind is CopyKind.RECORDING and member:  # each revision has taken an entry
        own = member.salvaged
        term, index = own.term, own.index + source.revision - own.revision
    data = Salvaged(replace(source, path=str(path)), term, index, " ".join(file.notes))
    is_checked = source.has_checksum and not source.unchecked
    data = replace(data, writes=writes, are_values_checked=is_checked)
    return replace(copy.with_content(revision=source.revision), snapshot=data)


def look_up_anchors(request: SalvageRequest) -> None:
    """Look up each member's last committed entries in the others' WALs, which shows a fork."""
    anchors = {index for copy in request.usable for index in copy.log.anchors}
    for member in request.members:
        member.look_up(anchors)


async def read_further_evidence(
    request: SalvageRequest, stores: Inventory, backups: Sequence[DataCopy]
) -> list[DataCopy]:
    """Read the stored copies that were not read as a source, but can show damaged values.

    These are the user's file and, without a later backup, the one that the cluster was restored
    from: a restore keeps the revision of each key.
    """
    base = request.base
    is_unchecked = not all(copy.salvaged.are_values_checked for copy in request.usable)
    names = {base.name} if base and (is_unchecked or base.unchecked) else set()
    if is_unchecked and not backups and (restore := last_restore(request.terms.state)):
        names.add(restore.source.name)
    names -= {backup.name for backup in backups}
    copies = []
    for name in sorted(names & stores.openers.keys()):
        request.tell(f"reading {name}")
        with stores.examining(name):
            copies.append(await open_stored(request.terms, stores, stores.copies[name], None))
    return copies


async def cross_check(request: SalvageRequest, stored: Sequence[DataCopy]) -> list[RecordConflict]:
    """Compare all copies in every record, and correct the members' damaged ones."""
    usable, terms = {copy.name: copy for copy in request.usable}, request.terms
    if usable and len(usable) + len(stored) > 1:
        request.tell("comparing the copies in all records")
    wals = {member.name: member.wal for member in request.members}
    check = CrossCheck(usable, stored, wals, recovery_folder(terms.state), terms.verified)
    if restore := last_restore(terms.state):
        check.origin = restore.source.sha256
    try:
        await asyncio.to_thread(check.run)
    except OSError as error:
        what = "The copies of the data cannot be compared."
        raise HostFailed("this machine", what, why=f"{error.strerror}.") from error
    for member in request.members:
        member.best = check.members.get(member.name)
        for conflict in check.conflicts:
            if conflict.is_corrected and conflict.member == member.name:
                member.note_damage((f"it has other records than {conflict.other}",))
    return check.conflicts


def compare_keys(
    members: Copies, backups: Sequence[DataCopy], conflicts: Iterable[RecordConflict]
) -> Copies:
    """Return the members with relations that say which snapshots have the newest writes of each.

    Two exact members whose records contradict each other count as separate histories, so that a
    person chooses between them.
    """
    everyone, relations = (*members, *backups), {}
    exact = {member.name for member in members if member.salvaged.is_exact}
    unsettled = ({each.member, each.other} for each in conflicts if not each.is_corrected)
    contradicting = [names for names in unsettled if names <= exact]
    for own in everyone:
        samples = {}
        for other in everyone:
            if {own.name, other.name} in contradicting:
                samples[other.name] = Relation.DIFFERS
            elif other is not own:
                samples[other.name] = compare_writes(other, own)
        relations[own.key] = Relations(samples)
    return replace(members, relations=relations)


async def logs_left_out(request: SalvageRequest) -> dict[str, LogEnd]:
    """Read how far the logs of the members go whose data must not be used."""
    logs = {}
    for name, place in request.left_out.items():
        request.tell(f"reading the log of {name}, which is left out")
        try:
            logs[name] = await end_of_log(place, recovery_folder(request.terms.state) / name)
        except EtcdpilotError as error:
            request.tell(f"the log of {name} cannot be read: {error.what}")
    return logs


def unread_copies(stores: Inventory) -> list[DataCopy]:
    """Return the stores and backups that could not even be listed with their revisions.

    The name of a damaged backup still tells its revision.
    """
    unread = []
    for name, why in stores.unexamined.items():
        if name not in stores.copies and name not in stores.no_snapshots:
            parts = BACKUP_NAME.fullmatch(name)
            content = CopyContent(int(parts[2]) if parts else None)
            unread.append(DataCopy(name, "", content=content, storage=CopyStorage(problem=why)))
    return unread


def discard_copies(request: SalvageRequest) -> None:
    """Delete all copies that were made. The members' own data is not changed."""
    for copy in request.usable:
        path = Path(copy.salvaged.source.path)
        path.unlink(missing_ok=True)
        manifest_path(path).unlink(missing_ok=True)
        with suppress(OSError):  # other backups are there
            path.parent.rmdir()
    # This also deletes the copies that could not be used.
    shutil.rmtree(recovery_folder(request.terms.state), ignore_errors=True)


def as_base(copy: DataCopy, name: str) -> BackupInput:
    """Return the snapshot of a copy as the base for the WAL of a member."""
    data = copy.salvaged
    unchecked = "" if data.are_values_checked else f"The values in {name} have no checksum."
    return BackupInput(Path(data.source.path), name, unchecked=unchecked)
