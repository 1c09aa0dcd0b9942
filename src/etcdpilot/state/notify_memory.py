"""How this machine sends messages when the cluster file cannot say it.

The note is always in the local directory: only the cluster file leads to a shared state.
"""

from collections.abc import Callable
from contextlib import suppress
from copy import replace
from pathlib import Path

from msgspec import Struct

from etcdpilot.model.json_values import AwareTime
from etcdpilot.model.spec.cluster_spec import ClusterSpec
from etcdpilot.model.spec.upkeep_policy import NotifySpec
from etcdpilot.state.record_types import Note
from etcdpilot.state.store import RecordDirectory


class SentAlarm(Struct, frozen=True):
    """A message that the timer itself does not work."""

    what: str
    cause: str
    sent_at: AwareTime


class NotifyMemory(Struct, frozen=True):
    cluster: str = ""
    file: str = ""
    configured: NotifySpec | None = None  # when the file was last valid
    working: NotifySpec | None = None  # the last that has accepted a message
    tested: str = ""  # a digest of the settings with which `upkeep install` has sent one
    alarm: SentAlarm | None = None
    lacked_file_at: AwareTime | None = None  # the timer has started, but found no valid file


NOTIFY_MEMORY = Note("notify.json", NotifyMemory, NotifyMemory(), if_damaged=None)


def read_memory(root: Path) -> NotifyMemory:
    """Read it also if the state is refused, because people must hear of that."""
    if not root.is_dir():
        return NotifyMemory()
    folder = RecordDirectory(root)
    with suppress(OSError):
        return NOTIFY_MEMORY.value_of(folder.read(NOTIFY_MEMORY.name), folder.places)
    return NotifyMemory()


def amend_memory(root: Path, change: Callable[[NotifyMemory], NotifyMemory]) -> None:
    folder = RecordDirectory(root)

    def changed(before: bytes | None) -> bytes | None:
        return NOTIFY_MEMORY.content_of(change(NOTIFY_MEMORY.value_of(before, folder.places)))

    folder.update(NOTIFY_MEMORY.name, changed)


def remember_notify(root: Path, file: Path, wanted: ClusterSpec) -> None:
    """Note what a valid cluster file says. Without `notify`, the former ones are forgotten."""
    way = wanted.upkeep.notify if wanted.upkeep else None

    def changed(memory: NotifyMemory) -> NotifyMemory:
        if way is None:
            return NotifyMemory(lacked_file_at=memory.lacked_file_at)
        return replace(memory, cluster=wanted.name, file=str(file.absolute()), configured=way)

    amend_memory(root, changed)
