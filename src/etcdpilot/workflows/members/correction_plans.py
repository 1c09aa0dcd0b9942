"""Collects what the planner must know of members whose own files are to be edited."""

from collections.abc import Iterator, Sequence
from copy import replace

from etcdpilot.diagnosing.cluster_state import standing
from etcdpilot.diagnosing.wording.option_edits import target_of
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.libs.identifiers import as_hex
from etcdpilot.lint.checked_releases import EVERY_LINE
from etcdpilot.lint.installed_files import MemberFiles
from etcdpilot.lint.start_rules import service_findings
from etcdpilot.model.corrections import CorrectionFacts, MemberCorrection, merged_edits
from etcdpilot.model.edits import AccessEdit, MemberEdit, Rejoin
from etcdpilot.model.etcd.comparison import Effort
from etcdpilot.model.etcd.peer_urls import may_lead_to, urls_in
from etcdpilot.model.etcd.versions import PATTERN, Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.plans.plans import Plan, PlanningInput
from etcdpilot.model.sentences import clean
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.model.state.member_state import Standing
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.steps.correction_steps import CorrectMembers, RecordCorrections, RenewInPlace
from etcdpilot.observing.installed.edited_members import after_edits
from etcdpilot.observing.installed.routes import distinct_url
from etcdpilot.observing.installed.start_needs import obstacles_on_host
from etcdpilot.observing.members.member_evidence import look_at_members
from etcdpilot.observing.starts.failed_starts import examine
from etcdpilot.planning.commands.external_member_plans import with_newcomer
from etcdpilot.planning.commands.member_corrections import correction_plan, start_refusal
from etcdpilot.workflows.change.member_locations import locate_member
from etcdpilot.workflows.change.planning_input import look
from etcdpilot.workflows.context.cluster_context import ClusterContext


async def plan_corrections(context: ClusterContext, edits: Sequence[MemberEdit]) -> Plan:
    inputs = await look(context)
    evidence = await look_at_members(context.connection, context.wanted.roster, effort=Effort.NONE)
    standings = {each.name: standing(each, evidence) for each in evidence.members}
    members = await gather_all(
        *(describe(each, edits, inputs, standings, context) for each in context.installed)
    )
    listed = (each.options.get("initial-cluster", "").count("=") for each in members)
    size = len(inputs.observed.membership.voters) or max(len(members), *listed)
    running = Quorum(size, sum(each.may_vote for each in members), unseen=size - len(members))

    finished: set[str] = set()
    for step in context.done:
        if isinstance(step, CorrectMembers):
            finished.update(step.members)
        elif isinstance(step, RenewInPlace):
            finished.update(set(step.members) - set(step.to_restart))
    waiting = [x for x in members if x.correction.edits and x.correction.name not in finished]
    wanted = context.wanted
    for member in waiting:
        installed = next(filter(member.correction.target.is_for, context.installed))
        if not start_refusal(member):  # otherwise no person should start it either
            await ForeignMember(installed).require_start_alone(member.correction.edits)
        if member.correction.rejoins:
            wanted = with_newcomer(wanted, member.correction.name, member.peer_urls)
    if wanted != inputs.wanted:
        inputs = await look(context.aimed_at(wanted))
    return correction_plan(inputs, waiting, running)


async def describe(
    member: InstalledMember,
    edits: Sequence[MemberEdit],
    inputs: PlanningInput,
    standings: dict[str, Standing],
    context: ClusterContext,
) -> CorrectionFacts:
    """Describe a member with its edits. A correction that has begun counts instead of them.

    Only a rejoin is added to it: alone, that correction would start the member with data that has
    been given up since.
    """
    begun = begun_correction(member, context)
    own_edits = merged_edits(x for x in edits if x.target.is_for(member))
    rejoins = tuple(each for each in own_edits if isinstance(each, Rejoin))
    stamp = begun.stamp if begun else f"aside-{inputs.now:%Y%m%dT%H%M%S}Z"
    if begun and rejoins and not begun.rejoins:
        own_edits, begun = (*begun.edits, *rejoins), None
    elif begun:
        own_edits = begun.edits
    edited = after_edits(member, own_edits)
    place = locate_member(edited)
    name = listed_name(member, edited, inputs, context, begun.peer_urls if begun else ())
    entry = inputs.entries.get(name)
    is_working = inputs.observed.membership.is_voting(name)
    correction = MemberCorrection(
        target_of(member),
        own_edits,
        stamp,
        place.data,
        place.wal,
        name=name,
        url=distinct_url(edited, context.installed),
        member_id=as_hex(entry.id) if entry else "",
        was_working=is_working,
        had_data="member" in member.machine.names(place.data),
    )
    if (
        entry
        and correction.rejoins
        and fit_of(edited, entry.peer_urls) > fit_of(edited, place.peer_urls)
    ):
        correction = replace(correction, peer_urls=entry.peer_urls)
    if begun:
        correction = replace(begun, target=target_of(member), name=name)
    if correction.rejoins and not (entry and entry.name):
        correction = replace(correction, name=edited.name)  # the list has only its ID

    start = await examine(member.machine.run, locate_member(member), with_data=False)
    takes_no_part = standings.get(name) in (Standing.NO_LEADER, Standing.DOWN) or start.resume
    has_process = (await ForeignMember(member).process()).isdigit()
    may_vote = is_working or (has_process and not takes_no_part)
    # With an expired CA it refuses us, but still serves over the connections that are open.
    may_serve = is_working or (may_vote and bool(correction.renewed_authorities))
    return CorrectionFacts(
        correction,
        dict(edited.options),
        correction.peer_urls or place.peer_urls,
        has_data=has_wal(edited) or (edited.is_data_guessed and not correction.files),
        has_served=start.log_report.has_served
        or has_wal(member)
        or bool(entry and entry.client_urls),
        free_bytes=start.free_bytes,
        may_vote=may_vote,
        unmounted="" if is_working else start.unmounted,
        switches_data=place.data != locate_member(member).data,
        is_static_pod=member.is_static_pod,
        renews_peer_ca=edited.path("peer-trusted-ca-file") in correction.renewed_authorities,
        obstacles=await start_obstacles(edited, correction, inputs) if may_serve else (),
    )


async def start_obstacles(
    edited: InstalledMember, correction: MemberCorrection, inputs: PlanningInput
) -> tuple[str, ...]:
    """Say why etcd would exit with the corrected files. A rollback would not start it either."""
    corrected = {*correction.replaced, *(each.path for each in correction.files)}
    corrected.update(each.path for each in correction.edits if isinstance(each, AccessEdit))
    obstacles = await obstacles_on_host(edited, corrected)
    if (engine := edited.engine) and engine.unit_file not in corrected:
        if engine.dropped_mount:
            obstacles.append(f"{engine.unit_file} no longer mounts {engine.dropped_mount}.")
        if engine.has_pending_image:
            obstacles.append(
                f"No start has tried the image {engine.unit_image} of {engine.unit_file}."
            )
    return (*map(clean, obstacles), *fatal_lines(edited, correction.name, inputs))


def fatal_lines(edited: InstalledMember, name: str, inputs: PlanningInput) -> Iterator[str]:
    """Yield the lines with which its release would exit. If that is unknown, every release must."""
    status = dict(inputs.observed.etcd.statuses).get(name)
    releases = EVERY_LINE
    if isinstance(status, Known) and PATTERN.fullmatch(status.value.version):
        releases = (Version.parse(status.value.version),)
    texts = MemberFiles(edited.files).texts
    fatal = [[x for x in service_findings(texts, (each,)) if x.is_fatal] for each in releases]
    for finding in fatal[-1]:
        if all(finding.place in (x.place for x in of_release) for of_release in fatal):
            yield clean(f"{finding.place.document.name}: {finding.option} {finding.what}.")


def fit_of(member: InstalledMember, peer_urls: tuple[str, ...]) -> tuple[bool, bool]:
    """Tell whether the member listens at these URLs, and whether its host has their address."""
    urls, listeners = urls_in(*peer_urls), urls_in(*member.urls("listen-peer-urls"))
    listens = any(
        may_lead_to(url, each) and not url.is_loopback for url in urls for each in listeners
    )
    return listens, any(url.host in member.seen.addresses for url in urls)


def begun_correction(member: InstalledMember, context: ClusterContext) -> MemberCorrection | None:
    """The files of a host are read once, so they do not show what this run has recorded."""
    for step in context.done:
        for correction in step.corrections if isinstance(step, RecordCorrections) else ():
            if correction.target.is_for(member):
                return correction
    return ForeignMember(member).unfinished()


def has_wal(member: InstalledMember) -> bool:
    names = member.machine.names(locate_member(member).wal)
    return any(name.endswith(".wal") for name in names)


def label_of(member: InstalledMember, installed: Sequence[InstalledMember]) -> str:
    """Return its name, or its place if another member has that name too."""
    is_unique = sum(each.name == member.name for each in installed) == 1
    return member.name if is_unique else f"{member.where}{target_of(member).on_host}"


def listed_name(
    member: InstalledMember,
    edited: InstalledMember,
    inputs: PlanningInput,
    context: ClusterContext,
    recorded_urls: tuple[str, ...],
) -> str:
    """Find its name in the member list. Its files may have the name and URLs of a neighbour."""
    peer_urls = set(recorded_urls or locate_member(edited).peer_urls)
    endpoint = Endpoint.parse(distinct_url(edited, context.installed))
    matches = [name for name, x in inputs.entries.items() if peer_urls & set(x.peer_urls)]
    matches += [name for name, x in inputs.entries.items() if x.name == edited.name]
    matches += [x for x in inputs.entries if context.connection.endpoints.get(x) == endpoint]
    return max(matches, key=matches.count, default=label_of(member, context.installed))
