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
from etcdpilot.state.records import UNSHOWN_COPIES, UNSHOWN_RESTORE


class UnshownCopies:
    """Keeps a note on this machine of the given-up copies whose way back was not shown yet.

    It belongs to one way of selecting a cluster, because a rebuild changes the cluster's ID.
    """

    def __init__(self, selection: str) -> None:
        """Derive the folder of the note from the options that select the cluster."""
        digest = hashlib.sha256(selection.encode(errors="replace")).hexdigest()[:16]
        self.folder = state_home() / "unshown-repairs" / digest

    def read(self) -> tuple[GivenUpCopy, ...]:
        """Return the copies that an earlier repair has noted, or none if that is unreadable."""
        with suppress(OSError, EtcdpilotError):
            return StateFolder(self.folder).read(UNSHOWN_COPIES)
        return ()

    def note(self, copies: Sequence[GivenUpCopy]) -> None:
        """Write the note of these copies, and ignore a failure.

        A full or read-only home must not stop the repair.
        """
        with suppress(OSError, EtcdpilotError):
            make_directory(self.folder)
            StateFolder(self.folder).note(UNSHOWN_COPIES, tuple(copies))

    def restored_id(self) -> str:
        """Return the ID of the cluster that an earlier repair has restored, or "" for none."""
        with suppress(OSError, EtcdpilotError):
            return StateFolder(self.folder).read(UNSHOWN_RESTORE)
        return ""

    def note_restore(self, cluster_id: str) -> None:
        """Note a restore whose losses and tasks were not shown yet, and ignore a failure."""
        with suppress(OSError, EtcdpilotError):
            make_directory(self.folder)
            StateFolder(self.folder).note(UNSHOWN_RESTORE, cluster_id)

    def forget(self) -> None:
        """Delete the notes, once the summary has been shown."""
        shutil.rmtree(self.folder, ignore_errors=True)
