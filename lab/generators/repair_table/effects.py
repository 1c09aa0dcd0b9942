"""What each move does to the abstract cluster, and when it must not be made."""

from functools import cache

from etcdpilot.model.repair_picture import Cure
from lab.generators.repair_table.cluster import (
    HAS_ALL_WRITES,
    MISTAKEN,
    STARTABLE,
    Member,
    histories_in,
)

CLEARED = {
    Cure.FREE_SPACE: "full",
    Cure.DISARM: "corrupt",
    Cure.RENEW: "expired",
    Cure.MEND: "ailing",
}
REBUILDS = (Cure.REBUILD, Cure.FINISH_REBUILD)


class Violation(Exception):
    """Its text names the promise."""


def require(holds, promise):
    if not holds:
        raise Violation(promise)


def phases(cluster, move, given_up=()):
    """List the states that a move passes through. A kill may leave the cluster in each."""
    places = [int(name) for name in move.members]
    if move.cure in REBUILDS:
        return list(rebuilding(cluster, given_up))
    is_apart = "rebuilding" in cluster.flags and move.cure is not Cure.RENEW
    require(not is_apart, "members are changed between two clusters")
    states = [cluster]
    for step in steps_of(move.cure, cluster, places):
        before, after = states[-1], step(states[-1])
        require(after.has_quorum or not before.has_quorum, "a step costs the quorum")
        require_writes_kept(before, after, given_up)
        states.append(after)
    return states[1:] or states


def steps_of(cure, cluster, places):
    if cure in CLEARED:
        yield lambda now: cleared(now, CLEARED[cure])
    steps = STEPS.get(cure, ())
    for at in places:
        is_reached = cluster.members[at].host == ("lost" if cure is Cure.REPLACE_HOST else "up")
        require(is_reached, "a member on a silent host is given up or changed")
        if cure is Cure.CORRECT:
            steps = correction_of(cluster, at)
        yield from (lambda now, step=step, at=at: step(now, at) for step in steps)


def require_writes_kept(before, after, given_up):
    for at, (old, new) in enumerate(zip(before.members, after.members, strict=True)):
        if old.data == new.data or old.host == "lost" or str(at) in given_up:
            continue
        require(old.data not in ("rival", "unproven"), "a history is given up without consent")
        if old.data in HAS_ALL_WRITES:
            require(after.has_quorum, "acknowledged writes are given up without a quorum")


def correction_of(cluster, at):
    """Return the steps that `correction_plan` has for this member, and none if it refuses."""
    member = cluster.members[at]
    if member.data == "stray":
        others = [x for x in cluster.changed(at, seat="out").members if x.seat != "out"]
        is_clear = all(each.serves and each.seat == "voter" for each in others)
        return REJOINING if is_clear and member.unit != "stuck" else ()
    if member.data == "none":
        return ()
    if not (member.serves and cluster.has_quorum):
        return (edited, launched)
    if sum(each.seat == "voter" for each in cluster.members) <= 2:
        return (restarted,)  # the plan warns that writes pause
    return (edited, launched) if edited(cluster, at).has_quorum else ()


def edited(cluster, at):
    return cluster.changed(at, unit="down") if cluster.members[at].unit in MISTAKEN else cluster


def restarted(cluster, at):
    return launched(edited(cluster, at), at)


def cleared(cluster, flag):
    voters = [each for each in cluster.members if each.seat == "voter"]
    if flag == "ailing":
        require(all(each.serves for each in voters), "a member pauses while a voter is down")
    elif flag != "expired":
        require(all(each.serves for each in voters), "an alarm is cleared while a voter is down")
        require(len({x.data for x in voters}) == 1, "an alarm is cleared while members differ")
    return cluster.clearing(flag)


def started(cluster, at):
    after = launched(cluster, at)
    has_data = cluster.members[at].data in (*STARTABLE, "new", "unproven")
    require(has_data, "a member starts without its data")
    return after


def launched(cluster, at):
    """Start its process. With damaged data, that only exits."""
    member = cluster.members[at]
    require(member.data != "rival", "a leader may overwrite another history")
    old = (x for x in cluster.members if x.host == "up" and x.data == "old")
    require(not any(old), "a member starts beside the cluster from before a rebuild")
    if member.data == "unproven":  # the gate keeps a copy, and it fails again
        return cluster.changed(at, unit="fails")
    return cluster.started(at)


def disabled(cluster, at):
    unit = cluster.members[at].ended
    return cluster.changed(at, unit=unit if unit in ("stuck", "misconfigured") else "disabled")


def emptied(cluster, at):
    return cluster.changed(at, data="none")


def removed(cluster, at):
    member = cluster.members[at]
    require(cluster.has_quorum, "a member is removed without a quorum")
    require(member.unit != "stuck" or member.host == "lost", "a member leaves that cannot return")
    return cluster.changed(
        at, unit=member.ended, seat="out", data=member.data.replace("new", "none")
    )


def added(cluster, at):
    require(cluster.members[at].stays, "a member joins that was to leave")
    listed = [each for each in cluster.members if each.seat != "out"]
    require(all(x.serves and x.seat == "voter" for x in listed), "etcd refuses the new member")
    require(len({each.data for each in listed}) == 1, "a member may copy the wrong data")
    require(not cluster.flags & {"full", "corrupt"}, "a member joins during an alarm")
    return cluster.changed(at, seat="learner", data="new")


def promoted(cluster, at):
    require(cluster.members[at].stays, "a member joins that was to leave")
    require(not cluster.flags & {"full", "corrupt"}, "a member joins during an alarm")
    return cluster.changed(at, seat="voter") if cluster.members[at].serves else cluster


def on_new_host(cluster, at):
    return cluster.changed(at, host="up", unit="disabled", data="none")


REJOINING = (removed, disabled, emptied, added, started, promoted)
STEPS = {
    Cure.START: (started,),
    Cure.SET_ASIDE: (disabled, emptied),
    Cure.REMOVE: (removed,),
    Cure.REJOIN: REJOINING,
    Cure.REPLACE_HOST: (removed, on_new_host),
    Cure.PROMOTE: (promoted,),
}


def rebuilding(cluster, given_up):
    """Stop all members, give one after the other the new data, and start them."""
    require(all(x.host != "silent" for x in cluster.members), "an old cluster may go on unseen")
    if not (given_up or "rebuilding" in cluster.flags):
        require(not histories_in(cluster), "a history is given up without consent")
        is_needless = cluster.most(lambda x: x.host == "up" and x.data in (*STARTABLE, "unproven"))
        require(not is_needless, "a cluster is rebuilt that could start")
    if all(each.host == "lost" for each in cluster.members):
        cluster = on_new_host(cluster, 0)
    reached = [at for at, each in enumerate(cluster.members) if each.host == "up"]
    cluster = cluster.raising("rebuilding")
    for at in reached:
        cluster = disabled(cluster, at)
    yield cluster
    yield from founding(cluster.clearing("full", "corrupt", "expired").mapped(superseded))


@cache
def founding(cluster):
    reached = [at for at, each in enumerate(cluster.members) if each.host == "up"]
    states = []
    for at in reached:
        cluster = cluster.changed(at, data="current")
        states.append(cluster)
    for at in reached:
        cluster = cluster.started(at)
    return (*states, cluster.clearing("rebuilding"))


@cache
def superseded(member):
    data = "none" if member.data in ("none", "new") else "old"
    return Member(member.host, member.unit, data, "voter" if member.host == "up" else "out")


def after_person(cluster):
    """Only a broken host, or a start that fails without a quorum, is left to a person."""
    hopeless = ("stuck",) if cluster.has_quorum else ("stuck", "fails")

    def mended(member):
        if member.host != "up" or member.unit not in hopeless:
            return member
        return member._replace(unit="down", data=member.data.replace("unproven", "rival"))

    after = cluster.mapped(mended)
    require(after != cluster, "it is a dead end")
    return after
