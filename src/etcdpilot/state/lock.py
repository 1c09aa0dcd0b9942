"""The lock on the records of a cluster, so that only one command writes them at a time."""

import getpass
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.format_versions import known_format
from etcdpilot.state.store import owner_of


@contextmanager
def locked(state: StateFolder, doing: str, now: datetime) -> Iterator[LockedState]:
    """Hold the lock while the block runs, and yield the only object that can write records. Raises
    Busy if another process holds it, and Refused if a newer etcdpilot has written the state."""
    with state.store.locked(this_process(doing, now), now):
        known_format(state.store.read, state.places)
        held = LockedState(state, doing)
        try:
            held.finish_operator()
            yield held
        finally:
            held.release()


def this_process(doing: str, now: datetime) -> dict[str, object]:
    return {
        "pid": os.getpid(),
        "user": user(),
        "host": socket.gethostname(),
        "since": now.isoformat(timespec="seconds"),
        "doing": doing,
    }


def owner_line(doing: str, now: datetime) -> str:
    """A description of this process, for locks on hosts."""
    return owner_of(this_process(doing, now))


def user() -> str:
    try:
        return getpass.getuser()
    except KeyError, OSError:
        return str(os.getuid())
