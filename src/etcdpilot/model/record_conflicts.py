"""Describes records that differ between two copies of the data, although they have one revision."""

from msgspec import Struct

from etcdpilot.model.sentences import clean, listed, printable
from etcdpilot.model.units import plural

NAMED_KEYS = 10


class RecordConflict(Struct, frozen=True):
    """Says in which keys the data of a member contradicts another copy, and what came of that."""

    member: str
    other: str  # a member or a stored copy
    records: int
    keys: tuple[bytes, ...]  # of the first records
    is_corrected: bool = False  # a checksum vouches for `other`, so its records were taken
    needs_consent: bool = True  # before a cluster is rebuilt from either of the two
    entries: tuple[str, ...] = ()  # users, roles and leases, such as `user alice`

    @property
    def keys_text(self) -> str:
        """Name the first keys and entries, and say whether there are more."""
        names = (*map(printable, self.keys[: NAMED_KEYS + 1]), *map(clean, self.entries))
        return listed((*names[:NAMED_KEYS], "others") if names[NAMED_KEYS:] else names)

    @property
    def sentence(self) -> str:
        """Say what differs, and which side counts. It has no value of any key."""
        count = plural(self.records, "record")
        start = f"The data of {self.member} differs from {self.other} in {count}: {self.keys_text}."
        if self.is_corrected:
            return f"{start} Only {self.other} has a checksum for them, so its records are used."
        return f"{start} One of the two is damaged, or they have separate histories."
