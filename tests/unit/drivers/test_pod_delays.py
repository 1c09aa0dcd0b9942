"""What is read from a pod that is not ready. The events have the words of the real programs."""

import pytest

from etcdpilot.drivers.pod_delays import PodDelay, why_pending
from etcdpilot.drivers.pod_facts import is_on_silent_node


def events(*reasons: str) -> list[dict]:
    return [{"reason": each, "message": f"{each}."} for each in reasons]


@pytest.mark.parametrize(
    ("node", "own", "of_claim", "expected"),
    [
        ("", ["FailedScheduling"], ["WaitForFirstConsumer"], PodDelay()),
        ("", ["TriggeredScaleUp", "FailedScheduling"], [], PodDelay("it waits for a node", True)),
        ("", ["FailedScheduling", "Nominated"], [], PodDelay("it waits for a node", True)),
        ("", ["TriggeredScaleUp", "NotTriggerScaleUp"], [], PodDelay()),
        ("", ["FailedScheduling"], ["Provisioning"], PodDelay("Provisioning", True)),
        (
            "",
            [],
            ["ProvisioningFailed", "ExternalProvisioning"],
            PodDelay("its claim gets no volume: ProvisioningFailed"),
        ),
        ("h1", ["FailedAttachVolume"], [], PodDelay("FailedAttachVolume", True)),
        ("h1", ["FailedAttachVolume", "Pulling", "Failed"], [], PodDelay()),
    ],
)
def test_a_pending_pod_is_waited_for_while_something_works_on_it(node, own, of_claim, expected):
    pod = {"spec": {"nodeName": node}, "status": {}}
    assert why_pending(pod, events(*own), events(*of_claim)) == expected


@pytest.mark.parametrize(("reason", "is_silent"), [("", True), ("ReadinessGatesNotReady", False)])
def test_the_readiness_gate_of_a_load_balancer_is_not_taken_for_a_lost_node(reason, is_silent):
    conditions = [
        {"type": "Ready", "status": "False", "reason": reason},
        {"type": "ContainersReady", "status": "True"},
    ]
    assert is_on_silent_node({"metadata": {}, "status": {"conditions": conditions}}) == is_silent
