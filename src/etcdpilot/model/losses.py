"""Holds what a person must know before they accept a loss: its cause, the copies, and the keys."""

from collections.abc import Iterator, Mapping
from datetime import datetime
from enum import Enum

from msgspec import Struct, field

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.key_counts import KeyCounts
from etcdpilot.model.record_conflicts import RecordConflict
from etcdpilot.model.sentences import listed
from etcdpilot.model.units import briefly, plural, time_text

MOST_KEPT_ROWS = 6
SHOWN_BACKUPS = 6  # in the table of a recovery
KEYLESS = "Users, roles, leases and v2 keys were not compared."
COPY_COLUMNS = ("copy", "kind", "age", "revision", "note")


class DataTrouble(Enum):
    """The values are in JSON."""

    MISSING = "missing"
    DAMAGED = "damaged"
    OUTDATED = "outdated"
    UNUSABLE = "unusable"  # intact, but its member cannot run with it
    UNREACHABLE = "unreachable"


class CopyOrigin(Enum):
    """The values are in JSON."""

    MEMBER = "member"
    BACKUP = "backup"
    KEPT = "kept"


class LossCause(Struct, frozen=True):
    member: str
    trouble: DataTrouble
    path: str = ""
    host: str = ""
    detail: str = ""

    @property
    def sentence(self) -> str:
        where = f" in {self.path}" * bool(self.path) + f" on {self.host}" * bool(self.host)
        detail = f": {self.detail.rstrip('.')}" if self.detail else ""
        is_named = self.member != self.path.rpartition("/")[2]  # not just after its directory
        whose = f" of {self.member}" if is_named or self.host else ""
        return f"The data{whose}{where} is {self.trouble.value}{detail}."


class ListedCopy(Struct, frozen=True):
    """Is the row of one copy in a `LossReport`. None and "" mean not known."""

    name: str
    origin: CopyOrigin
    revision: int | None = None
    time: datetime | None = None  # when it was saved, set aside, or last written
    keys: int | None = None
    cluster_id: str = ""
    runs: bool = False
    accepts_writes: bool = False
    is_cluster: bool = False  # commands reach it without its name
    note: str = ""
    reference: str = ""  # the name that `backup diff` takes
    auth_revision: int | None = None
    has_auth: bool = False  # its files show that authentication is enabled
    leader: int = 0
    member_ids: frozenset[int] = frozenset()

    def may_share_history(self, other: ListedCopy) -> bool:
        """After --force-new-cluster, one cluster ID has two leaders and two member lists."""
        if self.leader and other.leader:
            return (self.cluster_id, self.leader) == (other.cluster_id, other.leader)
        if self.member_ids and other.member_ids:
            return (self.cluster_id, self.member_ids) == (other.cluster_id, other.member_ids)
        return self.cluster_id == other.cluster_id

    def has_later_users(self, other: ListedCopy) -> bool:
        """Changes of users and roles make no revision, so they decide between equal ones."""
        is_level = (self.cluster_id, self.revision) == (other.cluster_id, other.revision)
        known = other.auth_revision
        return is_level and known is not None and (self.auth_revision or 1) > max(known, 1)

    @property
    def is_empty(self) -> bool:
        return self.keys == 0


class KeyLoss(Struct, frozen=True):
    """Says what becomes of the keys of `given_up` if the cluster goes on with `used`."""

    given_up: ListedCopy
    used: ListedCopy
    counts: KeyCounts | None = None
    why_not: str = ""  # they were not counted

    @property
    def command(self) -> Command | None:
        """With one name, `backup diff` compares with the cluster."""
        names = [self.used.reference, self.given_up.reference]
        if self.given_up.is_cluster and self.used.origin is not CopyOrigin.MEMBER:
            names.pop()
        return Command("backup diff {} --summary", names) if all(names) else None

    def wording(self, *, is_choice: bool) -> Remedy:
        lead = f"Compared with {self.given_up.name}"
        if is_choice:
            lead = f"If you keep {self.used.name} and give up {self.given_up.name}"
        if (counts := self.counts) is None:
            before, after = (each.revision or "unknown" for each in (self.given_up, self.used))
            return Remedy(
                f"{lead}, data of revision {before} is replaced by data of revision {after}.",
                f"The keys were not compared: {self.why_not}.",
                self.command and Remedy("To compare them:", self.command),
            )
        if not counts.prefixes:
            return Remedy(f"{lead}, no key is lost or changed: the difference is empty.", KEYLESS)
        if not (counts.lost or counts.changed):
            return Remedy(
                f"{lead}, no key is lost or changed, and {counts.added} would be added.", KEYLESS
            )
        lost = f"{counts.lost} of {plural(counts.keys_before, 'key')}"
        return Remedy(
            f"{lead}, {lost} would be lost, and {counts.changed} changed:",
            *(f"    {each}." for each in counts.lines()),
        )


class LossReport(Struct, frozen=True):
    """Is shown before a question, in the order of its fields. It has no value of any key."""

    now: datetime
    causes: tuple[LossCause, ...] = ()
    copies: tuple[ListedCopy, ...] = ()
    unexamined: Mapping[str, str] = field(default_factory=dict)  # the reason, by place
    used: str = ""  # the copy that the cluster goes on with; empty while that is open
    keys: tuple[KeyLoss, ...] = ()
    open_ended: tuple[str, ...] = ()  # members whose writes after the question are given up too
    asks_again: bool = False  # about those writes, unless an option gives the answer
    offers: Mapping[str, Command] = field(default_factory=dict)  # how to use a kept copy, by name
    advises: bool = True  # False: the offers are among the answers of the question
    follows_table: bool = False  # the table of a recovery shows the causes and the copies
    conflicts: tuple[RecordConflict, ...] = ()  # between the copies that were read

    def copy(self, name: str) -> ListedCopy:
        return next(each for each in self.copies if each.name == name)

    def age_of(self, copy: ListedCopy) -> str:
        if copy.runs:
            return "running"
        return briefly(self.now - copy.time) if copy.time else "unknown"

    def covers(self, later: LossReport) -> bool:
        """Tell whether an answer to this report still holds: no further copy is gone."""
        if not {each.member for each in later.causes} <= {each.member for each in self.causes}:
            return False
        if not (self.used and later.used):
            return True
        return (later.copy(later.used).revision or 0) >= (self.copy(self.used).revision or 0)

    @property
    def shown_copies(self) -> list[ListedCopy]:
        kept = [each for each in self.copies if each.origin is CopyOrigin.KEPT]
        older = [x for x in kept[MOST_KEPT_ROWS:] if x.name not in (self.used, *self.offers)]
        return [each for each in self.copies if each not in older]

    def row_of(self, copy: ListedCopy) -> tuple[str, ...]:
        """Return the cells for COPY_COLUMNS."""
        notes = ("to be used" * (copy.name == self.used), "empty" * copy.is_empty, copy.note)
        age, revision = self.age_of(copy), str(copy.revision or "unknown")
        return copy.name, copy.origin.value, age, revision, ", ".join(filter(None, notes))

    def consequences(self) -> Iterator[Advice]:
        """Yield the paragraphs that follow the copies."""
        if more := len(self.copies) - len(self.shown_copies):
            yield f"To see {plural(more, 'more kept copy', 'more kept copies')}: " + Command(
                "backup list"
            )
        for why in dict.fromkeys(self.unexamined.values()):
            places = tuple(place for place, own in self.unexamined.items() if own == why)
            yield f"Not searched for copies: {listed(places)}. {why}"
        yield from (each.sentence for each in self.conflicts)
        yield from (each.wording(is_choice=not self.used) for each in self.keys)
        if self.used and not self.keys and self.is_furthest(self.copy(self.used)):
            yield f"No other copy that was read goes further than {self.used}."
        results = [self.used] if self.used else [each.used.name for each in self.keys]
        for name in dict.fromkeys(results):
            if self.copy(name).is_empty:
                yield f"With {name}, the cluster will be empty: that copy has no keys."
        if self.open_ended:
            yield self.about_later_writes()
        if self.advises:
            yield from map(self.offer_of, self.offers)

    def is_furthest(self, copy: ListedCopy) -> bool:
        others = [each.revision for each in self.copies if each != copy and each.revision]
        return bool(others) and max(others) <= (copy.revision or 0)

    def about_later_writes(self) -> str:
        start = f"Clients can still write to {listed(self.open_ended)}."
        if self.asks_again:
            return f"{start} If the side that you give up gets more writes, you are asked again."
        where = "there" if self.used else "on the side that you give up"
        return f"{start} What they write {where} is lost too, even after you have answered."

    def offer_of(self, name: str) -> Remedy:
        revision, used = self.copy(name).revision, self.copy(self.used) if self.used else None
        what = f"has revision {revision}" if revision else "may have the data"
        if used is not None and revision:
            what = f"goes further, to revision {revision} instead of {used.revision}"
        if used is not None and revision and revision == used.revision:
            what = "has later changes of users or roles"
        return Remedy(f"The kept copy {name} {what}. To use it:", self.offers[name])

    def paragraphs(self) -> Iterator[Advice]:
        """Yield all of it as sentences, for a reader without tables."""
        yield from (each.sentence for each in self.causes)
        for name, kind, age, revision, notes in map(self.row_of, self.shown_copies):
            copy = self.copy(name)
            if not copy.runs:  # a proposal may be read days later
                age = f"of {time_text(copy.time)} ({age} before this plan)" if copy.time else ""
            yield f"{name}: {', '.join(filter(None, (kind, age, f'revision {revision}', notes)))}."
        yield from self.consequences()
