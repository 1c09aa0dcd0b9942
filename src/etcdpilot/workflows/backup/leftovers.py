"""Deletes the plain copies of data that killed drills and restores have left on this machine."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from etcdpilot.files.scratch import delete_abandoned
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.lock import locked, this_process
from etcdpilot.state.restores import delete_copies, unfinished
from etcdpilot.state.store import DRILL, FETCHED, FETCHING, RECOVERY, RecordDirectory
from etcdpilot.workflows.backup.drill import CLUSTER_FILE, remove_temporary_cluster

PREVIEW_SECONDS = 3600  # the preview of a recovery copies data without the lock


def delete_leftovers(root: Path) -> None:
    """The locks protect what a running command uses. A failure never stops the caller."""
    state, now, drill = StateFolder(root), datetime.now(UTC), root.absolute() / DRILL
    delete_abandoned()
    with suppress(EtcdpilotError, OSError):
        if (drill / CLUSTER_FILE).exists():
            # The caller's thread may have an event loop.
            with locked(StateFolder(drill), "cleanup", now), ThreadPoolExecutor(1) as thread:
                thread.submit(asyncio.run, remove_temporary_cluster(drill)).result()
    with suppress(EtcdpilotError, OSError):
        ages = [now.timestamp() - each.stat().st_mtime for each in root.glob(RECOVERY)]
        is_fetched = any((root / name).exists() for name in (FETCHED, FETCHING))
        if (is_fetched or max(ages, default=0) > PREVIEW_SECONDS) and not unfinished(state):
            # Only this machine uses them. A lease in a store would hold up the others.
            with RecordDirectory(root).locked(this_process("cleanup", now), now):
                if not unfinished(state):
                    delete_copies(state)
