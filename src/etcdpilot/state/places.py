"""Where records are, for people and for other programs. Only the store knows how they are kept."""

from pathlib import Path

from etcdpilot.model.advice import Command

DRILL = "drill"  # the folder and the name of the cluster in which a backup is tested
RECOVERY = "recovery"
FETCHED = "restoring.db"  # a snapshot from a store, until its restore is complete
FETCHING = "restoring.new"
PLAIN_COPIES = (f"{DRILL}/cluster.yaml", RECOVERY, FETCHED, FETCHING)
LAST_COPY_FILE = "shared-state.age"  # in the local folder of a state that is in a store


class RecordPlaces:
    """Each record is a file below `root`. A store that keeps them elsewhere has a subclass."""

    is_shared = False  # other machines read and write the same records

    def __init__(self, root: Path) -> None:
        self.root = root

    @property
    def whole(self) -> str:
        """The place of all records, as it stands within a sentence."""
        return str(self.root)

    def of(self, name: str) -> str:
        """The place of a record, or of a folder of them. It may begin a sentence."""
        return str(self.root / name)

    def removal(self, *names: str) -> Command:
        return Command.shell("rm {}", [self.root / name for name in names])

    def showing(self, name: str) -> Command:
        return Command.shell("cat {}", self.root.absolute() / name)

    def file(self, name: str) -> Path:
        """A file with the present content of the record. It is missing if the record is."""
        return self.root / name

    def author(self, user: str) -> str:
        """Who the journal names for what `user` does on this machine."""
        return user
