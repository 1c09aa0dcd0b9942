"""No plan adds a member unless all members are known to have learners."""

from __future__ import annotations

from copy import replace

import pytest

from etcdpilot.model.advice import Command, Remedy, rendered
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.knowledge import Known
from etcdpilot.model.selection import Selection
from etcdpilot.model.spec.managers import PLAIN
from etcdpilot.model.state.member_ways import MemberWays, UpgradeFirst
from etcdpilot.planning.commands.external_member_plans import join_plan, replace_plan
from tests.support.doubles.scenario import Scenario

PEER = ("http://10.0.0.20:2380",)


def seen_with(releases: dict[str, str], *commands: str):
    """A cluster of a, b and c after these commands, whose members report these releases."""
    scenario = Scenario()
    for command in ("apply", *commands):
        scenario.say(command)
    inputs = scenario.cluster.inputs()
    statuses = tuple(
        (name, Known(replace(status.value, version=releases[name])))
        if name in releases
        else (name, status)
        for name, status in inputs.observed.etcd.statuses
    )
    etcd = replace(inputs.observed.etcd, statuses=statuses)
    return replace(inputs, observed=replace(inputs.observed, etcd=etcd))


@pytest.mark.parametrize("name", ["a", "b", "c"])
def test_one_old_member_is_enough_for_a_refusal(name: str):
    (refusal,) = join_plan(seen_with({name: "3.3.27"}), "d", PEER).refusals
    assert refusal.what == f"Cannot add d: {name} runs etcd 3.3.27."
    assert not join_plan(seen_with({name: "3.4.0"}), "d", PEER).refusals


def test_a_member_that_reports_no_release_prevents_new_members():
    (refusal,) = join_plan(seen_with({"b": ""}), "d", PEER).refusals
    assert "release of b is unknown" in refusal.what


def test_a_replacement_is_refused_before_the_old_member_is_removed():
    inputs = seen_with({"a": "3.3.27", "b": "3.3.27"}, "kill c")
    (refusal,) = replace_plan(inputs, "c", PEER).refusals
    commands = [line.split()[1:3] for line in str(refusal.remedy).splitlines() if line[0] == " "]
    assert commands == [["member", "remove"], ["upgrade", "3.4"], ["member", "add"]]


def test_advice_for_a_cluster_of_somebody_else_names_every_release_on_the_way():
    ways = MemberWays(PLAIN, UpgradeFirst(Version(3, 2, 21), managed=False))
    advice = ways.after("Replace it:", Command("member replace c HOST"))
    assert rendered(advice, Selection(endpoints="URL")).splitlines()[:4] == [
        "Replace it:",
        "    etcdpilot member remove c --endpoints URL",
        "    Upgrade etcd to 3.3, then to 3.4, one member at a time.",
        "    etcdpilot member add c HOST --endpoints URL",
    ]
    assert ways.to(Command("apply")) == Remedy(Command("apply"))
