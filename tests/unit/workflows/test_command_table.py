"""The table, the command line and the dashboard make the same change of the same command."""

from __future__ import annotations

import asyncio
import dataclasses
import inspect
import subprocess
import sys
from copy import replace
from functools import partial
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from msgspec import Struct
from msgspec.structs import asdict

from etcdpilot.cli.main import main
from etcdpilot.clusterfile.edit import set_option, set_version
from etcdpilot.clusterfile.load import load
from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.features.dashboard.actions import DashboardAction, change_for
from etcdpilot.model.advice import Command
from etcdpilot.model.errors import Refused, SpecError
from etcdpilot.model.next_step import RESTORES, Deed, RepairRequest
from etcdpilot.model.spec.cluster_spec import ClientAccess
from etcdpilot.model.state.rotation import Rotation, RotationPhase
from etcdpilot.planning.commands import open_operations
from etcdpilot.state.records import IDENTITY, Identity
from etcdpilot.state.rotation_authorities import note_rotation
from etcdpilot.workflows.commands.command_table import (
    TABLE,
    NeedsCommandLine,
    open_change,
    option_parameters,
)
from etcdpilot.workflows.context.cluster import Cluster
from etcdpilot.workflows.pki.ca_rotation import CaRotation
from etcdpilot.workflows.repair.moves import change_of
from tests.support.states import writing
from tests.unit.planning import kubeadm_inputs
from tests.unit.workflows.sample_changes import file

__all__ = ["file"]

RECOVERY = [
    "--lost etcd-1 --lost etcd-2",
    "--member etcd-0",
    "--accept-data-loss",
    "--keep-revisions",
]
# Each command, and words that make another change of it.
VARIANTS = {
    "apply": ["--new-password a", "--allow-revert", "--allow-reduced-redundancy", "--empty"],
    "defrag": ["--member etcd-1", "--min-share 20", "--min-free 3", "--all"],
    "down": [],
    "member start etcd-1": ["etcd-2"],
    "member stop etcd-1": [],
    "member add new": [
        "https://127.0.0.2:2390",
        "--client-port 2500",
        "--peer-port 2501",
        "--extra-name a",
    ],
    "member move-leader": ["etcd-1"],
    "member promote": [],
    "member remove etcd-1": [],
    "member replace etcd-1": ["127.0.0.2", "--allow-reduced-redundancy"],
    "member update etcd-1 127.0.0.2": [],
    "pki renew": [],
    "pki rescue": ["--new-ca"],
    "pki revoke billing": ["--replaced"],
    "pki rotate-ca": ["--until issued", "--again", "--allow-client-lockout", "--yes"],
    "recover data": RECOVERY,
    "recover nospace": ["--keep-history 0"],
    "recover password": ["--allow-interruption"],
    "recover quorum": RECOVERY,
    "restart": ["--member etcd-1", "--member etcd-0 --member etcd-1"],
    "restore": ["--lost etcd-1", "--keep-revisions", "--cancel"],
    "up": [],
    "upgrade 3.6.18": ["--etcd-dir new", "--drop-v2", "--drop-v2 --v2-export keys.json"],
}


class Intercepted(Exception):
    """Carries the change that has reached `execute`."""


@pytest.fixture
def cluster(file, monkeypatch):
    async def intercept(path, state, change):
        raise Intercepted(change)

    monkeypatch.setattr("etcdpilot.workflows.change.execute.read_and_edit", intercept)
    monkeypatch.setattr("etcdpilot.cli.member.require_records", lambda *_: None)
    monkeypatch.setattr(
        "etcdpilot.workflows.members.release_change.read_export", lambda _: frozenset()
    )
    monkeypatch.chdir(file.parent)
    text = set_version(file.read_text(), "3.5.37")
    file.write_text(set_option(text, "enable-v2", "true"))
    return select_cluster(str(file), None)


def contents(value):
    """Make a change comparable: a function counts by its code and the values that it captures."""
    if isinstance(value, dict):
        return {key: contents(each) for key, each in value.items() if key not in ("show", "report")}
    if isinstance(value, list | tuple):
        return [contents(each) for each in value]
    if isinstance(value, partial):
        return contents((value.func, value.args, value.keywords))
    if inspect.ismethod(value):
        return value.__name__, contents(value.__self__)
    if inspect.isfunction(value):
        return value.__code__, contents(inspect.getclosurevars(value).nonlocals)
    if isinstance(value, Struct):
        return contents(asdict(value))
    if dataclasses.is_dataclass(value):
        return contents(
            {each.name: getattr(value, each.name) for each in dataclasses.fields(value)}
        )
    return value


def enter(block):
    async def take():
        async with block as change:
            return change

    return asyncio.run(take())


def from_table(line, cluster):
    return contents(enter(open_change(Command(line), cluster)))


def from_command_line(line, cluster):
    result = CliRunner().invoke(main, [*line.split(), "-f", str(cluster.file)])
    assert isinstance(result.exception, Intercepted), (line, result.exception, result.output)
    return contents(result.exception.args[0])


def from_dashboard(action, cluster):
    watched = SimpleNamespace(chosen=cluster, choose=lambda: cluster, root=cluster.state)
    return enter(change_for(action, watched))


OF_A_MEMBER = {
    Deed.RESTART: ("etcd-1",),
    Deed.REMOVE_MEMBER: ("etcd-1",),
    Deed.REPLACE_MEMBER: ("etcd-1", "10.0.0.9"),
    Deed.UPDATE_MEMBER: ("etcd-1", "10.0.0.9"),
}


@pytest.mark.parametrize(
    "deed", [x for x in Deed if RepairRequest(x).verb not in (*RESTORES, "repair")]
)
def test_the_command_that_a_repair_prints_makes_the_change_of_its_request(deed, cluster):
    request = RepairRequest(deed, *OF_A_MEMBER.get(deed, ()))
    typed = from_command_line(" ".join(request.command.words), cluster)
    assert contents(change_of(request, cluster)) == typed


@pytest.mark.parametrize("plain", VARIANTS)
def test_the_table_and_the_command_line_make_the_same_change(plain, cluster):
    earlier = []
    for words in ("", *VARIANTS[plain]):
        line = f"{plain} {words}"
        change = from_table(line, cluster)
        assert change == from_command_line(line, cluster), line
        assert change not in earlier, f"{words} has no effect"
        earlier.append(change)


def test_every_row_and_every_option_is_compared():
    compared = {Command(line).verb: " ".join(words).split() for line, words in VARIANTS.items()}
    for verb, build in TABLE.items():
        assert set(option_parameters(inspect.signature(build))) <= set(compared[verb]), verb


def test_every_changing_command_has_a_row_unless_it_does_more_than_one_change():
    changing = open_operations.TABLE.keys() - open_operations.ALWAYS_ALLOWED
    several = {"backup schedule", "destroy", "migrate", "repair", "upkeep run", "upkeep install"}
    assert changing - TABLE.keys() == several


def test_a_confirmation_does_not_alter_the_change(cluster):
    line = "apply --allow-removal etcd-1 --yes"
    assert from_table(line, cluster) == from_table("apply", cluster)


@pytest.mark.parametrize(
    "line",
    [
        "status",
        "member replace etcd-1 HOST",
        "member remove",
        "up another",
        "apply -f other.yaml",
        "restart --member",
        "recover nospace --keep-history -1",
        "pki renew --show x",
    ],
)
def test_a_command_that_the_table_cannot_read_is_left_to_the_command_line(line, cluster):
    with pytest.raises(NeedsCommandLine) as caught:
        from_table(line, cluster)
    assert caught.value.advice.commands == (Command(line),)


def test_an_external_cluster_has_only_the_changes_that_need_no_hosts():
    without_hosts = Cluster.without_file(ClientAccess(("127.0.0.1:1",)))
    assert from_table("member remove a", without_hosts)["command"] == "member remove a"
    with pytest.raises(NeedsCommandLine):
        from_table("restart", without_hosts)


def test_the_table_loads_no_use_case_before_it_is_needed():
    program = "import sys, etcdpilot.workflows.commands.command_table; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    folders = {name.split(".")[2] for name in modules if name.startswith("etcdpilot.workflows.")}
    assert folders == {"change", "commands", "context"}


@pytest.mark.parametrize("do", ["apply", "add", "remove", "replace", "restore"])
def test_the_dashboard_makes_the_change_of_the_command_that_it_shows(do, cluster):
    action = DashboardAction(do, "etcd-1")
    line = " ".join(action.command.words)
    assert contents(from_dashboard(action, cluster)) == from_command_line(line, cluster)


def test_the_dashboard_leaves_the_removal_of_a_kubeadm_node_to_the_command_line(cluster):
    nodes = replace(cluster, wanted=load(kubeadm_inputs.FILE).spec)
    with pytest.raises(Refused) as caught:
        from_dashboard(DashboardAction("remove", "n2"), nodes)
    assert caught.value.advice.commands == (Command("member remove n2"),)


def test_the_dashboard_removes_a_member_only_by_the_name_that_its_approval_confirms(cluster):
    identity = Identity("dev", "token", "c1", (("etcd-1", "a1"),), formed=True)
    writing(cluster.state).write(IDENTITY, identity)
    with pytest.raises(SpecError, match="a1 is the ID of etcd-1"):
        from_dashboard(DashboardAction("remove", "a1"), cluster)


def test_the_field_for_the_new_leader_is_one_argument():
    assert DashboardAction("move-leader", "a,b").command.arguments == ("a,b",)


def test_a_field_of_a_form_does_not_become_an_option(cluster):
    action = DashboardAction("replace", "etcd-1", host="--allow-reduced-redundancy")
    with pytest.raises(SpecError, match="hyphen"):
        from_dashboard(action, cluster)


@pytest.mark.parametrize(
    ("reached", "planned"),
    [(RotationPhase.TRUSTING, RotationPhase.ISSUING), (RotationPhase.ISSUING, RotationPhase.DONE)],
)
def test_the_dashboard_removes_the_old_ca_once_the_new_one_signs(
    reached, planned, cluster, monkeypatch
):
    async def name_phase(rotation, context, phase):
        return phase

    monkeypatch.setattr(CaRotation, "plan_up_to", name_phase)
    note_rotation(writing(cluster.state), Rotation(reached, ("1", "2")))
    change = from_dashboard(DashboardAction("rotate-ca", phase="done"), cluster)
    assert asyncio.run(change.plan(None)) is planned
