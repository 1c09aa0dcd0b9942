"""Remembers what a repair has given up, until its summary has shown the way back.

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
from etcdpilot.state.records import UNSHOWN_COPIES


class UnshownCopies:
    """Belongs to one way of selecting a cluster, because a rebuild changes the cluster's ID."""

    def __init__(self, selection: str) -> None:
        digest = hashlib.sha256(selection.encode(errors="replace")).hexdigest()[:16]
        self.folder = state_home() / "unshown-repairs" / digest

    def read(self) -> tuple[GivenUpCopy, ...]:
        with suppress(OSError, EtcdpilotError):
            return StateFolder(self.folder).read(UNSHOWN_COPIES)
        return ()

    def note(self, copies: Sequence[GivenUpCopy]) -> None:
        """Write them if that is possible. A full or read-only home must not stop the repair."""
        with suppress(OSError, EtcdpilotError):
            make_directory(self.folder)
            StateFolder(self.folder).note(UNSHOWN_COPIES, tuple(copies))

    def forget(self) -> None:
        shutil.rmtree(self.folder, ignore_errors=True)
