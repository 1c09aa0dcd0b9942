"""Checks every plan before it stops, starts, fills or gives up a copy of the data: the gate.

It reads the copies (`member_copies.py`), and lets `planning/checks/gate_verdict.py` decide. A plan
that would lose a write without consent gets a refusal, which names the answers.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from copy import replace
from functools import partial

from etcdpilot.diagnosing.cluster_state import serving_apart
from etcdpilot.diagnosing.database.data_rules import different_data
from etcdpilot.diagnosing.database.history_rules import (
    split_finding,
    steps_to_give_up,
    ways_to_choose,
)
from etcdpilot.diagnosing.faults.start_faults import failed_member, member_for
from etcdpilot.drivers.driver_registry import driver_of
from etcdpilot.libs.memory import ABOVE_LEAVES, return_large_blocks
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.code_names import WOULD_LOSE_WRITES
from etcdpilot.model.consent import Consent
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.next_step import Topic
from etcdpilot.model.plans.plans import Plan, Refusal
from etcdpilot.model.reports.clearance import Clearance, PlannedLoss, open_topic
from etcdpilot.model.reports.copies import NO_COPIES, Copies, DataCopy
from etcdpilot.model.reports.evidence import ClusterEvidence
from etcdpilot.model.reports.given_up_histories import given_up_beside
from etcdpilot.model.reports.histories import History
from etcdpilot.model.reports.starts import MemberLocation, StartEvidence
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.steps.correction_steps import RecordCorrections
from etcdpilot.model.steps.restore_steps import KeepDeletedFiles
from etcdpilot.model.steps.steps import MoveData
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.checks import copy_checks as checks
from etcdpilot.planning.checks import stops
from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.gate_verdict import Readings, gate
from etcdpilot.planning.checks.general_checks import preceded_by, with_late_comparison
from etcdpilot.planning.checks.reconnections import (
    reconnection_refusal,
    restarts_only,
    unread_refusal,
)
from etcdpilot.workflows.change.change_interface import CheckedPlan
from etcdpilot.workflows.change.comparison_timing import (
    gives_up_no_write,
    large_voters,
    may_compare_late,
    promotes_earlier_learner,
)
from etcdpilot.workflows.change.matching_keys import look_and_compare
from etcdpilot.workflows.change.member_copies import MemberReader, unread
from etcdpilot.workflows.change.member_locations import holder_of_deleted_data, locate_member
from etcdpilot.workflows.change.returned_members import answering_on_left_hosts
from etcdpilot.workflows.change.voter_agreement import (
    serving_and_set_aside,
    with_last_copies_kept,
    with_voters_agreeing,
)
from etcdpilot.workflows.context.cluster_context import ClusterContext

STORE_SECONDS = 5.0  # a store that does not answer must not prolong an outage


async def through_gate(
    plan: Plan, context: ClusterContext, consent: Consent, read: Copies = NO_COPIES
) -> CheckedPlan:
    """Check that a plan loses no write. Return it with protective steps, or with a refusal.

    The invariant: a write that one copy is known to have, and another lacks, is given up only with
    `consent`. Data that cannot be compared is copied before a leader may overwrite it. The history
    is settled first, because the other checks assume that there is one.

    All keys of the voters are compared if a member joins, or if one that serves leaves
    (`voter_agreement.py`). For large databases, that may be left to the promotion
    (`comparison_timing.py`). `read` has the copies on volumes that only the caller could read.
    """
    affected = await affected_members(plan, context)
    if affected.closing:
        plan = await with_stops_judged(plan, context)
    if (affected.abandoned or affected.dropped) and not plan.refusals:
        plan = await with_clearance_checked(plan, affected, context)
    has_members = bool(plan.start.names or context.installed)  # a new cluster has no data yet
    if affected.connected and has_members and not plan.refusals:
        copies = await copies_of_connected(plan, affected, context)
        plan = await with_reconnection_judged(plan, affected, context, consent, copies)
    if plan.refusals:
        return CheckedPlan(plan)
    is_owed, may_wait = promotes_earlier_learner(plan), may_compare_late(plan, affected)
    late = await large_voters(plan, context) if is_owed or may_wait else ()
    if late:
        return_large_blocks(ABOVE_LEAVES)
    if late and is_owed:
        plan = with_late_comparison(plan, late)
    if not affected.is_any:
        return CheckedPlan(plan)

    evidence = None
    if late and may_wait:
        evidence = await evidence_if_nothing_is_given_up(plan, affected, context, read)
    compares = evidence is None and bool(affected.filled or serving_and_set_aside(plan, affected))
    if evidence is None:
        effort = Effort.COMPLETE if compares else Effort.NONE
        # Only the volume of a history that is given up shows whether it needs a way back.
        mounts = bool(consent.keeps) and context.lock is not None
        evidence = await evidence_for_plan(
            context, affected, effort, plan, read, reads_volumes=mounts
        )
    else:
        plan = with_late_comparison(plan, late)

    checked = await with_copies_checked(plan, affected, evidence, context, consent)
    if checked.plan.refusals or not compares:
        return checked
    plan = with_last_copies_kept(checked.plan, affected, evidence, consent)
    if plan.refusals or not affected.filled:
        return replace(checked, plan=plan)
    plan, compared = await with_voters_agreeing(plan, affected, evidence, context, consent)
    return CheckedPlan(plan, checked.given_up, compared)


async def with_copies_checked(
    plan: Plan,
    affected: AffectedMembers,
    evidence: ClusterEvidence,
    context: ClusterContext,
    consent: Consent,
) -> CheckedPlan:
    """Judge a plan that starts, fills or gives up members by the copies of the data."""
    copies = evidence.copies

    # Between histories, only the user chooses.
    held_back = until_history_is_chosen(plan, affected, evidence, consent)
    if held_back:
        return CheckedPlan(held_back)
    apart = serving_apart(evidence)
    refusal = checks.unseen_quorum_refusal(plan, affected, copies)
    if refusal := refusal or checks.unread_quorum_refusal(apart, affected, copies):
        return CheckedPlan(plan.refused(refusal))
    if restarts_only(affected, copies):
        restarted = replace(affected, connected=affected.starting)
        plan = await with_reconnection_judged(plan, restarted, context, consent, copies)
        if plan.refusals:
            return CheckedPlan(plan)
    leaving_copies = [each for each in copies if affected.gives_up(each)]
    given_up = tuple(given_up_beside(copies, leaving_copies, consent.keeps))
    plan = await with_deleted_files_copied(plan, given_up, context)

    readings = await read_beyond_members(affected, evidence, context, consent)
    if_unread = partial(unread_data_refusal, evidence=evidence, context=context)
    return CheckedPlan(gate(plan, affected, readings, consent, if_unread), given_up)


async def read_beyond_members(
    affected: AffectedMembers, evidence: ClusterEvidence, context: ClusterContext, consent: Consent
) -> Readings:
    """Complete the evidence. Before a stopped cluster starts, ask its old hosts and its stores."""
    readings = Readings(evidence, tuple(different_data(evidence)) if affected.filled else ())
    has_quorum = any(each.leader for each in evidence.copies)
    if has_quorum or not (affected.starting and context.wanted.has_hosts):
        return readings
    returned = (*evidence.returned, *await answering_on_left_hosts(context))
    readings = replace(readings, returned=returned)
    if consent.accepts_loss or checks.second_cluster_refusal(affected, returned):
        return readings
    from etcdpilot.workflows.context.stored_copies import stored_copies

    hosts = {each.name for each in evidence.copies if each.revision} & context.wanted.names
    stored = await stored_copies(context, hosts, STORE_SECONDS)
    ranked = tuple(stored.ranked(context.identity.cluster_id))
    return replace(readings, stored=ranked, unexamined=stored.unexamined)


async def evidence_if_nothing_is_given_up(
    plan: Plan, affected: AffectedMembers, context: ClusterContext, read: Copies
) -> ClusterEvidence | None:
    """Return the evidence without a comparison of keys, if the plan gives up no write."""
    hosts_of_replaced = map(plain_name, affected.removed)  # if they are replaced in place
    names = affected.set_aside.union(affected.removed, hosts_of_replaced)
    leaving = replace(affected, set_aside=names)
    evidence = await evidence_for_plan(context, leaving, Effort.NONE, plan, read)
    return evidence if gives_up_no_write(plan, affected, evidence.copies) else None


async def with_deleted_files_copied(
    plan: Plan, given_up: Sequence[GivenUpCopy], context: ClusterContext
) -> Plan:
    """Copy first the data that the plan gives up, if only its running process still has it open."""
    wanted = context.wanted
    if not (wanted.has_hosts and wanted.abilities.has_shell):
        return plan
    names = {plain_name(each.member) for each in given_up} & wanted.names
    steps = (planned.step for planned in plan.steps)
    names -= {plain_name(step.member) for step in steps if isinstance(step, KeepDeletedFiles)}
    rescues = []
    for name in sorted(names):
        with suppress(HostFailed):
            host = await driver_of(wanted, name, context.hosts).inspect()
            if pid := host.holder_of_deleted_data:
                rescues.append(KeepDeletedFiles(name, pid, wanted.member(name).paths.data))
    return preceded_by(plan, rescues)


async def with_reconnection_judged(
    plan: Plan, affected: AffectedMembers, context: ClusterContext, consent: Consent, first: Copies
) -> Plan:
    """Refuse a change after which running members would elect a leader that lacks writes.

    The `first` reading of the copies is repeated if it has failed, and to confirm a refusal.
    """

    def refusal_for(copies: Copies) -> Refusal | None:
        """Judge one reading. If it has failed, it proves nothing, so the plan needs consent."""
        unread = None if consent.accepts_loss else unread_refusal(affected, copies)
        return unread or reconnection_refusal(affected, len(plan.start.voters), copies, first)

    if unread_refusal(affected, first):
        first = await copies_of_connected(plan, affected, context)
    refusal = refusal_for(first)
    if refusal and refusal.code != WOULD_LOSE_WRITES:
        refusal = refusal_for(await copies_of_connected(plan, affected, context))
    return plan.refused(refusal) if refusal else plan


async def copies_of_connected(
    plan: Plan, affected: AffectedMembers, context: ClusterContext
) -> Copies:
    """Read the copies of the members that the plan may connect, and of those that they meet."""
    to_read = AffectedMembers(set_aside=affected.connected)
    return (await evidence_for_plan(context, to_read, plan=plan)).copies


async def with_stops_judged(plan: Plan, context: ClusterContext) -> Plan:
    """Refuse the stop of an external member whose data would not survive it, or copy that first.

    For the members of a cluster file, `plan_of` has checked this already.
    """
    steps = [planned.step for planned in plan.steps]
    closing = checks.affected_members(plan, ()).closing
    probes = []
    for member in context.installed:
        if member.is_hidden:
            continue
        name = place_after_edits(member, steps).name
        if name in closing:
            probes.append(perishable_data(name, member))
    perishable = [data for data in await asyncio.gather(*probes) if data is not None]
    refusals = (*plan.refusals, *stops.stop_refusals(steps, plan.start, perishable))
    rescues, unkept = [], []
    for data in perishable:
        if data.rescue and not refusals and stops.needs_copy(data, steps, plan.start):
            rescues.append(data.rescue)
        else:
            unkept.append(data)
    warnings = (*plan.warnings, *stops.stop_warnings(steps, unkept))
    return replace(preceded_by(plan, rescues), refusals=refusals, warnings=warnings)


async def perishable_data(name: str, member: InstalledMember) -> stops.PerishableData | None:
    """Probe whether a member's data would vanish with a stop. Return None if it would last."""
    if member.manager.has_shell and (pid := await holder_of_deleted_data(member)):
        rescue = KeepDeletedFiles(member.name, pid, member.data)
        return replace(stops.in_deleted_files(name), rescue=rescue)
    if member.engine and member.engine.is_up and member.engine.stop_deletes_data:
        return stops.in_container(name)
    return None


async def with_clearance_checked(
    plan: Plan, affected: AffectedMembers, context: ClusterContext
) -> Plan:
    """Refuse a plan that gives up data as a whole, unless the user's consent covers the loss.

    Such plans are restores, rebuilds, `destroy` and compactions. Only the data of members that the
    consent does not cover is read. Data that the consent names as unread adds a warning.
    """
    clearance = plan.clearance if isinstance(plan.clearance, Clearance) else None
    copies = NO_COPIES
    uncovered = checks.uncovered(affected, clearance)
    if uncovered:
        evidence = await evidence_for_plan(context, AffectedMembers(set_aside=uncovered))
        copies = evidence.copies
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
    if context.lock is None:  # a preview
        return replace(affected, starting=frozenset())
    scaled_down = set()
    for name in affected.starting:
        host = await driver_of(context.wanted, name, context.hosts).inspect()
        if host.service.has_ended and host.data.has_member:
            scaled_down.add(name)
    return replace(affected, starting=frozenset(scaled_down))


def until_history_is_chosen(
    plan: Plan, affected: AffectedMembers, evidence: ClusterEvidence, consent: Consent
) -> Plan | None:
    """Hold back a plan that would choose between diverged histories without the user's consent.

    Returns the plan with a refusal, or cut off after the old cluster has stopped. None lets it
    pass.
    """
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
    """Build the refusal that shows the diverged histories, and the commands to choose one."""
    split = split_finding(histories, evidence)
    leaving: list[DataCopy] = []
    for history in histories:  # one that serves and stays may need each of its voters
        leaves_entirely = all(map(affected.gives_up, history))
        is_serving = any(copy.leader for copy in history)
        if leaves_entirely or not is_serving:
            leaving += filter(affected.gives_up, history)
    remedy = Remedy(ways_to_choose(histories, evidence))
    if leaving:
        remedy = Remedy(
            remedy,
            "Or, if you do not need the data that this command gives up, run this first, then repeat the command.",
            *(steps_to_give_up(copy, evidence) for copy in leaving),
        )
    return Refusal(split.what, split.why, remedy, split.rule, facts={"topic": Topic.HISTORY.value})


def unread_data_refusal(
    copies: Sequence[DataCopy], evidence: ClusterEvidence, context: ClusterContext
) -> Refusal:
    """Build the refusal to set data aside whose files could not be read, with the ways on."""
    names = listed(tuple(copy.name for copy in copies))
    what = f"The data of {names} could not be read, so it may have writes that the others lack."
    why = "\n".join(f"{copy.name}: {copy.storage.problem}." for copy in copies)
    remedy = Remedy("Run the same command again when it can be read.")
    if context.repair_id:
        remedy = Remedy(remedy, "To set it aside unread:", Command("repair --accept-data-loss"))
    else:
        steps = (steps_to_give_up(copy, evidence) for copy in copies)
        remedy = Remedy(remedy, "Or, if you do not need that data, do this first.", *steps)
    return Refusal(what, why, remedy, WOULD_LOSE_WRITES, facts={"topic": Topic.DATA_LOSS.value})


async def evidence_for_plan(
    context: ClusterContext,
    affected: AffectedMembers,
    effort: Effort = Effort.NONE,
    plan: Plan | None = None,
    read: Copies = NO_COPIES,
    *,
    reads_volumes: bool = False,
) -> ClusterEvidence:
    """Collect the members' answers and the inventory of data copies, by which a plan is judged.

    Files are read only of members that do not respond.
    """
    wanted = context.wanted
    evidence = await look_and_compare(context, effort)
    evidence = replace(evidence, managed=wanted.has_hosts, installed=context.installed)
    evidence = replace(evidence, shown_manager=wanted.manager if wanted.has_hosts else None)
    may_mount = reads_volumes or bool(affected.starting)
    reader = MemberReader(evidence, context.connection, context, may_mount)
    steps = [planned.step for planned in plan.steps] if plan else []

    probes = []
    if wanted.has_hosts:
        names = members_to_read(affected, evidence, context, reads_volumes=reads_volumes)
        places = before_moves(reader.places_of(names), steps)
        for place in silent(places, evidence):
            probes.append(managed_process(place, context))
    else:
        for member in context.installed:
            if member.is_hidden:
                continue
            place = place_after_edits(member, steps)
            if silent([place], evidence):
                probes.append(installed_process(member, place))
    silent_members = await asyncio.gather(*probes)
    copies = await reader.take(silent_members)
    in_volumes = {each.name for each in read}
    others = (each for each in copies if each.url or each.name not in in_volumes)
    return replace(evidence, copies=copies.only(others) + read)


def before_moves(places: Sequence[MemberLocation], steps: Sequence[object]) -> list[MemberLocation]:
    """Point each place to where the data is now, if one of the steps is going to move it."""
    moved_from = {step.member: step.before for step in steps if isinstance(step, MoveData)}
    return [replace(place, data=moved_from.get(place.name, place.data)) for place in places]


def members_to_read(
    affected: AffectedMembers,
    evidence: ClusterEvidence,
    context: ClusterContext,
    *,
    reads_volumes: bool,
) -> list[str]:
    """Name the members whose data files must be read: those that the plan starts or sets aside.

    Pods that are set aside count only with `reads_volumes`. If any is named and no member answers
    reads, all present and former members are needed, to compare it with.
    """
    wanted = context.wanted
    names = affected.starting
    if wanted.abilities.has_shell or reads_volumes:
        names |= affected.set_aside
    has_quorum = any(isinstance(each.read, Known) for each in evidence.members)
    if names and not has_quorum:
        names = names.union(wanted.names, wanted.former_names)
    return sorted(names)


def silent(places: Sequence[MemberLocation], evidence: ClusterEvidence) -> list[MemberLocation]:
    """Return the data locations of those members that do not respond, or alone refuse the login.

    A successor does not speak for its predecessor's host.
    """
    answering = {each.name for each in evidence.members if isinstance(each.read, Known)}
    answering |= set(map(plain_name, answering))
    silent_places = []
    refusing = serving_apart(evidence)
    refusing_names = {plain_name(each.name) for each in refusing}
    for place in places:
        if refusing and (place.name in refusing_names or member_for(place, evidence) in refusing):
            silent_places.append(place)
            continue
        if evidence.managed and place.name in answering:
            continue
        if not failed_member(unread(place), evidence).works:
            silent_places.append(place)
    return silent_places


async def managed_process(place: MemberLocation, context: ClusterContext) -> StartEvidence:
    """Ask the host of a cluster file's member whether its etcd runs. No data is read."""
    try:
        host = await driver_of(context.wanted, place.name, context.hosts).inspect()
    except HostFailed:
        return unread(place)
    return replace(unread(place), runs=host.runs, is_detached=host.runs_on_deleted_data)


async def installed_process(member: InstalledMember, place: MemberLocation) -> StartEvidence:
    """Ask the host of an external member whether its etcd runs. No data is read."""
    examination = await examine(member.machine.run, place, with_data=False)
    return replace(unread(place), runs=examination.runs, is_detached=examination.is_detached)


def place_after_edits(member: InstalledMember, steps: Sequence[object]) -> MemberLocation:
    """Return the name and data directory of an external member once the plan has corrected it."""
    place = locate_member(member)
    for step in steps:
        if not isinstance(step, RecordCorrections):
            continue
        for correction in step.corrections:
            if not correction.target.is_for(member):
                continue
            if correction.data != place.data:
                options = {**place.options, "wal-dir": correction.wal}
                place = replace(place, data=correction.data, options=options)
            return replace(place, name=correction.name)
    return place
