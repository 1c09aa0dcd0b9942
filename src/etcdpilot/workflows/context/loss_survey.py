"""Collects the facts for a question about a loss, on every platform. It changes nothing.

It only informs: what cannot be read is named, and never keeps a recovery from going on.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from copy import replace
from dataclasses import dataclass, field
from datetime import UTC, datetime
from functools import partial
from itertools import permutations
from pathlib import Path

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput
from etcdpilot.backups.verification import snapshot_at
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.losses import (
    CopyOrigin,
    DataTrouble,
    KeyLoss,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.member_snapshots import ANOTHER_CLUSTER
from etcdpilot.model.reports.unused_data import kept_name, split_name
from etcdpilot.observing.keys.prefix_comparison import (
    QUESTION_SECONDS,
)
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.inventory import Inventory, Opener
from etcdpilot.workflows.context.kept_copies import (
    LARGEST_FETCHED,
    copies_at,
    opened_quickly,
    present_copy,
)

MOST_OFFERS = 3
COUNTING_SECONDS = 0.3  # to find out whether a snapshot without a manifest is empty
ORIGINS = {
    CopyKind.MEMBER: CopyOrigin.MEMBER,
    CopyKind.RETURNED: CopyOrigin.MEMBER,
    CopyKind.BACKUP: CopyOrigin.BACKUP,
    CopyKind.RECORDING: CopyOrigin.BACKUP,
    CopyKind.KEPT: CopyOrigin.KEPT,
}


@dataclass
class LossSurvey:
    """Add the causes and the copies, then ask for the `report`."""

    now: datetime
    sites: Sequence[CopySite] = ()
    state: StateFolder | None = None  # of a cluster file, with further kept copies
    reads_volumes: bool = False  # temporary pods may be created
    seconds: float = QUESTION_SECONDS  # for all comparisons together
    aliases: dict[str, str] = field(default_factory=dict)  # the name of a member's site
    # Whether a running member accepts writes, if it was not asked: old members, those that refuse
    # the login, and those of a rebuild in place.
    may_serve: dict[str, bool] = field(default_factory=dict)
    refers_by_paths: bool = False  # no cluster is selected, so commands name directories
    causes: dict[str, LossCause] = field(default_factory=dict)
    inventory: Inventory = field(default_factory=Inventory)
    notes: dict[str, str] = field(default_factory=dict)  # for the row of a copy
    survivors: Iterable[DataCopy] = ()  # the members whose data a recovery has read

    @property
    def copies(self) -> dict[str, DataCopy]:
        return self.inventory.copies

    def site_of(self, member: str) -> CopySite | None:
        """A member that is replaced on another host has the second site of its name."""
        member = self.aliases.get(member, member)
        name = plain_name(member)
        own = [x for x in self.sites if x.place.name.partition("@")[0] == name and not x.claim]
        return next(iter(own if name == member else own[1:] or own), None)

    def add_cause(self, member: str, trouble: DataTrouble, detail: str = "") -> None:
        site = self.site_of(member)
        path, host = (site.place.data, site.place.host) if site else ("", "")
        self.causes.setdefault(member, LossCause(member, trouble, path, host, detail))

    def add(self, copy: DataCopy, note: str = "", opener: Opener | None = None) -> None:
        """List a copy, or replace what was known and noted of it."""
        self.inventory.add(copy, opener)
        self.notes[copy.name] = note

    def add_snapshot(self, copy: DataCopy, path: Path) -> None:
        """Add a copy whose keys are in this file of the controller."""
        time = copy.storage.time or self.copies.get(copy.name, copy).storage.time
        file = BackupInput(path, copy.name)
        self.add(copy.with_storage(time=time), opener=lambda: nullcontext(file))

    def add_running(self, copy: DataCopy, client: CoreClient) -> None:
        self.add(copy.with_process(runs=True), "" if copy.leader else "no quorum")
        self.inventory.clients[copy.name] = client

    async def add_stopped(self, members: Iterable[str]) -> None:
        """Read the files of members that do not answer."""
        await asyncio.gather(*map(self.read_files, members))

    async def read_files(self, name: str) -> None:
        site = self.site_of(name)
        if site is None or site not in self.reachable_sites():
            return
        if not (site.access.is_free or self.reads_volumes):
            if name not in self.causes and name not in self.copies:
                self.add(DataCopy(name, ""), "volume not read")
            return
        try:
            data = await present_copy(site)
        except EtcdpilotError as error:
            self.inventory.unexamined[name] = error.summary
            return
        if data is None:
            return  # the caller knows whether this member has ever had data
        if data.storage.problem:
            self.add_cause(name, DataTrouble.DAMAGED, data.storage.problem)
        copy = data.kept_at(replace(data.kept, path=site.place.data))
        copy = copy.with_storage(time=datetime.fromtimestamp(data.storage.written, UTC))
        copy = replace(copy, name=name, kind=CopyKind.MEMBER)
        note = self.causes[name].trouble.value if name in self.causes else ""
        self.add(copy, note, partial(opened_quickly, site, copy))

    def reachable_sites(self) -> list[CopySite]:
        causes = self.causes.values()
        silent = [self.site_of(x.member) for x in causes if x.trouble is DataTrouble.UNREACHABLE]
        return [each for each in self.sites if each not in silent]

    def add_stored(self, stored: Inventory, cluster_id: str, most: int = 2) -> None:
        """List the best backups of this cluster ID, or else those from before a restore."""
        for copy in (stored.ranked(cluster_id) or stored.ranked())[:most]:
            is_slow = copy.kind is CopyKind.RECORDING or (copy.storage.size or 0) > LARGEST_FETCHED
            if copy.name not in self.copies:
                self.inventory.add(copy, too_slow if is_slow else stored.openers.get(copy.name))

    async def add_kept(self) -> None:
        kept = await copies_at(self.reachable_sites(), self.state, reads_volumes=self.reads_volumes)
        self.inventory.unexamined |= kept.unexamined
        for copy in kept.newest_first():
            if known := self.copies.get(copy.name):  # the user has named it, or it is a backup too
                kind = CopyKind.KEPT if copy.kept.member else known.kind
                time = known.storage.time or copy.storage.time
                self.inventory.add(replace(known.with_storage(time=time), kind=kind))
                continue
            note, revision = copy.storage.problem or copy.kept.note, self.revision_of(copy)
            self.add(copy.with_content(revision=revision), note, self.opener_of(copy))

    def revision_of(self, copy: DataCopy) -> int | None:
        """Return its revision. An estimate ends at that of a survivor with its last request."""
        if not (copy.revision and copy.content.last_request):
            return copy.revision
        index, mark = copy.content.last_request
        revisions = [copy.revision]
        for survivor in self.survivors:
            has_applied = survivor.salvaged.is_exact and survivor.salvaged.index >= index
            if has_applied and survivor.log.marks.get(index) == mark:
                revisions.append(survivor.salvaged.revision)
        return min(revisions)

    def opener_of(self, copy: DataCopy) -> Opener | None:
        """Return None for a volume: a pod that is given up while it starts would stay behind."""
        place = copy.kept
        site = next((x for x in self.sites if x.may_have(place.member, place.path)), None)
        if site is None:
            return partial(snapshot_at, Path(place.path), copy.name, Keyring)
        return partial(opened_quickly, site, copy) if site.access.is_free else None

    def row(self, name: str) -> ListedCopy:
        """Return what the question shows of this copy."""
        row = as_row(self.copies[name], self.notes.get(name, ""))
        if row.origin is CopyOrigin.MEMBER and (site := self.site_of(name)):
            row = replace(row, reference=kept_name(site.place.name, site.place.data))
        if self.refers_by_paths and (parts := split_name(row.reference)):
            row = replace(row, reference=parts[1])
        if name in self.may_serve:
            row = replace(row, runs=True, accepts_writes=self.may_serve[name])
        return row

    def accepting_writes(self) -> tuple[str, ...]:
        """Name the members that still accept writes, so that their loss can grow."""
        return tuple(sorted(name for name in self.copies if self.row(name).accepts_writes))

    def ranked(self, *origins: CopyOrigin) -> list[ListedCopy]:
        """Return these copies, the highest revision first. Among equals, a sound member leads."""

        def rank(copy: ListedCopy) -> tuple[int, bool, bool, bool]:
            is_member = copy.origin is CopyOrigin.MEMBER
            return -(copy.revision or 0), copy.name in self.causes, not is_member, not copy.runs

        return sorted((x for x in map(self.row, self.copies) if x.origin in origins), key=rank)

    def best_of_each_cluster(self, origin: CopyOrigin) -> list[ListedCopy]:
        best: list[ListedCopy] = []
        for copy in sorted(self.ranked(origin), key=lambda each: not each.accepts_writes):
            if (copy.cluster_id or not best) and not any(map(copy.may_share_history, best)):
                best.append(copy)
        return best

    def worth_offering(self, used: str) -> list[str]:
        """Name the kept copies that go further than `used`. Beside a backup, unread ones count."""
        read = (x for x in self.ranked(CopyOrigin.MEMBER) if x.revision)
        sound = (x for x in read if x.name not in self.causes)
        source = self.row(used) if used in self.copies else next(sound, None)
        source = source or next(iter(self.ranked(CopyOrigin.BACKUP)), None)
        is_member = source is not None and source.origin is CopyOrigin.MEMBER
        if source is not None and source.revision is None:
            return []
        reached = (source.revision if source else None) or 1
        newer = [x for x in self.best_of_each_cluster(CopyOrigin.KEPT) if x.revision]
        newer = [x for x in newer if (x.revision or 0) > reached]
        if source is not None and not newer:
            later = (x for x in self.ranked(CopyOrigin.KEPT) if x.has_later_users(source))
            newer = sorted(later, key=lambda each: each.auth_revision or 0)[-1:]
        unread = [x for x in self.ranked(CopyOrigin.KEPT) if not (x.revision or is_member)]
        return [each.name for each in newer or unread][:MOST_OFFERS]

    async def report(
        self,
        used: str,
        others: Iterable[str],
        way_to_use: Callable[[str], Command] | None,
        given_up: Collection[str] | None = None,
    ) -> LossReport:
        """Report what the copy `used` lacks of the `others`, and offer kept copies with more.

        What clients still write to the members that are `given_up` is lost too: by default, to all.
        """
        offers = {name: way_to_use(name) for name in self.worth_offering(used) if way_to_use}
        read = [name for name in offers if used and self.copies[name].revision]
        loss = await self.between(((name, used) for name in (*others, *read[:1])), used)
        growing = (name for name in loss.open_ended if given_up is None or name in given_up)
        return replace(loss, offers=offers, open_ended=tuple(growing))

    async def between_histories(self, names: Sequence[str], offered: Collection[str]) -> LossReport:
        """Report what each `offered` history lacks of the others. One copy stands for each."""
        pairs = ((other, kept) for kept, other in permutations(names, 2) if kept != other)
        return await self.between(pair for pair in pairs if pair[1] in offered)

    async def between(self, pairs: Iterable[tuple[str, str]], used: str = "") -> LossReport:
        """Compare the `pairs`, each a copy that is given up and the one that replaces it.

        `used` is empty while the user must choose. All comparisons share one deadline.
        """
        deadline = asyncio.get_running_loop().time() + self.seconds
        keys = [await self.compared(*each, deadline) for each in dict.fromkeys(pairs)]
        if (
            self.seconds
            and self.inventory.can_open(used)
            and self.copies[used].content.keys is None
        ):
            await self.compared(used, used, asyncio.get_running_loop().time() + COUNTING_SECONDS)
        members = sorted(self.ranked(CopyOrigin.MEMBER), key=lambda each: each.name)
        kept = [each for each in map(self.row, self.copies) if each.origin is CopyOrigin.KEPT]
        return LossReport(
            self.now,
            tuple(cause for _, cause in sorted(self.causes.items())),
            (*members, *self.ranked(CopyOrigin.BACKUP), *kept),
            dict(sorted(self.inventory.unexamined.items())),
            used,
            tuple(keys),
            open_ended=self.accepting_writes(),
        )

    async def compared(self, given_up: str, used: str, deadline: float) -> KeyLoss:
        """Count the keys that `used` lacks, and note how many each of the two copies has."""
        result = await self.inventory.differences(given_up, used, deadline)
        if isinstance(result, Unknown):
            return KeyLoss(self.row(given_up), self.row(used), why_not=result.why)
        counts, copy = result.value, self.copies[given_up]
        if self.row(given_up).accepts_writes:  # show the revision that was counted
            copy = copy.with_content(revision=counts.revision_before)
        self.inventory.add(copy.with_content(keys=counts.keys_before))
        self.inventory.add(self.copies[used].with_content(keys=counts.keys_after))
        return KeyLoss(self.row(given_up), self.row(used), counts)


def as_row(copy: DataCopy, note: str = "") -> ListedCopy:
    """Return the part of a copy that reports and the Python API show."""
    content, storage = copy.content, copy.storage
    if storage.host:
        note = f"on {storage.host}"
    elif storage.is_time_of_file:
        note = "age of the file"
    return ListedCopy(
        copy.name,
        ORIGINS[copy.kind],
        copy.revision,
        storage.time,
        content.keys,
        "" if copy.cluster_id == ANOTHER_CLUSTER else copy.cluster_id,
        runs=copy.runs,
        accepts_writes=bool(copy.leader),
        is_cluster=bool(copy.leader),
        note=note,
        reference=storage.reference,
        auth_revision=content.auth_revision,
        has_auth=content.has_auth,
        leader=copy.leader,
        member_ids=frozenset(member.id for member in copy.members),
    )


def too_slow() -> AbstractAsyncContextManager[BackupInput]:
    """Stand in for opening a copy that would have to be downloaded or rebuilt for a long time."""
    raise TimeoutError
