"""Proves that the members of a restored cluster have the keys of its snapshot, on any platform."""

from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass

from etcdpilot.applying.services import leaders
from etcdpilot.backups.member_comparison import hash_of_member
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.libs.snapshot.snapshot_values import KeysHash
from etcdpilot.model.errors import ClusterFailed
from etcdpilot.model.etcd.comparison import is_quick_to_hash
from etcdpilot.model.etcd.space import seconds_for
from etcdpilot.observing.clock import Clock
from etcdpilot.observing.members.member_status import ask

PATIENCE = 60.0  # for a hash, a compaction or a defragmentation of a small database
ForMember = Callable[[str], Awaitable[None]]


@dataclass(frozen=True)
class RestoredKeys:
    """Holds the hash of keys that was computed from a snapshot, and the way to the members."""

    source: str  # the name of the snapshot
    expected: KeysHash
    connection: ClusterConnection
    clock: Clock

    async def compare(
        self, members: Iterable[str], hand_over: ForMember, catch_up: ForMember
    ) -> tuple[str, ...]:
        """Raise ClusterFailed if a member has another hash. Return those that have given none.

        Clients may be back already, and a member commits nothing while it hashes. So this asks one
        member at a time. With a large database, a leader must `hand_over` first, and each member
        must `catch_up` before the next is asked. After a compaction, a member has no such hash.
        """
        observed = await ask(self.connection)
        leading, statuses = frozenset(leaders(observed)), observed.answers.values()
        is_small = all(map(is_quick_to_hash, statuses))
        seconds = PATIENCE + seconds_for(max((each.db_size for each in statuses), default=0))
        hashes: dict[str, KeysHash | None] = dict.fromkeys(members)
        reached = (name for name in hashes if name in self.connection.endpoints)
        for name in sorted(reached, key=lambda each: each in leading):
            if not is_small:
                await hand_over(name)
            hashes[name] = await self.hash_of(name, seconds)
            if not is_small:
                await catch_up(name)
        expected = self.expected
        wrong = [f"{name} has {x.hash}" for name, x in hashes.items() if x and x != expected]
        if wrong:
            raise ClusterFailed(
                f"The keys of the restored members differ from {self.source}.",
                why=f"The keys in the snapshot have the hash {expected.hash} at revision {expected.revision}; "
                f"{', '.join(wrong)}.",
                remedy="The old data is still on the hosts. Restore another snapshot, and report this.",
            )
        return tuple(name for name, actual in hashes.items() if actual is None)

    async def hash_of(self, name: str, seconds: float) -> KeysHash | None:
        """Ask a member for the hash of its keys at the expected revision, until that is comparable.

        It waits while the member has compacted less than the snapshot. Return None if it has
        compacted more, if the request fails, or if the time runs out.
        """
        member = self.connection.client().at(self.connection.endpoints[name])
        expected, began = self.expected, self.clock.monotonic()
        while True:
            try:
                actual = await hash_of_member(member, expected.revision, seconds)
            except ClusterFailed:
                return None
            if actual.comparable_with(expected):
                return actual
            # A restored member compacts its data after its start. Before that, the hash differs.
            behind = actual.compact_revision < expected.compact_revision
            if not behind or self.clock.monotonic() - began > seconds:
                return None
            await self.clock.sleep(0.1)
