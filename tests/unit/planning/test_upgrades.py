"""Upgrades and downgrades that are interrupted at every step. A member or the whole cluster may
also be killed at that moment. The simulated members read their data like etcd, so a start with the
wrong release fails the test."""

from __future__ import annotations

import asyncio
import copy
import itertools
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest

from etcdpilot.applying import upgrades as applying
from etcdpilot.model.advice import Remedy
from etcdpilot.model.errors import SpecError
from etcdpilot.model.etcd.releases import RECOMMENDED
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Unknown
from etcdpilot.model.member_refs import earlier
from etcdpilot.model.spec.cluster_spec import Automatic, Directory, TlsMode
from etcdpilot.model.spec.host_files import Text
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import EtcdObservation, Marker, Observation
from etcdpilot.model.state.recorded_state import LastRun, RecordedState
from etcdpilot.model.steps.release_steps import CheckStoredMembership
from etcdpilot.model.steps.steps import InstallBinaries, SaveSnapshot, StartMembers
from etcdpilot.planning.checks.running_releases import files_as_they_were
from etcdpilot.planning.commands.apply import plan
from etcdpilot.releases.named_releases import Shelf
from etcdpilot.rendering.marker import marker_text, read_marker, with_last_run, without_last_run
from etcdpilot.workflows.members.release_change import complete_release, upgrades
from lab.support.extent import LONG
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.unit.clusters import cluster, planning_input
from tests.unit.planning import change_cases
from tests.unit.planning.upgrade_runs import run, settle

RELEASES = ("3.5.37", "3.6.18", "3.7.5", "3.6.18", "3.5.37")


def wants(simulated: SimulatedCluster, version: str) -> None:
    simulated.wanted = replace(simulated.wanted, version=Version.parse(version))


def built(version: str, *, members: int = 3, records: bool = True) -> SimulatedCluster:
    wanted = cluster(
        *(change_cases.plain(number) for number in range(members)),
        tls={"mode": TlsMode.OFF},
        version=Version.parse(version),
    )
    simulated = SimulatedCluster(wanted, records=records)
    settle(simulated)
    return simulated


def releases(simulated: SimulatedCluster) -> set[str]:
    return {
        str(simulated.hosts[name].ran)
        for name in simulated.wanted.names
        if simulated.hosts[name].running
    }


def stopped(simulated: SimulatedCluster) -> None:
    for name in simulated.wanted.names:
        simulated.hosts[name].running = False
    simulated.elect()


def disturb(simulated: SimulatedCluster, what: str) -> None:
    match what.split():
        case ["kill", name]:
            simulated.dies(name)
        case ["crash", name]:  # systemd starts it again, with the release that is now installed
            simulated.dies(name)
            simulated.run(name)
        case ["stop"]:
            stopped(simulated)


EVENTS = ("nothing", "kill etcd-0", "kill etcd-2", "crash etcd-0", "crash etcd-1", "stop")


def test_upgrades_and_downgrades_interrupted_at_any_step_are_finished_by_the_same_command():
    """The connection is lost before or after each step of all upgrades and downgrades. Then one of
    EVENTS happens. With ETCDPILOT_LONG=1, the test tries each event at each step."""
    simulated, events = built(RELEASES[0]), itertools.cycle(EVENTS)
    for after in RELEASES[1:]:
        wants(simulated, after)
        for cut, response_lost in itertools.product(
            range(len(simulated.plan().steps)), (False, True)
        ):
            for what in EVENTS if LONG else (next(events),):
                cut_off = copy.deepcopy(simulated)
                cut_off.cut_after, cut_off.response_lost = len(simulated.taken) + cut, response_lost
                run(cut_off)
                cut_off.mend()
                disturb(cut_off, what)
                settle(cut_off)
                assert releases(cut_off) == {after}, (
                    f"{what} at step {cut + 1} on the way to {after}"
                )
        settle(simulated)


def test_a_stopped_cluster_is_started_and_saved_before_it_is_upgraded():
    simulated = built("3.5.37")
    stopped(simulated)
    wants(simulated, "3.6.18")
    steps = [str(each.step) for each in simulated.plan().steps]
    assert steps[0] == "start etcd-0, etcd-1 and etcd-2"
    assert steps[1].startswith("save a snapshot")
    settle(simulated)
    assert releases(simulated) == {"3.6.18"}


@pytest.mark.parametrize(
    "had, wanted, why",
    [
        ("3.5.37", "3.7.5", "in one step"),
        ("3.5.16", "3.6.18", "yet"),
        ("3.6.10", "3.7.5", "yet"),
        ("3.5.37", "3.5.1", "3.5.1"),
    ],
)
def test_a_stopped_cluster_is_refused_the_same_upgrades_as_a_running_one(
    had: str, wanted: str, why: str
):
    simulated = built(had)
    running = simulated
    wants(running, wanted)
    refused = running.plan().refusals
    stopped(simulated)
    assert simulated.plan().refusals == refused
    assert why in refused[0].what


@pytest.mark.parametrize(
    "had, wanted", [("3.5.37", "3.6.18"), ("3.6.18", "3.5.37"), ("3.6.18", "3.7.5")]
)
def test_a_minor_upgrade_is_refused_while_a_member_is_unreachable(had: str, wanted: str):
    simulated = built(had, members=5)
    simulated.dies("etcd-4")
    simulated.hosts["etcd-4"].reachable = False
    wants(simulated, wanted)
    (refusal,) = simulated.plan().refusals
    assert "while etcd-4 cannot be reached" in refusal.what
    wants(simulated, had)
    assert not simulated.plan().refusals


def test_a_stopped_member_is_started_with_its_former_release_before_an_upgrade():
    simulated = built("3.6.18")
    simulated.dies("etcd-1")
    wants(simulated, "3.7.5")
    first = simulated.plan().steps[0].step
    assert first == StartMembers(("etcd-1",))


def test_only_members_below_3_6_are_checked_before_an_upgrade_to_3_6():
    simulated = built("3.5.37")
    wants(simulated, "3.6.18")
    steps = [each.step for each in simulated.plan().steps]
    restarted = next(number for number, step in enumerate(steps) if str(step).startswith("restart"))
    simulated.cut_after = len(simulated.taken) + restarted + 1
    run(simulated)
    simulated.mend()
    checked = next(
        each.step for each in simulated.plan().steps if isinstance(each.step, CheckStoredMembership)
    )
    assert len(checked.members) == 2


def test_the_databases_that_an_upgrade_checks_are_not_copied_to_tmp(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    """/tmp is often small, and in memory."""
    for name in ("require_no_alarm", "way_back", "require_no_v2_data"):
        monkeypatch.setattr(applying, name, AsyncMock())
    copied = AsyncMock(return_value=())
    monkeypatch.setattr(applying, "stored_members", copied)
    client = SimpleNamespace(
        cluster=SimpleNamespace(list=AsyncMock(return_value=MagicMock(members=())))
    )
    context = MagicMock(
        state=SimpleNamespace(root=tmp_path), connection=MagicMock(client=lambda: client)
    )
    asyncio.run(applying.check_member_tables(CheckStoredMembership(("etcd-0",)), context))
    assert tmp_path in copied.await_args_list[0].args[1].parents and not list(tmp_path.iterdir())


def test_a_cluster_without_recorded_release_is_started_with_the_installed_one():
    simulated = built("3.5.37", records=False)
    stopped(simulated)
    wants(simulated, "3.6.18")
    assert not any(isinstance(each.step, InstallBinaries) for each in simulated.plan().steps[:2])
    settle(simulated)
    assert releases(simulated) == {"3.6.18"}


@pytest.mark.parametrize("cut", range(4, 10))
def test_an_unfinished_downgrade_can_be_cancelled(cut: int):
    simulated = built("3.6.18")
    wants(simulated, "3.5.37")
    simulated.cut_after = len(simulated.taken) + cut
    run(simulated)
    simulated.mend()
    wants(simulated, "3.6.18")
    settle(simulated)
    assert releases(simulated) == {"3.6.18"} and simulated.going_back_to is None


@pytest.mark.parametrize("before, after", [("3.5.37", "3.6.18"), ("3.6.18", "3.7.5")])
def test_a_member_can_join_at_the_beginning_of_an_interrupted_upgrade(before: str, after: str):
    """The new member runs the new release, so the cluster is prepared for that release first."""
    simulated = built(before)
    for host in simulated.hosts.values():
        host.old_entries = True  # it ran 3.5 once
    simulated.wanted = replace(
        simulated.wanted, members=tuple(change_cases.plain(number) for number in range(4))
    )
    wants(simulated, after)
    settle(simulated)
    assert releases(simulated) == {after} and len(simulated.voters()) == 4


def test_a_member_can_join_only_after_a_downgrade_has_ended():
    simulated = built("3.6.18")
    three = simulated.wanted.members
    wants(simulated, "3.5.37")
    simulated.wanted = replace(simulated.wanted, members=(*three, change_cases.plain(3)))
    assert "etcd-3 cannot join while" in simulated.plan().refusals[0].what
    simulated.wanted = replace(simulated.wanted, members=three)
    settle(simulated)
    simulated.wanted = replace(simulated.wanted, members=(*three, change_cases.plain(3)))
    settle(simulated)
    assert releases(simulated) == {"3.5.37"}


def lost(simulated: SimulatedCluster, name: str) -> None:
    simulated.hosts[name].data = None


def test_a_stopped_cluster_starts_without_the_member_that_lost_its_data():
    simulated = built("3.5.37")
    stopped(simulated)
    lost(simulated, "etcd-2")
    found = simulated.plan()
    assert [each.step for each in found.steps] == [StartMembers(("etcd-0", "etcd-1"))]
    assert "etcdpilot repair" in str(Remedy(*found.warnings))


def test_a_member_without_data_is_replaced_in_one_run_in_a_stopped_cluster():
    member_states = ("stopped", "stopped", "wiped", "absent", "absent")
    site = change_cases.built(
        change_cases.Case(
            member_states, (0, 1, 2), frozenset(), change_cases.BEFORE, (), stranger=False
        )
    )
    gone = dict(site.recorded.member_ids)["etcd-2"]
    members = tuple(
        replace(each, retire=gone) if each.name == "etcd-2" else each
        for each in site.wanted.members
    )
    site.wanted = replace(site.wanted, members=members)
    steps = [str(each.step) for each in change_cases.plan_of(site).steps]
    assert "start etcd-0 and etcd-1" in steps
    assert any(step.startswith("remove the old etcd-2") for step in steps)
    assert [step for step in steps if "backup" not in step][-1] == "promote etcd-2 to voter"
    assert change_cases.one_run(site)
    assert all(host.running for name, host in site.hosts.items() if name in site.wanted.names)


def test_the_recorded_last_release_does_not_count_as_a_changed_file():
    marker = Marker("dev", "etcd-0", "c1", (("etcd-0", "a1"),), "hash", 0)
    recorded = with_last_run(
        marker_text(marker), LastRun(Version(3, 5, 37), "/data", "/bin", 700, "a1")
    )
    assert read_marker(recorded).last_run == LastRun(Version(3, 5, 37), "/data", "/bin", 700, "a1")
    assert without_last_run(recorded) == marker_text(marker)


def test_a_host_cannot_choose_the_program_that_its_service_starts():
    """The user of etcd may be able to change the record. systemd runs a command as root if it
    begins with a plus sign."""
    recorded = LastRun(Version(3, 5, 29), programs="+/tmp")
    before = RecordedState("token", "1", (), formed=True)
    nothing = Observation((), EtcdObservation(Unknown("it was not asked"), ()), Membership())
    files = files_as_they_were("etcd-0", recorded, planning_input(cluster(), nothing, before))
    unit = next(file for file in files if file.path.endswith(".service"))
    assert (
        isinstance(unit.content, Text) and "\nExecStart=/usr/local/bin/etcd\n" in unit.content.text
    )


def test_a_replacement_starts_despite_the_longer_log_of_its_predecessor():
    """The guard compares `last_index` with the data, and the log of the replacement starts
    again."""
    run = LastRun(Version(3, 5, 37), last_index=700, member_id="a1")
    before = Marker("dev", "etcd-0", "c1", (("etcd-0", "a1"),), "hash", 0)
    assert read_marker(with_last_run(marker_text(before), run)).last_index == 700
    after = replace(before, member_ids=(("etcd-0", "a2"),))
    assert read_marker(with_last_run(marker_text(after), run)).last_index == 0


@pytest.mark.parametrize(
    ("first", "target", "way"),
    [
        ("3.5.35", "3.6.18", ["3.6.18"]),
        ("3.5.16", "3.6.18", [str(RECOMMENDED[3, 5]), "3.6.18"]),
        ("3.4.23", "3.7.5", [str(RECOMMENDED[3, 5]), str(RECOMMENDED[3, 6]), "3.7.5"]),
        ("3.6.10", "3.7.5", [str(RECOMMENDED[3, 6]), "3.7.5"]),
        ("3.6.11", "3.7.5", ["3.7.5"]),
        ("3.6.18", "3.5.37", ["3.5.37"]),
        ("3.1.10", "3.5.37", ["3.2.32", "3.3.27", "3.4.45", "3.5.37"]),
        ("3.2.32", "3.4.23", ["3.2.32", "3.3.27", "3.4.23"]),
        (str(RECOMMENDED[3, 5]), "3.6.18", [str(RECOMMENDED[3, 5]), "3.6.18"]),
    ],
)
def test_an_upgrade_installs_the_releases_on_the_way(first: str, target: str, way: list[str]):
    """The release in the cluster file is installed again if the upgrade to it may be unfinished."""
    wanted = replace(cluster(), version=Version.parse(first), source=Automatic())
    assert [str(each) for each in upgrades(wanted, Version.parse(target), Shelf())] == way


def test_the_user_names_the_directory_of_every_release_on_the_way():
    wanted = replace(cluster(), version=Version(3, 4, 23), source=Directory("/opt/etcd-3.4.23"))
    assert upgrades(wanted, Version(3, 7, 5), Shelf()) == (Version(3, 7, 5),)
    wanted = replace(wanted, source=Automatic())
    assert upgrades(wanted, Version(3, 7, 5), Shelf(("/opt/etcd-3.7.5",))) == (Version(3, 7, 5),)


def test_a_minor_release_means_its_newest_patch_and_never_an_older_one():
    def chosen(text: str, now: str) -> str:
        return complete_release(text, replace(cluster(), version=Version.parse(now)), Shelf())

    assert chosen("3.6", "3.5.37") == str(RECOMMENDED[3, 6])
    assert chosen("3.6", "3.6.99") == "3.6.99"
    assert chosen("3.6.18", "3.5.37") == "3.6.18"
    for unknown in ("3", "3.", "4.0", "latest"):
        with pytest.raises(SpecError, match="not a known release"):
            chosen(unknown, "3.5.37")


def test_an_upgrade_together_with_new_client_urls_is_prepared_like_any_other():
    """Until they restart, the members answer only at their earlier addresses."""
    simulated = built("3.5.37")
    wants(simulated, "3.6.18")
    inputs = simulated.inputs()
    statuses = tuple((earlier(name), each) for name, each in inputs.observed.etcd.statuses)
    etcd = replace(inputs.observed.etcd, statuses=statuses)
    found = plan(replace(inputs, observed=replace(inputs.observed, etcd=etcd)))
    kinds = [type(each.step) for each in found.steps]
    assert SaveSnapshot in kinds and CheckStoredMembership in kinds


def test_a_member_whose_disk_is_missing_keeps_its_release_during_an_upgrade():
    """When the disk is back, its data must be checked before the new release uses it."""
    simulated = built("3.5.37")
    stopped(simulated)
    lost(simulated, "etcd-2")
    wants(simulated, "3.6.18")
    steps = [each.step for each in simulated.plan().steps]
    installed = {name for step in steps if isinstance(step, InstallBinaries) for name in step.hosts}
    checked = [step.members for step in steps if isinstance(step, CheckStoredMembership)]
    assert installed == {"etcd-0", "etcd-1"} and checked == [("etcd-0", "etcd-1")]
