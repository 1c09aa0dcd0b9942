"""Holds the copies of a cluster's data that a command has found, and the way to open each.

The readers fill it: `stored_copies.py` with backups and recorded changes, `kept_copies.py` with
data that was set aside, and `loss_survey.py` with the members.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, AsyncExitStack, contextmanager
from dataclasses import dataclass, field

from etcdpilot.backups.plain_snapshot import BackupInput, NoSnapshot
from etcdpilot.etcd.core_client import CoreClient
from etcdpilot.libs.snapshot.bbolt import Corrupt
from etcdpilot.libs.snapshot.snapshot_values import FaultKind
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.next_step import notes_in
from etcdpilot.model.reports.copies import DataCopy
from etcdpilot.observing.keys.prefix_comparison import TOO_SLOW, Side, count_differences

Opener = Callable[[], AbstractAsyncContextManager[BackupInput]]


@dataclass
class Inventory:
    """Lists copies by their names. It also names what could not be read, which may hide more."""

    cluster_ids: tuple[str, ...] = ()  # that the cluster is known to have had, the newest first
    copies: dict[str, DataCopy] = field(default_factory=dict)
    openers: dict[str, Opener] = field(default_factory=dict)  # each gives a snapshot file
    clients: dict[str, CoreClient] = field(default_factory=dict)  # of the members that answer
    places: list[str] = field(default_factory=list)  # the stores and folders that were searched
    in_stores: set[str] = field(default_factory=set)  # the names of the backups in a store
    unexamined: dict[str, str] = field(default_factory=dict)  # the reason, by place
    no_snapshots: set[str] = field(default_factory=set)  # those of them that are other files
    remedies: list[Remedy] = field(default_factory=list)  # what may make those readable
    counted: dict[tuple[str, str], Known[KeyCounts] | Unknown] = field(default_factory=dict)

    def add(self, copy: DataCopy, opener: Opener | None = None) -> None:
        """List a copy, or replace what was known of it."""
        self.copies[copy.name] = copy
        if opener is not None:
            self.openers[copy.name] = opener

    def add_kept(self, copies: Iterable[DataCopy]) -> None:
        """List kept copies. Members on several hosts may share a name, such as `default`."""
        for copy in copies:
            host = self.copies.get(copy.name, copy).kept.host
            key = copy.name if host == copy.kept.host else f"{copy.name} on {copy.kept.host}"
            self.copies[key] = copy

    @contextmanager
    def examining(self, what: str) -> Iterator[None]:
        """Note what cannot be read, so that nobody takes it for empty."""
        try:
            yield
        except EtcdpilotError as error:
            self.unexamined[what] = error.summary
            self.remedies.append(notes_in(error.advice))
            if isinstance(error, NoSnapshot) and error.fault.kind is FaultKind.NOT_A_SNAPSHOT:
                self.no_snapshots.add(what)
        except (OSError, Corrupt, ValueError) as error:
            self.unexamined[what] = f"{str(error) or 'It does not answer'}."

    def ranked(self, cluster_id: str = "") -> list[DataCopy]:
        """Return the copies that may be of this cluster, the highest revision first."""
        own = (x for x in self.copies.values() if x.may_share_lineage(DataCopy("", cluster_id)))
        return sorted(own, key=lambda each: (-(each.revision or 0), each.kind.value))

    def newest_first(self) -> list[DataCopy]:
        """Return the copies by their times. Those without one come last."""
        by_name = sorted(self.copies.values(), key=lambda each: each.name)
        return sorted(
            by_name, key=lambda each: -each.storage.time.timestamp() if each.storage.time else 0
        )

    def can_open(self, name: str) -> bool:
        """Tell whether the keys of this copy can be read."""
        return name in self.openers or name in self.clients

    async def differences(
        self, before: str, after: str, deadline: float
    ) -> Known[KeyCounts] | Unknown:
        """Count what happens to the keys of one copy if another replaces it, once for each pair."""
        if known := self.counted.get((after, before)):
            return Known(known.value.reversed()) if isinstance(known, Known) else known
        if (before, after) not in self.counted:
            self.counted[before, after] = await self.count(before, after, deadline)
        return self.counted[before, after]

    async def count(self, before: str, after: str, deadline: float) -> Known[KeyCounts] | Unknown:
        """Open both copies and compare their keys, or say why that was not possible in time."""
        if unread := [name for name in (before, after) if not self.can_open(name)]:
            return Unknown(f"the data of {unread[0]} was not read")
        if asyncio.get_running_loop().time() >= deadline:
            return TOO_SLOW
        try:
            async with AsyncExitStack() as stack:
                async with asyncio.timeout_at(deadline):
                    first = await self.keys_of(before, stack)
                    second = first if after == before else await self.keys_of(after, stack)
                left = deadline - asyncio.get_running_loop().time()
                return await count_differences(first, second, seconds=left)
        except TimeoutError:
            return TOO_SLOW
        except EtcdpilotError as error:
            return Unknown(error.summary.rstrip("."))
        except OSError as error:
            return Unknown(f"a temporary copy failed: {error.strerror}")

    async def keys_of(self, name: str, stack: AsyncExitStack) -> Side:
        """Open a copy. A snapshot of a member's files comes first: it also has the WAL's writes."""
        if name in self.openers:
            return (await stack.enter_async_context(self.openers[name]())).path
        return self.clients[name]
