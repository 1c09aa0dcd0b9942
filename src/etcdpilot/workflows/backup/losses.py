"""Describes what a restore, a recovery or a rebuild would lose, for its question."""

from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from itertools import permutations
from pathlib import Path

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.snapshot.bbolt import BoltFile, Corrupt
from etcdpilot.libs.snapshot.tables import read_tables
from etcdpilot.libs.snapshot.values import Manifest
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.model.losses import (
    SHOWN_BACKUPS,
    CopyOrigin,
    DataTrouble,
    ListedCopy,
    LossReport,
)
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import PlanningInput
from etcdpilot.model.reports.copies import compare
from etcdpilot.model.reports.kept_copies import split_name
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.model.reports.survivors import Survivor
from etcdpilot.model.state.restore_record import Restore, RestoreSource
from etcdpilot.planning.checks.data import lost_data, other_owner
from etcdpilot.planning.commands.recover_quorum import with_former_id
from etcdpilot.planning.repair.source import SourceDecision
from etcdpilot.state.places import RECOVERY
from etcdpilot.workflows.backup.survivors import SurvivorCollector
from etcdpilot.workflows.change.gate import STORE_SECONDS
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.copy_sites import sites_of
from etcdpilot.workflows.context.loss_survey import LossSurvey, stored_row
from etcdpilot.workflows.context.stored_copies import RECORDED, stored_copies


def way_to_restore(lost: Collection[str]) -> Callable[[str], Command]:
    return lambda name: Command("restore {}", name).option("--lost", *lost)


async def survey_of(context: ClusterContext, inputs: PlanningInput) -> LossSurvey:
    """Begin with what the look at a cluster with a cluster file has shown."""
    survey, observed = LossSurvey(context.clock.now()), inputs.observed
    try:
        survey.sites = await sites_of(context, former=False)
    except EtcdpilotError as error:
        survey.unexamined = dict.fromkeys(context.wanted.names, error.summary)
    for name in observed.without_silent_nodes().unreachable.keys() - observed.etcd.answers.keys():
        survey.add_cause(name, DataTrouble.UNREACHABLE)
    for name, fault in lost_data(inputs).items():
        data = observed.reachable[name].data
        if other_owner(inputs, name):
            survey.add_cause(name, DataTrouble.UNUSABLE, f"it is {fault}")
        elif data.has_member:
            survey.add_cause(name, DataTrouble.OUTDATED, f"it is {fault}")
        elif data.lacks_wal:
            # The volume of a pod is not seen, so nothing says that it has a database.
            is_seen = context.wanted.abilities.has_shell
            trouble = DataTrouble.DAMAGED if is_seen else DataTrouble.MISSING
            survey.add_cause(name, trouble, "there is no WAL")
        else:
            survey.add_cause(name, DataTrouble.MISSING)
    survey.returned = {x: True for x in with_former_id(inputs) if observed.reachable[x].runs}
    connection = context.connection
    for name, status in observed.etcd.answers.items():
        if name in connection.endpoints and not status.is_learner:
            client, cluster_id = (
                connection.client().at(connection.endpoints[name]),
                status.cluster_id,
            )
            serves = bool(status.leader)
            survey.add_running(name, client, status.revision, as_hex(cluster_id), serves=serves)
            listed = frozenset(each.id for each in inputs.entries.values())
            survey.copies[name] = replace(
                survey.copies[name], leader=status.leader, member_ids=listed
            )
    return survey


def file_row(source: RestoreSource, manifest: Manifest | None) -> ListedCopy:
    origin = CopyOrigin.KEPT if split_name(source.name) else CopyOrigin.BACKUP
    row = ListedCopy(source.name, origin, source.revision)
    if source.moment or source.name == RECORDED:
        return replace(row, time=source.moment.time if source.moment else None)
    is_of_recovery = Path(source.path).parent.name == RECOVERY  # its name is only a description
    row = replace(row, reference=source.path if is_of_recovery else source.name)
    if manifest is not None:
        return replace(row, time=manifest.taken_at, keys=manifest.keys)
    with suppress(OSError):
        written = datetime.fromtimestamp(Path(source.name).stat().st_mtime, UTC)
        return replace(row, time=written, note="age of the file")
    return row


async def loss_by_restore(
    context: ClusterContext, inputs: PlanningInput, restore: Restore, manifest: Manifest | None
) -> LossReport:
    """Compare the snapshot with the members. Kept copies are offered if none of these serves."""
    survey = await survey_of(context, inputs)
    source, lost, hosts = restore.source, restore.lost, inputs.observed.reachable
    restored = {x for x, host in hosts.items() if host.data.cluster_id == restore.cluster_id}
    survey.copies = {x: copy for x, copy in survey.copies.items() if x not in restored}
    survey.add(file_row(source, manifest), Path(source.path))
    silent = hosts.keys() - survey.copies.keys() - restored
    await survey.add_stopped(sorted(name for name in silent if hosts[name].data.has_files))
    serving = tuple(sorted(x.name for x in survey.copies.values() if x.accepts_writes))
    present = survey.best_of_each_cluster(CopyOrigin.MEMBER)
    is_in_doubt = not serving or (present[0].revision or 0) < source.revision
    if is_in_doubt or split_name(source.name):
        survey.reads_volumes = context.lock is not None and not present
        await survey.add_kept(context.state)
    pairs = [(each.name, source.name) for each in present]
    report = await survey.report(source.name, pairs, way_to_restore(lost) if is_in_doubt else None)
    return replace(report, open_ended=serving)


async def add_survivors(survey: LossSurvey, gathering: SurvivorCollector) -> None:
    """Add what a recovery has copied. That includes the writes which only the WALs have."""
    for name, damage in gathering.damage.items():
        survey.causes.pop(name, None)
        survey.add_cause(name, DataTrouble.DAMAGED, "; ".join(damage))
    for name in gathering.failed:
        survey.add_cause(
            name, DataTrouble.UNUSABLE if name in gathering.logs else DataTrouble.MISSING
        )
    await survey.add_stopped(each.name for each in gathering.found if not each.running)  # ages
    for each in gathering.found:
        row = survey.copies.get(each.name, ListedCopy(each.name, CopyOrigin.MEMBER))
        keys = None if each.certain is None else each.certain + each.doubtful
        row = replace(row, revision=each.source.revision, keys=keys, runs=each.running)
        add_snapshot(survey, replace(row, note=""), each)
    for each in gathering.backups:
        add_snapshot(survey, stored_row(gathering.stored, each.name, each.source.revision), each)
    survey.add_stored(gathering.stored, gathering.old.id, SHOWN_BACKUPS)


def add_snapshot(survey: LossSurvey, row: ListedCopy, survivor: Survivor) -> None:
    path = Path(survivor.source.path)
    with suppress(OSError, Corrupt), BoltFile.open(path) as database:
        row = replace(row, auth_revision=read_tables(database).auth_revision)
    survey.add(replace(row, cluster_id=survivor.copy.cluster_id), path)


def with_kept_losses(decision: SourceDecision, loss: LossReport) -> SourceDecision:
    """Count a kept copy of this cluster that goes further as a loss, like a newer backup.

    It is never chosen unasked, but `--rebuild` alone must not pass it over either.
    """
    chosen = decision.chosen
    if chosen is None or decision.lost or decision.history or not chosen.copy.cluster_id:
        return decision
    offered = map(loss.copy, loss.offers)
    ahead = (x for x in offered if x.revision and x.cluster_id == chosen.copy.cluster_id)
    lost = (f"The data of {chosen.name} lacks writes of the kept copy {x.name}." for x in ahead)
    return replace(decision, lost=tuple(lost))


def distinct(survivors: Collection[Survivor]) -> list[str]:
    """Name one member of each history: the one that has the writes of the others."""
    heads: list[Survivor] = []
    for each in sorted(survivors, key=lambda each: (-each.source.revision, each.name)):
        if not any(compare(head.copy, each.copy) is Relation.CONTAINS for head in heads):
            heads.append(each)
    return [each.name for each in heads]


async def loss_by_decision(
    survey: LossSurvey,
    gathering: SurvivorCollector,
    decision: SourceDecision,
    way_to_use: Callable[[str], Command],
) -> LossReport:
    """Compare the chosen data with each copy that may have more, or else the histories."""
    serving = sorted(x.name for x in survey.copies.values() if x.accepts_writes)
    if decision.rivals:
        names = distinct(decision.rivals)
        names = names if names[1:] else [each.name for each in decision.rivals]
        report = await survey.report("", [(b, a) for a, b in permutations(names, 2)], None)
        return replace(report, open_ended=tuple(serving), follows_table=True)
    used = decision.chosen.name if decision.chosen else ""
    others = distinct(decision.given_up)
    if decision.takes_file and decision.source and gathering.base:
        used, others = decision.source.name, distinct(gathering.found)
        survey.add(file_row(decision.source, gathering.base.manifest), Path(decision.source.path))
    elif chosen := decision.chosen:
        serving = [x for x in serving if any(x == each.name for each in decision.given_up)]
        copies = (*gathering.found, *(() if decision.history else gathering.backups))
        rest = [x for x in copies if x.name != used and x not in decision.given_up]
        ahead = [x for x in rest if x.source.revision > chosen.source.revision]
        others += distinct(ahead or (rest if decision.lost else ()))[:1]
    report = await survey.report(used, [(name, used) for name in others], way_to_use)
    return replace(report, open_ended=tuple(serving), follows_table=True)


async def loss_by_recovery(
    context: ClusterContext,
    inputs: PlanningInput,
    gathering: SurvivorCollector | None,
    decision: SourceDecision,
    lost: Collection[str],
) -> LossReport:
    """`gathering` is None if no member has data to copy."""
    survey = await survey_of(context, inputs)
    if gathering is None:
        await survey.add_stopped(list(survey.causes))
        stored = await stored_copies(context, (), STORE_SECONDS)
        survey.add_stored(stored, inputs.recorded.cluster_id)
    else:
        await add_survivors(survey, gathering)
    survey.reads_volumes = context.lock is not None and not (gathering and gathering.found)
    await survey.add_kept(context.state)
    if gathering is None:
        return await survey.report("", (), way_to_restore(lost))
    return await loss_by_decision(survey, gathering, decision, way_to_restore(lost))


def with_offers(error: EtcdpilotError, loss: LossReport) -> EtcdpilotError:
    """Correct an error that has found no data in use, if kept copies have some."""
    error.loss = replace(loss, advises=False)
    if loss.offers:
        error.what = "The members cannot start with their data, but there are kept copies."
        error.advice = Remedy(*map(loss.offer_of, loss.offers), "Otherwise: " + error.advice)
        error.with_facts(topic=Topic.DATA_LOSS.value)
    return error
