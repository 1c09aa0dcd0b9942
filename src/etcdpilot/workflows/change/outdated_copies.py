"""Finds out whether the state or the cluster file of this machine is outdated. Changes nothing."""

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from copy import replace
from pathlib import Path

from etcdpilot.hosts.concurrency import cancel_all
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import Busy, EtcdpilotError, NotInCharge, Outdated
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.sentences import listed
from etcdpilot.model.spec.cluster_spec import ClusterSpec, FileText
from etcdpilot.model.state.generations import (
    CLUSTER_ID,
    AppliedFile,
    Generation,
    Outdatedness,
    SettingChange,
)
from etcdpilot.observing.host_generations import HostGenerations, read_generations
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.generation_records import digests_of_parts, has_had
from etcdpilot.state.records import FORMER, GENERATION
from etcdpilot.workflows.context.cluster_context import ClusterContext, open_cluster

REVERT = "revert"  # if waived, the cluster file may take back changes that this clone has not had
HINT_SECONDS = 5.0  # with the login, if only the explanation of an error depends on it
# If kubeadm decides on the members, the other sections of a cluster file only describe its work.
OWN_SECTIONS = ("backup.", "upkeep.", "state.")
WRITTEN_BY_REPAIR = "adopted/*/cluster.yaml"


def cluster_ids_of(state: StateFolder) -> tuple[str, ...]:
    """Return all IDs that this cluster has had, with the present one last."""
    identity = state.identity()
    former = (each.cluster_id for each in state.read(FORMER))
    return (*former, identity.cluster_id) if identity else ()


def latest(state: StateFolder, on_hosts: HostGenerations) -> Generation | None:
    """Return the newest generation: the state's, unless the hosts have one that it lacks."""
    own = state.read(GENERATION)
    newest = on_hosts.newest_of({*cluster_ids_of(state), *(own.cluster_ids if own else ())})
    return own if newest is None or (own is not None and own.includes(newest)) else newest


def outdatedness(
    context: ClusterContext, on_hosts: HostGenerations, before_edit: FileText | None = None
) -> Outdatedness | None:
    """Describe how this machine's state or cluster file lags behind the hosts, or return None.

    `before_edit` is the cluster file on the disk, if the command has edited that of `context`.
    Without a state there is nothing to undo a change with, and the check of ownership refuses.
    """
    wanted, state, identity = context.wanted, context.state, context.state.identity()
    own, newest = state.read(GENERATION), latest(state, on_hosts)
    if identity is None or newest is None or (own is None and not identity.formed):
        return None
    file, applied = before_edit or wanted.file, newest.file
    edits = needed_edits(context, file, applied) if file and applied else ()
    of_state = None if newest == own else state_outdatedness(context, own, newest)
    if of_state is not None and applied is not None:
        of_state = replace(of_state, applied=applied.settings)
    if not edits or file is None or applied is None:
        return of_state
    from etcdpilot.planning.checks.outdated import outdated_file, way_to_newer_file

    of_file = replace(outdated_file(file.name, applied, edits), applied=applied.settings)
    if of_state is None:
        return of_file
    both = Remedy(way_to_newer_file(file.name, edits), of_state.remedy)
    what = f"{of_state.what} So is {file.name}."
    return replace(
        of_state,
        what=what,
        remedy=both,
        misleads=of_state.misleads or of_file.misleads,
        may_have_moved=of_state.may_have_moved or of_file.may_have_moved,
    )


def state_outdatedness(
    context: ClusterContext, own: Generation | None, newest: Generation
) -> Outdatedness | None:
    """Describe how this machine's state lags behind the `newest` generation, or return None.

    A change that has left all records as they were outdates no copy. With kubeadm, each command
    reads all of them from the nodes again, except for the cluster's ID and an unfinished restore.
    """
    from etcdpilot.planning.checks.outdated import missing_passwords, outdated_state

    if own is None and context.wanted.adopted is not None and newest.has_passwords:
        return missing_passwords(context.wanted, newest)
    parts = digests_of_parts(context.state)
    differing = [part for part in parts if newest.parts and newest.parts.get(part) != parts[part]]
    is_settled = bool(newest.parts)
    if context.wanted.abilities.follows_manager:
        is_settled |= newest.made.command not in RESTORES
        # A rebuild without a cluster file writes no generation, so this state may be the newer one.
        is_replaced = set(newest.cluster_ids[-1:]).isdisjoint(cluster_ids_of(context.state))
        differing = [CLUSTER_ID] if is_settled and is_replaced else []
    if is_settled and not differing:
        return None
    outdated = outdated_state(context.wanted, own, newest, differing)
    return replace(outdated, cluster_ids=newest.cluster_ids)


def is_tracked(wanted: ClusterSpec) -> bool:
    """Tell whether the applied versions of this cluster's file are recorded, to detect old copies.

    An external cluster has no file. An `EtcdCluster` resource needs no record, because there is
    only one copy of it. The file that `repair --host` writes for kubeadm's nodes has none of the
    user's settings, so it must not take the place of theirs.
    """
    if wanted.abilities.follows_manager and wanted.file:
        return not Path(wanted.file.path).match(WRITTEN_BY_REPAIR)
    return wanted.has_hosts and not wanted.is_from_resource


def needed_edits(
    context: ClusterContext, file: FileText, applied: AppliedFile
) -> tuple[SettingChange, ...]:
    """Return the settings that were applied from elsewhere, and that this cluster file lacks.

    There are none if the user takes a change back on purpose: this clone has had it. Nor are there
    any if the command makes these edits itself, because it finishes what another machine has begun.
    """
    if not is_tracked(context.wanted) or REVERT in context.waived:
        return ()
    if file.digest == applied.digest or has_had(context.state, file.path, applied):
        return ()
    from etcdpilot.clusterfile.written_settings import settings_of
    from etcdpilot.planning.checks.outdated import makes_edits, missing_edits

    edits, edited = missing_edits(settings_of(file.text), applied), context.wanted.file or file
    if context.wanted.abilities.follows_manager:
        edits = tuple(each for each in edits if each.key.startswith(OWN_SECTIONS))
    if not edits or makes_edits(settings_of(edited.text), edits) or is_reverted(file, applied):
        return ()
    return edits


def is_reverted(file: FileText, applied: AppliedFile) -> bool:
    """Tell whether Git shows that the file once had the applied change, and has taken it back."""
    from etcdpilot.clusterfile.written_settings import settings_of
    from etcdpilot.clusterfile.yamltree import NotYaml
    from etcdpilot.files.git_history import versions_since
    from etcdpilot.planning.checks.outdated import missing_edits

    for text in versions_since(Path(file.path), applied.made.at):
        with suppress(NotYaml):
            if text and not missing_edits(settings_of(text), applied):
                return True
    return False


async def find_outdatedness(
    context: ClusterContext, seconds: float | None, before_edit: FileText | None = None
) -> Known[Outdatedness] | Absent | Unknown:
    """Ask the hosts how this machine's state or file lags behind, waiting at most `seconds`.

    Absent means that both are current, or that there is nothing to lag behind: the state has no
    cluster, or the cluster has no hosts.
    """
    answer, _ = await ask_for_newest(context, seconds, before_edit)
    return answer


async def ask_for_newest(
    context: ClusterContext, seconds: float | None, before_edit: FileText | None = None
) -> tuple[Known[Outdatedness] | Absent | Unknown, Generation | None]:
    """Return the answer of `find_outdatedness`, and the newest generation on which it rests."""
    if not context.wanted.has_hosts or context.state.identity() is None:
        return Absent(), None
    on_hosts = await read_generations(context.wanted, context.hosts, seconds)
    newest = latest(context.state, on_hosts)
    if outdated := outdatedness(context, on_hosts, before_edit):
        return Known(outdated), newest
    return missing_answers(context, on_hosts) or Absent(), newest


def missing_answers(context: ClusterContext, on_hosts: HostGenerations) -> Unknown | None:
    """Say which hosts could not be read, unless the newest generation is known all the same.

    A change needs the lock of most hosts, so any half of them has one that has seen it. A shared
    state has the newest generation itself.
    """
    wanted, state = context.wanted, context.state
    unread = tuple(each.name for each in wanted.members if each.name in on_hosts.failures)
    if 2 * len(unread) <= len(wanted.names):
        return None
    if state.places.is_shared and state.store.problem() is None:
        return None
    causes = " ".join(dict.fromkeys(on_hosts.failures[name] for name in unread))
    return Unknown(
        "It is unknown whether this machine's state and cluster file are outdated: "
        f"the record of the last change could not be read for {listed(unread)}. {causes}",
        Remedy("To see why the hosts do not answer:", Command("check hosts")),
    )


async def ask_for_newest_patiently(
    context: ClusterContext,
) -> tuple[Known[Outdatedness] | Absent | Unknown, Generation | None]:
    """Ask before a deletion. This waits for slow hosts, but only if it needs their answers."""
    answer, newest = await ask_for_newest(context, HINT_SECONDS)
    return await ask_for_newest(context, None) if isinstance(answer, Unknown) else (answer, newest)


async def require_current(
    context: ClusterContext, before_edit: FileText | None = None
) -> HostGenerations:
    """Raise Outdated if our state or cluster file is old. Return the hosts' generations."""
    on_hosts = await read_generations(context.wanted, context.hosts)
    if outdated := outdatedness(context, on_hosts, before_edit):
        raise outdated.error
    return on_hosts


@asynccontextmanager
async def outdated_first(
    wanted: ClusterSpec,
    file: FileText,
    state: StateFolder,
    waived: frozenset[str],
    opened: ClusterContext | None = None,
) -> AsyncIterator[None]:
    """Turn an error in the block into Outdated, if this machine's state or file is outdated.

    This wraps what comes before the regular check, such as taking the lock. There, an outdated copy
    is the likely cause of an error, whose own advice would mislead.
    """
    try:
        yield
    except Busy, NotInCharge, Outdated:
        raise
    except EtcdpilotError:
        answer = None
        with suppress(EtcdpilotError):
            async with AsyncExitStack() as stack:
                if opened is None:
                    opened = await stack.enter_async_context(open_cluster(wanted, state))
                answer = await find_outdatedness(opened.waiving(*waived), HINT_SECONDS, file)
        if not isinstance(answer, Known):
            raise
        outdated = answer.value
        raise outdated.error from None


async def if_current[Result](
    context: ClusterContext, planning: Awaitable[Result], before_edit: FileText | None = None
) -> tuple[Result, Generation | None]:
    """Return the result of `planning` and the newest generation, unless this machine is outdated.

    Both run at once, so that nobody waits twice for a host that is down. So `planning` must change
    nothing. Outdated takes the place of any other error.
    """
    task = asyncio.ensure_future(planning)
    try:
        on_hosts = await require_current(context, before_edit)
        return await task, latest(context.state, on_hosts)
    finally:
        await cancel_all(task)
