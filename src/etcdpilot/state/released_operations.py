"""Reads the unfinished work that earlier releases have noted, each kind in its own file."""

from collections.abc import Callable, Iterator
from typing import Any

from etcdpilot.model.state.operations import OpenOperation, OperationKind, ReplacedMember
from etcdpilot.model.state.rotation import RotationPhase
from etcdpilot.state.record_types import Record
from etcdpilot.state.records import BEING_DESTROYED, PAUSED, REPLACED, RESTORE, ROTATION


def released_operations(
    read: Callable[[Record[Any]], Any],
) -> Iterator[tuple[Record[Any], OpenOperation]]:
    """Each with the record that has it."""
    if (restore := read(RESTORE)) and not restore.done:
        yield RESTORE, OpenOperation.of_restore(restore)
    if (rotation := read(ROTATION)) and rotation.phase is not RotationPhase.DONE:
        yield ROTATION, OpenOperation.of_rotation(rotation)
    if read(BEING_DESTROYED) is not None:
        yield BEING_DESTROYED, OpenOperation(OperationKind.DESTROY, ("destroy",))
    if paused := read(PAUSED):
        yield PAUSED, OpenOperation(OperationKind.PAUSE, ("apply",), to_resume=paused)
    if urls := read(REPLACED):
        members = tuple(ReplacedMember(name, peer_url=url) for name, url in urls.items())
        arguments = ("member", "replace", members[-1].name)
        yield REPLACED, OpenOperation(OperationKind.REPLACEMENT, arguments, members=members)
