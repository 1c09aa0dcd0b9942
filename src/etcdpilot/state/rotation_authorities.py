"""The CAs of a cluster during and after a rotation. Its phase decides which of two signs."""

from copy import replace
from datetime import datetime

from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.model.state.unfinished_operations import OpenOperation, OperationKind
from etcdpilot.state.directory import LockedState, StateFolder
from etcdpilot.state.record_types import PairRecords
from etcdpilot.state.records import AUTHORITIES, NEXT_AUTHORITIES, RETIRED_AUTHORITIES, ROTATION


def ended_rotation(state: StateFolder) -> datetime | None:
    """When the last one ended, or None."""
    found = state.read(ROTATION)
    return datetime.fromisoformat(found.ended) if found is not None and found.ended else None


def awaits_backup(state: StateFolder) -> bool:
    """Tell whether the last rotation or rescue has not saved its final backup."""
    found = state.read(ROTATION)
    return found is not None and found.awaits_backup


def note_final_backup(state: LockedState) -> None:
    if found := state.read(ROTATION):
        state.write(ROTATION, replace(found, awaits_backup=False))


def note_rotation(state: LockedState, rotation: Rotation) -> None:
    if rotation.phase is RotationPhase.DONE:
        state.write(ROTATION, rotation)
        state.close_operation(OperationKind.ROTATION)
    else:
        state.open_operation(OpenOperation.of_rotation(rotation))


def beside_place(state: StateFolder, name: str) -> PairRecords | None:
    """Of the second trusted CA, or None."""
    rotation = state.rotation()
    if rotation is None or not rotation.phase.trusts_both or name not in rotation.names:
        return None
    return (AUTHORITIES if rotation.phase.signs_new else NEXT_AUTHORITIES).pair(name)


def all_authorities(state: StateFolder) -> tuple[tuple[str, str], ...]:
    """Name and certificate of each CA that the cluster has, had, or will have."""
    return tuple(
        (
            name.rpartition("-" if family is RETIRED_AUTHORITIES else ".")[0],
            (state.read(family[name]) or b"").decode(errors="replace"),
        )
        for family in (AUTHORITIES, NEXT_AUTHORITIES, RETIRED_AUTHORITIES)
        for name in state.names(family)
        if name.endswith(".crt")
    )


def retire_authority(state: LockedState, name: str, old_id: str) -> None:
    """Replace the old CA by the new one. The old one is kept under its key identifier. Can be
    repeated: an interrupted run may have replaced one or both of the old files."""
    new, old = NEXT_AUTHORITIES.pair(name), AUTHORITIES.pair(name)
    retired = RETIRED_AUTHORITIES.pair(f"{name}-{old_id[:16]}")
    if state.has(new):
        is_replaced = state.read(old.certificate) == state.read(new.certificate)
        if state.has(old) and not state.has(retired) and not is_replaced:
            copy_pair(state, old, retired)
        copy_pair(state, new, old)
    state.write(new.certificate, None)
    state.write(new.key, None)


def copy_pair(state: LockedState, place: PairRecords, to: PairRecords) -> None:
    state.write(to.key, state.read(place.key))
    state.write(to.certificate, state.read(place.certificate))
