"""Turns the symptoms of a cluster into the picture that the table reads, for all platforms.

The table is proved for a true picture, so each doubt is resolved towards keeping data: SOUND needs
a comparison, UNUSABLE needs damage or absence, and only a person's word makes data GIVEN_UP.
A failed probe allows a start, and nothing that its answer could have ruled out.
"""

from copy import replace
from itertools import chain

from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)
from etcdpilot.model.reports.starts import Probe
from etcdpilot.model.state.member_state import Standing
from etcdpilot.planning.repair.symptoms import ClusterSymptoms, MemberSymptoms


def classify(cluster: ClusterSymptoms) -> Picture:
    """Turn the symptoms that a platform has observed into the picture for the rule table."""
    own = [member for member in cluster.members if member.name not in cluster.strangers]
    members = tuple(classify_member(each, cluster) for each in own)
    # Members that have their new data do not start before their files are corrected.
    awaits_corrections = cluster.is_swapped and bool(cluster.mistaken)
    # A rescue stops all members, so beside a quorum a rejoin comes first.
    awaits_rejoin = cluster.has_quorum and any(member.data is Data.UNUSABLE for member in members)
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
        can_learn=cluster.traits.can_learn,
    )
    picture = with_unread_hosts(picture, cluster).with_lost(cluster.lost)
    return with_wishes(picture, cluster)


def classify_member(member: MemberSymptoms, cluster: ClusterSymptoms) -> MemberPicture:
    """Judge the host, the etcd and the data of one member. The first case that applies counts."""

    def verdict(service: ServiceState, data: Data, host: HostState = HostState.UP) -> MemberPicture:
        """Return the picture of this member with this state of its etcd, its data and its host."""
        return MemberPicture(member.name, host, service, data, member.seat, member.stays)

    if member.is_superseded:
        runs = cluster.returned is not None and cluster.returned.runs
        return verdict(ServiceState.HUNG if runs else ServiceState.DOWN, Data.SUPERSEDED)
    if keeps_working(member, cluster):
        return verdict(ServiceState.WORKS, Data.UNKNOWN if member.seat is Seat.OUT else Data.SOUND)
    if member.is_retired and cluster.has_quorum:
        return verdict(ServiceState.FAILS, Data.SOUND)
    if member.standing is Standing.NEVER_STARTED and not (member.stays or cluster.has_quorum):
        return verdict(ServiceState.DOWN, Data.UNUSABLE)
    if is_silent(member, cluster):
        return verdict(ServiceState.DOWN, Data.UNKNOWN, HostState.SILENT)
    if member.is_unmounted:  # that disk may have sound data
        return verdict(ServiceState.STUCK, Data.UNKNOWN)
    service = idle_service(member, cluster)
    if not lacks_data(member, cluster):
        service = ServiceState.STUCK if cluster.traits.starts_itself else service
        return verdict(service, undamaged_data(member, cluster))
    if service is ServiceState.STUCK or may_block_rejoin(member, cluster):
        return verdict(ServiceState.STUCK, Data.UNUSABLE)
    if member.may_have_own_writes and cluster.has_quorum and not member.is_blocked:
        return verdict(ServiceState.FAILS, Data.UNKNOWN)  # so the table asks
    return verdict(service, Data.UNUSABLE)


def may_block_rejoin(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether its host rules out a rejoin, or has not said whether it does.

    Its disk may be full, or only not mounted. Without a quorum, a rebuild reads each host itself.
    """
    return member.blocks_rejoin or (cluster.has_quorum and Probe.HOST in member.failed_probes)


def keeps_working(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether a member counts as working, and is therefore left alone.

    One that the quorum would not accept does not count. Nor does one that works between crashes on
    its data, if the others can do without it.
    """
    if member.is_ruled_out and cluster.has_quorum:
        return False
    return member.works and not (member.crashes_on_data and cluster.can_spare_member)


def is_silent(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether the member's host does not answer, so that `repair` must ask if it is lost.

    Beside a quorum, the host of a member in maintenance may be off. A host that was not read counts
    if the quorum misses its member.
    """
    if member.is_unreachable:
        return not (member.is_held and cluster.has_quorum)
    is_missed = cluster.has_quorum and member.standing.is_gone
    return member.is_unread and member.is_unexamined and is_missed and cluster.can_replace_hosts


def idle_service(member: MemberSymptoms, cluster: ClusterSymptoms) -> ServiceState:
    """Judge the etcd of a member that does not work: down, hung, failing, or stuck.

    It fails if a start beside a quorum has not helped, and all probes have found no cause. If it
    runs without a leader, the network is suspect instead.
    """
    if member.is_unexamined:
        return ServiceState.DOWN
    if member.is_held or member.has_rejoined:
        return ServiceState.STUCK
    if cluster.traits.starts_itself:
        return ServiceState.FAILS
    is_unexplained = member.standing in (Standing.DOWN, Standing.STALLED) and not member.has_cause
    is_unexplained &= member.failed_probes <= {Probe.DATA}  # such data is asked about
    if member.was_started and cluster.has_quorum and is_unexplained:
        return ServiceState.FAILS
    return ServiceState.HUNG if member.standing.may_hang else ServiceState.DOWN


def lacks_data(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether a member is known to have no data with which it could take part.

    That is so if its data is missing, damaged, blocked by an interrupted rejoin, has outdated
    addresses, or would be rejected by the quorum. Without a quorum, where all volumes are read, it
    is also so for an empty one beside others with data, and an unread one if no start is left to
    try. It is never so on an unreachable host.
    """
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
    """Judge data without known damage: SOUND if the quorum has its writes, else UNKNOWN.

    With records, the data of a learner or a former member counts as sound here, because the gate
    compares it before a plan sets it aside. Data that a probe has failed to read does not.
    """
    is_wanted_voter = member.stays and member.seat is Seat.VOTER
    is_left_to_gate = cluster.traits.has_records and not is_wanted_voter
    is_left_to_gate &= member.failed_probes <= {Probe.LOG}
    return Data.SOUND if member.is_contained or is_left_to_gate else Data.UNKNOWN


def is_resumable(member: MemberSymptoms, cluster: ClusterSymptoms) -> bool:
    """Tell whether a member has no vote and is down, so that a start may be all it needs.

    It is false if it was removed, and on platforms for which etcdpilot keeps records: there, its
    interrupted join is resumed instead.
    """
    if member.seat is Seat.VOTER or member.was_removed or cluster.traits.has_records:
        return False
    return classify_member(member, cluster).is_idle


def histories_to_choose_from(cluster: ClusterSymptoms) -> tuple[tuple[str, ...], ...]:
    """Return the groups of members with diverged data between which a person must choose.

    The data of unrelated clusters is left out, and one group alone is no choice. There is none
    either while a returned old cluster runs beside a quorum: it must be stopped first. The
    exception is an old one that serves while the new one has no writes, because clients may need
    the old.
    """
    old = cluster.returned
    if old and old.runs and cluster.has_quorum and (old.is_new_one_used or not old.serves):
        return ()
    own = tuple(
        history for history in cluster.histories if not set(history) <= set(cluster.strangers)
    )
    return own if len(own) > 1 else ()


def with_unread_hosts(picture: Picture, cluster: ClusterSymptoms) -> Picture:
    """Mark the hosts that were not read as silent, if there is no quorum and nothing to try.

    The table then asks whether they are lost before it rebuilds the cluster.
    """
    if picture.has_quorum or not cluster.traits.asks_about_hosts:
        return picture
    can_start = cluster.has_start_to_try and picture.can_have_quorum
    if (can_start or may_recover(picture, cluster)) and not picture.is_rebuilding:
        return picture
    silent = {member.name for member in cluster.members if gives_no_sign(member)}
    members = (
        member._replace(host=HostState.SILENT) if member.name in silent else member
        for member in picture.members
    )
    return replace(picture, members=tuple(members))


def may_recover(picture: Picture, cluster: ClusterSymptoms) -> bool:
    """Tell whether the quorum may come back without a rebuild.

    That is so if certificates have expired, or if a fault lies outside the data, such as a wrong
    option, and enough voters have data.
    """
    return picture.is_expired or (cluster.has_fault_outside_data and picture.can_have_quorum)


def gives_no_sign(member: MemberSymptoms) -> bool:
    """Tell whether the member's host was not read, and nothing shows that its etcd runs."""
    return member.is_unread and not (member.works or member.standing.runs_in_vain)


def with_wishes(picture: Picture, cluster: ClusterSymptoms) -> Picture:
    """Mark the data that the user's options have decided against as given up.

    The table then rebuilds, and asks. All data is given up if the user says so, or if `--member`
    names a member whose data from before a restore was renamed back. That is no choice between
    histories: the restore has had the consent to give this data up, and the other side may be gone.
    The data of all others is given up if it names one whose rejoin could lose writes.
    """
    everyone = {member.name for member in picture.members}
    if cluster.is_given_up:
        return replace(picture.giving_up(everyone), histories=())
    contested = set(chain.from_iterable(picture.histories))
    rejoining = picture.names(lambda member: member.must_rejoin)
    for name in cluster.named:
        if name in cluster.put_back and name not in contested and not picture.is_rebuilding:
            return replace(picture.giving_up(everyone), histories=(), kept=name)
        would_lose = name in cluster.unproven and name in rejoining
        if would_lose and picture.has_quorum and not picture.histories:
            return replace(picture.giving_up(everyone - {name}), kept=name)
    return picture
