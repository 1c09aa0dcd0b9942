"""What `adopt` says about a cluster that does not work, and the commands that repair it. The first
of them loses nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from enum import Enum, auto

from etcdpilot.libs.identifiers import as_hex
from etcdpilot.libs.values import dataclass
from etcdpilot.model.addresses import MemberUrl, bracketed, is_address
from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.etcd.releases import fits_data
from etcdpilot.model.knowledge import Known
from etcdpilot.model.reports.starts import Crash, StartFault
from etcdpilot.model.sentences import listed
from etcdpilot.model.state.found import AdoptedCluster
from etcdpilot.model.state.membership import Quorum
from etcdpilot.model.state.used_certificates import UsedCertificate
from etcdpilot.planning.commands.adoption import (
    AdoptedMember,
    FoundIdentity,
    MemberReading,
    substituted,
)


class Condition(Enum):
    WORKS = auto()
    WAITS = auto()  # it runs, without a leader
    STOPPED = auto()
    CRASHES = auto()  # for another reason than its data
    MOVED = auto()  # its machine has another address now
    UNLISTED = auto()  # its options have another peer URL than the member list
    DAMAGED = auto()
    EMPTY = auto()
    MISSING = auto()  # its host


WITHOUT_DATA = (Condition.DAMAGED, Condition.EMPTY)


@dataclass(frozen=True, slots=True)
class MemberCondition:
    name: str
    host: str
    condition: Condition
    sentence: str
    is_voter: bool = True


def conditions_of(found: FoundIdentity) -> tuple[MemberCondition, ...]:
    return tuple(
        MemberCondition(x.member.name, x.member.login.host, *judged(x), not x.entry.is_learner)
        for x in found.members
    )


def judged(adopted: AdoptedMember) -> tuple[Condition, str]:
    reading = adopted.reading
    if reading is None:
        return Condition.MISSING, adopted.why or "its host was not named"
    if reading.status or reading.start is None:
        return Condition.WORKS, "works"
    if reading.refuses_login:
        return Condition.WORKS, "works, and needs a login"
    data, crash = reading.data, crash_of(reading)
    if data.damage:
        return Condition.DAMAGED, data.damage[0].sentence
    if isinstance(reading.start.data, Known) and not data.has_wal:
        return Condition.EMPTY, f"has no data in {adopted.member.data}"
    if data.member_id and data.member_id != as_hex(adopted.entry.id):
        return Condition.EMPTY, f"has the data of a former member, {data.member_id}"
    if not adopted.entry.is_at(adopted.member.peer_urls) and len(data.stored) > 1:
        return (
            Condition.UNLISTED,
            f"the member list has its old peer URL {adopted.entry.peer_urls[0]}",
        )
    if not fits_data(reading.release, data.version):
        return Condition.STOPPED, f"has etcd {reading.release}, but its data needs {data.version}"
    if crash is not None and has_moved(adopted, crash):
        return Condition.MOVED, f"does not start: its machine has no address {address_of(adopted)}"
    if crash is not None:
        why = (crash.sentence or crash.line).removesuffix(".")
        spoiled = Condition.DAMAGED if crash.fault.spoils_data else Condition.CRASHES
        return spoiled, f"does not start: {why}"
    if adopted.member.runs:
        return Condition.WAITS, "runs, but does not serve clients"
    return Condition.STOPPED, "is stopped"


def address_of(adopted: AdoptedMember) -> str:
    return MemberUrl.parse(adopted.member.peer_urls[0]).host


def has_moved(adopted: AdoptedMember, crash: Crash) -> bool:
    """The user has reached its host at another address than the one that it cannot listen on."""
    old, new = address_of(adopted), adopted.member.login.host
    return "cannot assign requested address" in crash.line and old != new


def at_new_addresses(found: FoundIdentity) -> FoundIdentity:
    """If most machines have lost the addresses in their options, use those of their logins."""
    moved = [each for each in found.members if judged(each)[0] is Condition.MOVED]
    if len(moved) < 2 or 2 * len(moved) <= len(found.members):
        return found
    return replace(found, members=tuple(at_login(x) if x in moved else x for x in found.members))


def at_login(adopted: AdoptedMember) -> AdoptedMember:
    member = adopted.member
    addresses = {bracketed(address_of(adopted)): bracketed(member.login.host)}
    options = dict(member.options)
    for name in [each for each in options if each.endswith("-urls")]:
        options[name] = substituted(options[name], addresses)
        is_changed = options[name] != member.options[name]
        if is_changed and name.startswith("listen-") and not is_address(member.login.host):
            options[name] = str(replace(MemberUrl.parse(member.urls(name)[0]), host="0.0.0.0"))
    return replace(adopted, member=replace(member, options=options))


def crash_of(reading: MemberReading) -> Crash | None:
    """A member that was killed starts again."""
    log = reading.start.log if reading.start else None
    crash = log.value.crash if isinstance(log, Known) else None
    return crash if crash and crash.fault is not StartFault.KILLED else None


def expired_files(readings: Sequence[MemberReading], now: datetime) -> tuple[UsedCertificate, ...]:
    return tuple(x for each in readings for x in each.certificates if x.has_expired(now))


def next_steps(
    cluster: AdoptedCluster,
    members: Sequence[MemberCondition],
    expired: Sequence[UsedCertificate],
    *,
    on_nodes: bool = False,
) -> Remedy:
    """Empty if all members work. `on_nodes`: kubeadm renews the certificates, and keeps its CA."""
    if cluster.separate:
        choice = (
            "The members are separate clusters. Compare their keys, and choose the data to keep:"
        )
        return Remedy(choice, Command("recover quorum"))
    voters = [each for each in members if each.is_voter]
    unable = named(voters, *WITHOUT_DATA, Condition.MISSING, Condition.UNLISTED)
    can_work = Quorum(len(voters), len(voters) - len(unable)).holds
    needs_new_ca = cluster.ca_key_lost or any(each.purpose is None for each in expired)
    needs_new_ca = needs_new_ca and not on_nodes
    steps = (
        *(with_quorum(members, expired, new_ca=needs_new_ca) if can_work else ()),
        *(() if can_work else without_quorum(members, new_ca=needs_new_ca)),
    )
    return Remedy(*steps, with_ca_key(cluster) if cluster.ca_key_lost and not on_nodes else "")


def named(members: Sequence[MemberCondition], *conditions: Condition) -> tuple[str, ...]:
    return tuple(each.name for each in members if each.condition in conditions)


def with_quorum(
    members: Sequence[MemberCondition], expired: Sequence[UsedCertificate], *, new_ca: bool
) -> Iterator[Advice]:
    """Enough members have their data. A replacement first starts those that are stopped."""
    if expired:
        yield rescue(new_ca=new_ca)
    elif len(members) == 1 and members[0].condition is Condition.MOVED:
        yield Remedy(
            "Give it the new address:",
            Command("member update {} {}", members[0].name, members[0].host),
        )
    elif crashing := named(members, Condition.CRASHES, Condition.MOVED, Condition.UNLISTED):
        yield Remedy(f"To see what keeps {listed(crashing)} from starting:", Command("doctor"))
    elif (stopped := named(members, Condition.STOPPED)) and not named(members, *WITHOUT_DATA):
        yield Remedy(f"Start {listed(stopped)}:", Command("apply"))
    elif waiting := named(members, Condition.WAITS):
        yield Remedy(f"To see what keeps {listed(waiting)} from working:", Command("doctor"))
    for name in named(members, *WITHOUT_DATA):
        yield Remedy(
            f"Replace {name}. It copies the data from the others:",
            Command("member replace {}", name),
        )
    for name in named(members, Condition.MISSING):
        yield Remedy(
            f"If the machine of {name} is gone for good, replace it:",
            Command("member replace {} HOST", name),
        )


def without_quorum(members: Sequence[MemberCondition], *, new_ca: bool) -> Iterator[Advice]:
    """A restore and a recovery also write new certificates."""
    missing = named(members, Condition.MISSING)
    if missing:
        yield f"If {listed(missing)} can come back, wait for that: it loses nothing."
    if new_ca:
        yield "A repair creates a new CA. Every client then needs a new certificate and the new ca.crt."
    restore = Command("restore FILE").option("--lost", *missing)
    if len(named(members, Condition.MISSING, Condition.EMPTY)) == len(members):
        yield Remedy("No host that was read has data. Restore a backup:", restore)
        return
    is_damaged = bool(named(members, Condition.DAMAGED))
    recover = Command("recover data") if is_damaged else Command("recover quorum")
    yield Remedy(
        "The members cannot find each other. Rebuild the cluster at their new addresses:"
        if named(members, Condition.UNLISTED)
        else "Too few members have sound data for a quorum. Continue with what is left:",
        recover.option("--lost", *missing),
        "Or, if you have a newer backup:",
        restore,
    )


def rescue(*, new_ca: bool) -> Remedy:
    if new_ca:
        return Remedy(
            "Create a new CA. Every client then needs a new certificate and the new ca.crt:",
            Command("pki rescue --new-ca"),
        )
    return Remedy("Give the members new certificates:", Command("pki rescue"))


def with_ca_key(cluster: AdoptedCluster) -> Remedy:
    hosts = [each.login.spelled for each in cluster.members if each.is_read]
    return Remedy(
        "The CA key was not found on the hosts. If you have it, clients can keep their certificates. Begin again:",
        Command("adopt {} --ca-key FILE > cluster.yaml", hosts, again=True),
    )
