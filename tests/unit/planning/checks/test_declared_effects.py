"""No step reaches the gate without saying what it does to the data."""

import subprocess
import sys
from typing import get_args

import pytest

from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import SetAside
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.steps import step_facts
from etcdpilot.model.steps.adoption_steps import RetireOldPod
from etcdpilot.model.steps.correction_steps import CorrectMembers
from etcdpilot.model.steps.member_steps import RecreateMember
from etcdpilot.model.steps.release_steps import DropV2Store
from etcdpilot.model.steps.restore_steps import (
    ActivateRestoredData,
    BlockStarts,
    PrepareData,
    ProveRestored,
)
from etcdpilot.model.steps.space_steps import CompactHistory, DefragmentMember
from etcdpilot.model.steps.steps import MoveData, MoveDataAside, RenameData, StartMembers, Step
from etcdpilot.planning.checks.copy_checks import AffectedMembers, affected_members
from etcdpilot.planning.checks.proof import planned_steps
from tests.unit.planning.checks.inputs import A, inputs

NEW_STEPS = """
class Silent(OfMember, KeepsMembership, frozen=True):
    member: str
    traits = Trait.NONE

class Declared(Silent, frozen=True):
    effects = NO_EFFECT

Silent("a")
Declared("a")
"""


def test_no_step_inherits_its_effects():
    assert [each for each in get_args(Step) if "effects" not in vars(each)] == []


@pytest.mark.lab
def test_mypy_refuses_a_step_without_effects(tmp_path):
    """The copy imports only msgspec, so that mypy need not read the package."""
    with open(step_facts.__file__) as source:
        alone = source.read().replace(
            "etcdpilot.model.json_values import", "msgspec import Struct as"
        )
    (tmp_path / "steps.py").write_text(alone.replace("from etcdpilot.", "from absent.") + NEW_STEPS)
    options = ["--ignore-missing-imports", "--cache-dir=/dev/null"]
    command = [sys.executable, "-m", "mypy", "--config-file=", *options, "steps.py"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    (error,) = (line for line in result.stdout.splitlines() if "error:" in line)
    assert '"Silent" with abstract attribute "effects"' in error


def renaming(path):
    edits = (SetAside(None, (path,)),)
    return CorrectMembers((A,), (MemberCorrection(None, edits, "", "/d", "/d/member/wal", A),))


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([renaming("/d/member")], "set_aside closing"),
        ([renaming("/d/member/snap/db")], "starting closing"),
        ([MoveData(A, "/a", "/b", "")], "closing"),
        ([DefragmentMember(A, "")], "closing"),
        ([StartMembers((A,), (A,), (A,))], "starting closing"),
        ([RetireOldPod(A, "a", "etcd", 0, "")], "removed removed_first closing"),
        ([RenameData(((A, "/d"),), "")], "abandoned"),
        ([MoveDataAside(A, "", ""), StartMembers((A,)), ProveRestored((A,), "")], "abandoned"),
        ([CompactHistory(5, "")], "dropped"),
        ([DropV2Store("", "")], "dropped"),
        ([ActivateRestoredData((A,)), StartMembers((A,))], "abandoned"),
        ([BlockStarts((A,))], "abandoned closing"),
        ([RecreateMember(A)], "set_aside removed filled removed_first"),
        ([PrepareData((A,), "")], ""),
    ],
)
def test_the_affected_members_follow_from_the_declarations(steps, expected):
    start = inputs(states="dvv").observed.membership
    affected = affected_members(Plan("prod", start, tuple(planned_steps(steps, start))), ())
    assert [
        name for name in AffectedMembers.__match_args__ if getattr(affected, name)
    ] == expected.split()
