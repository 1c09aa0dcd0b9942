"""The JSON forms of our own types, and what counts as damage."""

from datetime import UTC, datetime, timedelta

import pytest

from etcdpilot.model.advice import Advice, Command, Remedy
from etcdpilot.model.corrections import MemberCorrection
from etcdpilot.model.edits import EditTarget, FileEdit
from etcdpilot.model.etcd.versions import Version
from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.member_refs import plain_name, retired
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.plans.saved_plans import plan_from_document, plan_to_document
from etcdpilot.model.selection import Selection
from etcdpilot.model.state.membership import Membership, Quorum
from etcdpilot.model.state.recorded_state import LostHost
from etcdpilot.model.state.restore_record import GivenUpCopy
from etcdpilot.model.steps.correction_steps import CorrectMembers
from etcdpilot.model.steps.steps import StartMembers

NOON = datetime(2027, 1, 8, 12, tzinfo=UTC)
ADVICE = Remedy("Run:", Command("member replace {} HOST", "a"), Command.shell("ls > x"))


def test_times_durations_and_versions_have_their_documented_forms():
    values = (NOON, timedelta(days=1), Version(3, 6, 18))
    assert to_json(values) == ["2027-01-08T12:00:00+00:00", 86400.0, "3.6.18"]


def test_stored_advice_is_shown_for_the_selection_of_its_reader():
    stored = from_json(Advice, to_json(ADVICE))
    assert stored == ADVICE
    assert "etcdpilot member replace a HOST -f b.yaml" in to_json(stored, Selection("b.yaml"))


def test_a_kept_copy_of_a_replaced_member_keeps_its_role():
    stored = {"member": retired("b"), "noted_at": NOON}
    assert plain_name(from_json(GivenUpCopy, to_json(stored)).member) == "b"


@pytest.mark.parametrize(
    ("kind", "document"),
    [
        (LostHost, {"host": "h", "member": "a", "member_id": "1", "since": "2027-01-08T12:00:00"}),
        (LostHost, {"host": "h", "member": "a", "member_id": "1", "since": 5}),
        (Version, "3.6"),
        (Version, 3),
        (Advice, 3),
        (Advice, {"parts": [{"is": "Command", "words": [{"is": "Other"}]}]}),
    ],
)
def test_damage_is_a_value_error(kind, document):
    with pytest.raises(ValueError, match=r"since|version|Expected|Invalid value"):
        from_json(kind, document)


def test_fields_that_only_explain_are_not_compared():
    for one, other in (
        (Quorum(3, 2), Quorum(3, 2, hidden=1)),
        (StartMembers(("a",)), StartMembers(("a",), running=("a",))),
    ):
        assert (one == other, one != other, len({one, other})) == (True, False, 1)
    assert Quorum(3, 2) != Quorum(3, 3) and StartMembers(("a",)) != StartMembers(("b",))


def test_the_files_of_a_correction_are_neither_saved_nor_shown():
    target = EditTarget("a", "h", "etcd.service")
    edit = FileEdit(target, "/etc/etcd.env", "PASSWORD=secret", "PASSWORD=secret2")
    step = CorrectMembers(("a",), (MemberCorrection(target, (edit,), "1", "/d", "/w"),))
    plan = Plan("prod", Membership(), (PlannedStep(step, Membership(), Membership()),))
    document = plan_to_document(plan)
    assert "secret" not in str(document) + repr(plan)
    assert plan_from_document(document) == plan
