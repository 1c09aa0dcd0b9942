"""Rules out a separate history before advice or a plan gives up the data of a member."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from etcdpilot.diagnosing.data import different_data, different_revisions
from etcdpilot.diagnosing.histories import answering_copies, giving_up, split_finding
from etcdpilot.diagnosing.start_faults import failed_members
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.model.advice import Command, Remedy
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.knowledge import Known
from etcdpilot.model.member_refs import plain_name
from etcdpilot.model.reports.histories import DataCopy, histories_of, with_only_copies_apart
from etcdpilot.model.reports.starts import DataReport, StartQuestion
from etcdpilot.observing.members.evidence import look_at_members
from etcdpilot.workflows.change.failed_starts import question_about, with_installed_starts

if TYPE_CHECKING:
    from etcdpilot.etcd.cluster_connection import ClusterConnection
    from etcdpilot.model.plans.plans import Plan
    from etcdpilot.model.reports.evidence import ClusterEvidence
    from etcdpilot.model.spec.cluster import ClusterSpec
    from etcdpilot.workflows.context.cluster_context import ClusterContext


def is_in_doubt(evidence: ClusterEvidence) -> bool:
    """Tell whether `doctor` has a reason to read keys."""
    differ = any(different_data(evidence)) or any(different_revisions(evidence))
    has_files = any(isinstance(each.data, Known) for each in evidence.starts)
    return differ or has_files or len(histories_of(answering_copies(evidence))) > 1


async def with_copies(
    evidence: ClusterEvidence, connection: ClusterConnection, context: ClusterContext | None = None
) -> ClusterEvidence:
    """Compare the members that answer, and the files that were read of the others."""
    from etcdpilot.observing.keys.separate_histories import compared, data_served_by

    ways = {str(each): each for each in connection.endpoints.values()}
    copies = [await located(each, evidence, context) for each in answering_copies(evidence)]
    client = connection.client()
    clients = {x.name: client.at(ways.get(x.url) or Endpoint.parse(x.url)) for x in copies}
    serving = {each.name: clients[each.name] for each in copies if each.leader}
    reports: list[DataReport] = await asyncio.gather(*map(data_served_by, clients.values()))
    places, cluster_ids = [x.place for x in copies], {x.cluster_id for x in copies}
    for member in failed_members(evidence) if serving else ():
        data = member.data
        is_related = evidence.managed or member.is_supported or data.cluster_id in cluster_ids
        has_writes = (data.revision > 1 or data.unapplied_keys) if data.revision else data.has_wal
        is_restored = data.cluster_id in connection.former_ids  # the user has given that up
        if is_related and has_writes and not is_restored and member.asked not in places:
            copy = DataCopy(member.name, data.cluster_id, data.member_id, data.stored)
            copies.append(await at_place(copy, member.asked, evidence, context))
            reports.append(data)
    pairs = zip(copies, reports, strict=True)
    results = await asyncio.gather(*(compared(copy, data, serving) for copy, data in pairs))
    stopped = [] if serving else await outvoted_copies(evidence, context)
    return replace(evidence, copies=(*results, *stopped))


async def outvoted_copies(
    evidence: ClusterEvidence, context: ClusterContext | None
) -> list[DataCopy]:
    """Describe the stopped members if a quorum of them lacks an entry that another has committed.

    Raft rules that out, so their data is old or has begun again. Started, they could outvote it.
    """
    stopped = (x for x in failed_members(evidence) if x.seen.runs is False and x.data.logged)
    sound = [each for each in stopped if not (each.data.damage or each.data.unchecked)]
    copies = []
    for member in sound:
        data = member.data
        ids = {(data.cluster_id, as_hex(each.id)) for each in data.stored if not each.is_learner}
        voters = (x for x in sound if (x.data.cluster_id, x.data.member_id) in ids)
        behind = {x.name for x in voters if max(x.data.logged, x.data.applied) < data.committed}
        copy = DataCopy(member.name, data.cluster_id, data.member_id, (), data.revision, data.keys)
        if len(behind) > len(ids) // 2:
            copy = replace(copy, missing_in=frozenset(behind))
        copies.append((copy, member.asked))
    is_split = any(copy.missing_in for copy, _ in copies)
    return [await at_place(*each, evidence, context) for each in copies if is_split]


async def located(
    copy: DataCopy, evidence: ClusterEvidence, context: ClusterContext | None
) -> DataCopy:
    """Add where the data of a running member is, if that is known."""
    from etcdpilot.observing.installed.routes import distinct_url

    name = machine_name(copy, context.wanted) if context else ""
    if context and context.wanted.abilities.has_shell and name:
        from etcdpilot.drivers.registry import driver_of

        driver = driver_of(context.wanted, name, context.hosts)
        return await at_place(copy, driver.start_question(), evidence, context)
    installed = () if evidence.pods else evidence.installed
    for each in installed:
        is_meant = each.name == copy.name or distinct_url(each, installed) == copy.name
        if is_meant and not each.is_data_guessed:
            return await at_place(copy, question_about(each), evidence, context)
    return copy


def machine_name(copy: DataCopy, wanted: ClusterSpec) -> str:
    """Return the name under which the machine of a running member is known, or "".

    A member that is replaced in place has the machine of its successor.
    """
    if copy.name in wanted.names or copy.name in wanted.former_names:
        return copy.name
    successors = (each.name for each in wanted.members if copy.url in each.advertise_client_urls)
    return next(successors, "")


async def at_place(
    copy: DataCopy, place: StartQuestion, evidence: ClusterEvidence, context: ClusterContext | None
) -> DataCopy:
    """Add the place of the data, and the command that stops its member."""
    if context is None or not evidence.managed:
        return replace(copy, place=place, stop=evidence.manager_of(place.name).stop)
    from etcdpilot.drivers.registry import driver_of

    driver = driver_of(context.wanted, place.name, context.hosts)
    return replace(copy, place=place, stop=await driver.way_to_stop())


async def with_histories_checked(plan: Plan, context: ClusterContext) -> Plan:
    """Refuse a plan that gives up data while there are several histories, and warn of data that
    could not be compared. For a restore, the user has chosen the data."""
    from etcdpilot.model.plans.plans import Refusal
    from etcdpilot.model.steps.member_steps import RemoveMember
    from etcdpilot.model.steps.restore_steps import ProveRestored
    from etcdpilot.model.steps.steps import MoveDataAside

    steps = [each.step for each in plan.steps]
    renamed = [each.member for each in steps if isinstance(each, MoveDataAside)]
    removed = {each.member for each in steps if isinstance(each, RemoveMember)}
    leaving = set(map(plain_name, (*renamed, *(removed & plan.start.voters))))
    is_restore = any(isinstance(each, ProveRestored) for each in steps)
    if plan.refusals or is_restore or not leaving or not plan.start.quorum.holds:
        return plan
    evidence = await evidence_for_plan(context, renamed)
    histories = histories_of(evidence.copies)
    affected = [each for each in evidence.copies if plain_name(each.name) in leaving]
    if len(histories) == 1:
        histories = with_only_copies_apart(histories[0], affected)
    if affected and len(histories) > 1:
        split = split_finding(histories, evidence)
        remedy = Remedy(
            "Choose the data to keep. This shows the steps for each choice:",
            Command("doctor"),
            "If you do not need the data that this command gives up, do this, and repeat it.",
            *(giving_up(each, evidence) for each in affected),
        )
        return replace(plan, refusals=(Refusal(split.what, split.why, remedy, split.rule),))
    settled = {plain_name(each.name) for each in affected if each.found_in or each.leader}
    with_data = set(map(plain_name, renamed)) if evidence.managed else leaving
    warnings = (
        f"Any data of {name} could not be compared with that of the other members. Keep it until you have "
        "checked that they have your keys."
        for name in sorted(with_data - settled)
    )
    return replace(plan, warnings=(*plan.warnings, *warnings))


async def evidence_for_plan(context: ClusterContext, renamed: list[str]) -> ClusterEvidence:
    from etcdpilot.drivers.registry import driver_of
    from etcdpilot.observing.starts.failed_starts import examine

    wanted = context.wanted
    evidence = await look_at_members(context.connection, wanted.roster, effort=Effort.NONE)
    evidence = replace(evidence, managed=wanted.has_hosts, installed=context.installed)
    if not wanted.has_hosts:
        evidence = await with_installed_starts(evidence, None)
    elif wanted.abilities.has_shell:
        answering = {plain_name(each.name) for each in evidence.members if each.answers}
        silent = [name for name in renamed if plain_name(name) not in answering]
        drivers = [driver_of(wanted, name, context.hosts) for name in silent]
        starts = await asyncio.gather(*(examine(x.run_script, x.start_question()) for x in drivers))
        evidence = replace(evidence, starts=tuple(starts), shown_manager=wanted.manager)
    return await with_copies(evidence, context.connection, context)
