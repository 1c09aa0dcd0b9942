"""Turns a diagnosis into the picture that the table reads, for all platforms.

The table is proved for a true picture, so each doubt is resolved towards keeping data: SOUND needs
a comparison, UNUSABLE needs damage or absence, and only a person's word makes data GIVEN_UP.
A failed probe allows a start, and nothing that its answer could have ruled out.
"""

from collections.abc import Iterator
from copy import replace
from itertools import chain

from msgspec import Struct

from etcdpilot.model.code_names import TLS_PREFIX
from etcdpilot.model.etcd.answers import AlarmType
from etcdpilot.model.member_refs import retired
from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.certificate_rows import is_blocking
from etcdpilot.model.reports.copies import NO_COPIES, CopyKind
from etcdpilot.model.reports.diagnosis import Diagnosis
from etcdpilot.model.reports.evidence import active_alarms
from etcdpilot.model.reports.histories import at_stake, sides_of
from etcdpilot.model.reports.member_view import HostAccess, name_at
from etcdpilot.model.reports.raft_logs import Relation
from etcdpilot.planning.commands.recover_quorum import members_with_former_data
from etcdpilot.planning.converge.returned_member_stops import returned_names
from etcdpilot.planning.repair.faults import faults_in
from etcdpilot.planning.repair.member_verdicts import MemberJudge, PlatformFacts, Tried


class Wishes(Struct, frozen=True):
    """Holds what a person has said, by an option or in an earlier run."""

    named: tuple[str, ...] = ()  # by --member
    lost: tuple[str, ...] = ()  # their hosts are gone for good
    gives_up_all: bool = False  # of the present data, as for the return to a kept copy


NO_WISHES = Wishes()
NO_FACTS = PlatformFacts()


def classify(
    diagnosis: Diagnosis,
    attempts: Tried,
    wishes: Wishes = NO_WISHES,
    platform: PlatformFacts = NO_FACTS,
) -> Picture:
    """Sum up a diagnosis for the rule table, with what this run has tried and the user asks for."""
    if platform.beside_old_members is None:
        picture = present_cluster(diagnosis, attempts, platform)
    else:
        picture = rebuilt_cluster(diagnosis, platform)
    return with_wishes(picture.with_lost(wishes.lost), diagnosis, wishes, platform)


def present_cluster(diagnosis: Diagnosis, attempts: Tried, platform: PlatformFacts) -> Picture:
    """Judge each member, and add the faults of the whole cluster."""
    judge = MemberJudge(diagnosis, attempts, platform)
    evidence, faults, has_quorum = diagnosis.evidence, faults_in(diagnosis), judge.quorum.holds
    views = [member for member in diagnosis.members if member.name not in platform.strangers]
    members = [judge.verdict(member) for member in views]
    if judge.has_records:
        members = with_superseded(members, diagnosis)
    elif not platform.starts_itself:
        members += rivals(diagnosis, platform)
    alarms = {alarm.type for alarm in active_alarms(evidence)}
    places = (copy.place for copy in at_stake(evidence.copies) if copy.place)
    # Members that have their new data do not start before their files are corrected.
    awaits_corrections = platform.is_swapped and bool(platform.mistaken)
    # A rescue stops all members, so beside a quorum a rejoin comes first.
    awaits_rejoin = has_quorum and any(member.data is Data.UNUSABLE for member in members)
    goes_on_rescuing = platform.is_rescuing and not awaits_rejoin
    has_tls_fault = any(fault.rule.startswith(TLS_PREFIX) for fault in faults)
    picture = Picture(
        tuple(members),
        has_quorum,
        histories_to_choose_from(diagnosis, platform),
        is_rebuilding=platform.is_rebuilding and not awaits_corrections,
        mistaken=platform.mistaken,
        at_stake=tuple(name_at(place, views) for place in places),
        resumable=tuple(member.name for member in views if judge.is_resumable(member)),
        has_bad_certificates=has_tls_fault and judge.has_records,
        is_expired=any(map(is_blocking, faults)) or platform.can_reissue or goes_on_rescuing,
        is_full=AlarmType.NOSPACE in alarms,
        is_corrupt=AlarmType.CORRUPT in alarms,
        has_other_faults=diagnosis.is_bad or platform.has_faults,
        can_learn=platform.can_learn,
    )
    return with_unread_hosts(picture, diagnosis, platform)


def with_superseded(members: list[MemberPicture], diagnosis: Diagnosis) -> list[MemberPicture]:
    """Mark or add the former members that are back with the data from before a restore.

    A voter with such data is none of them: it has lost its own.
    """
    inputs = diagnosis.inputs
    assert inputs is not None
    by_name, voters = {member.name: member for member in members}, inputs.observed.membership.voters
    for name in (*returned_names(inputs), *(each.name for each in diagnosis.evidence.returned)):
        if name not in voters and retired(name) not in voters:
            by_name[name] = outsider(name, ServiceState.DOWN, Data.SUPERSEDED)
    return list(by_name.values())


def rivals(diagnosis: Diagnosis, platform: PlatformFacts) -> Iterator[MemberPicture]:
    """Yield the members of other histories than the one whose member list was read."""
    names = {copy.name for copy in chain.from_iterable(sides_of(diagnosis.evidence))}
    names -= {*platform.strangers, *(member.name for member in diagnosis.members)}
    for name in sorted(names):
        yield outsider(name, ServiceState.WORKS, Data.UNKNOWN)


def outsider(name: str, service: ServiceState, data: Data) -> MemberPicture:
    return MemberPicture(name, HostState.UP, service, data, Seat.OUT)


def rebuilt_cluster(diagnosis: Diagnosis, platform: PlatformFacts) -> Picture:
    """Describe a cluster that was rebuilt in place, and whose old members have returned.

    Only the copies of the data count, because the member list may be that of the old cluster.
    While that runs beside a quorum, there is no choice between histories: it must be stopped first.
    The exception is an old one that serves while the new one has no writes, because clients may
    need the old.
    """
    evidence, present = diagnosis.evidence, platform.beside_old_members or ()
    old_one_runs = any(copy.runs and copy.kind is CopyKind.RETURNED for copy in evidence.copies)
    service = ServiceState.HUNG if old_one_runs else ServiceState.DOWN
    members = [outsider(member.name, service, Data.SUPERSEDED) for member in evidence.returned]
    for copy in present:
        service = ServiceState.WORKS if copy.leader else ServiceState.DOWN
        data = Data.SOUND if copy.leader else Data.UNKNOWN
        members.append(MemberPicture(copy.name, HostState.UP, service, data, Seat.VOTER))
    has_quorum = any(copy.leader for copy in present)
    first_revision = evidence.rebuilt.revision if evidence.rebuilt else 0
    is_new_one_used = any((copy.revision or 0) > first_revision for copy in present)
    may_need_old = any(member.has_leader for member in evidence.returned) and not is_new_one_used
    if old_one_runs and has_quorum and not may_need_old:
        return Picture(tuple(members), has_quorum)
    return Picture(tuple(members), has_quorum, histories_to_choose_from(diagnosis, platform))


def histories_to_choose_from(
    diagnosis: Diagnosis, platform: PlatformFacts
) -> tuple[tuple[str, ...], ...]:
    """Return the groups of members with diverged data between which a person must choose.

    The data of unrelated clusters is left out, and one group alone is no choice.
    """
    sides = (tuple(copy.name for copy in side) for side in sides_of(diagnosis.evidence))
    own = tuple(names for names in sides if not set(names) <= set(platform.strangers))
    return own if len(own) > 1 else ()


def with_unread_hosts(picture: Picture, diagnosis: Diagnosis, platform: PlatformFacts) -> Picture:
    """Mark the hosts that were not read as silent, if there is no quorum and nothing to try.

    The table then asks whether they are lost before it rebuilds the cluster. A host is not silent
    if anything shows that its etcd runs.
    """
    if picture.has_quorum or not platform.asks_about_hosts:
        return picture
    can_start = platform.has_start_to_try and picture.can_have_quorum
    if (can_start or may_recover(picture, diagnosis)) and not picture.is_rebuilding:
        return picture
    unread = (member for member in diagnosis.members if member.host is HostAccess.UNREAD)
    silent = {each.name for each in unread if not (each.works or each.standing.runs_in_vain)}
    members = (
        member._replace(host=HostState.SILENT) if member.name in silent else member
        for member in picture.members
    )
    return replace(picture, members=tuple(members))


def may_recover(picture: Picture, diagnosis: Diagnosis) -> bool:
    """Tell whether the quorum may come back without a rebuild.

    That is so if certificates have expired, or if a fault lies outside the data, such as a wrong
    option, and enough voters have data.
    """
    faults = chain.from_iterable(member.faults for member in diagnosis.members)
    has_fault_outside_data = any(not each.fault.spoils_data for each in faults)
    return picture.is_expired or (has_fault_outside_data and picture.can_have_quorum)


def with_wishes(
    picture: Picture, diagnosis: Diagnosis, wishes: Wishes, platform: PlatformFacts
) -> Picture:
    """Mark the data that the user's options have decided against as given up.

    The table then rebuilds, and asks. All data is given up if the user says so, or if `--member`
    names a member whose data from before a restore was renamed back. That is no choice between
    histories: the restore has had the consent to give this data up, and the other side may be gone.
    Without records, the data of all others is given up if it names one whose rejoin could lose
    writes.
    """
    everyone = {member.name for member in picture.members}
    if wishes.gives_up_all:
        return replace(picture.giving_up(everyone), histories=())
    put_back = members_with_former_data(diagnosis.inputs) if diagnosis.inputs else []
    copies = NO_COPIES if diagnosis.inputs else diagnosis.evidence.copies + platform.volume_copies
    unproven = {copy.name for copy in copies if copies.fate(copy) is not Relation.CONTAINS}
    contested = set(chain.from_iterable(picture.histories))
    rejoining = picture.names(lambda member: member.must_rejoin)
    for name in wishes.named:
        if name in put_back and name not in contested and not picture.is_rebuilding:
            return replace(picture.giving_up(everyone), histories=(), kept=name)
        would_lose = name in unproven and name in rejoining
        if would_lose and picture.has_quorum and not picture.histories:
            return replace(picture.giving_up(everyone - {name}), kept=name)
    return picture
