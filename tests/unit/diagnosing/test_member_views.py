"""Each member has one view, which joins its answers, its host and its data."""

from copy import replace

from etcdpilot.diagnosing.member_views import member_views
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.repair_picture import Seat
from etcdpilot.model.reports.copies import Copies
from etcdpilot.model.reports.member_view import HostAccess
from etcdpilot.model.reports.starts import Probe
from etcdpilot.model.state.member_state import Standing
from tests.unit.doctor_evidence import NO_LEADER, cluster_evidence, dead, entry, member
from tests.unit.planning.checks.inputs import NAMES, inputs
from tests.unit.start_evidence import all_down, one_down, seen
from tests.unit.tables import cases
from tests.unit.workflows.repair.broken_clusters import DAMAGED, installed, removed

BROKEN = seen(2, data=DAMAGED)


@cases(
    "options",
    {
        "by its peer URL": BROKEN.location.options,
        "by the ID in its data": {"initial-advertise-peer-urls": "https://elsewhere:2380"},
    },
)
def test_a_member_whose_files_have_another_name_has_one_view(options):
    renamed = replace(BROKEN, location=replace(BROKEN.location, name="typo", options=options))
    files = installed(2, options={"name": "typo"})
    views = member_views(one_down(renamed, installed=(files,)))
    assert [view.name for view in views] == ["m1", "m2", "m3"]
    assert [view.host.name for view in views] == ["UNREAD", "READ", "UNREAD"]
    assert (views[1].entry, views[1].installed, views[1].is_spoiled) == (entry(2), files, True)


def test_a_member_that_only_a_host_shows_is_out():
    seats = {view.name: view.seat for view in member_views(removed(BROKEN))}
    assert seats == {"m1": Seat.VOTER, "m2": Seat.OUT, "m3": Seat.VOTER}


@cases(
    "data, runs, seat",
    {
        "it runs without a write": ({"logged": 1}, True, Seat.OUT),
        "it runs with writes": ({}, True, Seat.VOTER),
        "another etcd has its ports": ({"logged": 1}, False, Seat.VOTER),
    },
)
def test_an_unlisted_member_that_runs_empty_counts_for_no_quorum(data, runs, seat):
    returned = seen(2, data=data, runs=runs, listeners=(("10.0.0.12:2380", "etcd"),))
    outage = cluster_evidence(member(1, read=NO_LEADER), dead(3))
    evidence = replace(removed(returned), members=outage.members[::2])
    assert member_views(evidence)[2].seat is seat


def test_without_a_member_list_the_files_name_the_unseen_voters():
    _, *others = member_views(all_down(BROKEN))
    assert [(view.name, view.standing, view.peer_urls) for view in others] == [
        ("m1", Standing.UNSEEN, entry(1).peer_urls),
        ("m3", Standing.UNSEEN, entry(3).peer_urls),
    ]


def test_with_records_the_views_have_the_names_and_seats_of_plans():
    views = member_views(cluster_evidence(managed=True), inputs(None, states="dvl"))
    assert [(view.name, view.seat, view.host, view.works) for view in views] == [
        (NAMES[0], Seat.VOTER, HostAccess.SILENT, False),
        (NAMES[1], Seat.VOTER, HostAccess.READ, True),
        (NAMES[2], Seat.LEARNER, HostAccess.READ, True),
    ]


def test_data_that_was_not_read_is_neither_empty_nor_dispensable():
    late = Unknown("reading took too long")
    unread = replace(seen(2), data=late, failed_probes=frozenset({Probe.DATA}))
    views = member_views(one_down(unread))
    assert [view.has_examination for view in views] == [False, True, False]
    assert not any(
        view.is_empty or view.is_spoiled or view.is_dispensable(Copies()) for view in views
    )
