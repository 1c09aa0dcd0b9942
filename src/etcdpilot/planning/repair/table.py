"""The rule table of `repair`, for all platforms. It has no memory.

The first move is the next step. If a platform cannot make it, the next one is taken, so each row
is safe by its own condition. `lab/generators/repair_table/` checks both in every state.
"""

from collections.abc import Iterator

from etcdpilot.model.repair_picture import Cure, Data, HostState, Move, Picture, Seat


def moves(cluster: Picture) -> Iterator[Move]:
    """Yield the moves that are safe now, the best first, and none for a healthy cluster.

    Data is discarded only beside a quorum that has its writes, or after a question. So the choice
    between histories comes before any start that could make it for us, by an election.
    Data from before a restore is set aside next, because it could form a second cluster.
    """
    if cluster.is_rebuilding:
        yield from rebuilding(cluster)
    else:
        superseded = cluster.names(lambda member: member.data is Data.SUPERSEDED)
        if not superseded:
            yield from correcting(cluster)
        if cluster.histories:
            yield Move(Cure.ASK_HISTORY)
        elif not cluster.can_have_quorum:
            yield from rebuilding(cluster)
        elif superseded:
            yield Move(Cure.SET_ASIDE, superseded)
        else:
            yield from reviving(cluster)
            if cluster.has_quorum:
                yield from with_quorum(cluster)
        if cluster.kept and cluster.can_have_quorum:
            yield from rebuilding(cluster)
    if not is_healthy(cluster):
        yield Move(Cure.CALL_PERSON, cluster.names(lambda member: not member.works))


def correcting(cluster: Picture) -> Iterator[Move]:
    """Yield the move that corrects members' files, and starts the members needed for a quorum.

    This precedes the choice of a history, because a mistake can feign one: a member with a wrong
    `data-dir` founds an empty cluster. So it leaves out each member whose start would be a choice.
    """
    names = [name for name in cluster.mistaken if name not in cluster.at_stake]
    if not names:
        return
    if cluster.can_have_quorum and not cluster.histories:
        names += cluster.names(
            lambda member: member.can_start and member.name not in cluster.mistaken
        )
    yield Move(Cure.CORRECT, tuple(names))


def reviving(cluster: Picture) -> Iterator[Move]:
    """Yield the moves that bring members back with their own data: renewals and starts.

    They need no quorum, and lose nothing.
    """
    if cluster.is_expired:
        yield Move(Cure.RENEW)
    if idle := cluster.names(lambda member: member.can_start):
        yield Move(Cure.START, idle)
        if cluster.has_bad_certificates:
            yield Move(Cure.RENEW, idle)


def with_quorum(cluster: Picture) -> Iterator[Move]:
    """Yield the moves that replace the members that cannot start, one at a time, beside a quorum.

    etcd adds no member while a voter is down or a learner is left, and we add none during an alarm.
    So the spent members leave first, the idle ones before those that still vote.
    Where no rejoin is safe, a rebuild brings them back, if most members can start after it.
    """
    ailing = cluster.names(lambda member: member.seat is not Seat.OUT and not member.is_well)
    learners = cluster.names(lambda member: member.seat is Seat.LEARNER and member.is_well)
    spent = cluster.names(lambda member: member.is_spent)
    has_alarm = cluster.is_full or cluster.is_corrupt
    can_restart = cluster.names(lambda member: member.is_well or member.must_rejoin)
    in_order = sorted(cluster.members, key=lambda each: (each.host is HostState.SILENT, each.works))
    for member in in_order:
        name = (member.name,)
        if member.host is HostState.LOST:
            yield Move(Cure.REPLACE_HOST, name)
        elif member.host is HostState.SILENT:
            yield Move(Cure.ASK_HOST, name)
        elif member.must_rejoin and not member.is_spent:
            yield Move(Cure.ASK_LOSS, name)
        elif member.is_spent:
            if member.name in cluster.resumable and member.may_have_data:
                yield Move(Cure.START, name)
            if cluster.bars_rejoin and not has_alarm:
                if 2 * len(can_restart) > len(cluster.members):
                    yield from rebuilding(cluster)
            elif member.stays and ailing in ((), name) and not (learners or has_alarm):
                yield Move(Cure.REJOIN, name)
            elif member.name in ailing and set(ailing) <= set(spent):
                yield Move(Cure.REMOVE, name)
    if not ailing:
        yield from with_all_working(cluster, learners)


def with_all_working(cluster: Picture, learners: tuple[str, ...]) -> Iterator[Move]:
    """Yield the moves that clear an alarm, promote or remove a learner, or mend other faults.

    They may pause a member, so all must work.
    """
    if cluster.is_corrupt:
        yield Move(Cure.DISARM)
    elif cluster.is_full:
        yield Move(Cure.FREE_SPACE)
    elif learners:
        is_wanted = cluster.member(learners[0]).stays
        yield Move(Cure.PROMOTE if is_wanted else Cure.REMOVE, learners[:1])
    if cluster.has_other_faults:
        yield Move(Cure.MEND)


def rebuilding(cluster: Picture) -> Iterator[Move]:
    """Yield the moves that found a new cluster, or finish an interrupted rebuild.

    While hosts are silent, only the question about them is yielded, since they may have the newest
    data. If certificates have expired, their renewal is the last resort.
    """
    if silent := cluster.names(lambda member: member.host is HostState.SILENT):
        yield Move(Cure.ASK_HOST, silent)
        return
    lost = cluster.names(lambda member: member.host is HostState.LOST)
    if cluster.is_rebuilding:
        yield Move(Cure.FINISH_REBUILD, lost)
    yield Move(Cure.REBUILD, lost)
    if cluster.is_expired:
        yield Move(Cure.RENEW)


def is_healthy(cluster: Picture) -> bool:
    """Tell whether all members work and vote, and no alarm, mistake or other fault is left."""
    faults = (cluster.histories, cluster.is_rebuilding, cluster.mistaken, cluster.is_expired)
    alarms = (cluster.is_full, cluster.is_corrupt, cluster.has_other_faults)
    do_all_vote = all(member.is_well and member.seat is Seat.VOTER for member in cluster.members)
    return cluster.has_quorum and do_all_vote and not any((*faults, *alarms))
