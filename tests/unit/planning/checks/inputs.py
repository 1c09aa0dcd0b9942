"""Builds the input of a single check. By default, three members work, and nothing is wrong."""

import pickle
from copy import replace
from datetime import timedelta

from etcdpilot.model.etcd.answers import Header, MemberEntry, MemberStatus
from etcdpilot.model.knowledge import Known, Unknown
from etcdpilot.model.spec.cluster_spec import Adopted
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.state.observation import (
    DataObservation,
    EtcdObservation,
    Marker,
    Observation,
    Process,
    ServiceObservation,
)
from etcdpilot.model.state.recorded_state import RecordedState
from etcdpilot.model.steps.steps import RestartMember
from tests.unit.clusters import cluster, member, planning_input
from tests.unit.planning.kubeadm_inputs import NOW, VALID
from tests.unit.planning.sample_hosts import GOOD, host

NAMES = A, B, C = ("etcd-0", "etcd-1", "etcd-2")
SECOND, DAY = timedelta(seconds=1), timedelta(days=1)
STATES = {
    "v": MemberState.VOTING,
    "d": MemberState.DOWN,
    "l": MemberState.LEARNING,
    "a": MemberState.ADDED,
    "-": MemberState.ABSENT,
}
RECORDED = RecordedState("token", "c5", ((A, "a5"),), formed=True)
DATA = DataObservation(True, True, False, 5, "a5", "c5")
NO_DATA = DataObservation(False, False, False, 0)
ADOPTED = Adopted("c5")
RESTART = RestartMember(A, "")


def marker(cluster="prod", **changes):
    return Known(replace(Marker(cluster, A, "c5", (), "", 0), **changes))


def stopped(**changes):
    service = ServiceObservation("etcd.service", False, "inactive", "", 0, ())
    return replace(host(), **{"service": service, "data": DATA, **changes})


def running(*arguments, **changes):
    return stopped(process=Process(9, "/bin/etcd", arguments, ()), **changes)


def on_machine(**changes):
    return running(machine=replace(GOOD, **changes))


def certificate(left=300 * DAY, lifetime=360 * DAY, **changes):
    return replace(VALID, not_before=NOW + left - lifetime, not_after=NOW + left, **changes)


def status(number, release="3.5.30", cluster_id=0xC5, **more):
    return MemberStatus(
        Header(cluster_id, 1000 + number, 1, 1), release, 1, 1, 1, 1, 1, 1, False, (), **more
    )


def inputs(*hosts, states="vvv", wanted=None, answers=(), stored=(), **recorded):
    """`states` has a letter for each member. `hosts` and `answers` begin with the first member, and
    None is one that cannot be reached."""
    names = [f"etcd-{number}" for number in range(len(states))]
    hosts += tuple(running() if each in "vl" else stopped() for each in states[len(hosts) :])
    entries = tuple(
        MemberEntry(1000 + at, name, member(at).advertise_peer_urls, (), False)
        for at, name in enumerate(names)
    )

    def by_name(values):
        return tuple((names[at], Known(x) if x else Unknown("off")) for at, x in enumerate(values))

    etcd = EtcdObservation(Known(entries) if answers else Unknown("off"), by_name(answers))
    membership = Membership.from_states(dict(zip(names, map(STATES.get, states), strict=True)))
    observed = Observation(by_name(hosts), etcd, membership, stored=stored)
    return planning_input(
        wanted or cluster(), as_read(observed), replace(RECORDED, **recorded), NOW
    )


def as_read(value):
    """Return an equal value that shares no string with the given one, as if a host had sent it."""
    return pickle.loads(pickle.dumps(value))


def codes(refusals):
    return " ".join(each.code for each in refusals)


def refused_members(refusals):
    return [name for each in refusals for name in each.members]
