"""Finds the ways back to replaced data where `undo` finds them. The dashboard keeps none itself."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from copy import replace
from datetime import UTC, datetime
from itertools import takewhile
from typing import TYPE_CHECKING

from etcdpilot.files.scratch import scratch_folder
from etcdpilot.model.advice import Command
from etcdpilot.model.next_step import RESTORES
from etcdpilot.model.reports.undo_events import ONE_CHANGE
from etcdpilot.model.reports.way_back import WayBack, by_restore, sides_to_go_back_to
from etcdpilot.state.directory import StateFolder

if TYPE_CHECKING:
    from etcdpilot.features.dashboard.clusters import WatchedCluster
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.plans.run_records import RecordedRun
    from etcdpilot.workflows.change.change_interface import Change
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.context.cluster_context import ClusterContext


def ways_back_from(run: RecordedRun, cluster: WatchedCluster) -> list[WayBack]:
    """Return the ways back from a run that has ended, and from the unfinished ones before it."""
    from etcdpilot.console.recovery.undo_event_output import recorded_in

    may_replace_data = Command.recorded(run.command).verb in (*RESTORES, "repair")
    if run.running or not (may_replace_data and cluster.is_managed and cluster.root):
        return []
    runs = cluster.runs()
    earlier = [each for each in runs if each.id < run.id]
    unfinished = takewhile(lambda each: not each.succeeded, earlier)
    # A copy may be recorded just before its run begins.
    since = min(each.began for each in (run, *unfinished)) - ONE_CHANGE
    since = max([since, *(each.ended for each in earlier if each.ended and each.succeeded)])
    later = (each.began for each in runs if each.id > run.id)
    until = run.ended or min(later, default=datetime.now(UTC))
    recorded, pending = recorded_in([StateFolder(cluster.root)])
    copies = (x for x in (*recorded, *pending) if x.noted_at and since < x.noted_at <= until)
    return [by_restore(each) for each in sides_to_go_back_to(copies)]


def undo_with(*words: str) -> Command:
    return Command("undo {}", list(words))


@asynccontextmanager
async def undoing(name: str, cluster: Cluster) -> AsyncIterator[Change]:
    """Yield the change of `undo NAME`. What the command says first becomes warnings of the plan."""
    from etcdpilot.console.recovery.kept_copy_output import selected_copies
    from etcdpilot.console.recovery.store_selection import Finder
    from etcdpilot.console.recovery.undo_choice import (
        compared_copy,
        copy_to_go_back_to,
        event_named,
        rivals_of,
    )
    from etcdpilot.console.recovery.undo_event_output import history_with_file
    from etcdpilot.workflows.backup.restore_plans import RestoreOptions
    from etcdpilot.workflows.backup.snapshot_restore import SnapshotFile, restoring, terms_for

    finder = Finder(str(cluster.file), str(cluster.state), None)
    history = await history_with_file(cluster, await selected_copies(finder.call))
    event, notes = event_named(name, history, undo_with), list[str]()
    copy = copy_to_go_back_to(event, history, undo_with, notes.append)
    with scratch_folder() as folder:
        others = rivals_of(copy, event)
        compared = await compared_copy(finder, copy, others, folder, undo_with, notes.append)
        async with nullcontext(compared) if compared else finder.snapshot(copy, quiet=True) as file:
            notes += (each for each in file.notes if each.startswith("! "))
            terms = terms_for(cluster.state, file.manifest, of_another=True)
            change = restoring(cluster.state, SnapshotFile.of(file, terms), RestoreOptions())

            async def plan_with_notes(context: ClusterContext) -> Plan:
                plan = await change.plan(context)
                said = (each.removeprefix("! ") for each in notes)
                return replace(plan, warnings=(*said, *plan.warnings))

            yield replace(change, plan=plan_with_notes)
