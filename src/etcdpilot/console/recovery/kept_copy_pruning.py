"""`backup prune --kept-copies`: shows what only the copies contain, asks, and deletes."""

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from etcdpilot.console.changing.dialog import confirm, wait_for_answer
from etcdpilot.console.recovery.kept_copy_output import (
    cells_of,
    copy_document,
    selected_copies,
    selected_sites,
    unsearched_document,
)
from etcdpilot.console.selecting.endpoint_selection import opened
from etcdpilot.console.selecting.invocation import Invocation
from etcdpilot.console.shown_advice import say
from etcdpilot.console.text import clean
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError, HostFailed, Refused
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.reports.disk_room import pruning as command_for
from etcdpilot.model.reports.pruned_copies import CopyPruning, Hold, JudgedCopy
from etcdpilot.model.units import plural, size
from etcdpilot.workflows.backup.prune_copies import CopyPruner, claim_name
from etcdpilot.workflows.context.copy_sites import sites_of
from etcdpilot.workflows.context.kept_copies import copies_at
from etcdpilot.workflows.repair.prune_locks import (
    LockedPruner,
    foreign_members_locked,
    own_cluster_locked,
)

REASONS = {
    Hold.LIVE: "A member uses its files, maybe through a link or a mount.",
    Hold.OPEN: "A process or a pod has it open.",
    Hold.NESTED: "It contains another copy, which stays.",
    Hold.RESTORE: "It is the source of an unfinished restore.",
    Hold.REBUILD: "An unfinished rebuild needs it.",
    Hold.CHANGED: "It or the cluster has changed since they were compared.",
    Hold.UNIDENTIFIED: "It was not compared, or it may belong to another etcd.",
    Hold.LAST_DATA: "It may be the only data left, or the newest.",
    Hold.FAILED: "It could not be deleted.",
}


@dataclass(frozen=True)
class PruneRequest:
    call: Invocation
    names: Sequence[str]
    accepts_loss: bool
    data_dir: str | None
    wal_dir: str | None
    tools_image: str

    async def carry_out(self) -> CopyPruning:
        call = self.call
        async with self.opened() as (pruner, locks), AsyncExitStack() as held:
            if call.dry_run or not pruner.selected():
                pruning = await pruner.judge()
                say(self.preview_text(pruning))
                return pruning
            pruner, confirm_locks = await held.enter_async_context(locks)
            pruning = await pruner.judge()
            say(self.preview_text(pruning))
            if not pruning.going:
                return pruning
            agreed = pruning
            if not call.yes:
                question = f"Delete {amount_of(pruning.going)}? This cannot be undone."
                await wait_for_answer(lambda: confirm(question))
                agreed = await pruner.judge_again(pruning)
            result = await pruner.delete(agreed, confirm_locks)
        say(result_text(pruning, result))
        return result

    @asynccontextmanager
    async def opened(
        self,
    ) -> AsyncIterator[tuple[CopyPruner, AbstractAsyncContextManager[LockedPruner]]]:
        """Find the copies, and yield them with the locks to take. No member needs to run."""
        call, place = self.call, (self.data_dir, self.wal_dir, self.tools_image)
        cluster = None if self.data_dir else call.choose_cluster()
        if cluster is not None and cluster.owns_configuration:
            async with opened(cluster) as own:
                sites = await sites_of(own)
                kept = await copies_at(sites, own.state)
                pruner = CopyPruner(kept, sites, own, self.names, self.accepts_loss)
                yield pruner, own_cluster_locked(pruner, own, kept.unexamined)
            return
        kept = await selected_copies(call, *place)
        async with selected_sites(call, *place) as (sites, _), AsyncExitStack() as stack:
            context, machines, namespace = None, [], ""
            if cluster is not None:
                installed = cluster.config.installed
                with suppress(EtcdpilotError):
                    context = await stack.enter_async_context(opened(cluster))
                namespace = next((each.namespace for each in sites), "")
                if all(each.access.sees_machine for each in sites):
                    machines = [x.machine for x in installed if x.name not in kept.unexamined]
            home = Path(call.state) if call.state and self.data_dir else None
            pruner = CopyPruner(kept, sites, context, self.names, self.accepts_loss)
            pods = cluster.pods if cluster is not None else None
            yield pruner, foreign_members_locked(pruner, machines, home, namespace, pods)

    def preview_text(self, pruning: CopyPruning) -> Remedy:
        gaps = [clean(f"! Not searched: {name}. {why}") for name, why in pruning.unexamined.items()]
        if not pruning.copies:
            return Remedy("No kept copies were found.", *gaps)
        lines = (clean(line) for each in pruning.copies for line in copy_lines(each))
        summary = f"Would delete {amount_of(pruning.going)}." if self.call.dry_run else ""
        return Remedy(
            *lines,
            basis_of(pruning),
            *gaps,
            *self.ways_to_insist(pruning),
            summary if pruning.going else "No copy is deleted.",
        )

    def ways_to_insist(self, pruning: CopyPruning) -> Iterator[Remedy]:
        prune = Command("backup prune", selects=not self.data_dir)
        prune = prune.option("--data-dir", self.data_dir).option("--wal-dir", self.wal_dir)
        prune = prune.option("--tools-image", self.tools_image)
        if copies := tuple(each.copy for each in pruning.held_by(Hold.UNIDENTIFIED)):
            yield Remedy(
                "To delete those that were not identified, name them:", command_for(copies, prune)
            )
        if copies := tuple(each.copy for each in pruning.held_by(Hold.LAST_DATA)):
            yield Remedy(
                "If you are sure that you do not need the data that may be the only one left:",
                command_for(copies, prune).plus("--accept-data-loss"),
            )

    def exit_code(self, pruning: CopyPruning) -> int:
        """Without names, it is no error that a copy is needed."""
        holds = {each.hold for each in pruning.copies if each.hold}
        if Hold.FAILED in holds:
            return HostFailed.exit_code
        return Refused.exit_code if (holds and self.names) or Hold.CHANGED in holds else 0


def amount_of(copies: Sequence[JudgedCopy]) -> str:
    total = size(sum(each.copy.storage.size or 0 for each in copies))
    return f"{len(copies)} kept {'copy' if len(copies) == 1 else 'copies'} ({total})"


def basis_of(pruning: CopyPruning) -> str:
    present = pruning.present
    if present is None:
        return "! No member has data that can be read, so there is nothing to compare with."
    other = "the cluster" if present.serves else f"the data of {clean(present.member)}"
    return (
        f"Compared with {other}. Not compared: backups, old revisions, leases, users and v2 keys."
    )


def copy_lines(judged: JudgedCopy) -> Iterator[str]:
    time, revision, used, reason, name = cells_of(judged.copy)
    yield f"{'keep  ' if judged.hold else 'delete'}  {name}"
    details = [f"{used}, revision {revision}, kept since {time} ({reason})"]
    place = judged.copy.kept
    if place.path.startswith("/"):
        outside = (x for x in place.parts if not f"{x}/".startswith(f"{place.path}/"))
        details += (f"It includes {each}" for each in outside)
    if isinstance(judged.counts, Known):
        lines = judged.counts.value.lines(("only here", "with another value", ""))
        is_empty = not (judged.counts.value.keys_before or judged.v2_keys)
        details += lines
        if not (lines or judged.v2_keys):
            details.append("It is empty." if is_empty else "No key or value is only here.")
    elif judged.fingerprint:
        details.append(f"! Not compared: {judged.counts.why}.")
    if judged.v2_keys:
        details.append(f"It has {plural(judged.v2_keys, 'v2 key')}, which the cluster may lack.")
    details += [REASONS[judged.hold]] if judged.hold else []
    details += (f"! {each}" for each in judged.notes)
    yield from (f"        {each}" for each in details)


def result_text(shown: CopyPruning, result: CopyPruning) -> Remedy:
    lines = []
    for before, after in zip(shown.copies, result.copies, strict=True):
        if after.hold and not before.hold:
            lines.append(
                " ".join((f"! {after.copy.name} stays.", REASONS[after.hold], *after.notes))
            )
        if after.left:
            lines.append(f"{after.copy.name} has other files too, which stay.")
    deleted = [each for each in result.copies if each.is_deleted]
    lines.append(f"Deleted {amount_of(deleted)}.")
    if any(claim_name(each.copy.kept) for each in deleted):
        lines.append("A volume with the reclaim policy Retain outlasts its claim.")
    return Remedy(*map(clean, lines))


def pruning_document(pruning: CopyPruning) -> dict[str, Any]:
    return {
        "kept_copies": list(map(judged_document, pruning.copies)),
        "compared_with": pruning.present.member if pruning.present else None,
        **unsearched_document(pruning.unexamined),
    }


def judged_document(judged: JudgedCopy) -> dict[str, Any]:
    counts = judged.counts
    return copy_document(judged.copy) | {
        "deleted": judged.is_deleted,
        "held_by": judged.hold.value if judged.hold else None,
        "keys": counts.value.document() if isinstance(counts, Known) else None,
        "not_compared": counts.why if isinstance(counts, Unknown) else None,
        "v2_keys": judged.v2_keys,
        "notes": list(judged.notes),
        "left": list(judged.left),
    }
