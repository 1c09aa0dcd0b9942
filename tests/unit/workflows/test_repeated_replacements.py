"""`member replace` is typed again after an interruption."""

from __future__ import annotations

from copy import replace
from pathlib import Path

import pytest

from etcdpilot.model.member_refs import retired
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import Status
from etcdpilot.planning.commands.apply import plan as apply_plan
from etcdpilot.planning.commands.up_plan import is_housekeeping
from etcdpilot.planning.converge.membership_refusals import REDUCED_REDUNDANCY
from etcdpilot.planning.repair.policy import other_changes
from etcdpilot.state.records import MACHINES
from etcdpilot.workflows.change.change_interface import CurrentFile
from etcdpilot.workflows.context import cluster_file
from etcdpilot.workflows.context.cluster_context import ClusterContext
from etcdpilot.workflows.context.machines import document_of, former_machines, left_machines
from etcdpilot.workflows.members import member_edits
from tests.support.diagnoses import status_from
from tests.support.doubles.simulated_cluster import SimulatedCluster
from tests.support.states import writing

TEXT = """name: prod
token: prod
etcd: {version: 3.5.30, source: {directory: /opt/etcd}}
tls: {mode: "off"}
members:
  - {name: a, host: 10.0.0.1}
  - {name: b, host: 10.0.0.2}
  - {name: c, host: 10.0.0.3}
"""


class Replacement:
    """Replaces b in a simulated cluster. `edit` returns what `member replace b HOST` makes of the
    cluster file."""

    def __init__(self, folder: Path) -> None:
        self.path, self.state = folder / "cluster.yaml", writing(folder / "state")
        wanted = cluster_file.interpret(TEXT, self.path)[0]
        self.state.write(MACHINES, [document_of(each) for each in wanted.members])
        self.site = SimulatedCluster(wanted)
        for each in self.site.plan().steps:
            self.site.do(each.step)

    async def status(self, context: ClusterContext) -> Status:
        site = self.site
        return status_from(context.wanted, site.etcd_observation(), site.recorded)

    async def edit(self, text: str, host: str) -> str:
        edit = member_edits.replace("b", host, frozenset()).edit
        assert edit is not None
        wanted = cluster_file.interpret(text, self.path)[0]
        return await edit(CurrentFile(self.path, text, wanted, self.state))

    def use(self, text: str) -> None:
        """Plan for this cluster file from now on."""
        wanted = cluster_file.interpret(text, self.path)[0]
        former, _ = former_machines(wanted, self.state)
        self.site.wanted = replace(wanted, former=former)
        if former:
            self.site.hosts[retired("b")] = self.site.hosts.pop("b")

    def plan(self) -> Plan:
        return apply_plan(self.site.inputs(), frozenset({REDUCED_REDUNDANCY}))


@pytest.fixture
def replacement(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Replacement:
    made = Replacement(tmp_path)
    monkeypatch.setattr(member_edits, "status_of_cluster", made.status)
    return made


@pytest.mark.parametrize("host", ["10.0.0.9", "10.0.0.2"])
async def test_repeating_an_interrupted_replacement_never_replaces_the_new_member(
    replacement: Replacement, host: str
) -> None:
    text = await replacement.edit(TEXT, host)
    replacement.use(text)
    for each in replacement.plan().steps:
        assert await replacement.edit(text, host) == text, f"before: {each.step}"
        replacement.site.do(each.step)
    assert is_housekeeping(replacement.plan())
    assert await replacement.edit(text, host) == text
    assert await replacement.edit(text, "10.0.0.7") != text, "another host is a new replacement"


@pytest.mark.parametrize(("votes", "leaves", "is_left"), [(True, 9, 2), (False, 2, 9)])
async def test_replacing_a_member_again_looks_for_the_one_that_leaves_on_its_own_host(
    replacement: Replacement, *, votes: bool, leaves: int, is_left: int
) -> None:
    """Otherwise a healthy voter counts as down, and leaves before its replacement joins."""
    text = await replacement.edit(TEXT, "10.0.0.9")
    replacement.use(text)
    for each in replacement.plan().steps if votes else ():
        replacement.site.do(each.step)
    wanted = cluster_file.interpret(await replacement.edit(text, "10.0.0.7"), replacement.path)[0]
    former, _ = former_machines(wanted, replacement.state)
    assert [each.host for each in former] == [f"10.0.0.{leaves}"]
    others = left_machines(replace(wanted, former=former), replacement.state)
    assert [each.host for each in others] == [f"10.0.0.{is_left}"]


async def test_the_steps_of_a_replacement_are_no_other_changes(replacement: Replacement) -> None:
    """Also what remains after an interruption."""
    replacement.site.dies("b")
    replacement.use(await replacement.edit(TEXT, "10.0.0.9"))
    steps = replacement.plan().steps
    assert steps
    for each in steps:
        assert not list(other_changes(replacement.plan(), "b")), f"before: {each.step}"
        replacement.site.do(each.step)
