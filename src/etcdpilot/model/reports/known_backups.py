"""What `status` and `doctor` know of the backups of a cluster."""

from datetime import timedelta
from enum import Enum, auto

from msgspec import Struct

from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.reports.recording_notes import Recording
from etcdpilot.model.spec.backup_settings import LastBackup, LastCopy

MISSING_STORE_ADVICE = Remedy(
    "Mount it. If it is lost for good, begin a new one in its place:",
    Command("backup save --new-store"),
)
FORK_ADVICE = Remedy(
    "If it still runs, give this cluster another `backup.store`. If it is gone for good:",
    Command("backup prune --old-cluster-ended --yes"),
)


class MissingSchedule(Struct, frozen=True):
    """A schedule of the cluster file that is not installed. `command` installs it."""

    what: str
    command: Remedy | Command

    @property
    def warning(self) -> Remedy:
        return f"{self.what} Run: " + self.command


class HashResult(Enum):
    MATCHES = auto()
    UNCHANGED = auto()  # since it last matched
    DIFFERS = auto()
    MISSING = auto()
    UNREAD = auto()


class HashCheck(Struct, frozen=True):
    """How the stored file of a backup compares with its manifest, or `why` it was not read."""

    result: HashResult
    why: str = ""


class Backups(Struct, frozen=True):
    """The newest verified backup, and the schedule."""

    newest: LastBackup | None
    age: timedelta | None
    wanted_every: timedelta | None  # None: not in the cluster file
    missing_schedules: tuple[MissingSchedule, ...] = ()
    on_members: bool = False  # only the members take backups, and this machine collects them
    copy: LastCopy | None = None  # if there is a second store
    unencrypted: tuple[str, ...] = ()  # the URLs of remote stores that get plain backups
    signers: tuple[str, ...] = ()  # what `signed-by` should be, if it lacks this machine's key
    recording: Recording | None = None  # None: the cluster file does not ask for `backup stream`
    by_operator: bool = False  # the operator for Kubernetes takes them, not a timer
    damage: tuple[tuple[str, str], ...] = ()  # the URL of each damaged copy, and what is wrong
    missing_stores: tuple[str, ...] = ()  # their URLs; only `doctor` looks for them
    newest_hash: HashCheck | None = None  # only `doctor` reads the stored file
    predates_restore: bool = False  # the newest is from before the last restore or recovery
    may_be_fork: bool = False  # the cluster from which this one was restored may still run
    stay_on_hosts: bool = False  # nothing is set up that takes backups off the members' hosts

    @property
    def is_newest_present(self) -> bool | None:
        """Whether the stored file exists. None if nobody has looked, or it could not be read."""
        if self.newest_hash is None or self.newest_hash.result is HashResult.UNREAD:
            return None
        return self.newest_hash.result is not HashResult.MISSING

    @property
    def command(self) -> str:
        """The verb that brings a new backup."""
        return "backup collect" if self.on_members else "backup save"

    @property
    def overdue(self) -> bool:
        """Whether a backup was missed: the last one is older than twice the interval."""
        if self.wanted_every is None:
            return False
        return self.age is None or self.age > 2 * self.wanted_every


def repair_advice(store: str | None = None, *options: str) -> Remedy:
    return Remedy(
        "Take a new backup. Then replace damaged files from the other store, or give them up:",
        Command("backup save").option("--store", store),
        Command("backup verify --repair").option("--store", store).plus("{}", list(options)),
    )
