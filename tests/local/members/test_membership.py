"""Adding, removing, replacing and moving members of real local clusters during writes, also with
interruptions."""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
from pathlib import Path

import pytest

from etcdpilot.model.plans.events import PlanBecameStale
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.steps.steps import RestartMember
from etcdpilot.planning.checks import proof
from etcdpilot.workflows.change import operations, planning_input
from etcdpilot.workflows.context import cluster_context, cluster_file
from lab.support.etcd_versions import Etcd, all_versions
from lab.support.extent import LONG, in_turn, long_case, only_long
from lab.support.local.changing import EVERY_MOMENT, Cluster, had_quorum
from tests.support.states import writing

pytestmark = [pytest.mark.local, pytest.mark.timeout(240)]

CLASSIC = [each for each in all_versions() if each.version in ("3.4.23", "3.5.30")]
NEWEST = all_versions()[-1:]


@pytest.fixture(params=CLASSIC + NEWEST if LONG else NEWEST, ids=str)
def etcd(request: pytest.FixtureRequest) -> Etcd:
    return request.param


@pytest.fixture
def cluster(tmp_path: Path):
    """Not started yet. Without --etcd-dir, it runs the etcd that `usual_etcd` chooses."""
    if not NEWEST:
        pytest.skip("no etcd on this machine; run lab/bin/binaries")
    here = Cluster.at(tmp_path)
    yield here
    here.close()


def of(etcd: Etcd) -> tuple[str, str]:
    return ("--etcd-dir", str(etcd.directory / "etcd"))


@only_long
def test_a_cluster_grows_from_one_to_five_members_and_back_during_writes(
    cluster: Cluster, etcd: Etcd
):
    cluster.begin_with(1, *of(etcd))
    with cluster.under_load():
        cluster.add(1)
        cluster.add(2)
        assert cluster.states() == dict.fromkeys(("etcd-0", "etcd-1", "etcd-2"), "voting")
        cluster.name_members(0, 1, 2, 3, 4)
        cluster.run("apply", "--yes")
        assert list(cluster.states().values()) == ["voting"] * 5
        cluster.name_members(0, 1, 2)
        cluster.run("apply", "--yes", "--allow-removal", "etcd-3", "--allow-removal", "etcd-4")
        assert list(cluster.states().values()) == ["voting"] * 3
        cluster.run("member", "remove", "etcd-2", "--yes")
        cluster.run("member", "remove", "etcd-1", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0")
    assert len(cluster.renamed_data_directories()) == 4


@only_long
def test_one_apply_replaces_all_three_members_one_after_the_other(cluster: Cluster, etcd: Etcd):
    cluster.begin_with(3, *of(etcd))
    cluster.name_members(3, 4, 5)
    gone = [word for name in ("etcd-0", "etcd-1", "etcd-2") for word in ("--allow-removal", name)]
    with cluster.under_load() as seen:
        shown = cluster.run("apply", "--yes", *gone).out
    assert "5 voters" not in shown, "the cluster may grow by one member only"
    assert "one more failure stops writes" not in shown, (
        "the cluster must always tolerate a failure"
    )
    assert had_quorum(seen)
    cluster.assert_healthy_and_unchanged("etcd-3", "etcd-4", "etcd-5")


@only_long
def test_several_changes_of_one_file_are_one_plan(cluster: Cluster):
    cluster.begin_with(3)
    cluster.name_members(0, 3, 2, 4)
    cluster.edit("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n")
    with cluster.under_load():
        cluster.run("apply", "--yes", "--allow-removal", "etcd-1")
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-2", "etcd-3", "etcd-4")


def test_the_leader_hands_over_before_it_is_removed(cluster: Cluster, etcd: Etcd):
    cluster.begin_with(3, *of(etcd))
    leader = cluster.leader()
    with cluster.under_load() as seen:
        shown = cluster.run("member", "remove", leader, "--yes").out
    assert 0 <= shown.rfind(f"hand the leadership of {leader}") < shown.rfind(f"remove {leader}"), (
        shown
    )
    left = cluster.rows()
    assert had_quorum(seen)
    cluster.assert_healthy_and_unchanged(*left)


@pytest.mark.quick
def test_a_dead_member_is_replaced_and_its_data_stays_aside(cluster: Cluster, etcd: Etcd):
    cluster.begin_with(3, *of(etcd))
    old = cluster.rows()["etcd-1"]["id"]
    cluster.kill("etcd-1")
    with cluster.under_load():
        cluster.run("member", "replace", "etcd-1", "--yes")
    assert cluster.rows()["etcd-1"]["id"] != old
    assert len(cluster.renamed_data_directories()) == 1
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@only_long
def test_a_member_without_its_data_is_never_started_under_its_old_identity(
    cluster: Cluster, etcd: Etcd
):
    cluster.begin_with(3, *of(etcd))
    cluster.kill("etcd-1")
    shutil.rmtree(cluster.state / "members" / "etcd-1" / "data")
    refused = cluster.run("apply", "--yes", code=3).err
    assert "The data of etcd-1" in refused and "etcdpilot member replace etcd-1" in refused
    assert sorted(cluster.members()) == ["etcd-0", "etcd-2"]
    with cluster.under_load():
        cluster.run("member", "replace", "etcd-1", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


def test_a_running_member_is_replaced_at_its_place_only_if_that_is_confirmed(cluster: Cluster):
    cluster.begin_with(3)
    before = cluster.file.read_text()
    refused = cluster.run("member", "replace", "etcd-1", "--yes", code=3).err
    assert "etcd-1 is running" in refused and "--allow-reduced-redundancy" in refused
    assert cluster.file.read_text() == before
    with cluster.under_load():
        cluster.run("member", "replace", "etcd-1", "--yes", "--allow-reduced-redundancy")
    assert cluster.file.read_text() == before, (
        "`retire` must be removed from the cluster file again"
    )
    assert len(cluster.renamed_data_directories()) == 1
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@only_long
def test_a_live_member_is_replaced_on_other_ports(cluster: Cluster):
    cluster.begin_with(3)
    old = cluster.rows()["etcd-1"]["id"]
    client, peer = cluster.ports[5]
    cluster.edit(
        cluster.line(1),
        f'  - {{name: etcd-1, client-port: {client}, peer-port: {peer}, retire: "{old}"}}',
    )
    cluster.run("apply", "--yes", code=3)
    with cluster.under_load():
        cluster.run("apply", "--yes", "--allow-reduced-redundancy")
    assert cluster.rows()["etcd-1"]["id"] != old
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@pytest.mark.parametrize("which", [long_case("peer"), long_case("client"), "both"])
def test_a_member_moves_to_other_ports_and_stays_who_it_is(
    cluster: Cluster, etcd: Etcd, which: str
):
    cluster.begin_with(3, *of(etcd))
    row = cluster.rows()["etcd-1"]
    (old_client, old_peer), (new_client, new_peer) = cluster.ports[1], cluster.ports[5]
    client = new_client if which in ("client", "both") else old_client
    peer = new_peer if which in ("peer", "both") else old_peer
    cluster.edit(cluster.line(1), f"  - {{name: etcd-1, client-port: {client}, peer-port: {peer}}}")
    with cluster.under_load() as seen:
        cluster.run("apply", "--yes")
    now = cluster.rows()["etcd-1"]
    assert now["id"] == row["id"]
    assert now["peer_urls"] == [f"https://127.0.0.1:{peer}"] and now["client_urls"] == [
        f"https://127.0.0.1:{client}"
    ]
    assert had_quorum(seen)
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@only_long
def test_a_stopped_member_can_move_to_another_address(cluster: Cluster):
    """For example, its machine starts again with its old disk and another address."""
    cluster.begin_with(3)
    row = cluster.rows()["etcd-1"]
    cluster.kill("etcd-1")
    client, peer = cluster.ports[5]
    cluster.edit(cluster.line(1), f"  - {{name: etcd-1, client-port: {client}, peer-port: {peer}}}")
    with cluster.under_load():
        cluster.run("apply", "--yes")
    now = cluster.rows()["etcd-1"]
    assert now["id"] == row["id"] and now["peer_urls"] == [f"https://127.0.0.1:{peer}"]
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


@only_long
def test_a_learner_of_an_interrupted_command_is_promoted(cluster: Cluster):
    cluster.begin_with(3)
    client, peer = cluster.ports[3]
    cut = cluster.run_and_kill(
        "before:8",
        "member",
        "add",
        "etcd-3",
        "--client-port",
        str(client),
        "--peer-port",
        str(peer),
        "--yes",
    )
    assert cut.code == -9 and cluster.states()["etcd-3"] == "learning"
    cluster.run("member", "promote", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2", "etcd-3")


@only_long
def test_a_learner_that_is_no_longer_in_the_cluster_file_is_removed(cluster: Cluster):
    cluster.begin_with(3)
    client, peer = cluster.ports[3]
    for moment in ("before:6", "before:2"):  # killed after it was added, then after it was started
        cluster.run_and_kill(
            moment,
            "member",
            "add",
            "etcd-3",
            "--client-port",
            str(client),
            "--peer-port",
            str(peer),
            "--yes",
        )
    assert cluster.states()["etcd-3"] in ("added", "learning")
    cluster.run("member", "remove", "etcd-3", "--yes")
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


def test_an_option_is_changed_member_by_member_with_the_leader_last(cluster: Cluster, etcd: Etcd):
    cluster.begin_with(3, *of(etcd))
    leader = cluster.leader()
    cluster.edit("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n")
    with cluster.under_load() as seen:
        cluster.run("apply", "--yes")
    restarts = [entry["step"] for entry in cluster.journal() if entry["step"].startswith("restart")]
    assert restarts[-1].startswith(f"restart {leader},") and len(restarts) == 6
    assert had_quorum(seen)
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


CHANGES = {
    "add": ("member", "add", "etcd-3", "--yes"),
    "remove": ("member", "remove", "etcd-1", "--yes"),
    "replace": ("member", "replace", "etcd-1", "--yes"),
    "option": ("apply", "--yes"),
    "restart": ("restart", "--yes"),
    "move": ("apply", "--yes"),
    "swap": (
        "apply",
        "--yes",
        "--allow-removal",
        "etcd-0",
        "--allow-removal",
        "etcd-1",
        "--allow-removal",
        "etcd-2",
    ),
}


@pytest.mark.timeout(900)  # a swap of all members takes dozens of runs
@pytest.mark.parametrize("change", CHANGES if LONG else ("replace",))
def test_a_change_that_was_interrupted_at_any_step_is_finished_by_the_same_command(
    cluster: Cluster, change: str
):
    """The command is killed at each step: when it begins, while it runs, and when it is complete
    but not yet recorded. CI takes the first of these moments, and the long tests one by their
    seed."""
    cluster.begin_with(3)
    names = ["etcd-0", "etcd-1", "etcd-2"]
    more: tuple[str, ...] = ()
    match change:
        case "add":
            names.append("etcd-3")
            client, peer = cluster.ports[3]
            more = ("--client-port", str(client), "--peer-port", str(peer))
        case "remove":
            names.remove("etcd-1")
        case "replace":
            cluster.kill("etcd-1")
        case "option":
            cluster.edit("etcd:\n", "etcd:\n  options: {max-txn-ops: 256}\n")
        case "move":
            client, peer = cluster.ports[5]
            cluster.edit(
                cluster.line(1), f"  - {{name: etcd-1, client-port: {client}, peer-port: {peer}}}"
            )
        case "swap":
            cluster.name_members(3, 4, 5)
            names = ["etcd-3", "etcd-4", "etcd-5"]
    with cluster.under_load():
        # A second `member replace` would be refused, because the new member is running.
        again = ("apply", "--yes") if change == "replace" else ()
        moments = (
            ("before:2",) if change == "swap" else in_turn(EVERY_MOMENT) if LONG else ("after:1",)
        )
        cluster.run_with_kills(*CHANGES[change], *more, again=again, moments=moments)
    cluster.assert_healthy_and_unchanged(*names)


@only_long
def test_a_member_that_does_not_start_with_a_new_option_gets_its_old_options_back(
    cluster: Cluster, etcd: Etcd
):
    cluster.begin_with(3, *of(etcd))
    before, processes = cluster.file.read_text(), cluster.members()
    scripts = {path: path.read_bytes() for path in cluster.state.glob("members/*/run")}
    # An address that this machine does not have. etcd fails when it starts.
    cluster.edit("etcd:\n", "etcd:\n  options: {listen-metrics-urls: 'http://198.51.100.1:9'}\n")
    for _ in range(2):  # the second time from the same state
        failed = cluster.run("apply", "--yes", code=6).err
        assert (
            "did not start with the new configuration. The previous one was restored, and" in failed
        ), failed
        assert "198.51.100.1" in failed, "the error must contain the reason that etcd gave"
        assert set(cluster.states().values()) == {"voting"}
        assert {path: path.read_bytes() for path in scripts} == scripts
    others = [name for name, pid in cluster.members().items() if processes[name] == pid]
    assert len(others) == 2, "only one member may be restarted"
    cluster.file.write_text(before)
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


def test_a_member_that_etcdpilot_did_not_add_is_never_removed(cluster: Cluster):
    cluster.begin_with(3)
    _, peer = cluster.ports[6]
    words = (
        "ctl",
        "--",
        "member",
        "add",
        "stranger",
        "--learner",
        f"--peer-urls=https://127.0.0.1:{peer}",
    )
    # A new cluster answers `unhealthy cluster` for five seconds.
    while cluster.run(*words, code=None).code:
        pass
    refused = cluster.run("apply", "--yes", code=3).err
    assert "etcdpilot did not add it" in refused and "etcdpilot ctl -- member remove" in refused
    listed = cluster.run("ctl", "--", "member", "list").out
    assert str(peer) in listed


def test_a_data_directory_with_somebody_elses_files_is_not_taken(cluster: Cluster):
    cluster.begin_with(1)
    data = cluster.state / "members" / "etcd-1" / "data"
    data.mkdir(parents=True)
    (data / "letters.txt").write_text("dear diary")
    cluster.name_members(0, 1)
    refused = cluster.run("apply", "--yes", code=3).err
    assert "contains files that do not belong to etcd" in refused
    assert (data / "letters.txt").read_text() == "dear diary"


def test_a_removed_member_can_be_added_again_and_its_old_data_is_kept(
    cluster: Cluster,
):
    cluster.begin_with(3)
    cluster.run("member", "remove", "etcd-2", "--yes")
    first = cluster.renamed_data_directories()
    cluster.add(2)
    assert cluster.renamed_data_directories() == first
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1", "etcd-2")


def test_the_journal_records_restarts_and_leader_changes(cluster: Cluster):
    cluster.begin_with(3)
    leader = cluster.leader()
    with cluster.under_load() as seen:
        cluster.run("restart", "--yes")
    assert cluster.leader() != leader
    assert had_quorum(seen)
    to = next(name for name in cluster.states() if name != cluster.leader())
    cluster.run("member", "move-leader", to)
    assert cluster.leader() == to
    told = cluster.run("journal").out
    assert "restart etcd-0" in told and f"to {to}" in told


def test_the_present_leader_hands_over_before_its_restart_even_if_it_changed_since_the_plan(
    cluster: Cluster,
):
    """For example, after an election between the plan and this step."""
    cluster.begin_with(3)
    leader = cluster.leader()
    asyncio.run(restart_alone(cluster, leader))
    assert cluster.leader() != leader
    said = (cluster.state / "members" / leader / "etcd.log").read_text()
    assert "skipped leadership transfer; local server is not leader" in said, (
        "it must not be the leader when it is stopped"
    )


async def restart_alone(cluster: Cluster, name: str) -> None:
    wanted, _ = cluster_file.read_file(cluster.file)
    async with cluster_context.open_cluster(wanted, writing(cluster.state)) as site:
        start = (
            await planning_input.look(site, planning_input.record_identity(site))
        ).observed.membership
        steps = tuple(proof.planned_steps((RestartMember(name, "the test wants it"),), start))
        async for event in operations.apply(site, Plan(wanted.name, start, steps)):
            assert not isinstance(event, PlanBecameStale), event


@pytest.mark.skipif(not LONG, reason="only in the long form (ETCDPILOT_LONG=1): copies 600 MB")
def test_a_learner_that_copies_much_data_reports_its_progress(
    cluster: Cluster,
):
    cluster.begin_with(1)
    asyncio.run(filled(cluster, 600))
    client, peer = cluster.ports[1]
    ports = ("--client-port", str(client), "--peer-port", str(peer))
    said = cluster.run("member", "add", "etcd-1", *ports, "--yes", "-o", "json").out
    events = [json.loads(line) for line in said.splitlines() if line.startswith('{"event"')]
    kinds = [event["event"] for event in events]
    assert kinds[0] == "planned" and {"started", "waiting", "done"} <= set(kinds)
    told = [
        event["on"] for event in events if event["event"] == "waiting" and " MiB " in event["on"]
    ]
    assert told and all(re.search(r"\(\d+\.\d of \d+\.\d MiB copied\)", each) for each in told), (
        kinds
    )
    cluster.assert_healthy_and_unchanged("etcd-0", "etcd-1")


async def filled(cluster: Cluster, megabytes: int) -> None:
    wanted, _ = cluster_file.read_file(cluster.file)
    async with cluster_context.open_cluster(wanted, cluster.state) as site:
        for number in range(megabytes):
            await site.connection.client().kv.put(
                f"/much/{number}", os.urandom(1_000_000), timeout=30
            )
