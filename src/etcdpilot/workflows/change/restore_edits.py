"""Selects the pending edits of the cluster file that a restore or a recovery cannot do without.

All its members start at once, and nothing is rolled back. So they get the settings with which they
last ran, and every other edit waits for `apply`.
"""

import asyncio
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit

from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.hosts.cluster_hosts import hosts_of
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.space import DEFAULT_QUOTA
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.cluster_spec import ClusterSpec, MemberSpec
from etcdpilot.model.spec.pod_spec import amount
from etcdpilot.model.state.generations import SettingChange
from etcdpilot.planning.checks.new_data import is_too_small
from etcdpilot.planning.checks.outdated import is_tunable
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
                edits += higher_quota(pending, self.snapshot.stat().st_size)
                edits += newer_release(pending, self.snapshot)
        return edits

    async def new_hosts(self, pending: PendingEdits) -> list[SettingChange]:
        """Select the entries of lost members, and of as many new ones as lost ones have left.

        A file that names none of the applied hosts describes another site. The cluster is restored
        there, even if the old hosts answer.
        """
        applied, written = pending.applied, pending.written
        is_elsewhere = {x.host for x in written.members}.isdisjoint(x.host for x in applied.members)
        if applied.names <= set(self.lost) or (is_elsewhere and applied.abilities.needs_host):
            keys = OF_SITE if applied.abilities.needs_host else r"members\b"
            waiting = await self.deletions_that_wait(pending)
            edits = [edit for edit in pending.matching(keys) if not is_tunable(edit.key)]
            return [edit for edit in edits if edit not in waiting]
        if applied.abilities.provisions_volumes:
            return pending.matching(OF_NODES) if self.lost else []
        moved = [each.name for each in applied.members if has_other_place(each, written)]
        if pending.command != "restore" and applied.names <= written.names.intersection(moved):
            lost = set(moved)  # a recovery is the way to give all members new addresses
        else:
            lost = {*self.lost, *await without_place(pending, set(moved) - set(self.lost))}
        newcomers = pending.added
        edits = []
        for name in (each for each in moved if each in lost):
            edits += pending.of_entry(name, OF_MACHINE if name in written.names else "")
            if newcomers and name not in written.names:
                edits += pending.of_entry(newcomers.pop(0))
        return edits

    async def deletions_that_wait(self, pending: PendingEdits) -> list[SettingChange]:
        """List the deletions of members whose hosts answer, while a recovery moves all others.

        The file then names none of the applied hosts, but it describes no other site.
        """
        if pending.command == "restore" or pending.added:
            return []
        deleted = set(pending.applied.names - pending.written.names).difference(self.lost)
        answering = deleted - await without_place(pending, deleted)
        return [edit for name in sorted(answering) for edit in pending.of_entry(name)]


def has_other_place(member: MemberSpec, written: ClusterSpec) -> bool:
    """Tell whether the cluster file lacks this member, or gives it another host or peer address."""
    if member.name not in written.names:
        return True
    now = written.member(member.name)
    before, after = ({urlsplit(url).netloc for url in x.advertise_peer_urls} for x in (member, now))
    return now.host != member.host or before.isdisjoint(after)


async def without_place(pending: PendingEdits, names: Collection[str]) -> set[str]:
    """Name those of these members whose hosts are unreachable, or have only their new address."""
    applied, written = pending.applied, pending.written
    hosts, lost = hosts_of(applied), set()

    async def probe(name: str) -> None:
        try:
            await hosts.reach(name)
        except HostFailed:
            lost.add(name)
            return
        if name not in written.names:
            return
        with suppress(HostFailed):
            host = await driver_of(applied, name, hosts).inspect()
            own = {address for _, address in host.interface_addresses}
            if not own & peer_hosts(applied, name) and own & peer_hosts(written, name):
                lost.add(name)

    try:
        await asyncio.gather(*map(probe, sorted(names)))
    finally:
        await hosts.close()
    return lost


def peer_hosts(cluster: ClusterSpec, name: str) -> set[str | None]:
    """Return the addresses at which the other members call this one."""
    return {urlsplit(url).hostname for url in cluster.member(name).advertise_peer_urls}


def higher_quota(pending: PendingEdits, size: int) -> list[SettingChange]:
    """Select the edits of the quota, if they raise one that so many bytes would nearly fill."""
    before, after = smallest_quota(pending.applied), smallest_quota(pending.written)
    if after <= before or not is_too_small(before, size):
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


def needs_of_pods(pending: PendingEdits) -> list[SettingChange]:
    """Select how images are pulled, and larger volumes: the old data stays beside the restored."""
    before, after = pending.applied.pods, pending.written.pods
    if before is None or after is None:
        return []
    edits = pending.matching(r"hosts\.kubernetes\.(tools-image|pull-)")
    if amount(after.storage_size) > amount(before.storage_size):
        edits += pending.matching(r"hosts\.kubernetes\.storage\.size")
    return edits
