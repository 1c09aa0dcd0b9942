"""What the commands for a shared state show."""

from enum import Enum

from msgspec import Struct

from etcdpilot.model.advice import Remedy
from etcdpilot.model.json_values import AwareTime


class StateVersion(Struct, frozen=True):
    """What one command has left in the store. `run` tells it from another with the same number.

    `writes` counts its changes, and `digest` is that of its records. `key`: the public key with
    which the command has decrypted the state. `is_pinned`: it is never deleted.
    """

    number: int
    run: str
    at: AwareTime
    by: str
    command: str
    key: str = ""
    writes: int = 0
    digest: str = ""
    is_pinned: bool = False


class SharedFrom(Enum):
    """Where the records are that `state share` writes."""

    NOTHING = "nothing"  # the cluster is not built yet
    DIRECTORY = "directory"
    LAST_COPY = "last-copy"  # the store is new, or was emptied
    STORE = "store"


class ExposedSecret(Struct, frozen=True):
    """One that a removed key could read, and that has not changed since."""

    what: str
    records: tuple[str, ...]
    remedy: Remedy


class SharingPlan(Struct, frozen=True):
    """`older`: kept versions that are encrypted again. `edits_file`: `signed-by` is written."""

    store: str
    source: SharedFrom
    records: int
    keys: tuple[str, ...]
    added: tuple[str, ...]
    removed: tuple[str, ...]
    older: int
    edits_file: bool
    exposed: tuple[ExposedSecret, ...]

    @property
    def writes_state(self) -> bool:
        return self.source is not SharedFrom.STORE or bool(self.added or self.removed)

    @property
    def changes_nothing(self) -> bool:
        return not (self.writes_state or self.older or self.edits_file)


class RevertPlan(Struct, frozen=True):
    """`problem`: what is wrong with the store, if anything. `differing`: names of records."""

    store: str
    target: StateVersion
    is_last_copy: bool
    problem: str
    differing: tuple[str, ...]
