"""Deletes kept copies, after a person has seen what only they contain. No timer may call this.

The caller holds the locks. The guards are asked before the question, and again in the script that
deletes, because people work on the hosts without a lock.
"""

from __future__ import annotations

import asyncio
import os
import posixpath
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext, suppress
from copy import replace
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from etcdpilot.backups.keyring import Keyring
from etcdpilot.backups.plain_snapshot import BackupInput, readable
from etcdpilot.backups.saving import files_of_backup
from etcdpilot.backups.verification import snapshot_at
from etcdpilot.hosts.data_directory.kept_deletion import GuardAnswer, delete_files, inspect_files
from etcdpilot.hosts.foreign.this_machine import LocalMachine
from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, SpecError
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.model.reports.pruned_copies import (
    CopyPruning,
    Hold,
    JudgedCopy,
    has_unique_data,
    is_covered,
)
from etcdpilot.model.reports.starts import MemberLocation
from etcdpilot.model.reports.unused_data import CLAIM_PREFIX, KeptPlace, split_name
from etcdpilot.model.state.restore_record import Restore
from etcdpilot.observing.keys.prefix_comparison import count_differences
from etcdpilot.observing.starts.data_copies import v2_keys_of_copy
from etcdpilot.observing.starts.kept_layout import BY_DESTROY, BY_HAND, OF_EARLIER_CLUSTER, is_below
from etcdpilot.state.directory import LockedState
from etcdpilot.state.journal import ABOUT_STATE, Journal
from etcdpilot.state.lock import user
from etcdpilot.state.restores import under_way
from etcdpilot.workflows.backup.present_data import (
    PresentSide,
    present_side,
)
from etcdpilot.workflows.context.backup_stores import keyring_of
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.copy_sites import CopySite
from etcdpilot.workflows.context.inventory import Inventory
from etcdpilot.workflows.context.kept_copies import fetched_copy

if TYPE_CHECKING:
    from etcdpilot.drivers.kept_claims import KeptClaim

NOT_READ = Unknown("it was not read")


@dataclass(frozen=True)
class CopyPruner:
    kept: Inventory
    sites: Sequence[CopySite]
    context: ClusterContext | None  # None without a cluster file, if no member answers
    names: Sequence[str] = ()  # empty for all
    accepts_loss: bool = False

    # Judging.

    async def judge(self) -> CopyPruning:
        """Compare the copies with the present data, one at a time, and say which must stay."""
        copies = self.selected()
        if not copies:
            return CopyPruning((), unexamined=self.kept.unexamined)
        reachable = [x for x in self.sites if x.place.name not in self.kept.unexamined]
        async with present_side(self.context, reachable) as present:
            judged = [await self.judged(each, present) for each in copies]
        going = [each.copy.kept for each in judged if each.hold is None]
        judged = [self.unless_it_has_others(each, going) for each in judged]
        return CopyPruning(tuple(judged), present.data if present else None, self.kept.unexamined)

    def selected(self) -> list[DataCopy]:
        """Return them from old to new. Only what the search has found can be named."""
        copies = self.kept.newest_first()[::-1]
        for name in self.names:
            if not any(self.is_called(each, name) for each in copies):
                gaps = (f"{x} was not searched. {why}" for x, why in self.kept.unexamined.items())
                raise SpecError(
                    f"There is no kept copy {name}. Nothing was deleted.",
                    why="\n".join(gaps),
                    remedy=Remedy("To see all kept copies:", Command("backup list")),
                )
        return [
            x for x in copies if not self.names or any(map(partial(self.is_called, x), self.names))
        ]

    def is_called(self, copy: DataCopy, name: str) -> bool:
        site, parts = self.site_of(copy.kept), split_name(name)
        if parts is None:
            is_here = site is None or (site.access.sees_machine and not copy.kept.host)
            path = os.path.realpath(name).removesuffix("/member")
            return is_here and path == os.path.realpath(copy.kept.path).removesuffix("/member")
        has_path = copy.kept.path in (parts[1], parts[1].removesuffix("/member"))
        return has_path and site is not None and site.may_have(*parts)

    async def judged(self, copy: DataCopy, present: PresentSide | None) -> JudgedCopy:
        restore = under_way(self.context.state) if self.context else None
        if restore and self.is_source(copy, restore):
            return JudgedCopy(copy, NOT_READ, Hold.RESTORE)
        try:
            answer = await self.inspect(copy.kept, copy.storage.problem)
        except HostFailed as error:
            return JudgedCopy(copy, NOT_READ, Hold.FAILED, (error.summary,))
        if answer.hold:
            return JudgedCopy(copy, NOT_READ, answer.hold)
        judged = replace(await self.compared(copy, present), fingerprint=answer.fingerprint)

        # The new data of an unfinished restore is not proved yet, so the old may be needed.
        old_data = restore.kept if restore else ()
        is_needed = any(self.is_called(copy, f"{member}:{path}") for member, path in old_data)
        is_needed |= has_unique_data(judged, present.data if present else None)
        if is_needed and not (self.names and self.accepts_loss):
            return replace(judged, hold=Hold.LAST_DATA)
        if not self.names and self.needs_name(judged):
            return replace(judged, hold=Hold.UNIDENTIFIED)
        return judged

    def needs_name(self, judged: JudgedCopy) -> bool:
        """Tell whether it was not compared, or may be the data of a stopped neighbour.

        Data that we have set aside, and that is known to be damaged, needs no comparison.
        """
        copy, site = judged.copy, self.site_of(judged.copy.kept)
        may_be_foreign = copy.kept.reason in (BY_HAND, BY_DESTROY, OF_EARLIER_CLUSTER)
        if isinstance(judged.counts, Unknown):
            return may_be_foreign or not copy.storage.problem
        is_beside = (
            site and site.access.sees_machine and not is_below(copy.kept.path, site.place.data)
        )
        return bool(may_be_foreign and is_beside and judged.counts.value.lost)

    def is_source(self, copy: DataCopy, restore: Restore) -> bool:
        """A copy inside the data directory has moved with it, and is known by its last name."""
        source = restore.source
        if self.is_called(copy, source.name) or self.is_called(copy, source.path):
            return True
        parts = split_name(source.name)
        if parts is None or parts[0] not in (copy.kept.member, copy.kept.host):
            return False
        return posixpath.basename(parts[1]) == posixpath.basename(copy.kept.path)

    async def compared(self, copy: DataCopy, present: PresentSide | None) -> JudgedCopy:
        v2_keys, other = 0, present.keys if present else None
        try:
            async with self.opened(copy) as fetched:
                if fetched.path.is_dir():
                    v2_keys = await asyncio.to_thread(v2_keys_of_copy, fetched.path)
                async with readable(fetched) as snapshot:
                    counts = await count_differences(snapshot.path, other, seconds=None)
        except EtcdpilotError as error:
            why = Unknown(copy.storage.problem or error.summary.removesuffix("."))
            return JudgedCopy(copy, why, v2_keys=v2_keys)
        partly = f"Only what could be salvaged was compared: {copy.storage.problem}."
        return JudgedCopy(
            copy, counts, notes=(partly,) if copy.storage.problem else (), v2_keys=v2_keys
        )

    def opened(self, copy: DataCopy) -> AbstractAsyncContextManager[BackupInput]:
        if site := self.site_of(copy.kept):
            return fetched_copy([site], copy.name)
        return snapshot_at(Path(copy.kept.path), copy.name, self.keyring)

    def keyring(self) -> Keyring:
        context = self.context
        return keyring_of(context.wanted, context.state.root) if context else Keyring()

    def unless_it_has_others(self, judged: JudgedCopy, going: Sequence[KeptPlace]) -> JudgedCopy:
        """A claim is deleted as a whole, so it stays if a copy on it does."""
        own, places = judged.copy.kept, (copy.kept for copy in self.kept.copies.values())
        inside = {place for place in places if is_below(place.path, own.path)}
        if judged.hold is None and claim_name(own) and not inside <= set(going):
            return replace(judged, hold=Hold.NESTED)
        return judged

    # Deleting.

    async def delete(
        self, pruning: CopyPruning, confirm_locks: Callable[[], Awaitable[None]]
    ) -> CopyPruning:
        """Delete what was shown, a copy inside another first. A failure stops only its own copy."""
        results: dict[KeptPlace, JudgedCopy] = {}
        for judged in sorted(pruning.going, key=lambda each: -len(each.copy.kept.path)):
            gone = [place for place, each in results.items() if each.is_deleted]
            judged = self.unless_it_has_others(judged, [*gone, judged.copy.kept])
            if judged.copy.kept.member:
                await confirm_locks()
            results[judged.copy.kept] = judged if judged.hold else await self.deleted(judged)
        return replace(pruning, copies=tuple(results.get(x.copy.kept, x) for x in pruning.copies))

    async def judge_again(self, shown: CopyPruning) -> CopyPruning:
        """Hold the copies that the cluster has come to need while the question waited."""
        copies = []
        for before, now in zip(shown.copies, (await self.judge()).copies, strict=True):
            is_settled = before.hold or is_covered(now, before)
            copies.append(before if is_settled else replace(now, hold=Hold.CHANGED))
        return replace(shown, copies=tuple(copies))

    async def deleted(self, judged: JudgedCopy) -> JudgedCopy:
        try:
            answer = await self.remove(judged.copy.kept, judged.fingerprint)
        except HostFailed as error:
            return replace(judged, hold=Hold.FAILED, notes=(error.summary,))
        if answer.hold:
            return replace(judged, hold=answer.hold)
        self.note_in_journal(judged.copy)
        return replace(judged, is_deleted=True, left=answer.left)

    def note_in_journal(self, copy: DataCopy) -> None:
        """It is no step, so an interrupted change is still reported. The disk may be full."""
        context = self.context
        if context and isinstance(context.state, LockedState) and context.state.identity():
            journal = Journal(
                context.state, run=ABOUT_STATE, by=context.state.places.author(user())
            )
            with suppress(EtcdpilotError, OSError):
                journal.write("done", f"Delete the kept copy {copy.name}", context.clock.now())

    # Where a copy is.

    async def inspect(self, copy: KeptPlace, problem: str) -> GuardAnswer:
        if claim_name(copy):
            return await self.claim(copy).inspect()
        if not copy.parts:
            raise HostFailed(copy.member, f"It cannot be read: {problem}.")
        async with self.shell(copy, changes=False) as run:
            return await inspect_files(run, self.as_files(copy), self.members_beside(copy))

    async def remove(self, copy: KeptPlace, fingerprint: str) -> GuardAnswer:
        if claim_name(copy):
            return await self.claim(copy).delete(fingerprint)
        async with self.shell(copy, changes=True) as run:
            files, members = self.as_files(copy), self.members_beside(copy)
            return await delete_files(run, files, members, fingerprint)

    def claim(self, copy: KeptPlace) -> KeptClaim:
        from etcdpilot.drivers.kept_claims import KeptClaim

        assert self.context is not None
        return KeptClaim(self.context.wanted, claim_name(copy))

    def site_of(self, copy: KeptPlace) -> CopySite | None:
        """Return None for a file in the state directory."""
        claim = copy.path.removeprefix(CLAIM_PREFIX).partition("/")[0]
        where = (copy.member, copy.host, claim)
        own = [x for x in self.sites if (x.place.name, x.place.host, x.claim) == where]
        named_after = [
            x for x in own if copy.path.startswith((f"{x.place.data}/", f"{x.place.data}."))
        ]
        return next(iter(named_after or own), None)

    def shell(self, copy: KeptPlace, *, changes: bool) -> AbstractAsyncContextManager[RunScript]:
        if not copy.member:
            return nullcontext(LocalMachine().run)
        if (site := self.site_of(copy)) is None:
            raise HostFailed(copy.member, "Its place has changed since the search.")
        return site.shell(changes=changes)

    def as_files(self, copy: KeptPlace) -> KeptPlace:
        """Return it with the paths of its shell. A snapshot has a manifest, and maybe v2 keys."""
        site = self.site_of(copy)
        if site is None:
            file = Path(copy.path).parent.resolve() / Path(copy.path).name
            return replace(copy, parts=tuple(map(str, files_of_backup(file))))
        if site.claim:
            inner = copy.path.removeprefix(CLAIM_PREFIX + site.claim)
            return replace(copy, path=posixpath.dirname(site.place.data) + inner)
        return copy

    def members_beside(self, copy: KeptPlace) -> list[MemberLocation]:
        """List every etcd of its machine, also those of other clusters."""
        site = self.site_of(copy)
        if site is not None and not site.access.sees_machine:
            return [site.place]
        sites = [x for x in self.sites if x.place.host == copy.host and x.access.sees_machine]
        others = (replace(x.place, data=data, options={}) for x in sites for data in x.others)
        return [*(each.place for each in sites), *others]


def claim_name(copy: KeptPlace) -> str:
    """Return the name of the claim if the copy is a whole one."""
    name = copy.path.removeprefix(CLAIM_PREFIX)
    return "" if "/" in name else name
