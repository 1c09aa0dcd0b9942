"""What a manifest says of its origin: the restores before it, and the state that belongs to it."""

import re
from datetime import datetime, timedelta

from msgspec import Struct

SKEW = timedelta(seconds=2)  # between the clocks of a recorder and a restore
LABEL = re.compile(r"\.([0-9a-f-]+)_(\d+)_(\d+)_([0-9a-f]*)_([0-9a-f]*)_?([0-9a-f-]*)\.state$")


class TimelineEnd(Struct, frozen=True):
    """A restore has left this timeline, of which the stores had everything up to `revision`.

    `may_run`: the restore has not seen the old hosts, and nobody has said that they are gone.
    `partly_seen`: it has not seen those hosts, or one of the stores.
    """

    timeline: str
    at: datetime
    revision: int = 0
    may_run: bool = False
    partly_seen: bool = False

    def is_passed_by(self, revision: int, at: datetime) -> bool:
        """Tell whether this data shows that the timeline went on. A cluster that the restore has
        stopped could write until then, so there the clock has to say so too."""
        return revision > self.revision and (self.partly_seen or at > self.at + SKEW)


class StateLabel(Struct, frozen=True):
    """Names a version of the state without a secret, in a manifest and in the name of its copy."""

    timeline: str
    generation: int
    rotation: int  # grows with each CA that is added or retired, also where generations do not
    cas: str  # a digest of their certificates
    recovery_key: str  # a digest of the public key; empty if no copy was to be made
    follows: str = ""  # ended timelines before it, joined by --. A name has room for two.

    @property
    def version(self) -> tuple[int, int]:
        return self.generation, self.rotation

    @property
    def ending(self) -> str:
        fields = (self.timeline, *self.version, self.cas, self.recovery_key)
        return f".{'_'.join(map(str, fields))}{self.follows and '_'}{self.follows}.state"

    @classmethod
    def in_name(cls, name: str) -> StateLabel | None:
        """Read the label of a copy. Those of earlier releases have none."""
        parts = LABEL.search(name)
        return cls(parts[1], int(parts[2]), int(parts[3]), *parts.groups()[3:]) if parts else None

    def replaces_cas_of(self, other: StateLabel) -> bool:
        return self.cas != other.cas and self.version > other.version
