"""Records every change of a cluster, until it is told to stop."""

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from time import monotonic

from etcdpilot.backups.lineage import Lineage
from etcdpilot.backups.source_member import statuses_of
from etcdpilot.backups.store_interface import NoBucket, StoreFailed, StorePair
from etcdpilot.backups.stream.chain_retention import delete_segments, expired_segments
from etcdpilot.backups.stream.chains import Chains
from etcdpilot.backups.stream.change_feed import OtherCluster
from etcdpilot.backups.stream.mirror import ChainMirror
from etcdpilot.backups.stream.recorder import Pace, Recorder, first_to_end
from etcdpilot.backups.stream.segments import SegmentHead
from etcdpilot.libs.memory import return_large_blocks
from etcdpilot.libs.snapshot.snapshot_values import Manifest
from etcdpilot.model.errors import EtcdpilotError, SpecError
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports import progress
from etcdpilot.model.reports.recording_notes import Recording, StreamGap
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import RECORDING
from etcdpilot.workflows.backup.backups import outdated_settings, take_backup
from etcdpilot.workflows.change.applied_retention import retention_in_force
from etcdpilot.workflows.change.outdated_copies import ask_for_newest_patiently
from etcdpilot.workflows.context.backup_stores import store_of, stores_of
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.recorded_changes import chains_in

Opening = Callable[[], AbstractAsyncContextManager["ClusterContext"]]

USUAL = Pace()
NOTE_SECONDS = 20.0  # the state may be a Secret, so it is not written for each segment
REPEAT_SECONDS = 60.0  # for the same message
PRUNE_SECONDS = 3600.0
KEYS_SECONDS = 60.0  # until the hosts are asked again whether a key was removed
MOST_GAPS = 10
# The first releases whose watches lose no events around a compaction.
SOUND_WATCHES = {(3, 5): Version(3, 5, 22), (3, 6): Version(3, 6, 2)}


@dataclass
class StreamNotes:
    """Keeps the recorder's note in the state directory `root`, and reports what happens."""

    root: Path | None
    url: str
    says: Callable[[str], None]
    unsaved: tuple[SegmentHead, str] | None = None
    trouble: str = ""
    saved_at: float = -NOTE_SECONDS
    said_at: float = -REPEAT_SECONDS
    is_said: bool = False
    mirror: ChainMirror | None = None
    copy_fails: bool | None = None

    def fails(self, error: EtcdpilotError) -> None:
        self.trouble = error.summary
        if monotonic() - self.said_at > REPEAT_SECONDS:
            self.said_at, self.is_said = monotonic(), True
            self.says(f"! {self.trouble} Trying again.")
        self.save_if_due()

    def wrote(self, head: SegmentHead, digest: str) -> None:
        if self.is_said:
            self.says(f"Stored up to revision {head.last}.")
        if self.mirror is not None:
            self.mirror.add(head)
        self.unsaved, self.trouble, self.is_said = (head, digest), "", False
        self.save_if_due()

    def found_gaps(self, gaps: tuple[StreamGap, ...]) -> None:
        self._amend(lambda noted: replace(noted, gaps=gaps[-MOST_GAPS:]))

    def copied(self, error: EtcdpilotError | None) -> None:
        """Only a change is noted."""
        if (error is not None) is self.copy_fails:
            return
        self.copy_fails = error is not None
        why = error.summary if error else ""
        since = datetime.now(UTC) if error else None
        if error:
            self.says(
                f"! One store lags behind, and only the other gets the changes. {why} Trying again."
            )
        self._amend(lambda noted: replace(noted, uncopied_since=since, copy_trouble=why))

    def save_if_due(self) -> None:
        if monotonic() - self.saved_at > NOTE_SECONDS:
            self.save()

    def save(self) -> None:
        def changed(noted: Recording) -> Recording:
            if self.unsaved is None:
                return replace(noted, trouble=self.trouble)
            head, digest = self.unsaved
            if (noted.store, noted.cluster_id) == (self.url, head.cluster_id) and (
                noted.number > head.number
            ):
                return noted  # another recorder has gone on
            newest = (head.cluster_id, head.number, digest, head.last, head.until)
            copy = (noted.uncopied_since, noted.copy_trouble) if self.mirror else (None, "")
            return Recording(self.url, *newest, self.trouble, noted.gaps, *copy)

        self.saved_at = monotonic()
        if self._amend(changed):
            self.unsaved = None

    def _amend(self, change: Callable[[Recording], Recording]) -> bool:
        """A full disk here must not end the recording. `doctor` then reports an old note."""
        with suppress(OSError, EtcdpilotError):
            if self.root is not None:
                StateFolder(self.root).amend(RECORDING, change)
            return True
        return False


async def record(
    opening: Opening,
    chains: Chains,
    root: Path | None,
    report: Callable[[str], None],
    pruned: Cluster | None = None,
    pace: Pace = USUAL,
    second: Chains | None = None,
) -> None:
    """Until it is cancelled. `opening` is called again after each failure, because members,
    certificates and the cluster's ID can change. Old segments are deleted by the retention of
    the `pruned` cluster, if one is given. `second` gets a copy."""
    with suppress(StoreFailed):  # other failures may pass
        try:
            await chains.store.require_usable()
        except NoBucket as error:
            raise SpecError(error.what, why=error.why, remedy=error.advice) from None
    notes = StreamNotes(root, chains.store.url, report)
    jobs = [keep_recording(opening, chains, notes, pace)]
    if second is not None:
        notes.mirror = ChainMirror(chains, second)
        jobs.append(keep_copying(notes.mirror, notes, pace))
    if pruned is not None:
        jobs += (
            keep_pruning(opening, replace(each), pruned, notes) for each in (chains, second) if each
        )
    try:
        await first_to_end(tuple(jobs), [])
    finally:
        notes.save()
        if notes.mirror is not None:
            with suppress(EtcdpilotError, TimeoutError):
                await asyncio.wait_for(notes.mirror.catch_up(), pace.stop)


async def record_selected(
    chosen: Cluster, url: str | None, opening: Opening, report: Callable[[str], None]
) -> None:
    """To the store at `url`, or else to those of the cluster file."""
    return_large_blocks()  # those of snapshots
    wanted, root = chosen.wanted, chosen.state
    stores = (store_of(wanted, root, url),) if url else stores_of(wanted, root)
    first, *others = (chains_in(each, wanted.name, root) for each in stores)
    pruned = chosen if wanted.backup and wanted.backup.stream else None
    await record(opening, first, root, report, pruned, USUAL, next(iter(others), None))


async def keep_copying(mirror: ChainMirror, notes: StreamNotes, pace: Pace) -> None:
    compared_at = monotonic()
    while True:
        await asyncio.sleep(pace.segment)
        if monotonic() - compared_at > pace.audit:
            compared_at = monotonic()
            mirror.must_compare = True
        try:
            await mirror.catch_up()
            notes.copied(None)
        except EtcdpilotError as error:
            notes.copied(error)


async def keep_recording(opening: Opening, chains: Chains, notes: StreamNotes, pace: Pace) -> None:
    has_opened = is_warned = False
    while True:
        try:
            async with opening() as context:
                has_opened = True
                is_warned = is_warned or await warn_of_release(context, notes)
                await record_once(context, chains, notes, pace)
        except OtherCluster:
            notes.says("The cluster has a new ID, as after a restore. A new chain begins.")
        except EtcdpilotError as error:
            if isinstance(error, SpecError) and not has_opened:
                raise
            notes.fails(error)
        await asyncio.sleep(pace.retry)


async def record_once(
    context: ClusterContext, chains: Chains, notes: StreamNotes, pace: Pace
) -> None:
    async def snapshot() -> Manifest:
        progress.listener.set(progress.ignore)  # it is no news in a log
        saved = await take_backup(
            context, chains.store, "", notes.root, scheduled=True, for_recorder=True
        )
        for warning in saved.warnings:
            notes.says(f"! {' '.join(warning.split())}")
        return saved.manifest

    if notes.unsaved is not None:
        notes.save()
    noted = StateFolder(notes.root).read(RECORDING) if notes.root else None
    quota = min((member.quota for member in context.wanted.members), default=0)
    chains = replace(chains, noted=noted)
    if notes.mirror is not None:
        stores = (chains.store, notes.mirror.second.store)
        chains.store = StorePair(stores, for_recorder=True).as_store()
    await drop_removed_keys(context, chains)
    recorder = Recorder(chains, context.connection, snapshot, notes, pace, quota)
    await first_to_end((recorder.run(), keep_checking_keys(context, chains)), [])


async def keep_checking_keys(context: ClusterContext, chains: Chains) -> None:
    while True:
        await asyncio.sleep(KEYS_SECONDS)
        with suppress(EtcdpilotError):  # recording goes on while the state does not answer
            await drop_removed_keys(context, chains)


async def drop_removed_keys(context: ClusterContext, chains: Chains) -> None:
    """Stop encrypting for keys that another machine has removed. While the hosts do not answer,
    their last answer counts."""
    answer = await outdated_settings(context)
    if not isinstance(answer, Unknown):
        outdated = answer.value if isinstance(answer, Known) else None
        chains.store.keyring = chains.keys.drop_removed_keys(outdated)


async def warn_of_release(context: ClusterContext, notes: StreamNotes) -> bool:
    """Whether a member has told its release."""
    statuses = (await statuses_of(context.connection)).values()
    texts = [each.value.version for each in statuses if isinstance(each, Known)]
    oldest = min((Version.parse(each) for each in texts if PATTERN.fullmatch(each)), default=None)
    if oldest is not None and oldest < SOUND_WATCHES.get(oldest.line, SOUND_WATCHES[3, 5]):
        notes.says(
            f"! The watches of etcd {oldest} can lose events around a compaction. A missing revision is "
            "noticed at once, but a missing part of one only by the hash. etcd 3.5.22 and 3.6.2 have the fixes."
        )
    return oldest is not None


async def keep_pruning(
    opening: Opening, chains: Chains, cluster: Cluster, notes: StreamNotes
) -> None:
    with suppress(EtcdpilotError):  # note the retention before anybody can edit it
        retention_in_force(cluster.wanted, StateFolder(cluster.state), notes=True)
    while True:
        await asyncio.sleep(PRUNE_SECONDS)
        try:
            chains.keys.read_again()
            if not Lineage.of(chains.store.keyring.state).timelines:
                continue
            async with opening() as context:
                answer, newest = await ask_for_newest_patiently(context)
            if isinstance(answer, Known | Unknown):
                why = answer.value.what if isinstance(answer, Known) else answer.why
                notes.says(f"! Old segments were not deleted: {why}")
                continue
            state = StateFolder(cluster.state)
            retention = retention_in_force(cluster.wanted, state, newest, notes=True)
            expired = await expired_segments(chains, retention.stream)
            await delete_segments(chains, expired.segments)
        except EtcdpilotError as error:
            notes.says(f"! Old segments were not deleted: {error.what} {error.why}")
