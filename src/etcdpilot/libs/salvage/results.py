"""What a salvage has found and made."""

from enum import Enum

from msgspec import Struct

from etcdpilot.libs.snapshot.table_values import StoredMember


class Unsalvageable(Exception):
    """Nothing can be read, or the base does not fit. The message has no full stop."""


class DamageKind(Enum):
    DATABASE_MISSING = "database-missing"
    META_PAGE = "meta-page"
    ROOT_PAGE = "root-page"
    FREELIST = "freelist"
    CUT = "cut"
    KEY_PAGES = "key-pages"
    TABLE = "table"  # users, roles, leases, members or alarms
    VALUE = "value"
    CHECKSUM = "checksum"
    WAL_MISSING = "wal-missing"
    WAL = "wal"


class DataDamage(Struct, frozen=True):
    """`text` follows the name of the file. `is_repaired`: nothing is lost by it."""

    kind: DamageKind
    file: str
    text: str
    is_repaired: bool = False


class LostRevisions(Struct, frozen=True):
    """Changes of these revisions are missing. `last` is None if it is unknown how many followed.

    `is_compacted`: they were older than the last compaction. So keys that were last written in them
    are missing, but they hide no change of another key.
    """

    first: int
    last: int | None
    is_compacted: bool = False


class WalExtent(Struct, frozen=True):
    """Not `is_end_certain` if entries may have followed the last one."""

    first_index: int
    last_index: int
    last_term: int
    committed: int
    is_end_certain: bool


class Salvage(Struct, frozen=True):
    """A key is certain if it has the newest value that the input ever had. Indexes and IDs are 0
    where they are unknown."""

    revision: int
    compact_revision: int
    consistent_index: int  # the last entry that the result contains
    term: int
    database_index: int
    wal: WalExtent | None
    replayed: int  # entries after the database or the base
    uncommitted: int  # those of them that had no commit mark
    unapplied: int  # entries after the database that are missing or cannot be read
    guessed: int  # requests whose outcome the data does not decide
    certain: int
    doubtful: int
    lost: tuple[LostRevisions, ...]
    damage: tuple[DataDamage, ...]
    notes: tuple[str, ...]
    cluster_id: int
    member_id: int
    members: tuple[StoredMember, ...]
    is_consistent: bool  # it is exactly the state at `revision`, although later ones may be lost
    are_values_checked: bool  # all, by a checksum or the WAL; pages have no checksums
    discrepancies: tuple[str, ...] = ()  # the first that the audit has found; they follow "it"
    is_audited: bool = False

    @property
    def is_sound(self) -> bool:
        return not self.damage

    @property
    def is_complete(self) -> bool:
        return self.is_consistent and not (self.lost or self.doubtful or self.unapplied)
