"""A replaced member keeps its role when it is copied, stored and read again."""

from __future__ import annotations

import copy
import json

from etcdpilot.model.json_values import from_json, to_json
from etcdpilot.model.member_refs import MemberRef, MemberRole, earlier, plain_name, retired, role_of
from etcdpilot.model.plans.plans import Plan, PlannedStep
from etcdpilot.model.plans.saved_plans import plan_from_document, plan_to_document
from etcdpilot.model.state.membership import Membership
from etcdpilot.model.state.observation import Marker
from etcdpilot.model.steps.member_steps import RemoveMember
from etcdpilot.rendering.marker import marker_text, read_marker
from etcdpilot.state.records import Identity


def is_old_b(member):
    return (plain_name(member), role_of(member)) == ("b", MemberRole.RETIRED)


def test_a_reference_is_printed_and_stored_as_text():
    members = [retired("b"), earlier("b"), MemberRef("b", MemberRole.LEFT, "10.0.0.2")]
    assert json.dumps(members) == '["b (old)", "b (before)", "former b on 10.0.0.2"]'
    assert copy.deepcopy(members) == members and is_old_b(copy.deepcopy(members)[0])


def test_a_saved_step_keeps_the_role_of_its_member():
    step = RemoveMember(retired("b"), "1f", "it is replaced")
    plan = Plan("prod", Membership(), (PlannedStep(step, Membership(), Membership()),))
    saved = plan_from_document(plan_to_document(plan)).steps[0].step
    assert saved == step and saved.title == "remove the old b (1f)"


def test_the_identity_and_a_marker_keep_the_role():
    ids = (("b (old)", "1f"),)
    stored = to_json(Identity("prod", "t", "1", ids, True))
    assert is_old_b(from_json(Identity, stored).member_ids[0][0])
    marker = Marker("prod", "a", "1", ids, "", 0)
    assert is_old_b(read_marker(marker_text(marker)).member_ids[0][0])
