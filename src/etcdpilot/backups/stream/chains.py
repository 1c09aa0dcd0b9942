"""Reads the chains in a store: one for each ID that the cluster has had.

A stretch is the segments that name the same base. Their heads say where it begins, so the list of
all stretches takes two segments for each.
"""

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Collection
from contextlib import suppress
from copy import replace
from dataclasses import dataclass, field
from datetime import datetime
from itertools import islice

from msgspec import Struct

from etcdpilot.backups.catalogue import DAMAGED, GIVEN_UP, StoredBackups, backups
from etcdpilot.backups.lineage import Attribution, Reach, Timelines
from etcdpilot.backups.store_interface import (
    FileUnreadable,
    NoBucket,
    NotThere,
    SnapshotStore,
    StoredFile,
    StorePair,
    files_in,
)
from etcdpilot.backups.stream.segments import (
    NAME,
    BadSegment,
    ChainBase,
    Segment,
    SegmentHead,
    SegmentKeys,
    folder_of_chains,
    parsed,
    segment_name,
)
from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import NamedRefusal
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.units import time_text

READ_AHEAD, BYTES_AHEAD = 16, 4 << 20
CHECKED_AT_ONCE = 8
MOST_DAMAGED = 20  # segments in a row that are reported one by one


class BrokenChain(NamedRefusal):
    """A segment or a base is missing, damaged or not authentic. `why` names it."""

    code = "REF-041"

    def __init__(self, why: str) -> None:
        super().__init__(
            "The recorded changes cannot be used. Nothing was changed.",
            why=why,
            remedy=Remedy(
                "Choose a moment before the damage, or a snapshot. To find all damage, and see what is left:",
                Command("backup verify"),
                Command("backup list"),
            ),
        )


class Stretch(Struct, frozen=True):
    """`first` and `last`: the heads at its ends. `usable`: the last one before any damage; None
    if nothing can be restored."""

    first: SegmentHead
    last: SegmentHead
    usable: SegmentHead | None
    problem: str = ""

    @property
    def base(self) -> ChainBase:
        return self.last.base

    @property
    def since(self) -> datetime:
        return self.first.marks[0].answered


class Chain(Struct, frozen=True):
    """`stretches` are in their order. `lost_end`: why its newest segments cannot be read.
    `length`: its highest number. `cut_beginning`: the ends of partly deleted stretches."""

    cluster_id: str
    stretches: tuple[Stretch, ...]
    problems: tuple[str, ...]
    lost_end: str = ""
    length: int = 0
    cut_beginning: tuple[SegmentHead, ...] = ()
    is_abandoned: bool = False

    def has_loss_after(self, time: datetime) -> bool:
        ends = (each.last for each in self.stretches[-1:] if each.problem or self.lost_end)
        return any(each.until > time for each in ends)

    def is_selected(self, attribution: Attribution) -> bool:
        if not self.stretches:
            return attribution.selects(self.cluster_id)
        last = self.stretches[-1]
        return attribution.selects(self.cluster_id, last.base.revision, last.since)


@dataclass
class Chains:
    """`noted`: what the recorder has noted on this machine. `unsigned`: the names of segments
    that were read, and claim to be from before this cluster began to sign."""

    store: SnapshotStore
    cluster: str
    keys: SegmentKeys
    noted: Recording | None = None
    sizes: dict[str, dict[int, int]] = field(default_factory=dict)  # by cluster ID and number
    unsigned: set[str] = field(default_factory=set)
    finds_archived: bool = False  # as for `backups`
    marks: set[str] = field(default_factory=set, init=False)  # that checks have left in the store
    broken: dict[tuple[str, int], str] = field(default_factory=dict, init=False)  # and why
    _suspects: set[tuple[str, int]] = field(default_factory=set, init=False)

    async def look(self, cluster_id: str = "") -> None:
        """Fill `sizes`, for one chain or for all."""
        sizes: dict[str, dict[int, int]] = defaultdict(dict)
        only = f"{cluster_id}/" if cluster_id else ""
        files = await self.files(folder_of_chains(self.cluster) + only)
        self.marks = {each.name for each in files if each.name.endswith((DAMAGED, GIVEN_UP))}
        self.broken, self._suspects = {}, set()
        for file in files:
            if found := NAME.fullmatch(file.name):
                sizes[found[1]][int(found[2])] = file.size
            if (file.name.endswith(DAMAGED) or not file.size) and (found := NAME.match(file.name)):
                self._suspects.add((found[1], int(found[2])))
        self.sizes = dict(sizes)

    async def files(self, prefix: str) -> tuple[StoredFile, ...]:
        listed = await StorePair.of(self.store).from_each(lambda store: files_in(store, prefix))
        return tuple(file for files in listed.values() for file in files)

    async def backups(self, only: str = "") -> StoredBackups:
        return await backups(self.store, self.cluster, only, finds_archived=self.finds_archived)

    @property
    def witness(self) -> Recording | None:
        return self.noted if self.noted and self.noted.store == self.store.url else None

    async def all(self) -> list[Chain]:
        """From old to new."""
        return (await self.judged())[1]

    async def own(self) -> tuple[StoredBackups, list[Chain]]:
        stored, chains = await self.judged()
        return stored, [each for each in chains if each.is_selected(stored.attribution)]

    async def judged(self) -> tuple[StoredBackups, list[Chain]]:
        """Judge the backups and all chains. Bases are written before segments, so listed after."""
        await self.look()
        stored = await self.backups()
        ids = {*self.sizes, *([self.witness.cluster_id] if self.witness else [])}
        chains = [await self._chain(each, stored) for each in sorted(ids)]
        tree = stored.attribution.tree
        for head in (each.stretches[-1].last for each in chains if each.stretches):
            tree = tree.reaching(head.cluster_id, Reach(head.last, head.until))
        stored = replace(stored, attribution=replace(stored.attribution, tree=tree))
        return stored, sorted(chains, key=lambda each: self._order(each, tree))

    def _order(self, chain: Chain, tree: Timelines) -> tuple[float, float]:
        """An unknown timeline counts as the newest, unless the recorder has noted another."""
        end = chain.stretches[-1].last.until.timestamp() if chain.stretches else math.inf
        if chain.cluster_id in tree.ancestors:
            return tree.depth(chain.cluster_id), end
        is_former = self.witness and self.witness.cluster_id != chain.cluster_id
        return -1 if is_former else math.inf, end

    async def segment(self, cluster_id: str, number: int) -> Segment:
        """BrokenChain unless a store has it intact."""
        pair = StorePair.of(self.store)
        return await pair.from_either(lambda store: self._read(store, cluster_id, number))

    async def _read(self, store: SnapshotStore, cluster_id: str, number: int) -> Segment:
        name = segment_name(self.cluster, cluster_id, number)
        try:
            segment = parsed(name, await content_of(store, name), self.keys)
        except NoBucket:
            raise
        except NotThere:
            raise BrokenChain(self.missing(cluster_id, number)) from None
        except FileUnreadable as error:
            raise BrokenChain(f"The segment {name} cannot be read. {error.why}") from None
        except BadSegment as wrong:
            raise BrokenChain(f"The segment {name} {wrong}.") from None
        if (
            segment.doubt
            and not self.keys.judge(segment.digest, segment.signature, None).is_accepted
        ):
            self.unsigned.add(name)
        return segment

    def require_signed(self, head: SegmentHead) -> None:
        """Those from before the signing key are listed and pruned. But nothing is built from them,
        because a forger can give a segment an old date too."""
        if head.name in self.unsigned:
            raise BrokenChain(
                f"The segment {head.name} is not signed, although this cluster signs its backups. "
                f"If signing began after {time_text(head.until)}, add --without-signature."
            )

    async def check(self, cluster_id: str, numbers: Collection[int]) -> None:
        """Read these segments, which needs no key, and add the damaged ones to `broken`."""

        async def read(number: int) -> Segment | None:
            try:
                return await self.segment(cluster_id, number)
            except BrokenChain as error:
                self.broken[cluster_id, number] = error.why
                return None

        waiting, before = iter(sorted(numbers)), None
        while batch := list(islice(waiting, CHECKED_AT_ONCE)):
            for segment in filter(None, await asyncio.gather(*map(read, batch))):
                number = segment.head.number
                try:
                    if before and before.head.number == number - 1:
                        if before.signature:
                            self.require_signed(segment.head)
                        if not begins_anew(segment.head):
                            require_link(before, segment)
                except BrokenChain as error:  # either of the two may be the wrong one
                    self.broken[cluster_id, number - 1] = error.why
                    self.broken[cluster_id, number] = error.why
                before = segment

    async def check_suspects(self, cluster_id: str) -> None:
        """Read the empty and the marked ones, and those that must continue them."""
        numbers = {number for chain, number in self._suspects if chain == cluster_id}
        following = {each + 1 for each in numbers if each + 1 in self.sizes.get(cluster_id, ())}
        await self.check(cluster_id, numbers | following)

    def missing(self, cluster_id: str, number: int) -> str:
        name = segment_name(self.cluster, cluster_id, number)
        return f"The segment {name} is missing in {self.store.url}."

    async def in_order(self, cluster_id: str, first: int) -> AsyncGenerator[Segment]:
        """Up to the end of the chain, or to a gap. BrokenChain at the first one that is missing or
        damaged, or does not continue the one before."""
        sizes = self.sizes.get(cluster_id, {})
        numbers = iter(range(first, max(sizes, default=0) + 1))
        ahead: deque[tuple[int, asyncio.Task[Segment]]] = deque()
        before: Segment | None = None
        try:
            while True:
                for number in islice(numbers, room_in(ahead)):
                    task = asyncio.create_task(self.segment(cluster_id, number))
                    ahead.append((sizes.get(number, 0), task))
                if not ahead:
                    return
                segment = await ahead.popleft()[1]
                if before is not None and begins_anew(segment.head):
                    return
                self.require_signed(segment.head)
                if before is not None:
                    require_link(before, segment)
                yield (before := segment)
        finally:
            await cancel_all(*(task for _, task in ahead))

    async def _chain(self, cluster_id: str, stored: StoredBackups) -> Chain:
        await self.check_suspects(cluster_id)
        numbers = sorted(self.sizes.get(cluster_id, {}))
        stretches: list[Stretch] = []
        problems: list[str] = []
        cut: list[SegmentHead] = []
        lost_end, left = await self.cut_off(cluster_id), list(numbers)
        while left and len(problems) < MOST_DAMAGED:
            try:
                last = (await self.segment(cluster_id, left[-1])).head
            except BrokenChain as broken:
                problems.append(broken.why)
                lost_end = lost_end or ("" if stretches else broken.why)
                left.pop()
                continue
            own = [each for each in left if each >= last.base.named_from]
            del left[-len(own) :]
            # What `prune` leaves of a stretch, for the base after it.
            is_rest = bool(stretches) and last.base.needs_from < numbers[0]
            if not is_rest:
                stretches.insert(0, await self._stretch(last, own[0], stored))
            elif numbers[0] < stretches[0].base.needs_from:
                cut.append(last)
        problems += [why for (chain, _), why in self.broken.items() if chain == cluster_id]
        problems += [each.problem for each in stretches if each.problem]
        found = tuple(dict.fromkeys(filter(None, (*problems, lost_end))))
        length, is_abandoned = self.length(cluster_id), stored.is_abandoned(cluster_id)
        return Chain(
            cluster_id, tuple(stretches), found, lost_end, length, tuple(cut), is_abandoned
        )

    def length(self, cluster_id: str) -> int:
        noted = self.witness
        written = noted.number if noted and noted.cluster_id == cluster_id else 0
        return max([written, *self.sizes.get(cluster_id, {})])

    async def _stretch(self, last: SegmentHead, first: int, stored: StoredBackups) -> Stretch:
        base, cluster_id = last.base, last.cluster_id
        try:
            head = last if first == last.number else (await self.segment(cluster_id, first)).head
        except BrokenChain as broken:
            return Stretch(last, last, None, broken.why)
        if not is_among(base, stored):
            return Stretch(head, last, None, self.missing_base(base.name))
        number, why = self.first_break(last)
        if not number:
            return Stretch(head, last, last)
        with suppress(BrokenChain):
            if number > base.named_from:
                return Stretch(head, last, (await self.segment(cluster_id, number - 1)).head, why)
        return Stretch(head, last, None, why)

    def missing_base(self, name: str) -> str:
        return f"The snapshot {name}, which the segments continue, is missing or unusable in {self.store.url}."

    def first_break(self, head: SegmentHead) -> tuple[int, str]:
        """Find the first bad segment that a restore of this one needs, and say why. 0 for none."""
        for number in range(head.base.needs_from, head.number + 1):
            if number not in self.sizes.get(head.cluster_id, ()):
                return number, self.missing(head.cluster_id, number)
            if why := self.broken.get((head.cluster_id, number)):
                return number, why
        return 0, ""

    async def cut_off(self, cluster_id: str) -> str:
        """Why the chain does not end where the recorder has noted it, or nothing."""
        noted, top = self.witness, max(self.sizes.get(cluster_id, {}), default=0)
        if noted is None or noted.cluster_id != cluster_id or noted.number < top:
            return ""
        if noted.number > top:
            return (
                f"{self.missing(cluster_id, top + 1)} The end of the chain was cut off: "
                f"the recorder has written it up to revision {noted.revision}."
            )
        try:
            newest = await self.segment(cluster_id, top)
        except BrokenChain as broken:
            return broken.why
        if newest.digest != noted.digest:
            return f"The segment {newest.head.name} is not the one that the recorder has written."
        return ""


def is_among(base: ChainBase, stored: StoredBackups) -> bool:
    return any(each.name == base.name for each in (*stored.sound, *stored.foreign))


async def content_of(store: SnapshotStore, name: str) -> bytes:
    return b"".join([chunk async for chunk in store.get(name)])


def room_in(ahead: Collection[tuple[int, object]]) -> int:
    """How many more segments may be requested now."""
    if sum(size for size, _ in ahead) >= BYTES_AHEAD:
        return 0
    return min(2, READ_AHEAD - len(ahead))


def begins_anew(head: SegmentHead) -> bool:
    """Whether it follows a gap."""
    return bool(head.base.after_gap) and head.number == head.base.named_from


def require_link(before: Segment, segment: Segment) -> None:
    head = segment.head
    if head.previous != before.digest:
        raise BrokenChain(
            f"The segment {head.name} does not continue the one before it, whose SHA-256 it names. "
            "One of them was replaced."
        )
    if head.after != before.head.last:
        raise BrokenChain(
            f"The segment {head.name} begins after revision {head.after}, but the one before it ends "
            f"at {before.head.last}."
        )
