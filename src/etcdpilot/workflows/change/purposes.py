"""Says which pending edits of the cluster file are the purpose of a command.

An edit is pending until a command has begun to apply it. A `Change` applies none, unless its
`applies` names a purpose.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Collection, Iterator
from typing import TYPE_CHECKING

from msgspec import Struct

from etcdpilot.model.etcd.etcd_options import available, option
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.spec.pod_spec import numbered_members
from etcdpilot.model.state.generations import SettingChange

if TYPE_CHECKING:
    from etcdpilot.model.spec.cluster_spec import ClusterSpec

OPTION = re.compile(r"(?:etcd|members\[[^]]*\])\.options\.(.+)")
# The keys of a member's entry that belong to its machine.
OF_MACHINE = (
    r"\.(host|address|interface|zone|retire|[a-z]+-port|[a-z-]+-urls|extra-names|ssh|paths"
    r"|tls-files)\b"
)
# An entry without a name is one key, and is called like its program.
CONSUMER = re.compile(r'consumers\[(?:\{.*"program": "(?P<program>[^"]*)"|(?P<name>[^]]*))')
OF_ISSUING = re.compile(
    r"tls\.(key|authority-(key|name|passphrase)|authorities|lifetime|subject|signer)(\.|$)"
)


class PendingEdits(Struct, frozen=True):
    """Holds the edits that lead from the `applied` cluster to the one `written` in its file."""

    edits: tuple[SettingChange, ...]
    applied: ClusterSpec
    written: ClusterSpec
    command: str  # that has found them

    def matching(self, pattern: str | re.Pattern[str]) -> list[SettingChange]:
        """Return the edits whose keys begin with a match of `pattern`."""
        return [edit for edit in self.edits if re.match(pattern, edit.key)]

    def of_entry(self, name: str, keys: str = "") -> list[SettingChange]:
        """Return the edits of one member's entry, or only those whose `keys` match.

        There are none if either version has the short form `members: 3`, which has no entries.
        """
        if self.matching("members$"):
            return []
        return self.matching(re.escape(f"members[{name}]") + keys)

    @property
    def added(self) -> list[str]:
        """Name the members that only the cluster file has."""
        return [each.name for each in self.written.members if each.name not in self.applied.names]

    def counting_in(self, name: str) -> list[SettingChange]:
        """Return edits that add only this member, where a version has the form `members: 3`."""
        [count] = self.matching("members$")
        names = [*(member.name for member in self.applied.members), name]
        if count.before is None:
            return [SettingChange(f"members[{name}]", None, "")]
        if names == list(numbered_members(len(names))):
            return [SettingChange("members", count.before, str(len(names)))]
        entries = (SettingChange(f"members[{each}]", None, "") for each in names)
        return [SettingChange("members", count.before, None), *entries]

    def of_release(self, release: Version) -> Iterator[SettingChange]:
        """Yield the edits without which the cluster cannot get this release of etcd.

        They remove the options that it lacks. If the file names this release, they also say where
        it comes from, and give its options their new names.
        """
        is_named = self.written.version == release
        if is_named:
            yield from self.matching(r"etcd\.(version|source)\b")
        for edit in self.edits:
            found = OPTION.fullmatch(edit.key)
            if found is None or option(found[1]) is None:
                continue
            is_gone = edit.after is None and not available(found[1], release)
            is_new = self.applied.version and not available(found[1], self.applied.version)
            if is_gone or (is_named and is_new):
                yield edit


Purpose = Callable[[PendingEdits], Awaitable[Collection[SettingChange]]]


async def no_edit(pending: PendingEdits) -> Collection[SettingChange]:
    """Select no edit. This is the default of a `Change`."""
    return ()


async def every_edit(pending: PendingEdits) -> Collection[SettingChange]:
    """Select all edits, as `apply` does."""
    return pending.edits


async def edits_of_issuing(pending: PendingEdits) -> Collection[SettingChange]:
    """Select the edits of how certificates are issued, such as their key type and their signer."""
    return pending.matching(OF_ISSUING)


async def edits_of_rotation(pending: PendingEdits) -> Collection[SettingChange]:
    """Select the edits of issuing and of `consumers`: one that is left out would be locked out."""
    return (*pending.matching(OF_ISSUING), *pending.matching(r"consumers\b"))


async def new_consumers(pending: PendingEdits) -> Collection[SettingChange]:
    """Select the edits of the consumers that are new, or that have a new host."""
    applied = {each.title for each in pending.applied.consumers}
    names = {each.name for each in pending.written.consumers if each.title not in applied}
    entries = ((edit, CONSUMER.match(edit.key)) for edit in pending.edits)
    return [edit for edit, entry in entries if entry and names & set(entry.groups())]


def with_new_consumers(purpose: Purpose) -> Purpose:
    """Also select new consumers, for a change that takes endpoints away from clients."""

    async def select(pending: PendingEdits) -> Collection[SettingChange]:
        return (*await purpose(pending), *await new_consumers(pending))

    return select


async def edits_of_backups(pending: PendingEdits) -> Collection[SettingChange]:
    """Select the edits of the section `backup`."""
    return pending.matching(r"backup\b")


def new_member(name: str) -> Purpose:
    """Select the entry of this member, if it is not in the cluster yet."""

    async def select(pending: PendingEdits) -> Collection[SettingChange]:
        if name not in pending.added:
            return ()
        return pending.of_entry(name) or pending.counting_in(name)

    return select


def new_members_on(hosts: Collection[str]) -> Purpose:
    """Select the entries of the new members on these hosts."""

    async def select(pending: PendingEdits) -> Collection[SettingChange]:
        names = [name for name in pending.added if pending.written.member(name).host in hosts]
        return [edit for name in names for edit in pending.of_entry(name)]

    return select


def machine_of(name: str) -> Purpose:
    """Select the edits that give this member another machine or address, or its new entry."""

    async def select(pending: PendingEdits) -> Collection[SettingChange]:
        if name not in pending.written.names:
            return ()
        return pending.of_entry(name, "" if name in pending.added else OF_MACHINE)

    return select


def way_to(release: Version, *, last: Version | None = None) -> Purpose:
    """Select the edits that an upgrade to `release` needs, on its way to the `last` one."""

    async def select(pending: PendingEdits) -> Collection[SettingChange]:
        later = pending.of_release(last or release)
        removals = (edit for edit in later if OPTION.match(edit.key) and edit.after is None)
        return (*pending.of_release(release), *removals)

    return select
