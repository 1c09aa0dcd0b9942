"""Whether members hold the same data, and how much a comparison may cost."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime
from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Command
from etcdpilot.model.etcd.answers import HashOfKeys, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown, known_values
from etcdpilot.model.sentences import clean, listed

# While etcd computes its hash of keys, that member commits nothing (hashByRev in
# server/storage/mvcc/kvstore.go), and it goes on if the caller gives up. Up to this size, that
# takes no longer than a slow commit. Gigabytes that are not in the page cache take minutes.
LARGEST_TO_HASH = 32 * 2**20
NAMED = 5  # of the users, roles and leases that differ


def is_quick_to_hash(status: MemberStatus) -> bool:
    return status.most_in_use <= LARGEST_TO_HASH


TOO_LARGE = Unknown("the database is large", "run " + Command("doctor --compare-data"))
ALONE = Unknown("there is nothing to compare it with")


class Effort(Enum):
    """What is done about databases that are too large for etcd's hash."""

    NONE = "none"  # for looks that are repeated every few seconds
    BRIEF = "brief"  # their keys are read, if that takes only a few seconds
    COMPLETE = "complete"


class HashOfPresentKeys(Struct, frozen=True):
    """CRC-32C that etcdpilot has computed from the keys that a member returned, with their values,
    revisions and leases. It leaves out old revisions. `revision`: that of the last page."""

    hash: int
    revision: int


class HashOfTables(Struct, frozen=True):
    """In place of a hash of keys if those are equal at `revision`, but the members differ in users,
    roles or leases. It covers only these `entries`, such as `user alice`."""

    hash: int
    revision: int
    entries: tuple[str, ...]


class LastRevision(Struct, frozen=True):
    """In place of a hash if a member lacks writes. `reached`: how far this one has got towards
    `revision`, which another member had before this one answered a linearizable read."""

    reached: int
    revision: int


Processes = frozenset[tuple[int, float]]  # the ID of each member, and when its process started


class MatchingKeys(Struct, frozen=True):
    """Records that all members that answered had the same keys, with this digest."""

    digest: HashOfPresentKeys
    processes: Processes
    compared_at: datetime


Hash = HashOfKeys | HashOfPresentKeys | HashOfTables
Digest = Hash | LastRevision
Digests = dict[str, Known[Digest] | Unknown]


class DataDiffers(Struct, frozen=True):
    """`outliers`: the members that differ from the majority; empty if there is no majority."""

    revision: int
    hashes: tuple[tuple[str, int], ...]
    outliers: tuple[str, ...]
    of_present_keys: bool
    entries: tuple[str, ...] = ()  # the users, roles and leases that differ, if the keys do not

    @property
    def subject(self) -> str:
        return "users, roles or leases" if self.entries else "keys"

    @property
    def sides(self) -> tuple[tuple[str, ...], ...]:
        """Group the members that have the same data."""
        values = dict.fromkeys(value for _, value in self.hashes)
        return tuple(tuple(name for name, own in self.hashes if own == x) for x in values)

    @property
    def text(self) -> str:
        if self.entries:
            named = (*self.entries[:NAMED], "others") if self.entries[NAMED:] else self.entries
            return f"they differ in {clean(listed(named))}"
        hashes = ", ".join(f"{name} {value:08x}" for name, value in self.hashes)
        what = "of the present keys " if self.of_present_keys else ""
        return f"hashes {what}at revision {self.revision}: {hashes}"

    @property
    def culprits(self) -> str:
        if not self.outliers:
            return "no quorum has the same data"
        verb = "differs" if len(self.outliers) == 1 else "differ"
        return f"{listed(self.outliers)} {verb} from the others"


class WritesAreMissing(Struct, frozen=True):
    """`outliers`: the members that lack them; empty unless most members have them. Otherwise
    replacing the minority could lose the only copy."""

    revision: int
    reached: tuple[tuple[str, int], ...]  # of the members that lack them
    outliers: tuple[str, ...]
    complete: tuple[str, ...] = ()  # the members that have them

    subject = "keys"

    @property
    def sides(self) -> tuple[tuple[str, ...], ...]:
        """The member with the newest revision may have stopped answering."""
        behind = tuple(name for name, _ in self.reached)
        return (self.complete, behind) if self.complete else (behind,)

    @property
    def text(self) -> str:
        ends = ", ".join(f"{name} is at {revision}" for name, revision in self.reached)
        return f"the newest revision is {self.revision}, but after a linearizable read {ends}"

    @property
    def culprits(self) -> str:
        names = tuple(name for name, _ in self.reached)
        return f"{listed(names)} {'lacks' if len(names) == 1 else 'lack'} the latest writes"


def comparable(digests: Mapping[str, Digest]) -> list[dict[str, Hash]]:
    """Groups of at least two members. Hashes can be compared only at one revision, and after the
    same compaction."""
    groups: dict[tuple[type, int, int | None], dict[str, Hash]] = defaultdict(dict)
    for name, digest in digests.items():
        if isinstance(digest, LastRevision):
            continue
        compaction = digest.compact_revision if isinstance(digest, HashOfKeys) else None
        groups[type(digest), digest.revision, compaction][name] = digest
    return [group for group in groups.values() if len(group) > 1]


Difference = DataDiffers | WritesAreMissing


def differences(
    digests: Mapping[str, Digest], filled: Collection[str] = ()
) -> Iterator[Difference]:
    """The `filled` members have their database from another one, so they only repeat its vote."""

    def votes(names: Collection[str]) -> int:
        return max(1, sum(name not in filled for name in names))

    ends = {name: each for name, each in digests.items() if isinstance(each, LastRevision)}
    if behind := {
        name: each.reached for name, each in ends.items() if each.reached < each.revision
    }:
        complete = tuple(name for name in ends if name not in behind)
        outliers = tuple(behind) if len(behind) < votes(complete) else ()
        newest = max(each.revision for each in ends.values())
        yield WritesAreMissing(newest, tuple(behind.items()), outliers, complete)
    for group in comparable(digests):
        ((common, _),) = Counter(each.hash for each in group.values()).most_common(1)
        outliers = tuple(name for name, each in group.items() if each.hash != common)
        if outliers:
            first = group[outliers[0]]
            yield DataDiffers(
                first.revision,
                tuple((name, each.hash) for name, each in group.items()),
                outliers if votes(group.keys() - outliers) > len(outliers) else (),
                isinstance(first, HashOfPresentKeys),
                first.entries if isinstance(first, HashOfTables) else (),
            )


def outliers_in(digests: Digests, filled: Collection[str] = ()) -> frozenset[str]:
    """Name the members whose data a majority contradicts."""
    found = differences(known_values(digests.items()), filled)
    return frozenset(name for difference in found for name in difference.outliers)
