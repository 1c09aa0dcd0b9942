"""The gate that every plan passes before it starts, fills or gives up a copy of the data.

It takes the inventory (`inventory.py`), and lets `planning/checks/copies.py` decide. A plan that
would lose a write without consent gets a refusal, which names the answers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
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
from etcdpilot.model.reports.copies import CopyKind, DataCopy, consent_covers
from etcdpilot.model.reports.histories import History
from etcdpilot.model.sentences import listed
from etcdpilot.model.steps.correction_steps import RecordCorrections
from etcdpilot.model.steps.member_steps import MoveLeader
from etcdpilot.model.steps.steps import MoveData
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.checks import copies as checks
from etcdpilot.planning.checks.copies import Stakes
from etcdpilot.planning.checks.general_checks import preceded_by
from etcdpilot.workflows.change.failed_starts import question_about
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
    """Return the plan with what keeps its data safe, or with a refusal.

    `effort`: for comparing the members before one of them is copied.
    """
    stakes = checks.stakes_of(plan, context.done)
    if not context.wanted.abilities.has_shell and context.wanted.has_hosts:
        stakes = replace(stakes, starting=await scaled_down(stakes.starting, context))
    if plan.refusals or not stakes.is_any:
        return plan
    evidence = await evidence_for_plan(
        context, stakes, effort if stakes.filled else Effort.NONE, plan
    )
    copies = evidence.copies

    histories = checks.open_choice(stakes, copies)
    given_up = checks.given_up_with(consent, histories, stakes) if histories else []
    serves = any(each.has_leader for each in evidence.returned)
    if given_up is not None and (
        stop := checks.until_old_cluster_stops(plan, copies, serves=serves)
    ):
        return stop
    if given_up is None or not consent_covers(consent, given_up):
        return replace(plan, refusals=(choice_refusal(histories, stakes, evidence),))

    if stakes.starting and context.wanted.has_hosts and not any(each.leader for each in copies):
        returned = (*evidence.returned, *await answering_on_left_hosts(context))
        if refusal := checks.second_cluster_refusal(stakes, returned):
            return replace(plan, refusals=(refusal,))
        if not consent.accepts_loss:
            plan = await with_backups_compared(plan, context, copies)
    if stakes.filled:
        plan = with_difference_settled(plan, stakes, evidence)
    with_data = stakes.set_aside if evidence.managed else stakes.set_aside | stakes.removed
    plan = replace(plan, warnings=(*plan.warnings, *checks.uncompared(with_data, copies)))
    if context.wanted.has_hosts and len(plan.start.names) < 2:
        return plan  # no leader could overwrite its only member
    return checks.with_copies_kept(plan, stakes, copies, consent)


def choice_refusal(
    histories: Sequence[History], stakes: Stakes, evidence: ClusterEvidence
) -> Refusal:
    split = split_finding(histories, evidence)
    leaving = [each for history in histories for each in history if stakes.gives_up(each)]
    remedy = Remedy(
        ways_to_choose(histories, evidence),
        "Or, if you do not need the data that this command gives up, do this, and repeat it."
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
        unread = (
            f"The members were not compared with {x}. {why}" for x, why in stored.unexamined.items()
        )
        return replace(plan, warnings=(*plan.warnings, *unread))
    is_recorded = newer.kind is CopyKind.RECORDING
    remedy = Remedy(
        "To get these writes back:",
        Command("restore --at latest") if is_recorded else Command("restore {}", newer.name),
        "To start the members without them:",
        Command("repair --accept-data-loss"),
    )
    ends = ", ".join(f"{each.name} {each.revision}" for each in copies if each.revision)
    what = f"The data of the members is older than {newer.name}, at revision {newer.revision}."
    why = f"Their disks may have been reset to a snapshot. Their revisions: {ends}."
    refusal = Refusal(what, why, remedy, "REF-043", facts={"topic": Topic.DATA_LOSS.value})
    return replace(plan, refusals=(refusal,))


def with_difference_settled(plan: Plan, stakes: Stakes, evidence: ClusterEvidence) -> Plan:
    """Let a member be filled only from data on which a majority of the staying members agrees.

    The leader sends its database, so one that the others contradict hands over first.
    """
    gone = set(map(plain_name, stakes.removed_first))
    for difference, finding in zip(differences_in(evidence), different_data(evidence), strict=True):
        if sum(not gone.issuperset(map(plain_name, side)) for side in difference.sides) < 2:
            continue
        wrong = [each for each in evidence.copies if each.name in difference.outliers]
        right = [each for each in evidence.copies if each.leader and each not in wrong]
        if not (wrong and right) or any(map(stakes.gives_up, right)):
            why = f"{listed(tuple(sorted(stakes.filled)))} would copy one of them, which may be the wrong one."
            facts = {"topic": Topic.HISTORY.value}
            refusal = Refusal(finding.what, why, finding.remedy, finding.rule, facts=facts)
            return replace(plan, refusals=(refusal,))
        for leader in (each for each in wrong if as_hex(each.leader) == each.member_id):
            plan = preceded_by(plan, [MoveLeader(leader.name, right[0].name)])
    return replace(plan, warnings=(*plan.warnings, *skipped_comparison(stakes, evidence)))


def skipped_comparison(stakes: Stakes, evidence: ClusterEvidence) -> list[Remedy]:
    serving = [each for each in evidence.members if isinstance(each.read, Known)]
    hashes = [each.hash for each in serving if isinstance(each.hash, Unknown)]
    if len(serving) < 2 or not hashes:
        return []
    names = listed(tuple(sorted(stakes.filled)))
    what = f"The members were not compared before {names} copies one of them: {hashes[0].why}."
    return [Remedy(what, "To compare them first:", Command("doctor --compare-data"))]


async def scaled_down(names: frozenset[str], context: ClusterContext) -> frozenset[str]:
    """Name the members in pods that only this command starts. Kubernetes starts the others.

    Reading their volumes takes pods of ours, which a preview does not create.
    """
    if context.lock is None:
        return frozenset()
    seen = [(x, await driver_of(context.wanted, x, context.hosts).inspect()) for x in names]
    return frozenset(name for name, host in seen if host.service.has_ended and host.data.has_member)


async def evidence_for_plan(
    context: ClusterContext, stakes: Stakes, effort: Effort = Effort.NONE, plan: Plan | None = None
) -> ClusterEvidence:
    """Ask the members, and read the files of the silent ones that matter for these `stakes`."""
    wanted = context.wanted
    evidence = await look_at_members(context.connection, wanted.roster, effort=effort)
    evidence = replace(evidence, managed=wanted.has_hosts, installed=context.installed)
    evidence = replace(evidence, shown_manager=wanted.manager if wanted.has_hosts else None)
    inventory = Inventory(evidence, context.connection, context, bool(stakes.starting))
    steps = [each.step for each in plan.steps] if plan else []
    if wanted.has_hosts:
        has_quorum = any(isinstance(each.read, Known) for each in evidence.members)
        needs_all = stakes.starting or (stakes.set_aside and wanted.abilities.has_shell)
        others = () if has_quorum or not needs_all else (*wanted.names, *wanted.former_names)
        readable = stakes.set_aside if wanted.abilities.has_shell else frozenset()
        places = inventory.places_of(sorted({*stakes.starting, *readable, *others}))
        moved = {each.member: each.before for each in steps if isinstance(each, MoveData)}
        places = [replace(each, data=moved.get(each.name, each.data)) for each in places]
        looks = [process_of(each, context) for each in silent(places, evidence)]
    else:
        installed = [each for each in context.installed if not each.is_hidden]
        pairs = [(each, place_after_edits(each, steps)) for each in installed]
        looks = [installed_process(*each) for each in pairs if silent([each[1]], evidence)]
    copies = await inventory.take(await asyncio.gather(*looks))
    read = {each.name for each in context.volume_copies}
    rest = (each for each in copies if each.url or each.name not in read)
    return replace(evidence, copies=(*rest, *context.volume_copies))


def silent(places: Sequence[StartQuestion], evidence: ClusterEvidence) -> list[StartQuestion]:
    """A successor's answer says nothing about the host that its predecessor has left."""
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
