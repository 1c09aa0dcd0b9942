"""The gate that every plan passes before it stops, starts, fills or gives up a copy of the data.

It takes the inventory (`inventory.py`), and lets `planning/checks/copies.py` decide. A plan that
would lose a write without consent gets a refusal, which names the answers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.data import differences_in, different_data
from etcdpilot.diagnosing.histories import giving_up, split_finding, ways_to_choose
from etcdpilot.diagnosing.start_faults import failed_member
from etcdpilot.drivers.registry import driver_of
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.clearance import PlannedLoss, open_topic
from etcdpilot.model.reports.copies import CopyKind, DataCopy
from etcdpilot.model.reports.given_up import given_up_beside
from etcdpilot.model.reports.histories import History
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.correction_steps import RecordCorrections
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.steps import MoveData
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.checks import copies as checks
from etcdpilot.planning.checks import stops
from etcdpilot.planning.checks.copies import AffectedMembers
from etcdpilot.planning.checks.general_checks import preceded_by
from etcdpilot.workflows.change.failed_starts import question_about, runs_on_deleted_data
from etcdpilot.workflows.change.inventory import Inventory, unread
from etcdpilot.workflows.change.returned_members import answering_on_left_hosts

if TYPE_CHECKING:
    from etcdpilot.model.consent import Consent
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.reports.starts import StartEvidence, StartQuestion
    from etcdpilot.model.state.installed import InstalledMember
    from etcdpilot.workflows.context.cluster_context import ClusterContext

STORE_SECONDS = 5.0  # a store that does not answer must not prolong an outage


async def through_gate(
    plan: Plan, context: ClusterContext, consent: Consent, effort: Effort
) -> Plan:
    """Return the plan with the steps that keep its data safe, or with a refusal.

    The invariant: a write that one copy is known to have, and another lacks, is given up only with
    `consent`. Data that cannot be compared is copied before a leader may overwrite it, or named in
    a warning. The history is settled first, because the other checks assume that there is one.

    `effort` limits the comparison of the members before one of them is copied.
    """
    affected = await affected_members(plan, context)
    if affected.closing:
        plan = await with_stops_judged(plan, context)
    if (affected.abandoned or affected.dropped) and not plan.refusals:
        plan = await with_clearance_checked(plan, affected, context)
    if plan.refusals or not affected.is_any:
        return plan
    effort = effort if affected.filled else Effort.NONE
    # Only the volume of a history that is given up shows whether it needs a way back.
    reads_volumes = bool(consent.keeps) and context.lock is not None
    evidence = await evidence_for_plan(context, affected, effort, plan, reads_volumes=reads_volumes)
    copies = evidence.copies

    # 1. Between histories, only the user chooses.
    if held_back := until_history_is_chosen(plan, affected, evidence, consent):
        return held_back
    gone = [each for each in copies if affected.gives_up(each)]
    context.given_up = tuple(given_up_beside(copies, gone, consent.keeps))
    plan = await with_unkept_named(plan, context)

    # 2. A cluster that is down must not start beside its predecessor, or behind its backups.
    has_quorum = any(each.leader for each in copies)
    if affected.starting and context.wanted.has_hosts and not has_quorum:
        returned = (*evidence.returned, *await answering_on_left_hosts(context))
        if refusal := checks.second_cluster_refusal(affected, returned):
            return replace(plan, refusals=(refusal,))
        if not consent.accepts_loss:
            plan = await with_backups_compared(plan, context, copies)

    # 3. A new member copies the leader, so the leader must have the right data.
    if affected.filled:
        plan = with_difference_settled(plan, affected, evidence)

    # 4. Data that could not be compared is named if it leaves, and copied if it starts.
    leaving = affected.set_aside if evidence.managed else affected.set_aside | affected.removed
    plan = replace(plan, warnings=(*plan.warnings, *checks.uncompared(leaving, copies)))
    if context.wanted.has_hosts and len(plan.start.names) < 2:
        return plan  # no leader could overwrite its only member
    return checks.with_copies_kept(plan, affected, copies, consent)


async def with_unkept_named(plan: Plan, context: ClusterContext) -> Plan:
    """Warn of a history that is given up while only a process has it."""
    wanted = context.wanted
    names = {plain_name(each.member) for each in context.given_up} & wanted.names
    for name in sorted(names) if wanted.has_hosts and wanted.abilities.has_shell else ():
        with suppress(HostFailed):
            if (await driver_of(wanted, name, context.hosts).inspect()).runs_on_deleted_data:
                warning = Remedy(
                    f"No copy of the data of {name} can be kept: its files are deleted. To save it first:",
                    Command("backup save given-up.db --member {}", name),
                )
                plan = replace(plan, warnings=(*plan.warnings, warning))
    return plan


async def with_stops_judged(plan: Plan, context: ClusterContext) -> Plan:
    """Judge the stops of other people's members. `plan_of` has seen those of a cluster file."""
    steps, closing = [each.step for each in plan.steps], checks.affected_members(plan, ()).closing
    installed = (each for each in context.installed if not each.is_hidden)
    named = ((place_after_edits(each, steps).name, each) for each in installed)
    seen = await asyncio.gather(*(perishable_data(name, x) for name, x in named if name in closing))
    perishable = [each for each in seen if each is not None]
    return replace(
        plan,
        refusals=(*plan.refusals, *stops.stop_refusals(steps, plan.start, perishable)),
        warnings=(*plan.warnings, *stops.stop_warnings(steps, perishable)),
    )


async def perishable_data(name: str, member: InstalledMember) -> stops.PerishableData | None:
    if await runs_on_deleted_data(member):
        return stops.in_deleted_files(name)
    if member.engine and member.engine.is_up and member.engine.stop_deletes_data:
        return stops.in_container(name)
    return None


async def with_clearance_checked(
    plan: Plan, affected: AffectedMembers, context: ClusterContext
) -> Plan:
    """Judge a plan that gives up data as a whole. Only what its consent does not cover is read."""
    clearance = context.clearance
    copies: Sequence[DataCopy] = ()
    if names := checks.uncovered(affected, clearance):
        copies = (await evidence_for_plan(context, AffectedMembers(set_aside=names))).copies
    if refusal := checks.clearance_refusal(affected, clearance, copies):
        return replace(plan, refusals=(refusal,))
    if clearance and clearance.unread:
        unread = f"The data of {listed(clearance.unread)} could not be read. Any writes that are only there are given up."
        return replace(plan, warnings=(*plan.warnings, unread))
    return plan


async def affected_members(plan: Plan, context: ClusterContext) -> AffectedMembers:
    """Name the members whose data the plan touches.

    A pod counts as starting only if it is scaled down: Kubernetes starts the others anyway.
    Reading its volume takes a pod of ours, which a preview does not create.
    """
    affected = checks.affected_members(plan, context.done)
    if context.wanted.abilities.has_shell or not context.wanted.has_hosts:
        return affected
    scaled_down = set()
    for name in affected.starting if context.lock is not None else ():
        host = await driver_of(context.wanted, name, context.hosts).inspect()
        if host.service.has_ended and host.data.has_member:
            scaled_down.add(name)
    return replace(affected, starting=frozenset(scaled_down))


def until_history_is_chosen(
    plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence, consent: Consent
) -> Plan | None:
    """Refuse or shorten a plan that may give up writes without consent. None lets it pass."""
    histories = checks.open_choice(affected, evidence.copies)
    given_up = checks.given_up_with(consent, histories, affected) if histories else []
    if given_up is not None:
        serves = any(each.has_leader for each in evidence.returned)
        if shortened := checks.until_old_cluster_stops(plan, evidence.copies, serves=serves):
            return shortened
        if open_topic(PlannedLoss(others=tuple(given_up)), consent) is None:
            return None
    return replace(plan, refusals=(choice_refusal(histories, affected, evidence),))


def choice_refusal(
    histories: Sequence[History], affected: AffectedMembers, evidence: ClusterEvidence
) -> Refusal:
    split = split_finding(histories, evidence)
    leaving: list[DataCopy] = []
    for history in histories:  # one that serves and stays may need each of its voters
        if all(map(affected.gives_up, history)) or not any(each.leader for each in history):
            leaving += filter(affected.gives_up, history)
    remedy = Remedy(
        ways_to_choose(histories, evidence),
        "Or, if you do not need the data that this command gives up, run this first, then repeat the command."
        if leaving
        else None,
        *(giving_up(each, evidence) for each in leaving),
    )
    return Refusal(split.what, split.why, remedy, split.rule, facts={"topic": Topic.HISTORY.value})


async def with_backups_compared(
    plan: Plan, context: ClusterContext, copies: Sequence[DataCopy]
) -> Plan:
    """Refuse to start a cluster whose disks are older than its own backup."""
    from etcdpilot.workflows.context.stored_copies import stored_copies

    stored = await stored_copies(context, (), STORE_SECONDS)
    newer = checks.newer_than_quorum(stored.ranked(context.identity.cluster_id), copies)
    if newer is None:
        gaps = stored.unexamined.items()
        warnings = (f"The members were not compared with {place}. {why}" for place, why in gaps)
        return replace(plan, warnings=(*plan.warnings, *warnings))
    is_recorded = newer.kind is CopyKind.RECORDING
    remedy = Remedy(
        "To get these writes back:",
        Command("restore --at latest") if is_recorded else Command("restore {}", newer.name),
        "To start the members without them:",
        Command("repair --accept-data-loss"),
    )
    revisions = ", ".join(f"{each.name} {each.revision}" for each in copies if each.revision)
    what = f"The data of the members is older than {newer.name}, at revision {newer.revision}."
    why = f"Their disks may have been reset to a snapshot. Their revisions: {revisions}."
    refusal = Refusal(what, why, remedy, "REF-043", facts={"topic": Topic.DATA_LOSS.value})
    return replace(plan, refusals=(refusal,))


def with_difference_settled(
    plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence
) -> Plan:
    """Let a member be filled only from data on which a majority of the staying members agrees.

    The leader sends its database, so one that the others contradict hands over first.
    """
    gone = set(map(plain_name, affected.removed_first))
    for difference, finding in zip(differences_in(evidence), different_data(evidence), strict=True):
        staying = [side for side in difference.sides if not gone.issuperset(map(plain_name, side))]
        if len(staying) < 2:
            continue
        wrong = [each for each in evidence.copies if each.name in difference.outliers]
        right = [each for each in evidence.copies if each.leader and each not in wrong]
        if not (wrong and right) or any(map(affected.gives_up, right)):
            why = f"{listed(tuple(sorted(affected.filled)))} would copy one of them, which may be the wrong one."
            facts = {"topic": Topic.HISTORY.value}
            refusal = Refusal(finding.what, why, finding.remedy, finding.rule, facts=facts)
            return replace(plan, refusals=(refusal,))
        for leader in (each for each in wrong if as_hex(each.leader) == each.member_id):
            plan = preceded_by(plan, [MoveLeader(leader.name, right[0].name)])
    return replace(plan, warnings=(*plan.warnings, *skipped_comparison(affected, evidence)))


def skipped_comparison(affected: AffectedMembers, evidence: ClusterEvidence) -> list[Remedy]:
    """Warn if the hashes of the members are missing, as for a large database."""
    serving = [each for each in evidence.members if isinstance(each.read, Known)]
    hashes = [each.hash for each in serving if isinstance(each.hash, Unknown)]
    if len(serving) < 2 or not hashes:
        return []
    names = listed(tuple(sorted(affected.filled)))
    what = f"The members were not compared before {names} copies one of them: {hashes[0].why}."
    return [Remedy(what, "To compare them first:", Command("doctor --compare-data"))]


async def evidence_for_plan(
    context: ClusterContext,
    affected: AffectedMembers,
    effort: Effort = Effort.NONE,
    plan: Plan | None = None,
    *,
    reads_volumes: bool = False,
) -> ClusterEvidence:
    """Ask the members, and read the files of the silent ones among the `affected`."""
    wanted = context.wanted
    evidence = await look_at_members(context.connection, wanted.roster, effort=effort)
    evidence = replace(evidence, managed=wanted.has_hosts, installed=context.installed)
    evidence = replace(evidence, shown_manager=wanted.manager if wanted.has_hosts else None)
    may_mount = reads_volumes or bool(affected.starting)
    inventory = Inventory(evidence, context.connection, context, may_mount)
    steps = [each.step for each in plan.steps] if plan else []
    if wanted.has_hosts:
        names = members_to_read(affected, evidence, context, reads_volumes=reads_volumes)
        places = inventory.places_of(names)
        moved = {each.member: each.before for each in steps if isinstance(each, MoveData)}
        places = [replace(each, data=moved.get(each.name, each.data)) for each in places]
        processes = [process_of(each, context) for each in silent(places, evidence)]
    else:
        installed = [each for each in context.installed if not each.is_hidden]
        pairs = [(each, place_after_edits(each, steps)) for each in installed]
        processes = [installed_process(x, place) for x, place in pairs if silent([place], evidence)]
    copies = await inventory.take(await asyncio.gather(*processes))
    in_volumes = {each.name for each in context.volume_copies}
    others = (each for each in copies if each.url or each.name not in in_volumes)
    return replace(evidence, copies=(*others, *context.volume_copies))


def members_to_read(
    affected: AffectedMembers,
    evidence: ClusterEvidence,
    context: ClusterContext,
    *,
    reads_volumes: bool,
) -> list[str]:
    """Name those at stake. Without a quorum to compare them with, all others are needed too."""
    wanted = context.wanted
    reads_all = wanted.abilities.has_shell or reads_volumes
    names = affected.starting | affected.set_aside if reads_all else affected.starting
    has_quorum = any(isinstance(each.read, Known) for each in evidence.members)
    if names and not has_quorum:
        names = names.union(wanted.names, wanted.former_names)
    return sorted(names)


def silent(places: Sequence[StartQuestion], evidence: ClusterEvidence) -> list[StartQuestion]:
    """Drop the members that respond. A successor does not speak for its predecessor's host."""
    answering = {each.name for each in evidence.members if isinstance(each.read, Known)}
    answering |= set(map(plain_name, answering))
    others = (x for x in places if not (evidence.managed and x.name in answering))
    return [each for each in others if not failed_member(unread(each), evidence).works]


async def process_of(place: StartQuestion, context: ClusterContext) -> StartEvidence:
    try:
        host = await driver_of(context.wanted, place.name, context.hosts).inspect()
    except HostFailed:
        return unread(place)
    return replace(unread(place), runs=host.runs)


async def installed_process(member: InstalledMember, place: StartQuestion) -> StartEvidence:
    seen = await examine(member.machine.run, place, with_data=False)
    return replace(unread(place), runs=seen.runs)


def place_after_edits(member: InstalledMember, steps: Sequence[object]) -> StartQuestion:
    """Return the data with which the member will start, under the name that it has in the plan."""
    place = question_about(member)
    records = (each for each in steps if isinstance(each, RecordCorrections))
    for correction in (each for step in records for each in step.corrections):
        if correction.target.is_for(member):
            options = {**place.options, "wal-dir": correction.wal}
            if correction.data != place.data:
                place = replace(place, data=correction.data, options=options)
            return replace(place, name=correction.name)
    return place
