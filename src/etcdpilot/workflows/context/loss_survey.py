"""Collects the facts for a question about a loss, on every platform. It changes nothing.

It only informs: what cannot be read is named, and never keeps a recovery from going on.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from etcdpilot.backups.verification import snapshot_at
from etcdpilot.etcd.client import CoreClient
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.losses import (
    CopyOrigin,
    DataTrouble,
    KeyLoss,
    ListedCopy,
    LossCause,
    LossReport,
)
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.kept_copies import KeptCopy, kept_name, split_name
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.observing.keys.key_counts import (
    QUESTION_SECONDS,
    TOO_SLOW,
    Side,
    count_differences,
)
from etcdpilot.observing.starts.kept_copies import described, layout_at, owner_of
from etcdpilot.state.directory import StateFolder
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.kept_copies import copies_at, impatient_shell
from etcdpilot.workflows.context.quick_copies import LARGEST_FETCHED, opened_quickly
from etcdpilot.workflows.context.stored_copies import RECORDED, Opener, StoredCopies

OpenSide = Callable[[], AbstractAsyncContextManager[Side]]
MOST_OFFERS = 3
COUNTING_SECONDS = 0.3  # to find out whether a snapshot without a manifest is empty


@dataclass
class LossSurvey:
    """Add the causes and the copies, then ask for the `report`."""

    now: datetime
    sites: Sequence[CopySite] = ()
    reads_volumes: bool = False  # temporary pods may be created
    seconds: float = QUESTION_SECONDS  # for all comparisons together
    aliases: dict[str, str] = field(default_factory=dict)  # the name of a member's site
    # Old members, and those that refuse the login. They run, but are not asked. The value: whether
    # they may have a quorum.
    returned: dict[str, bool] = field(default_factory=dict)
    causes: dict[str, LossCause] = field(default_factory=dict)
    copies: dict[str, ListedCopy] = field(default_factory=dict)
    openers: dict[str, OpenSide] = field(default_factory=dict)
    unexamined: dict[str, str] = field(default_factory=dict)
    counted: dict[tuple[str, str], Known[KeyCounts] | Unknown] = field(default_factory=dict)
    survivors: Sequence[Survivor] = ()  # the members whose data a recovery has read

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

    def add(self, copy: ListedCopy, side: Side | None = None) -> None:
        if copy.origin is CopyOrigin.MEMBER and (site := self.site_of(copy.name)):
            copy = replace(copy, reference=kept_name(site.place.name, site.place.data))
        if copy.name in self.returned:
            copy = replace(copy, runs=True, accepts_writes=self.returned[copy.name])
        if copy.time is None and copy.name in self.copies:
            copy = replace(copy, time=self.copies[copy.name].time)
        self.copies[copy.name] = copy
        if side is not None:
            self.openers[copy.name] = partial(nullcontext, side)

    def add_running(
        self, name: str, client: CoreClient, revision: int | None, cluster_id: str, *, serves: bool
    ) -> None:
        copy = ListedCopy(name, CopyOrigin.MEMBER, revision, cluster_id=cluster_id, runs=True)
        self.add(
            replace(
                copy, accepts_writes=serves, is_cluster=serves, note="" if serves else "no quorum"
            ),
            client,
        )

    async def add_stopped(self, members: Iterable[str]) -> None:
        """Read the files of members that do not answer."""
        await asyncio.gather(*map(self.read_files, members))

    async def read_files(self, name: str) -> None:
        site = self.site_of(name)
        if site is None or site not in self.reachable_sites():
            return
        if not (site.access.is_free or self.reads_volumes):
            if name not in self.causes and name not in self.copies:
                self.add(ListedCopy(name, CopyOrigin.MEMBER, note="volume not read"))
            return
        try:
            async with impatient_shell(site) as run:
                files = (await layout_at(run, site.place)).live
                if not (files.database or files.logs):
                    return  # the caller knows whether this member has ever had data
                whose = await owner_of(run, files)
                data = await described(run, site.place, files, whose)
        except EtcdpilotError as error:
            self.unexamined[name] = error.summary
            return
        if data.problem:
            self.add_cause(name, DataTrouble.DAMAGED, data.problem)
        written = max(each.written for each in (files.database, *files.logs) if each)
        time = datetime.fromtimestamp(written, UTC)
        copy = ListedCopy(name, CopyOrigin.MEMBER, data.revision, time, None, data.cluster_id)
        copy = replace(copy, member_ids=frozenset(each.id for each in whose.members))
        self.add(replace(copy, note=self.causes[name].trouble.value if name in self.causes else ""))
        self.openers[name] = partial(opened_quickly, site, replace(data, path=site.place.data))

    def reachable_sites(self) -> list[CopySite]:
        causes = self.causes.values()
        silent = [self.site_of(x.member) for x in causes if x.trouble is DataTrouble.UNREACHABLE]
        return [each for each in self.sites if each not in silent]

    def add_stored(self, stored: StoredCopies, cluster_id: str, most: int = 2) -> None:
        """List the best backups of this cluster ID, or else those from before a restore."""
        for copy in (stored.ranked(cluster_id) or stored.ranked())[:most]:
            name, manifest = copy.name, stored.manifests.get(copy.name)
            if name in self.copies:
                continue
            self.add(stored_row(stored, name, copy.revision))
            if name == RECORDED or (manifest and manifest.size > LARGEST_FETCHED):
                self.openers[name] = too_slow
            elif name in stored.openers:
                self.openers[name] = partial(path_from, stored.openers[name])

    async def add_kept(self, state: StateFolder | None) -> None:
        kept = await copies_at(self.reachable_sites(), state, reads_volumes=self.reads_volumes)
        self.unexamined |= kept.unexamined
        for copy in kept.copies:
            if known := self.copies.get(copy.name):  # the user has named it, or it is a backup too
                origin = CopyOrigin.KEPT if copy.member else known.origin
                self.add(replace(known, origin=origin, time=known.time or copy.time))
                continue
            row = ListedCopy(copy.name, CopyOrigin.KEPT, self.revision_of(copy), copy.time)
            row = replace(row, auth_revision=copy.auth_revision)
            self.add(replace(row, cluster_id=copy.cluster_id, note=copy.note, reference=copy.name))
            self.add_opener(copy)

    def revision_of(self, copy: KeptCopy) -> int | None:
        """Return its revision. An estimate ends at that of a survivor with its last request."""
        if not (copy.revision and copy.last_request):
            return copy.revision
        index, mark = copy.last_request
        revisions = [copy.revision]
        for survivor in self.survivors:
            has_applied = survivor.is_exact and survivor.index >= index
            if has_applied and survivor.copy.log.marks.get(index) == mark:
                revisions.append(survivor.source.revision)
        return min(revisions)

    def add_opener(self, copy: KeptCopy) -> None:
        from etcdpilot.backups.keyring import Keyring

        site = next((x for x in self.sites if x.may_have(copy.member, copy.path)), None)
        if site is None:
            opener = partial(snapshot_at, Path(copy.path), copy.name, Keyring)
            self.openers[copy.name] = partial(path_from, opener)
        elif site.access.is_free:  # one that is given up while it starts would stay behind
            self.openers[copy.name] = partial(opened_quickly, site, copy)

    def refer_by_paths(self) -> None:
        """Let commands name directories of this machine, because no cluster is selected."""
        for name, copy in self.copies.items():
            if parts := split_name(copy.reference):
                self.copies[name] = replace(copy, reference=parts[1])

    def ranked(self, *origins: CopyOrigin) -> list[ListedCopy]:
        """Return these copies, the highest revision first. Among equals, a sound member leads."""

        def rank(copy: ListedCopy) -> tuple[int, bool, bool, bool]:
            is_member = copy.origin is CopyOrigin.MEMBER
            return -(copy.revision or 0), copy.name in self.causes, not is_member, not copy.runs

        return sorted((x for x in self.copies.values() if x.origin in origins), key=rank)

    def best_of_each_cluster(self, origin: CopyOrigin) -> list[ListedCopy]:
        best: list[ListedCopy] = []
        for copy in sorted(self.ranked(origin), key=lambda each: not each.accepts_writes):
            if (copy.cluster_id or not best) and not any(map(copy.may_share_history, best)):
                best.append(copy)
        return best

    def worth_offering(self, used: str) -> list[str]:
        """Name the kept copies that go further than `used`. Beside a backup, unread ones count."""
        read = (x for x in self.ranked(CopyOrigin.MEMBER) if x.revision)
        source = self.copies.get(used) or next((x for x in read if x.name not in self.causes), None)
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
        pairs: Collection[tuple[str, str]],
        way_to_use: Callable[[str], Command] | None,
    ) -> LossReport:
        """Compare the `pairs`, each a copy that is given up and the one that replaces it.

        `used` is empty while the user must choose. All comparisons share one deadline.
        """
        offers = {name: way_to_use(name) for name in self.worth_offering(used) if way_to_use}
        read = [name for name in offers if used and self.copies[name].revision]
        pairs = dict.fromkeys((*pairs, *((name, used) for name in read[:1])))
        deadline = asyncio.get_running_loop().time() + self.seconds
        keys = [await self.compared(*each, deadline) for each in pairs]
        if self.seconds and used in self.openers and self.copies[used].keys is None:
            await self.compared(used, used, asyncio.get_running_loop().time() + COUNTING_SECONDS)
        members = sorted(self.ranked(CopyOrigin.MEMBER), key=lambda each: each.name)
        kept = [each for each in self.copies.values() if each.origin is CopyOrigin.KEPT]
        return LossReport(
            self.now,
            tuple(cause for _, cause in sorted(self.causes.items())),
            (*members, *self.ranked(CopyOrigin.BACKUP), *kept),
            dict(sorted(self.unexamined.items())),
            used,
            tuple(keys),
            offers=offers,
        )

    async def compared(self, given_up: str, used: str, deadline: float) -> KeyLoss:
        result = self.counted.get((used, given_up))
        if isinstance(result, Known):
            result = Known(result.value.reversed())
        elif result is None:
            result = self.counted[given_up, used] = await self.count(given_up, used, deadline)
        if isinstance(result, Unknown):
            return KeyLoss(self.copies[given_up], self.copies[used], why_not=result.why)
        self.copies[given_up] = replace(self.copies[given_up], keys=result.value.keys_before)
        if self.copies[given_up].accepts_writes:  # show the revision that was counted
            revision = result.value.revision_before
            self.copies[given_up] = replace(self.copies[given_up], revision=revision)
        self.copies[used] = replace(self.copies[used], keys=result.value.keys_after)
        return KeyLoss(self.copies[given_up], self.copies[used], result.value)

    async def count(self, given_up: str, used: str, deadline: float) -> Known[KeyCounts] | Unknown:
        if unread := [name for name in (given_up, used) if name not in self.openers]:
            return Unknown(f"the data of {unread[0]} was not read")
        if asyncio.get_running_loop().time() >= deadline:
            return TOO_SLOW
        try:
            async with AsyncExitStack() as stack, asyncio.timeout_at(deadline):
                before = after = await stack.enter_async_context(self.openers[given_up]())
                if used != given_up:
                    after = await stack.enter_async_context(self.openers[used]())
                left = deadline - asyncio.get_running_loop().time()
                return await count_differences(before, after, seconds=left)
        except TimeoutError:
            return TOO_SLOW
        except EtcdpilotError as error:
            return Unknown(error.summary.rstrip("."))
        except OSError as error:
            return Unknown(f"a temporary copy failed: {error.strerror}")


def stored_row(stored: StoredCopies, name: str, revision: int | None) -> ListedCopy:
    manifest = stored.manifests.get(name)
    time, keys = (manifest.taken_at, manifest.keys) if manifest else (None, None)
    return ListedCopy(
        name, CopyOrigin.BACKUP, revision, time, keys, reference=name * bool(manifest)
    )


@asynccontextmanager
async def path_from(opener: Opener) -> AsyncIterator[Path]:
    async with opener() as file:
        yield file.path


def too_slow() -> AbstractAsyncContextManager[Side]:
    """Stand in for opening a copy that would have to be downloaded or rebuilt for a long time."""
    raise TimeoutError
