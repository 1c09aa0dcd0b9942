"""Turns the symptoms of a cluster into the picture that the table reads, for all platforms.

The table is proved for a true picture, so each doubt is resolved towards keeping data: SOUND needs
a comparison, UNUSABLE needs damage or absence, and only a person's word makes data GIVEN_UP.
"""

from dataclasses import replace

from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.state.member_state import Standing
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms


def classify(cluster: ClusterSymptoms) -> Picture:
    own = [each for each in cluster.members if each.name not in cluster.strangers]
    members = tuple(classify_member(each, cluster) for each in own)
    # Members that have their new data do not start before their files are corrected.
    awaits_corrections = cluster.is_swapped and bool(cluster.mistaken)
    # A rescue stops all members, so beside a quorum a rejoin comes first.
    awaits_rejoin = cluster.has_quorum and any(each.data is Data.UNUSABLE for each in members)
    picture = Picture(
        members,
        cluster.has_quorum,
        histories_to_choose_from(cluster),
        is_rebuilding=cluster.is_rebuilding and not awaits_corrections,
        mistaken=cluster.mistaken,
        at_stake=cluster.at_stake,
        resumable=tuple(each.name for each in own if is_resumable(each, cluster)),
        has_bad_certificates=cluster.has_bad_certificates,
        is_expired=cluster.is_expired or (cluster.is_rescuing and not awaits_rejoin),
        is_full=cluster.is_full,
        is_corrupt=cluster.is_corrupt,
        has_other_faults=cluster.has_errors,
    )
    picture = with_unread_hosts(picture, cluster).with_lost(cluster.lost)
    return with_wishes(picture, cluster)


def classify_member(member: MemberSymptoms, cluster: ClusterSymptoms) -> MemberPicture:
    """Take the first case that applies."""

    def seen_as(service: ServiceState, data: Data, host: HostState = HostState.UP) -> MemberPicture:
        return MemberPicture(member.name, host, service, data, member.seat, member.stays)

    if member.is_superseded:
        runs = cluster.returned is not None and cluster.returned.runs
        return seen_as(ServiceState.HUNG if runs else ServiceState.DOWN, Data.SUPERSEDED)
    if keeps_working(member, cluster):
        return seen_as(ServiceState.WORKS, Data.UNKNOWN if member.seat is Seat.OUT else Data.SOUND)
    if member.is_retired and cluster.has_quorum:
        return seen_as(ServiceState.FAILS, Data.SOUND)
    if member.standing is Standing.NEVER_STARTED and not (member.stays or cluster.has_quorum):
        return seen_as(ServiceState.DOWN, Data.UNUSABLE)
    if is_silent(member, cluster):
        return seen_as(ServiceState.DOWN, Data.UNKNOWN, HostState.SILENT)
    if member.is_unmounted:  # that disk may have sound data
        return seen_as(ServiceState.STUCK, Data.UNKNOWN)
    service = idle_service(member, cluster)
    if not lacks_data(member, cluster):
        service = ServiceState.STUCK if cluster.traits.starts_itself else service
        return seen_as(service, undamaged_data(member, cluster))
    if service is ServiceState.STUCK or member.blocks_rejoin:
        return seen_as(ServiceState.STUCK, Data.UNUSABLE)
    if member.may_have_own_writes and cluster.has_quorum and not member.is_blocked:
        return seen_as(ServiceState.FAILS, Data.UNKNOWN)  # so the table asks
    return seen_as(service, Data.UNUSABLE)


def keeps_working(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """A member that works between its crashes rejoins only if the others can do without it."""
    if member.is_ruled_out and cluster.has_quorum:
        return False
    return member.works and not (member.crashes_on_data and cluster.can_spare_member)


def is_silent(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Beside a quorum, a host may be off for maintenance, and the others miss an unread one."""
    if member.is_unreachable:
        return not (member.is_held and cluster.has_quorum)
    is_missed = cluster.has_quorum and member.standing.is_gone
    return member.is_unread and member.is_unexamined and is_missed and cluster.can_replace_hosts


def idle_service(member: MemberSymptoms, cluster: ClusterSymptoms) -> ServiceState:
    """Judge a member that does not work. If it runs without a leader, the network is suspect."""
    if member.is_unexamined:
        return ServiceState.DOWN
    if member.is_held or member.has_rejoined:
        return ServiceState.STUCK
    if cluster.traits.starts_itself:
        return ServiceState.FAILS
    is_unexplained = member.standing in (Standing.DOWN, Standing.STALLED) and not member.has_cause
    if member.was_started and cluster.has_quorum and is_unexplained:
        return ServiceState.FAILS
    return ServiceState.HUNG if member.standing.may_hang else ServiceState.DOWN


def lacks_data(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether it has no data with which it could take part."""
    if member.is_unreachable:
        return False
    if member.is_spoiled or member.is_blocked or cluster.has_moved:
        return True
    if cluster.has_quorum:
        return member.is_ruled_out
    if not cluster.traits.reads_all_volumes:
        return False
    if member.is_unread:
        return not cluster.has_start_to_try
    read = (each for each in cluster.members if not each.is_unread)
    return member.is_empty and not all(each.is_empty for each in read)


def undamaged_data(member: MemberSymptoms, cluster: ClusterSymptoms) -> Data:
    """With records, the gate compares what a learner or a former member has left."""
    is_left_to_gate = cluster.traits.has_records and not (
        member.stays and member.seat is Seat.VOTER
    )
    return Data.SOUND if member.is_contained or is_left_to_gate else Data.UNKNOWN


def is_resumable(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether it has no vote, and may only need a start. With records, its join resumes."""
    if member.seat is Seat.VOTER or member.was_removed or cluster.traits.has_records:
        return False
    return classify_member(member, cluster).is_idle


def histories_to_choose_from(cluster: ClusterSymptoms) -> tuple[tuple[str, ...], ...]:
    """Return none until an old cluster is stopped, because two must not take writes.

    But if the new one has none, clients may need the old. The data of strangers is no choice.
    """
    old = cluster.returned
    if old and old.runs and cluster.has_quorum and (old.is_new_one_used or not old.serves):
        return ()
    own = tuple(each for each in cluster.histories if not set(each) <= set(cluster.strangers))
    return own if len(own) > 1 else ()


def with_unread_hosts(picture: Picture, cluster: ClusterSymptoms) -> Picture:
    """Without a quorum, count unread hosts as silent once nothing else is left to try."""
    if picture.has_quorum or not cluster.traits.asks_about_hosts:
        return picture
    can_start = cluster.has_start_to_try and picture.can_have_quorum
    if (can_start or may_recover(picture, cluster)) and not picture.is_rebuilding:
        return picture
    silent = {each.name for each in cluster.members if gives_no_sign(each)}
    members = (
        x._replace(host=HostState.SILENT) if x.name in silent else x for x in picture.members
    )
    return replace(picture, members=tuple(members))


def may_recover(picture: Picture, cluster: ClusterSymptoms) -> bool:
    """Tell whether the quorum may come back once an option or a host is corrected."""
    return picture.is_expired or (cluster.has_fault_outside_data and picture.can_have_quorum)


def gives_no_sign(member: MemberSymptoms) -> bool:
    return member.is_unread and not (member.works or member.standing.runs_in_vain)


def with_wishes(picture: Picture, cluster: ClusterSymptoms) -> Picture:
    """Give up the data that the user has decided against, so that the table rebuilds and asks.

    People undo a restore by renaming the old data back. That is no choice between histories: the
    restore has had the consent to give this data up, and the other side may be gone.
    """
    everyone = {each.name for each in picture.members}
    if cluster.is_given_up:
        return replace(picture.giving_up(everyone), histories=())
    contested = {name for history in picture.histories for name in history}
    rejoining = picture.names(lambda each: each.must_rejoin)
    for name in cluster.named:
        if name in cluster.put_back and name not in contested and not picture.is_rebuilding:
            return replace(picture.giving_up(everyone), histories=(), kept=name)
        would_lose = name in cluster.unproven and name in rejoining
        if would_lose and picture.has_quorum and not picture.histories:
            return replace(picture.giving_up(everyone - {name}), kept=name)
    return picture
