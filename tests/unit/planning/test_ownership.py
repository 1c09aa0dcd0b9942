"""Conflicts with another etcd on the same host, and stopping and destroying a cluster."""

from __future__ import annotations

import asyncio
import signal
import subprocess
from copy import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock

import pytest

from etcdpilot.applying.data_renaming import rename_data
from etcdpilot.console.changing.dialog import Terminal
from etcdpilot.drivers.host_facts import installed_etcd
from etcdpilot.hosts import local_host
from etcdpilot.model.errors import HostFailed
from etcdpilot.model.knowledge import Absent, Known
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.spec.cluster_spec import HostKind
from etcdpilot.model.state.observation import DataObservation, InstalledEtcd, Observation, Process
from etcdpilot.model.steps.steps import RenameData
from etcdpilot.planning.commands.apply import plan
from etcdpilot.planning.commands.restart_plans import restart_plan, stop_plan
from etcdpilot.planning.converge.destroy_plan import destroy_plan
from etcdpilot.platforms.platform_registry import platform_of
from etcdpilot.state.records import KEPT_DATA
from tests.support.doubles.scenario import Scenario
from tests.support.states import writing
from tests.unit.clusters import cluster
from tests.unit.planning.formed_cluster import formed, run

OTHER = InstalledEtcd(
    unit="keys.service",
    file="/etc/systemd/system/keys.service",
    running=True,
    enabled=True,
    program="/opt/keys/etcd",
    version="3.5.16",
    data="/srv/keys",
    has_data=True,
    member_id="a1",
    cluster_id="c1",
    ports=(4379, 4380),
    marker=Absent(),
    pid=77,
)


def planned_beside(made: Scenario, etcd: InstalledEtcd) -> Plan:
    """The plan for the cluster if `etcd` is already installed on its first host."""
    observed = made.cluster.observation()
    name, host = observed.hosts[0]
    assert isinstance(host, Known)
    with_it = Observation(
        ((name, Known(replace(host.value, etcds=(etcd,)))), *observed.hosts[1:]),
        observed.etcd,
        observed.membership,
    )
    return plan(replace(made.cluster.inputs(), observed=with_it))


def test_an_etcd_with_its_own_service_ports_and_paths_may_be_on_the_same_host():
    assert not planned_beside(Scenario(), OTHER).refusals


@pytest.mark.parametrize(
    ("changes", "taken"),
    [
        ({"unit": "etcd.service"}, "hosts.service.unit"),
        ({"unit": "etcd.service", "running": False}, "hosts.service.unit"),
        ({"data": "/var/lib/etcd"}, "hosts.paths.data"),
        ({"data": "/var/lib/etcd/default"}, "hosts.paths.data"),
        ({"ports": (2379, 4380)}, "client-port"),
        ({"ports": (2379, 4380), "running": False}, "client-port"),
        ({"program": "/usr/local/bin/etcd"}, "hosts.paths.bin"),
    ],
    ids=str,
)
def test_an_etcd_that_uses_the_same_port_service_or_path_is_refused_by_name(changes, taken):
    found = planned_beside(Scenario(), replace(OTHER, **changes))
    (refusal,) = found.refusals
    assert not found.steps and taken in str(refusal.remedy)
    assert "on 10.0.0.11 as" in refusal.what and "cluster ID c1" in refusal.what


def test_an_installed_etcd_that_neither_runs_nor_has_data_is_ignored():
    idle = replace(OTHER, unit="etcd.service", ports=(2379, 2380), running=False, has_data=False)
    assert not planned_beside(Scenario(), idle).refusals


def test_a_member_whose_marker_was_removed_still_belongs_to_its_cluster():
    made = formed()
    own = replace(
        OTHER,
        unit="etcd.service",
        data="/var/lib/etcd",
        cluster_id=made.cluster.recorded.cluster_id,
    )
    assert not planned_beside(made, own).refusals


def test_a_member_with_a_renamed_service_is_not_reported_as_another_program():
    made = formed()
    name, host = made.cluster.observation().hosts[0]
    assert isinstance(host, Known)
    own = replace(OTHER, unit="etcd.service", marker=host.value.marker)
    inactive = replace(host.value.service, active="inactive", enabled=False)
    here = replace(
        host.value, process=None, service=inactive, etcds=(own,), busy_ports=(2379, 2380)
    )
    spec = made.cluster.wanted.member(name)
    renamed = replace(spec, service=replace(spec.service, unit="etcd-paper"))
    (refusal,) = platform_of(made.cluster.wanted).start_refusals(
        made.cluster.inputs(), renamed, here
    )
    assert "runs as etcd.service" in refusal.what and "to etcd again" in str(refusal.remedy)
    wanted = replace(
        made.cluster.wanted,
        members=tuple(
            replace(each, service=renamed.service) for each in made.cluster.wanted.members
        ),
    )
    observed = replace(made.cluster.observation(), hosts=((name, Known(here)),))
    stopping = stop_plan(
        replace(made.cluster.inputs(), wanted=wanted, observed=observed), "it was requested"
    )
    assert not stopping.steps and "runs as etcd.service" in stopping.refusals[0].what, (
        "`down` gives the same reason"
    )


def test_a_local_member_with_a_new_name_is_not_reported_as_another_program():
    made = formed()
    inputs, old = made.cluster.inputs(), made.cluster.wanted.members[2]
    new = replace(old, name="new")
    wanted = replace(inputs.wanted, kind=HostKind.LOCAL, members=(*inputs.wanted.members[:2], new))
    host = made.cluster.observation().reachable[old.name]
    elsewhere = replace(host, process=None, data=DataObservation(False, False, False, 0))
    refusals = platform_of(wanted).start_refusals
    (refusal,) = refusals(replace(inputs, wanted=wanted), new, elsewhere)
    assert f"Call it {old.name} again" in str(refusal.remedy)
    assert not list(refusals(inputs, old, elsewhere))


def test_for_an_etcd_in_a_container_no_systemctl_command_is_suggested():
    found = planned_beside(Scenario(), replace(OTHER, unit="", in_container=True, ports=(2379,)))
    assert "in a container" in found.refusals[0].what and "systemctl" not in str(
        found.refusals[0].remedy
    )


def test_the_ports_of_an_installed_etcd_are_read_from_its_flags_or_environment():
    flags = "ExecStart={ path=/bin/etcd ; argv[]=/bin/etcd --listen-client-urls=http://1.2.3.4:1111,http://[::1]:1112 ; }"
    assert installed_etcd(f"Id=a.service\n{flags}\n").ports == (1111, 1112)
    assert installed_etcd('Id=a.service\nETCD_LISTEN_PEER_URLS="http://0.0.0.0:1113"\n').ports == (
        1113,
    )
    assert installed_etcd("Id=a.service\n").ports == (2379, 2380)


@pytest.mark.parametrize("separator", ["\v", "\f", "\x1c", "\x85", "\u2028"])
def test_the_arguments_of_a_process_cannot_imitate_output_of_systemd(separator):
    arguments = separator.join(["/home/u/etcd", "Id=ssh.service", "ActiveState=inactive"])
    found = installed_etcd(f"MainPID=7\nExecStart={arguments}\nActiveState=active\ndata=/tmp/x")
    assert (found.unit, found.running, found.data) == ("", True, "/tmp/x")


def destruction(made: Scenario) -> Plan:
    return destroy_plan(made.cluster.inputs(), frozenset(), contained=False)


@pytest.mark.parametrize("steps", range(4))
def test_an_interrupted_destroy_is_finished_by_the_next_one(steps: int):
    made = formed()
    made.cluster.cut_after = len(made.cluster.taken) + steps
    assert run(made, destruction(made)) == (steps == 3)
    assert run(made, destruction(made))
    assert not destruction(made).steps
    assert not any(host.files or host.running or host.data for host in made.cluster.hosts.values())


def test_the_snapshots_of_a_destroyed_cluster_are_renamed_like_its_data():
    """Otherwise the next cluster on these hosts would delete them as its own old snapshots."""
    (rename,) = (
        each.step for each in destruction(formed()).steps if isinstance(each.step, RenameData)
    )
    assert ("a", "/var/backups/etcd/paper") in rename.data


def test_snapshots_are_renamed_even_if_the_data_of_their_member_is_gone():
    made = formed()
    made.say("kill a")
    made.say("wipe a")
    (rename,) = (each.step for each in destruction(made).steps if isinstance(each.step, RenameData))
    assert ("a", "/var/backups/etcd/paper") in rename.data
    assert "a" not in [name for name, path in rename.data if path != "/var/backups/etcd/paper"]


def test_the_place_of_renamed_data_is_recorded_although_the_connection_was_lost(tmp_path: Path):
    """The host has renamed the data, but its first answer did not arrive."""
    lost = HostFailed("etcd-0", "The connection was lost.")
    driver = SimpleNamespace(set_aside=AsyncMock(side_effect=[lost, "/data.old"]))
    context: Any = SimpleNamespace(
        wanted=cluster(), driver=lambda _: driver, state=writing(tmp_path / "state")
    )
    asyncio.run(rename_data(RenameData((("etcd-0", "/data"),), "old"), context))
    assert [kept.path for kept in context.state.read(KEPT_DATA)] == ["/data.old"]


def test_a_restart_does_not_change_the_host_of_another_cluster():
    made = formed()
    made.say("kill b")
    observed = made.cluster.observation()
    host = observed.reachable["b"]
    assert isinstance(host.marker, Known)
    taken = replace(host, marker=Known(replace(host.marker.value, cluster="other")))
    hosts = tuple((name, Known(taken) if name == "b" else each) for name, each in observed.hosts)
    inputs = replace(made.cluster.inputs(), observed=replace(observed, hosts=hosts))
    assert "belongs to the cluster other" in restart_plan(inputs).refusals[0].what


def test_a_file_with_only_some_members_does_not_destroy_them():
    made = formed()
    made.say("file a")
    # As if the state directory were missing.
    made.cluster.recorded = replace(made.cluster.recorded, formed=False)
    (refusal,) = destruction(made).refusals
    assert "the cluster file lacks: b and c" in refusal.what


def test_a_stopped_cluster_stays_stopped_after_a_reboot():
    made = formed()
    assert run(
        made,
        stop_plan(made.cluster.inputs(), "it was requested"),
    )
    assert not any(host.enabled for host in made.cluster.hosts.values())
    made.say("apply")
    assert all(host.enabled and host.running for host in made.cluster.hosts.values())


def test_a_member_that_cannot_be_stopped_is_reported(capsys: pytest.CaptureFixture[str]):
    made = formed()
    made.say("unreachable c")
    found = stop_plan(made.cluster.inputs(), "it was requested")
    assert found.steps
    (warning,) = found.warnings
    assert warning.startswith("The host of c cannot be reached, so nothing is changed there")
    Terminal(lambda site, plan: None, nothing="Nothing runs.").show_plan(replace(found, steps=()))
    assert capsys.readouterr().out == f"! {warning}\nNothing runs.\n"


def test_a_local_member_that_ends_by_itself_can_be_stopped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    with subprocess.Popen(["true"]) as ended:
        pass
    monkeypatch.setattr(local_host, "processes_of", lambda *_: [Process(ended.pid, "etcd", (), ())])
    local_host.LocalHost("a", str(tmp_path), str(tmp_path / "data")).kill(signal.SIGTERM)


def test_the_etcd_of_another_cluster_is_not_stopped():
    made = formed()
    others = replace(made.cluster.wanted, name="other")
    inputs = replace(made.cluster.inputs(), wanted=others)
    assert not stop_plan(inputs, "it was requested").steps
    inputs = replace(inputs, recorded=replace(inputs.recorded, formed=False))
    assert not destroy_plan(inputs, frozenset(), contained=False).steps


@pytest.mark.parametrize("is_deleted", [True, False])
def test_destroy_names_the_member_whose_data_it_cannot_keep(is_deleted):
    inputs = formed().cluster.inputs()
    name, host = next(iter(inputs.observed.reachable.items()))
    host = replace(host, process=replace(host.process, has_deleted_data=is_deleted))
    hosts = dict(inputs.observed.hosts) | {name: Known(host)}
    inputs = replace(inputs, observed=replace(inputs.observed, hosts=tuple(hosts.items())))
    warnings = destroy_plan(inputs, frozenset(), contained=False).warnings
    assert any(f"{name} will not be kept" in str(each) for each in warnings) == is_deleted
