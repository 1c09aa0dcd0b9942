"""Selects the pending edits of the cluster file that a restore or a recovery cannot do without.

All its members start at once, and nothing is rolled back. So they get the settings with which they
last ran, and every other edit waits for `apply`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.space import DEFAULT_QUOTA
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster import ClusterSpec
from etcdpilot.model.spec.pods import amount
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.planning.checks.new_data import is_too_small
from etcdpilot.workflows.change.purposes import OF_MACHINE, PendingEdits

# What differs at another site: its machines, their certificates, and the programs that run there.
OF_SITE = r"members\b|hosts\.|consumers\b|tls\.(given|extra-names)\b"
OF_NODES = r"hosts\.kubernetes\.(node-selector|tolerations)\b|members\[[^]]*\]\.zone"
QUOTA = r"\.options\.quota-backend-bytes$"


@dataclass(frozen=True)
class RestoreEdits:
    """Is the purpose of a restore: new hosts for lost members, and what its `snapshot` needs."""

    lost: Collection[str]  # as the user has declared them
    snapshot: Path | None = None

    async def __call__(self, pending: PendingEdits) -> Collection[SettingChange]:
        """Select these edits. The plan shows them before the user is asked."""
        edits = [*await self.new_hosts(pending), *needs_of_pods(pending)]
        if self.snapshot is not None:
            with suppress(OSError, Corrupt):  # the plan verifies the file, and says what is wrong
                edits += higher_quota(pending, self.snapshot)
                edits += newer_release(pending, self.snapshot)
        return edits

    async def new_hosts(self, pending: PendingEdits) -> list[SettingChange]:
        """Select the entries of lost members, and of as many new ones as lost ones have left.

        A file that names none of the applied hosts describes another site. The cluster is restored
        there, even if the old hosts answer.
        """
        applied, written = pending.applied, pending.written
        if applied.names <= set(self.lost):  # only new members can be restored
            return pending.matching(OF_SITE if applied.abilities.needs_host else r"members\b")
        if not applied.abilities.needs_host:
            return pending.matching(OF_NODES) if self.lost else []
        new_hosts = {member.name: member.host for member in written.members}
        if set(new_hosts.values()).isdisjoint(member.host for member in applied.members):
            return pending.matching(OF_SITE)
        moved = [each.name for each in applied.members if new_hosts.get(each.name) != each.host]
        gone = await unreachable(applied, [name for name in moved if name not in self.lost])
        newcomers = pending.added
        edits = []
        for name in moved:
            if name not in gone and name not in self.lost:
                continue
            if name in new_hosts:
                edits += pending.of_entry(name, OF_MACHINE)
                continue
            edits += pending.of_entry(name)
            if newcomers:
                edits += pending.of_entry(newcomers.pop(0))
        return edits


async def unreachable(cluster: ClusterSpec, names: Collection[str]) -> set[str]:
    """Name those of these members whose hosts cannot be reached."""
    hosts, failed = hosts_of(cluster), set()

    async def probe(name: str) -> None:
        try:
            await hosts.reach(name)
        except HostFailed:
            failed.add(name)

    try:
        await asyncio.gather(*map(probe, names))
    finally:
        await hosts.close()
    return failed


def needs_of_pods(pending: PendingEdits) -> list[SettingChange]:
    """Select how images are pulled, and larger volumes: the old data stays beside the restored."""
    before, after = pending.applied.pods, pending.written.pods
    if before is None or after is None:
        return []
    edits = pending.matching(r"hosts\.kubernetes\.(tools-image|pull-)")
    if amount(after.storage_size) > amount(before.storage_size):
        edits += pending.matching(r"hosts\.kubernetes\.storage\.size")
    return edits


def higher_quota(pending: PendingEdits, snapshot: Path) -> list[SettingChange]:
    """Select the edits of the quota, if they raise one that the snapshot would nearly fill."""
    before, after = smallest_quota(pending.applied), smallest_quota(pending.written)
    if after <= before or not is_too_small(before, snapshot.stat().st_size):
        return []
    staying = pending.applied.names & pending.written.names
    own = [edit for name in sorted(staying) for edit in pending.of_entry(name, QUOTA)]
    return [*pending.matching("etcd" + QUOTA), *own]


def smallest_quota(cluster: ClusterSpec) -> int:
    """Return the lowest quota of any member, in bytes."""
    return min(member.quota or DEFAULT_QUOTA for member in cluster.members)


def newer_release(pending: PendingEdits, snapshot: Path) -> Iterator[SettingChange]:
    """Yield the edits that change the release, if the applied one cannot read the snapshot."""
    before, after = pending.applied.version, pending.written.version
    if before is None or after is None or after.line <= before.line:
        return
    with BoltFile.open(snapshot) as database:
        progress = read_tables(database).progress
    written_by = progress.storage_version or progress.cluster_version
    if written_by and Version.parse(written_by).line > before.line:
        yield from pending.of_release(after)
