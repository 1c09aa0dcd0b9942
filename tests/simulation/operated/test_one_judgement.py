"""The operator gives the verdict and the next step of `status`, `doctor`, `repair` and the
dashboard. It also takes the place of the timer."""

import re

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.operated.installation import KEY
from lab.generators.simulate.operated.sequences import happen
from lab.support.extent import QUICK
from tests.simulation.readers import commands_of, document_of, on_the_dashboard, require_same_step

pytestmark = pytest.mark.skipif(QUICK, reason="the quick set has a sample of the sequences")

RESOURCE = f"etcdcluster/{KEY}"
# The faults, the first command of `doctor`, and the plan that the operator proposes for it.
CASES = {
    "a volume is lost": (["wipe"], "member replace etcd-0", "replace etcd-0"),
    "a node is lost": (["lose"], "member replace etcd-0", "replace etcd-0"),
    "a database is damaged": (["damage"], "member replace etcd-0", None),
    "the database is full": (["fill"], "recover nospace", "nospace"),
    "two volumes are lost": (["wipe", "wipe"], "recover quorum", "recover quorum"),
    "all claims are deleted": (["delete claim"] * 3, "restore latest", "restore prod/"),
    "two nodes are lost": (["lose", "lose"], "recover quorum --lost etcd-0 --lost etcd-1", None),
}


def step_of_others(owner):
    """Return the step on which the others agree. All of them must find the cluster unhealthy."""
    code, diagnosis = document_of(owner, f"doctor -f {RESOURCE}")
    code_of_status, status = document_of(owner, f"status -f {RESOURCE}")
    kind, _, shown = on_the_dashboard(owner, RESOURCE)
    assert (code, code_of_status, kind) == (1, 1, "bad")
    require_same_step(owner, diagnosis["next_step"], status, shown, f"-f {RESOURCE}")
    return diagnosis["next_step"]


@pytest.mark.parametrize("case", CASES)
def test_it_proposes_the_step_of_the_others_or_names_its_request(owner, case):
    faults, command, proposal = CASES[case]
    happen(owner, "manual repairs")
    owner.round()
    for member, name in enumerate(faults):
        (fault if name == "damage" else happen)(owner, name, member)
    owner.world.pass_time(3600)
    step = step_of_others(owner)
    assert commands_of(step)[0] == command

    for _ in range(3 if proposal == "replace etcd-0" else 1):  # it may only be restarting
        owner.round(after=60)
    status = owner.status
    assert owner.conditions["Degraded"] == "True"
    assert step["cause"]["rule"] in {each.get("code") for each in status["problems"]}
    if proposal is None:
        assert "approval" not in status
        assert re.findall("request=(.*?) #", status["nextStep"])[0] == command
    else:
        assert status["approval"]["request"].startswith(proposal)
        assert f"approve={status['approval']['digest']}" in status["nextStep"]


def test_it_takes_their_step_at_once_if_that_is_a_start(owner):
    happen(owner, "stop")
    assert commands_of(step_of_others(owner)) == ["up"]
    owner.round()
    assert owner.status["phase"] == "Healthy"
    assert document_of(owner, f"status -f {RESOURCE}")[0] == 0
