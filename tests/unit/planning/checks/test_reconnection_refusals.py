"""Which running members must not be connected, by new certificates or by a restart."""

from etcdpilot.planning.checks.copy_checks import AffectedMembers
from etcdpilot.planning.checks.reconnections import reconnection_refusal, unread_refusal
from tests.unit.data_copies import at, copies_of, data_copy
from tests.unit.planning.checks.inputs import A, B, C
from tests.unit.tables import cases

ALL = AffectedMembers(connected=frozenset((A, B, C)))


def empty(name, **facts):
    return at(name, 3, has_no_write=True, **facts)


@cases(
    "copies, stopped",
    {
        "older disks": ([at(A, 9), at(B, 9), at(C, 20)], f"{A} and {B}"),
        "older disks beside a stopped member": (
            [at(A, 9), at(B, 9), at(C, 20, runs=False)],
            f"{A} and {B}",
        ),
        "they are stopped": ([at(A, 9, runs=False), at(B, 9, runs=False), at(C, 20)], ""),
        "one is only behind": ([at(A, 9), at(B, 20), at(C, 20)], ""),
        "an empty majority": ([empty(A), empty(B), at(C, 20)], f"{A} and {B}"),
        "it is stopped": ([empty(A, runs=False), empty(B, runs=False), at(C, 20)], ""),
        "an empty minority": ([empty(A), at(B, 20), at(C, 20)], ""),
        "a new cluster": ([empty(A), empty(B), empty(C)], ""),
        "behind a quorum": ([at(A, 20, leader=1), at(B, 20, leader=1), at(C, 9)], ""),
        "apart from a quorum": (
            [at(A, 30, term=3, leader=1), at(B, 30, term=3, leader=1), at(C, 20)],
            C,
        ),
    },
)
def test_members_that_could_cost_a_write_must_stop_first(copies, stopped):
    refusal = reconnection_refusal(ALL, 3, copies_of(*copies), copies_of(*copies))
    assert bool(refusal) == bool(stopped)
    assert not refusal or f"{stopped} must be stopped first" in str(refusal.remedy)


def test_a_member_that_goes_on_committing_is_only_read_later_than_the_others():
    earlier, now = (copies_of(at(A, x), at(B, x), at(C, x + 5)) for x in (10, 20))
    assert reconnection_refusal(ALL, 3, earlier, earlier)
    assert reconnection_refusal(ALL, 3, now, earlier) is None


def unread(name, **facts):
    return data_copy(name, "", problem="it took too long", **facts)


@cases(
    "copies, is_refused",
    {
        "no leader": ([at(A, 9), at(B, 9), unread(C, runs=True)], True),
        "it is stopped": ([at(A, 9), at(B, 9), unread(C)], True),
        "nobody runs": ([at(A, 9, runs=False), unread(C)], False),
        "it waits beside a quorum": ([at(A, 9, leader=1), unread(C, runs=True)], True),
        "it is stopped beside a quorum": ([at(A, 9, leader=1), at(B, 9), unread(C)], False),
        "it is the only member": ([unread(C, runs=True)], False),
    },
)
def test_data_that_could_not_be_read_is_not_exposed_to_a_leader(copies, is_refused):
    assert bool(unread_refusal(ALL, copies_of(*copies))) == is_refused
