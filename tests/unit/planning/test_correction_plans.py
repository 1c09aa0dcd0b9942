import pytest

from etcdpilot.model.corrections import CorrectionFacts, MemberCorrection
from etcdpilot.model.edits import EditTarget
from etcdpilot.planning.commands.corrections import correction_plan
from tests.unit.planning.kubeadm_inputs import NAMES, inputs_of


@pytest.mark.parametrize("may_vote", [False, True])
@pytest.mark.parametrize("is_static_pod", [False, True])
def test_only_an_edit_of_a_manifest_announces_a_restart_of_the_api_server(is_static_pod, may_vote):
    inputs = inputs_of(None, None, None)
    target = EditTarget(NAMES[0], "", "etcd")
    correction = MemberCorrection(target, (), "now", "/data", "/data/wal", NAMES[0])
    facts = CorrectionFacts(
        correction, {}, (), True, True, None, may_vote, is_static_pod=is_static_pod
    )
    plan = correction_plan(inputs, [facts], inputs.observed.membership.quorum)
    assert any("kube-apiserver" in str(each) for each in plan.warnings) == is_static_pod
