"""The truth about a cluster, the faults that strike it, and the picture that the table gets."""

from functools import cache
from typing import NamedTuple

from etcdpilot.model.repair_picture import (
    Data,
    HostState,
    MemberPicture,
    Picture,
    Seat,
    ServiceState,
)

# What a data directory holds. Besides these: "none", "new" (added, but never started), "rival"
# (another history), "unproven" (the same, but nobody can tell), "old" (before a rebuild) and
# "stray" (it was to join, but has founded a cluster without a write).
STARTABLE = ("current", "behind", "wrong")  # "wrong" has every write, and one bad value
HAS_ALL_WRITES = ("current", "damaged current", "wrong")
OF_THIS_HISTORY = (*STARTABLE, "damaged current", "damaged behind")
SERVICES = {"hung": ServiceState.HUNG, "fails": ServiceState.FAILS, "stuck": ServiceState.STUCK}
MISTAKEN = ("misconfigured", "flawed")  # a flawed member still runs
ENDED = {"runs": "down", "hung": "down", "flawed": "misconfigured"}


class Member(NamedTuple):
    host: str = "up"  # "silent", or "lost" once a person has said so
    unit: str = "runs"  # "down", "disabled", or one of MISTAKEN or SERVICES
    data: str = "current"
    seat: str = "voter"  # "learner" or "out"
    stays: bool = True  # False if the cluster file no longer has it

    @property
    def serves(self):
        return self.unit in ("runs", "flawed") and self.data in STARTABLE and self.seat != "out"

    @property
    def ended(self):
        return ENDED.get(self.unit, self.unit)

    @property
    def has_left(self):
        return not self.stays and self.seat == "out" and self.data != "rival"


@cache
def altered(member, **fields):
    """There are few different members, and the check changes them millions of times."""
    return member._replace(**fields)


@cache
def serve_as_quorum(members):
    return Cluster(members).most(lambda each: each.serves)


class Cluster(NamedTuple):
    members: tuple
    flags: frozenset = frozenset()  # "full", "corrupt", "expired", "rebuilding", "ailing"

    def most(self, test):
        votes = [test(each) for each in self.members if each.seat == "voter"]
        return votes.count(True) > votes.count(False)

    @property
    def has_quorum(self):
        return serve_as_quorum(self.members)

    def changed(self, at, **fields):
        members = list(self.members)
        members[at] = altered(members[at], **fields)
        return Cluster(tuple(members), self.flags)

    def mapped(self, change):
        return Cluster(tuple(map(change, self.members)), self.flags)

    def raising(self, flag):
        return Cluster(self.members, self.flags | {flag})

    def clearing(self, *flags):
        return Cluster(self.members, self.flags.difference(flags))

    def started(self, at):
        member = self.members[at]
        if member.unit not in ("down", "disabled", "hung") or "expired" in self.flags:
            return self
        if member.data == "new" and self.has_quorum:
            return self.changed(at, unit="runs", data="current")
        can_run = member.data in ("rival", "old", "stray") or altered(member, unit="runs").serves
        return self.changed(at, unit="runs" if can_run else "down")

    def settled(self):
        """Let the followers catch up. The order of the members does not matter."""
        return Cluster(caught_up(self.members), self.flags)


@cache
def caught_up(members):
    present = [each for each in members if not each.has_left]
    if serve_as_quorum(members):
        present = [
            altered(x, data="current") if x.data == "behind" and x.serves else x for x in present
        ]
    return tuple(sorted(present))


def common_faults(cluster):
    """A write, and for each member: silence, return, boot, crash, a broken host, a lost or damaged
    disk, a history of its own, and half of a replacement."""
    has_quorum = cluster.has_quorum
    if has_quorum and cluster.flags <= {"ailing"}:
        yield cluster.mapped(
            lambda x: x if x.serves else x._replace(data=x.data.replace("current", "behind"))
        )
    for at, member in distinct(cluster):
        yield cluster.changed(at, host="silent" if member.host == "up" else "up")
        if member.host != "up":
            continue
        stopped = cluster.changed(at, unit=member.ended)
        yield cluster.started(at) if member.unit == "down" else stopped
        yield cluster.changed(at, unit="stuck")
        yield stopped.changed(at, data="none")
        if member.data in ("current", "behind"):
            yield stopped.changed(at, data=f"damaged {member.data}")
            yield cluster.changed(at, data="rival")
        if has_quorum and any(x.seat == "voter" for x in stopped.changed(at, seat="out").members):
            yield stopped.changed(at, seat="out", data=member.data.replace("new", "none"))


def rare_faults(cluster):
    """Alarms, certificates, any other error, and a member that hangs, fails, differs or leaves."""
    yield cluster.raising("ailing")
    yield cluster.raising("full")
    yield cluster.raising("expired")
    for at, member in distinct(cluster):
        if member.host == "up" and member.serves and member.data == "current":
            yield from (cluster.changed(at, unit=x) for x in ("hung", "fails", *MISTAKEN))
            if len(cluster.members) > 1:
                yield cluster.changed(at, stays=False)
            if member.seat == "learner":
                yield cluster.changed(at, data="stray")
            if member.seat == "voter":  # no write is acknowledged by a learner
                yield cluster.changed(at, unit="fails", data="unproven")
            yield cluster.changed(at, data="wrong")
            yield cluster.changed(at, data="wrong").raising("corrupt")


def distinct(cluster):
    members = cluster.members
    return [(at, each) for at, each in enumerate(members) if not at or each != members[at - 1]]


def histories_in(cluster):
    seen = [(str(at), x.data) for at, x in enumerate(cluster.members) if x.host == "up"]
    apart = [(name,) for name, data in seen if data in ("rival", "wrong", "stray")]
    main = tuple(name for name, data in seen if data in OF_THIS_HISTORY and data != "wrong")
    histories = (main, *apart) if main else tuple(apart)
    return histories if len(histories) > 1 else ()


def picture_of(cluster):
    """Hide what is on silent hosts, and who has the acknowledged writes."""
    members, flags = cluster
    has_quorum = cluster.has_quorum and any(x.host == "up" and x.serves for x in members)
    histories = histories_in(cluster)
    reached = [(str(at), each) for at, each in enumerate(members) if each.host == "up"]
    rivals = tuple(name for name, each in reached if each.data == "rival")
    picture = Picture(
        tuple(seen(str(at), x, has_quorum, bool(histories)) for at, x in enumerate(members)),
        has_quorum,
        histories,
        is_rebuilding="rebuilding" in flags,
        mistaken=tuple(name for name, x in reached if is_mistaken(x, has_quorum)),
        at_stake=rivals and sum(histories, rivals),
        resumable=tuple(name for name, x in reached if is_resumable(x)),
        has_bad_certificates="ailing" in flags,
        has_other_faults="ailing" in flags,
        is_expired="expired" in flags,
        is_full="full" in flags,
        is_corrupt="corrupt" in flags,
    )
    lost = [str(at) for at, each in enumerate(members) if each.host == "lost"]
    return picture.with_lost(lost) if lost else picture


def is_mistaken(member, has_quorum):
    is_awaited = member.data == "stray" and member.seat != "out" and has_quorum
    return member.unit in MISTAKEN or is_awaited


def is_resumable(member):
    return member.unit == "down" and member.seat != "voter" and member.data in STARTABLE


@cache
def seen(name, member, has_quorum, is_split):
    seat = Seat[member.seat.upper()]
    if member.host != "up":
        return MemberPicture(
            name, HostState.SILENT, ServiceState.DOWN, Data.UNKNOWN, seat, member.stays
        )
    works = member.serves and has_quorum
    service = ServiceState.WORKS if works else SERVICES.get(member.unit, ServiceState.DOWN)
    data = Data.UNUSABLE
    if member.data in STARTABLE:
        data = Data.SOUND if has_quorum else Data.UNKNOWN
    elif member.data == "unproven" or (member.data in ("rival", "stray") and is_split):
        data = Data.UNKNOWN
    elif member.data == "old":
        data = Data.SUPERSEDED
    return MemberPicture(name, HostState.UP, service, data, seat, member.stays)
