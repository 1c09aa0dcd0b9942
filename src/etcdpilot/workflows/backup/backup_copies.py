"""The second store of a cluster, which gets a copy of each backup."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.spec.backups import LastCopy, StoreSpec
from etcdpilot.state.records import LAST_COPY

if TYPE_CHECKING:
    from etcdpilot.backups.interface import SnapshotStore
    from etcdpilot.backups.save import Saved
    from etcdpilot.model.spec.cluster import ClusterSpec
    from etcdpilot.state.directory import StateFolder


async def with_copy(
    saved: Saved,
    wanted: ClusterSpec,
    state: StateFolder,
    first: SnapshotStore,
    open_store: Callable[[StoreSpec], SnapshotStore],
) -> Saved:
    """A failure is a warning, because the backup exists. It is noted before the copy begins, so
    that `doctor` also reports a copy that was interrupted."""
    from etcdpilot.backups.second_store import catch_up

    if wanted.backup is None or wanted.backup.copy is None:
        return saved
    url = wanted.backup.copy.store

    def note(problem: str) -> None:
        def behind(before: LastCopy | None) -> LastCopy:
            since = before.behind_since if before and before.store == url else None
            return LastCopy(url, since or datetime.now(UTC), problem)

        state.amend(LAST_COPY, behind)

    note("")
    try:
        second = open_store(wanted.backup.copy)
        warnings = await catch_up(saved.manifest, first, second)
    except EtcdpilotError as error:
        problem = f"{error.what} {error.why}".strip()
        note(problem)
        warning = f"The second store has no copy yet; the next backup tries again. {problem}"
        return replace(saved, warnings=(*saved.warnings, warning))
    state.amend(LAST_COPY, lambda _: LastCopy(url))
    copy = f"{second.url}/{saved.manifest.snapshot_name}"
    return replace(saved, copy=copy, warnings=(*saved.warnings, *warnings))
