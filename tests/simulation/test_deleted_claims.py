"""A claim is deleted under a running pod. Kubernetes deletes its volume when that pod ends."""

import pytest

from etcdpilot.planning.checks import stops
from lab.generators.simulate import in_pods
from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.variants import OLD_PATCHED


def delete_claim(user, member="etcd-0"):
    kubernetes = user.world.kubernetes
    claim = kubernetes.objects.get("PersistentVolumeClaim", in_pods.claim_of(kubernetes, member))
    kubernetes.delete(claim)
    return claim


def require_refusals(user, *commands):
    processes = list(user.world.processes)
    for command in commands:
        result = user.type(command)
        assert result.code == 3 and "POD-009" in result.text, user.transcript[-1]
        assert list(user.world.processes) == processes


@pytest.mark.quick
def test_the_only_member_is_reported_and_not_restarted(begin):
    user = begin(in_pods=True, members=1)
    volume = delete_claim(user)["spec"]["volumeName"]
    for command in ("status", "doctor"):
        result = user.type(command)
        assert result.code == 1 and f"patch pv {volume}" in result.text, result.text
    with user.site.editing() as document:
        document["etcd"]["options"] = {"snapshot-count": 5000}
    require_refusals(user, "apply", "down")


@pytest.mark.quick
@pytest.mark.parametrize("command", ["restart", "down"])
def test_a_claim_that_the_plan_has_not_seen_deleted_keeps_its_pod(begin, monkeypatch, command):
    user = begin(in_pods=True, members=1)
    processes = list(user.world.processes)
    delete_claim(user)
    monkeypatch.setattr(stops, "deleted_volumes", lambda *_: iter(()))
    result = user.type(command)
    assert result.code == 5 and "patch pv" in result.text, result.text
    assert list(user.world.processes) == processes


def test_no_command_ends_the_pod_until_its_member_is_replaced(begin):
    user = begin(in_pods=True)
    delete_claim(user)
    assert user.type("backup save").code == 0
    require_refusals(
        user, "restart", "down", "member stop etcd-0", f"upgrade {OLD_PATCHED}", "pki rotate-ca"
    )
    require_refusals(user, "restore latest", "destroy")
    assert "patch pv" in user.type("repair").text
    replacement = user.type("member replace etcd-0 --allow-reduced-redundancy")
    assert replacement.code == 0, replacement.text
    assert why_unhealthy(user) == ""


def test_the_last_survivor_is_not_given_up_for_a_backup(begin):
    user = begin(in_pods=True)
    user.type("backup save")
    for member in (1, 2):
        fault(user, "delete claim", member)
    delete_claim(user)
    user.world.pass_time(60)
    require_refusals(user, "recover quorum", "restore latest")
    processes = list(user.world.processes)
    assert "patch pv" in user.type("repair --accept-data-loss").text, user.transcript[-1]
    assert list(user.world.processes) == processes


def test_a_member_whose_claim_was_removed_by_force_is_replaced(begin):
    user = begin(in_pods=True)
    user.world.kubernetes.objects.remove(delete_claim(user))
    require_refusals(user, "down")
    replacement = "member replace etcd-0 --allow-reduced-redundancy"
    assert replacement in user.type("status").text, user.transcript[-1]
    assert user.type(replacement).code == 0, user.transcript[-1]


def delete_claim_and_volume(user):
    claim = delete_claim(user)
    about = {"name": claim["spec"]["volumeName"], "namespace": ""}
    about["deletionTimestamp"] = "2030-01-01T00:00:00Z"
    user.world.kubernetes.objects.create({"kind": "PersistentVolume", "metadata": about})


@pytest.mark.quick
def test_a_terminating_volume_keeps_its_claim_and_the_only_member_passes_its_data_on(begin):
    user = begin(in_pods=True, members=1)
    delete_claim_and_volume(user)
    advice = user.type("doctor").text
    assert (
        "Retain" in str(advice)
        and "finalizers" not in str(advice)
        and "member replace" not in str(advice)
    )
    for command in ("backup save", "member add NAME", "member remove etcd-0"):
        assert command in str(advice)
        assert user.type(command.replace("NAME", "etcd-1")).code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""
