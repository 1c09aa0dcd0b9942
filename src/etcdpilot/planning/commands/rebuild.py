"""Plans the replacement of the data of members that somebody else runs, from their files alone.

No record is needed, so any machine can go on. Until the last member is blocked, an interrupted
rebuild begins again: the others may have accepted writes since. From then on it is finished.
"""

from collections.abc import Mapping

from msgspec import Struct

from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.staged_data import SwapState
from etcdpilot.model.steps.adoption_steps import StartControlPlane, StopControlPlane
from etcdpilot.model.steps.restore_steps import BlockStarts, CancelRestore
from etcdpilot.model.steps.steps import StopMembers
from etcdpilot.planning.checks.general_checks import plan_on_files
from etcdpilot.planning.commands.replace_data import Names, Replacement, replace_data

States = Mapping[str, SwapState]
INTERRUPTED = "the interrupted rebuild"


class RebuildInput(Struct, frozen=True):
    """Holds what is seen of the members of a rebuild in place."""

    states: States
    control_planes: Names = ()  # the members beside which kubeadm runs one
    is_left_to_user: bool = False  # who has stopped the members, and starts them
    has_quorum: bool = False  # the old cluster
    stoppable: Names = ()  # the members that do not answer, and can stop without the others


def rebuild_plan(seen: RebuildInput, source: str, cluster_id: str, *, is_stopped: bool) -> Plan:
    """Plan to give all members the data of `source`.

    `is_stopped`: an earlier plan has stopped them, and has found newer data than it had staged.
    """
    names, nodes = tuple(seen.states), seen.control_planes
    managed = () if seen.is_left_to_user else names
    # Staging creates a missing data directory, in which its member would then found a cluster.
    empty = tuple(name for name in seen.stoppable if not (is_stopped or seen.states[name].files))
    left = Replacement(
        source,
        names,
        cluster_id,
        f"the cluster is rebuilt from {source}",
        before_staging=(StopMembers(empty, "no member may start empty"),) if empty else (),
        unstaged=names,
        before_stop=(StopControlPlane(nodes),) if nodes else (),
        stopping=None if is_stopped else managed,
        blocking=(BlockStarts(names),),
        unswapped=names,
        unstarted=managed,
        proving=(StartControlPlane(nodes),) if nodes else (),
    )
    return plan_on_files(tuple(replace_data(left)))


def finishing_plan(seen: RebuildInput) -> Plan | None:
    """Plan the rest of a rebuild that has blocked all its members. Otherwise return None."""
    staged = with_stamp(seen.states, unfinished_stamp(seen.states))
    if not (staged and all(each.has_begun for each in staged.values())):
        return None
    names, nodes = tuple(staged), seen.control_planes
    left = Replacement(
        INTERRUPTED,
        names,
        "",
        "",
        blocking=(BlockStarts(names),),  # a start script may have removed a block
        unswapped=names,
        unstarted=() if seen.is_left_to_user else names,
        proving=(StartControlPlane(nodes),) if nodes else (),
    )
    return plan_on_files(tuple(replace_data(left)))


def calling_off_plan(seen: RebuildInput) -> Plan | None:
    """Plan to call an interrupted rebuild off if the old cluster is back. Otherwise return None.

    It is back if it has a quorum, or a member has data that the rebuild has not read. The members
    that the rebuild has blocked must still have their old files and the blocker. Bitnami's script
    may delete both. Then only the new files have the keys.
    """
    states = seen.states
    begun = [state for state in states.values() if state.has_begun]
    if not begun or any(each.has_moved_files or not each.has_blocker for each in begun):
        return None
    stamp = unfinished_stamp(states)  # another rebuild may have been prepared since
    has_unread_data = any(state.files and state.stamp != stamp for state in states.values())
    if not (has_unread_data or seen.has_quorum):
        return None
    return plan_on_files([CancelRestore(tuple(states), INTERRUPTED)])


def unfinished_stamp(states: States) -> str:
    """Return the stamp of the newest rebuild that has begun on any member, or an empty text."""
    return max((state.stamp for state in states.values() if state.has_begun), default="")


def with_stamp(states: States, stamp: str) -> dict[str, SwapState]:
    """Return the states of the members that have the new files of this rebuild."""
    return {name: state for name, state in states.items() if stamp and state.stamp == stamp}
