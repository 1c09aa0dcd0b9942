"""How far the logs of the old cluster went when a recovery took its data."""

from typing import Protocol

from msgspec import Struct

from etcdpilot.model.sentences import listed


class LogPosition(Protocol):
    @property
    def term(self) -> int: ...

    @property
    def index(self) -> int: ...


class LogEnd(Struct, frozen=True):
    """The last entry in a member's log. Not `is_certain` if the end of the log cannot be read."""

    term: int = 0
    index: int = 0
    is_certain: bool = False

    def goes_beyond(self, data: LogPosition) -> bool:
        """Whether the log has entries that may be acknowledged, and that this data lacks."""
        if self.term and data.term:
            return (self.term, self.index) > (data.term, data.index)
        return self.index > data.index


UNTIL_STOP = LogEnd()  # an option gives up whatever a member accepts until this run stops it


class OldLogs(Struct, frozen=True):
    """The data of a recovery is up to date while no log goes beyond all of `seen`."""

    cluster_id: str  # hex, of the old cluster
    member: str  # whose data is used
    used: LogEnd  # the end of that data
    seen: tuple[tuple[str, LogEnd], ...]  # by member, all logs that could be read
    ahead: tuple[tuple[str, LogEnd], ...] = ()  # those that went further at a later look
    history: tuple[str, ...] = ()  # of separate clusters: the members of the one that was chosen
    given_up: tuple[tuple[str, LogEnd], ...] = ()  # the others: consent ends with these logs

    @property
    def newer_writes_text(self) -> str:
        """Say whose logs are ahead. An election also adds an entry, so that proves no write."""
        names = listed(tuple(dict(self.ahead)))
        return f"There may be newer writes on {names}: the WAL there goes beyond the chosen data."

    def ends_with_quorum_of(self, cluster_id: str) -> bool:
        """Tell whether the recovery is needless once this cluster has a quorum."""
        return self.cluster_id == cluster_id and not self.history

    def is_overtaken_by(self, log: LogEnd) -> bool:
        return all(log.goes_beyond(each) for each in (self.used, *dict(self.seen).values()))
