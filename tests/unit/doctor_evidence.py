"""Evidence for tests of `doctor`: a healthy cluster of three members. Keyword arguments change
it."""

from __future__ import annotations

from collections.abc import Mapping
from copy import replace
from datetime import UTC, datetime
from typing import Any

from etcdpilot.model.etcd.answers import HashOfKeys, Header, MemberEntry, MemberStatus
from etcdpilot.model.etcd.v2_api import V2Store
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Absent, Known, Unknown
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.client_path_results import GatewayAnswer, GatewayState
from etcdpilot.model.reports.evidence import (
    ClusterEvidence,
    DesiredState,
    Histogram,
    HostEvidence,
    MemberEvidence,
    MemberMetrics,
)
from etcdpilot.model.state.member_state import Port, Signs
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import (
    DataObservation,
    HostObservation,
    Machine,
    Process,
    ServiceObservation,
)
from etcdpilot.model.unreachable import NoAnswer
from etcdpilot.observing.members.signs import with_own_signs, with_reported_signs
from tests.unit.data_copies import copies_of

NOW = datetime(2026, 12, 17, 12, tzinfo=UTC)
HOUR, DAY = 3600.0, 86400.0
MIB, GIB = 2**20, 2**30
CLUSTER_ID = 0xC1
FAST = Histogram(((0.001, 900), (0.002, 995), (0.004, 1000), (0.008, 1000)))
REFUSED = Unknown("Verbindungsaufbau abgelehnt", kind=NoAnswer.REFUSED)  # only the kind counts
SILENT = Unknown("no connection within 0.7 s", kind=NoAnswer.HANGING)
NO_LEADER = Unknown("etcdserver: no leader")


def slow(bound: float) -> Histogram:
    """One in five durations is longer than `bound` seconds."""
    return Histogram(((0.001, 700), (bound, 800), (2 * bound, 1000)))


def entry(number: int, **changes: Any) -> MemberEntry:
    address = f"10.0.0.{10 + number}"
    made = MemberEntry(
        number, f"m{number}", (f"https://{address}:2380",), (f"https://{address}:2379",), False
    )
    return replace(made, **changes)


ENTRIES = tuple(entry(number) for number in range(1, 6))  # some tests use five members


def status(number: int, **changes: Any) -> MemberStatus:
    made = MemberStatus(
        header=Header(CLUSTER_ID, number, 5000, 3),
        version="3.6.18",
        db_size=20 * MIB,
        db_size_in_use=15 * MIB,
        leader=1,
        raft_index=9000,
        raft_term=3,
        raft_applied_index=9000,
        is_learner=False,
        errors=(),
        db_size_quota=2 * GIB,
    )
    return replace(made, **changes)


def metrics(number: int, **changes: Any) -> MemberMetrics:
    others = [f"{each}" for each in (1, 2, 3) if each != number]
    made = MemberMetrics(
        started=NOW.timestamp() - 3 * DAY,
        wal_fsync=FAST,
        backend_commit=FAST,
        round_trips=tuple((other, FAST) for other in others),
        connected=tuple((other, True) for other in others),
        leader_changes=1,
        quota=2 * GIB,
        open_files=40,
        most_files=65536,
        compacted_revision=4000,
    )
    return replace(made, **changes)


def member(number: int, **changes: Any) -> MemberEvidence:
    """A healthy member. If a change is a mapping, it replaces only these fields of the default
    value."""
    made = MemberEvidence(
        f"m{number}",
        f"https://10.0.0.{10 + number}:2379",
        entry(number),
        status=Known(status(number)),
        read=Known(True),
        listed=Known(ENTRIES),
        hash=Known(HashOfKeys(Header(CLUSTER_ID, number, 5000, 3), 0xABCD, 5000, 4000)),
        metrics=Known(metrics(number)),
        arguments=Known(("--name", f"m{number}")),
        clock=Known(0.2),
        gateway=Known(GatewayAnswer(GatewayState.WORKS, "/v3")),
        v2=Known(V2Store.OFF),
    )
    for name, value in changes.items():
        before = getattr(made, name)
        if isinstance(value, Mapping):
            changed = replace(before.value if isinstance(before, Known) else before, **value)
            value = Known(changed) if isinstance(before, Known) else changed
        made = replace(made, **{name: value})
    return made


def dead(number: int, why: Unknown = REFUSED, **changes: Any) -> MemberEvidence:
    said = dict.fromkeys(("status", "read", "listed", "hash", "metrics", "arguments", "clock"), why)
    return member(number, signs=Signs(client_port=Port.NO_CONNECTION), **said, **changes)


def cut_off(*missing: int, number: int) -> MemberEvidence:
    """A healthy member that has lost its connections to the members `missing`."""
    others = tuple((str(each), each not in missing) for each in (1, 2, 3) if each != number)
    return member(number, metrics={"connected": others})


def cluster_evidence(
    *members: MemberEvidence, reached: bool = False, **changes: Any
) -> ClusterEvidence:
    """The healthy cluster, in which `members` replace those with the same ID. `reached`: the other
    members still have connections to members that do not answer."""
    gone = [each.entry.id for each in members if each.entry and not each.answers and not reached]
    found = {number: cut_off(*gone, number=number) for number in (1, 2, 3)}
    more = []
    for each in members:
        if each.entry is not None:
            found[each.entry.id] = each
        else:
            more.append(each)
    listed = tuple(each.entry for each in found.values() if each.entry is not None)
    changes["copies"] = copies_of(*changes.get("copies", ()))
    made = ClusterEvidence("c1", NOW, (*found.values(), *more), Known(listed), Known(()))
    return with_signs(replace(made, **changes))


def with_signs(evidence: ClusterEvidence) -> ClusterEvidence:
    """Give the members the signs that an observation with these answers has."""
    members = [with_own_signs(each) for each in evidence.members]
    return replace(evidence, members=tuple(with_reported_signs(x, members) for x in members))


MACHINE = Machine("amd64", "Linux", 252, 4, 8 * GIB, NOW.timestamp(), False, (), 100 * GIB)
SERVICE = ServiceObservation("/etc/systemd/system/etcd.service", True, "active", "success", 0, ())
PROCESS = Process(99, "/usr/local/bin/etcd", (), (("ETCD_NAME", "m2"),))
HOST = HostObservation(
    machine=MACHINE,
    files=(),
    certificates=(),
    binary=Known(Version(3, 6, 18)),
    service=SERVICE,
    process=PROCESS,
    data=DataObservation(True, True, False, 9000),
    marker=Absent(),
    busy_ports=(),
)


def managed(number: int, cause: str = "", todo: str = "", **changes: Any) -> dict[str, Any]:
    """Arguments of `sick` for a cluster with a cluster file, and the host of one member."""
    host = HostEvidence(f"m{number}", Known(replace(HOST, **changes)), cause, todo)
    return {"managed": True, "hosts": (host,), "desired": DesiredState(NOTHING_TO_DO)}


def on_host(number: int, **changes: Any) -> HostEvidence:
    """The host of a member. `changes` are fields of its `Machine`."""
    machine = replace(MACHINE, **changes)
    return HostEvidence(f"m{number}", Known(replace(HOST, machine=machine)))


NOTHING_TO_DO = Plan("c1", Membership(), ())


def desired(plan: Mapping[str, Any] | None = None, **changes: Any) -> dict[str, Any]:
    records = {name: changes.pop(name, None) for name in ("backups", "outdated")}
    made = DesiredState(replace(NOTHING_TO_DO, **(plan or {})), **changes)
    return {"managed": True, "desired": made, **records}
