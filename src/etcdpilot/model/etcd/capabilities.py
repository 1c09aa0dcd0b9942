"""What older releases of etcd cannot do. Which options they have is in `etcd_option_table.py`.

Source: etcd's changelogs. tests/local/releases/test_old_releases.py asks the real releases.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from enum import Enum

from etcdpilot.model.etcd.answers import MemberEntry
from etcdpilot.model.etcd.versions import PATTERN, Version


class Capability(Enum):
    """The first minor release that has it, and the end of "etcd before that …"."""

    RELOAD_CERTIFICATES = (3, 2), "reads its certificates only when it starts"
    TELL_AUTH_AT_LOGIN = (3, 2), "checks passwords even if authentication is disabled"
    MOVE_LEADER = (3, 3), "hands over the leadership only when the leader stops"
    HASH_KEYS = (3, 3), "cannot hash its keys"
    LIST_LEASES = (3, 3), "cannot list its leases"
    LEARNERS = (3, 4), "has no learners"
    REPORT_PROGRESS = (3, 4), "reports neither its free space nor its applied index"

    def __init__(self, since: tuple[int, int], lack: str) -> None:
        self.since = since
        self.lack = f"etcd before {since[0]}.{since[1]} {lack}"

    def is_missing_in(self, release: Version | str) -> bool:
        """False for a release that is not known: etcd then refuses what it cannot do."""
        if isinstance(release, str):
            return bool(PATTERN.fullmatch(release)) and self.is_missing_in(Version.parse(release))
        return release.line < self.since


FIRST_WITH_LEARNERS = Capability.LEARNERS.since
ADDS_A_VOTER = (
    "etcd before 3.4 has no learners. It would add a voter that does not run yet, which can cost "
    "the quorum."
)
NEVER_VOTES = (
    "A `member update` of a learner does that before etcd 3.5.31 and 3.6.12. It does not vote, and "
    "cannot be promoted."
)


class HiddenLearner(MemberEntry, frozen=True):
    """Is a member that etcd lists as a voter, and that raft keeps as a learner (etcd#21694)."""

    @classmethod
    def of(cls, entry: MemberEntry) -> HiddenLearner:
        """Return this entry with its true role."""
        return cls(entry.id, entry.name, entry.peer_urls, entry.client_urls, is_learner=True)


_shared_voters: ContextVar[set[int]] = ContextVar("voters")


@contextmanager
def remembering_voters() -> Iterator[None]:
    """Let the connections of this block share their proven `voters`."""
    token = _shared_voters.set(set())
    try:
        yield
    finally:
        _shared_voters.reset(token)


@dataclass
class RaftRoles:
    """Holds what one connection has found out about the listed voters, by their IDs.

    `voters` are proven: founders, leaders, those that a snapshot shows, and those that we have
    promoted. Raft never turns a voter into a learner.
    """

    is_hidden: dict[int, bool] = field(default_factory=dict)
    sought_in_snapshot: set[int] = field(default_factory=set)
    voters: set[int] = field(default_factory=lambda: _shared_voters.get(set()))


def can_hide_learners(version: str) -> bool:
    """Tell whether `member update` turns a learner of this release into a `HiddenLearner`."""
    release = Version.parse(version)
    fixed = Version.parse("3.6.12" if release.line >= (3, 6) else "3.5.31")
    return release.line >= FIRST_WITH_LEARNERS and release < fixed


def without_learners(versions: Iterable[str | None]) -> Version | None:
    """The oldest of the releases that members report, if it has no learners."""
    known = []
    for text in versions:
        with suppress(ValueError):
            known.append(Version.parse(text or ""))
    return min((each for each in known if each.line < FIRST_WITH_LEARNERS), default=None)
