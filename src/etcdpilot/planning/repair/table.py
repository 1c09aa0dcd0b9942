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
    superseded = cluster.names(lambda x: x.data is Data.SUPERSEDED)
    if cluster.is_rebuilding:
        yield from rebuilding(cluster)
    else:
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
            yield from with_quorum(cluster) if cluster.has_quorum else ()
        if cluster.kept and cluster.can_have_quorum:
            yield from rebuilding(cluster)
    if not is_healthy(cluster):
        yield Move(Cure.CALL_PERSON, cluster.names(lambda x: not x.works))


def correcting(cluster: Picture) -> Iterator[Move]:
    """Correct and restart members, and start those that they may need for a quorum.

    This precedes the choice of a history, because a mistake can feign one: a member with a wrong
    `data-dir` founds an empty cluster. So it leaves out each member whose start would be a choice.
    """
    names = [name for name in cluster.mistaken if name not in cluster.at_stake]
    if not names:
        return
    if cluster.can_have_quorum and not cluster.histories:
        names += cluster.names(lambda each: each.can_start and each.name not in cluster.mistaken)
    yield Move(Cure.CORRECT, tuple(names))


def reviving(cluster: Picture) -> Iterator[Move]:
    """Bring members back with their own data. That needs no quorum, and loses nothing."""
    if cluster.is_expired:
        yield Move(Cure.RENEW)
    if idle := cluster.names(lambda x: x.can_start):
        yield Move(Cure.START, idle)
        if cluster.has_bad_certificates:
            yield Move(Cure.RENEW, idle)


def with_quorum(cluster: Picture) -> Iterator[Move]:
    """Replace the members that cannot start, one at a time.

    etcd adds no member while a voter is down or a learner is left, and we add none during an
    alarm. So the spent members leave first, the idle ones before those that still vote.
    """
    ailing = cluster.names(lambda x: x.seat is not Seat.OUT and not x.is_well)
    learners = cluster.names(lambda x: x.seat is Seat.LEARNER and x.is_well)
    spent = cluster.names(lambda x: x.is_spent)
    has_alarm = cluster.is_full or cluster.is_corrupt
    for member in sorted(cluster.members, key=lambda x: (x.host is HostState.SILENT, x.works)):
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
            if member.stays and ailing in ((), name) and not (learners or has_alarm):
                yield Move(Cure.REJOIN, name)
            elif member.name in ailing and set(ailing) <= set(spent):
                yield Move(Cure.REMOVE, name)
    if not ailing:
        yield from with_all_working(cluster, learners)


def with_all_working(cluster: Picture, learners: tuple[str, ...]) -> Iterator[Move]:
    """Clear an alarm, or settle a learner. Both may pause a member, so all must work."""
    if cluster.is_corrupt:
        yield Move(Cure.DISARM)
    elif cluster.is_full:
        yield Move(Cure.FREE_SPACE)
    elif learners:
        yield Move(Cure.PROMOTE if cluster.member(learners[0]).stays else Cure.REMOVE, learners[:1])
    if cluster.has_other_faults:
        yield Move(Cure.MEND)


def rebuilding(cluster: Picture) -> Iterator[Move]:
    """Found a new cluster, but ask about silent hosts first: they may have the newest data."""
    if silent := cluster.names(lambda x: x.host is HostState.SILENT):
        yield Move(Cure.ASK_HOST, silent)
        return
    lost = cluster.names(lambda x: x.host is HostState.LOST)
    if cluster.is_rebuilding:
        yield Move(Cure.FINISH_REBUILD, lost)
    yield Move(Cure.REBUILD, lost)
    if cluster.is_expired:
        yield Move(Cure.RENEW)


def is_healthy(cluster: Picture) -> bool:
    faults = (cluster.histories, cluster.is_rebuilding, cluster.mistaken, cluster.is_expired)
    alarms = (cluster.is_full, cluster.is_corrupt, cluster.has_other_faults)
    do_all_vote = all(x.is_well and x.seat is Seat.VOTER for x in cluster.members)
    return cluster.has_quorum and do_all_vote and not any((*faults, *alarms))
