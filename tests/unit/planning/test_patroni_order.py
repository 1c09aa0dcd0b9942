"""Which Patroni stops before a restore, and which starts first afterwards."""

from copy import replace

import pytest

from etcdpilot.model.plans import patroni_order as order
from etcdpilot.model.state.owed_restarts import (
    HeldPatroni,
    PatroniCluster,
    PatroniKeys,
    PatroniNode,
    UnreadHost,
)
from etcdpilot.observing.installed.patroni_nodes import clusters_of, parse_node
from tests.unit.applying.sample_patroni import PATRONI

PREFIX = "/service/main"
GONE = (UnreadHost("db on c", "No route to host."),)


def node(name, position=100, timeline=2, **facts):
    return PatroniNode(f"db on {name}", name, PREFIX, timeline=timeline, position=position, **facts)


PRIMARY = node("a", is_writable=True, was_primary=True, leads=True)
DEMOTED, BEHIND = node("a"), node("b", 40)


def cluster(*nodes, unread=(), is_paused=False):
    nodes = tuple(replace(each, is_paused=is_paused) for each in nodes)
    return PatroniCluster(PREFIX, ("db",), nodes, unread)


def stopped(hosts, leader, members=None, is_current=False):
    present = None if members is None else PatroniKeys(members=frozenset(members))
    stops = order.stops_before(hosts, leader, present, is_current=is_current)
    return tuple("".join(each.name for each in part) for part in (stops.patroni, stops.postgres))


def why_not(hosts, is_current=False):
    held = HeldPatroni(PREFIX, ("db",), hosts.nodes, is_current=is_current)
    return order.why_not_to_start(hosts, held, "b")


@pytest.mark.parametrize(
    ("last", "other"),
    [
        (DEMOTED, BEHIND),
        (DEMOTED, node("b", 900, timeline=1, was_primary=True)),  # crashed before a failover
        (node("a", 10, was_primary=True), BEHIND),  # crashed long after its last checkpoint
        (node("a", has_replicas=True), node("b")),
    ],
)
def test_the_last_primary_is_found_although_the_leader_key_names_another(last, other):
    assert order.last_primary((other, last), leader="b") == last


def test_in_a_pause_every_patroni_stops_and_no_postgresql():
    assert stopped(cluster(PRIMARY, BEHIND, is_paused=True), "b", "ab") == ("ab", "")


def test_without_a_quorum_patroni_stops_only_if_the_leader_key_is_wrong():
    assert stopped(cluster(DEMOTED, BEHIND), "b") == ("ab", "")
    assert stopped(cluster(DEMOTED, BEHIND), "") == ("ab", "")
    assert stopped(cluster(DEMOTED, BEHIND), "a") == ("", "")
    assert stopped(cluster(PRIMARY, BEHIND), "a") == ("", "")  # failsafe_mode needs the replica


def test_beside_an_unread_host_the_primary_keeps_its_patroni():
    hosts = cluster(PRIMARY, BEHIND, unread=GONE, is_paused=True)
    assert stopped(hosts, "a", "abc") == ("", "")
    assert stopped(hosts, "b", "abc") == ("b", "")
    assert stopped(hosts, "c", "ab") == ("b", "")  # it has lost its lease, so it does not run
    assert not why_not(hosts) and not hosts.is_in_hand


def test_the_primary_stops_if_the_leader_key_will_promote_an_unread_host():
    hosts = cluster(PRIMARY, BEHIND, unread=GONE, is_paused=True)
    assert stopped(hosts, "c", "abc") == stopped(hosts, "c") == ("ab", "a")


def test_no_replica_starts_on_a_backup_while_an_unread_host_may_be_the_primary():
    hosts = cluster(BEHIND, unread=GONE)
    assert stopped(hosts, "b") == ("b", "")
    assert "No leader key was deleted" in why_not(hosts)
    assert not why_not(hosts, is_current=True)


def test_nothing_starts_beside_two_primaries_or_without_the_last_one():
    assert "both run a primary" in why_not(cluster(PRIMARY, replace(BEHIND, is_writable=True)))
    assert "last primary" in why_not(cluster(replace(PRIMARY, runs=False), BEHIND))
    assert not why_not(cluster(replace(PRIMARY, runs=False, is_held=True), BEHIND))


def test_a_member_that_the_cluster_file_does_not_list_counts_as_unread():
    keys = PatroniKeys(members=frozenset("abc"))
    assert not order.with_unlisted(cluster(PRIMARY, BEHIND), keys).is_in_hand


def test_a_stopped_patroni_keeps_the_position_that_it_has_told():
    held = HeldPatroni(PREFIX, ("db",), (DEMOTED, BEHIND))
    by_files = cluster(node("a", 10, runs=False), node("b", 20, runs=False))
    assert order.last_primary(order.with_earlier_facts(by_files, held).nodes).name == "a"


def test_hosts_with_one_leader_key_are_one_cluster_under_any_names():
    consumers = [replace(PATRONI, name=name, host=host) for name, host in ("xa", "yb", "zc")]
    hosts = [replace(DEMOTED, consumer="x on a"), replace(BEHIND, consumer="y on b")]
    (whole,) = clusters_of([*hosts, UnreadHost("z on c", "")], consumers)
    assert whole.names == {"a", "b"} and whole.unread


def test_a_host_whose_data_nothing_describes_is_not_taken_for_a_replica():
    settings = "name: a\nscope: main\nnamespace: /db/"
    with pytest.raises(ValueError, match="pg_controldata"):
        parse_node(PATRONI, settings, "api: null\nunit: inactive")
    printed = (
        "Database cluster state: in production\npostgres: runs\nLatest checkpoint location: 1/10"
    )
    read = parse_node(PATRONI, settings, printed)
    assert (read.prefix, read.is_writable, read.position) == ("/db/main", True, (1 << 32) + 16)
