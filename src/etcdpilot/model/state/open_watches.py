"""The members that may still serve watches to clients which have lost their access.

etcd checks permissions only when a watch begins. So such a watch ends only with its member's
process.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.json_values import AwareTime

OPEN_WATCHES_CODE = "AUTH-008"


class OpenWatches(Struct, frozen=True):
    """Says when access was last taken away, and which members have not started since.

    `processes` has the mark of the process that each of them had then, or an empty text if that
    could not be read. `has_revoked`: certificates were revoked, whose open connections can still do
    all that they could before.
    """

    since: AwareTime
    processes: tuple[tuple[str, str], ...]
    has_revoked: bool = False

    @property
    def members(self) -> tuple[str, ...]:
        """Name the members that are not known to have started since."""
        return tuple(name for name, _ in self.processes)

    @property
    def subject(self) -> str:
        """Return what tells this problem from a later one, which nobody has accepted yet."""
        return f"{self.since:%Y%m%dT%H%M%SZ}"

    def without(self, started: Collection[str]) -> OpenWatches | None:
        """Return what is left once these members have started again, or None if nothing is."""
        left = tuple(each for each in self.processes if each[0] not in started)
        return OpenWatches(self.since, left, self.has_revoked) if left else None


def how_to_end(voters: int) -> Remedy:
    """Advise how to end the open watches of a cluster of this size."""
    if voters in (1, 2):
        return Remedy("End them when clients can bear a short outage:", Command("restart"))
    return Remedy("End them when all members are healthy:", Command("apply"))
