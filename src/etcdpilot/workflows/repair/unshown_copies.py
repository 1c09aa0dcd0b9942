"""Remembers what a repair has given up or restored, until its summary has shown that.

A repair makes several changes, and sums them up at its end. If it is killed before that, the next
one may have nothing left to do. The note stays on this machine, so no store can delay a repair.
"""

import hashlib
import shutil
from collections.abc import Sequence
from contextlib import suppress

from etcdpilot.libs.durable_files import make_directory
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.state.directory import StateFolder, state_home
from etcdpilot.state.record_types import Note
from etcdpilot.state.records import UNSHOWN_COPIES, UNSHOWN_FILES, UNSHOWN_RESTORE


class UnshownCopies:
    """Keeps a note on this machine of the given-up copies whose way back was not shown yet.

    It belongs to one way of selecting a cluster, because a rebuild changes the cluster's ID.
    """

    def __init__(self, selection: str) -> None:
        """Derive the folder of the note from the options that select the cluster."""
        digest = hashlib.sha256(selection.encode(errors="replace")).hexdigest()[:16]
        self.folder = state_home() / "unshown-repairs" / digest

    def read(self) -> tuple[GivenUpCopy, ...]:
        """Return the copies that an earlier repair has noted."""
        return self._read(UNSHOWN_COPIES)

    def note(self, copies: Sequence[GivenUpCopy]) -> None:
        self._write(UNSHOWN_COPIES, tuple(copies))

    def restored_id(self) -> str:
        """Return the ID of the cluster that an earlier repair has restored, or "" for none."""
        return self._read(UNSHOWN_RESTORE)

    def note_restore(self, cluster_id: str) -> None:
        """Note a restore whose losses and tasks were not shown yet."""
        self._write(UNSHOWN_RESTORE, cluster_id)

    def old_files(self) -> tuple[tuple[str, str], ...]:
        """Return each member and path at which an earlier rejoin has left the data of a volume."""
        return self._read(UNSHOWN_FILES)

    def note_old_files(self, member: str, path: str) -> None:
        self._write(UNSHOWN_FILES, tuple(dict.fromkeys((*self.old_files(), (member, path)))))

    def forget(self) -> None:
        """Delete the notes, once the summary has been shown."""
        shutil.rmtree(self.folder, ignore_errors=True)

    def _read[T](self, note: Note[T]) -> T:
        """Take a note that is unreadable for empty."""
        with suppress(OSError, EtcdpilotError):
            return StateFolder(self.folder).read(note)
        return note.missing

    def _write[T](self, note: Note[T], value: T) -> None:
        """Ignore a failure: a full or read-only home must not stop the repair."""
        with suppress(OSError, EtcdpilotError):
            make_directory(self.folder)
            StateFolder(self.folder).note(note, value)
