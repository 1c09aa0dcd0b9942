"""What a person can see and do with kubectl alone. The judge also sees each of these rounds."""

import base64
import copy

import pytest

from etcdpilot.state.sealed_copy import new_key
from etcdpilot.workflows.upkeep import backup_warnings
from lab.generators.simulate.operated.installation import KEY, Owner, owner_of, world_with_resource
from lab.generators.simulate.operated.sequences import follow_next_steps, happen, settle
from lab.generators.simulate.variants import Variant
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE
from lab.support.extent import QUICK, only_long

pytestmark = pytest.mark.skipif(QUICK, reason="the quick set has a sample of the sequences")


def after(owner, *names):
    for name in names:
        happen(owner, name)
    owner.round()
    return owner.status


def warnings_of(owner):
    return {each.split()[0]: each for each in owner.status.get("warnings", ())}


def test_a_requested_backup_is_taken_once_is_kept_and_leaves_a_waiting_restore_alone(owner):
    plan = after(owner, "request")["approval"]
    name = after(owner, "backup")["tasks"]["backup"]["result"]
    status = after(owner, "restart", "hours pass")
    assert [each["name"] for each in status["backups"] if not each["scheduled"]] == [name]
    assert status["approval"] == plan
    assert after(owner) == status  # an idle round writes nothing


def test_a_failed_backup_is_reported_behind_an_outage_and_ends_with_its_cause(owner):
    listed = after(owner, "manual repairs", "lose")["backups"]
    status = after(owner, "store fails", "backup", "hours pass")
    assert {"backup", "requested backup"} < {each["key"] for each in status["problems"]}
    assert status["backups"] == listed and status["backupListing"]["error"]
    assert after(owner, "store returns", "return")["phase"] == "Healthy"


def test_a_warning_can_be_accepted_and_an_error_cannot(owner):
    assert {"BAK-008", "spec.backup.recovery-key"} <= warnings_of(owner).keys()
    status = after(owner, "accept", "lose")
    assert (status["acceptedWarnings"], status["phase"]) == (["BAK-008 cluster"], "Degraded")
    after(owner, "accept nothing", "return")
    assert "BAK-008" in warnings_of(owner)


def test_deleted_keys_are_accepted_only_by_the_whole_name_of_their_warning(owner, monkeypatch):
    monkeypatch.setattr(backup_warnings, "is_emptied", lambda *_: True)
    owner.annotate("accept", "BAK-008, BAK-031")
    after(owner, "hours pass")
    owner.follow(warnings_of(owner)["BAK-031"].splitlines()[-1])
    assert len(after(owner)["acceptedWarnings"]) == 2


def test_the_status_of_an_earlier_release_is_taken_over(owner):
    for field in ("backups", "backupListing", "healthySince", "diagnosed", "problemCount"):
        del owner.status[field]
    owner.status["problems"] = [{"what": "No quorum is seen from here."}]
    owner.status["conditions"] = [x for x in owner.status["conditions"] if x["type"] != "Recording"]
    status = after(owner, "restart")
    assert status["phase"] == "Healthy" and status["backups"]


@pytest.mark.parametrize("lost", [1, 2])
def test_the_next_step_ends_the_loss_of_nodes(owner, lost):
    owner.edit({"upkeep": {"automatic": [], "repair-after": "24h"}})
    for member in range(lost):
        happen(owner, "lose", member)
    after(owner, "hours pass")
    follow_next_steps(owner)


@only_long
def test_the_next_steps_restore_a_single_member_whose_node_is_lost(site):
    owner = owner_of(site, Variant(in_pods=True, members=1))
    after(owner, "lose", "hours pass")
    follow_next_steps(owner)


def test_a_member_that_works_again_is_not_replaced(owner):
    members = owner.status["members"]
    assert after(owner, "lose", "member replace etcd-0")["approval"]["state"] == "Waiting"
    status = after(owner, "return", "approve")
    assert (status["phase"], status["members"]) == ("Healthy", members)


def test_a_change_that_an_outage_has_failed_goes_on_when_that_ends(owner):
    assert "setback" in after(owner, "lose", "upgrade")
    assert after(owner, "return")["phase"] == "Healthy"


def test_the_next_step_is_not_the_request_that_has_just_failed(owner):
    for member in (1, 2):
        happen(owner, "wipe", member)
    after(owner, "lose", "hours pass")
    owner.follow(owner.status["nextStep"])
    assert owner.annotation("request").startswith("recover quorum --lost etcd-0")
    assert "request=restore latest --lost etcd-0" in after(owner)["nextStep"]


def lose_backed_up_writes(owner, number):
    """All volumes are reset to a snapshot from before the last backup."""
    world = owner.world
    stores = [(each.data, copy.copy(each.data.store)) for each in world.processes]
    for _ in range(2):
        assert owner.site.run(("kv", "put", "/late", "1", "-f", f"etcdcluster/{KEY}")).code == 0
    happen(owner, "backup", number)
    owner.round()
    with world.ledger.disaster():
        for data, store in stores:
            data.store = store


def test_an_approval_accepts_one_loss_and_no_later_one(owner, monkeypatch):
    monkeypatch.setattr(owner, "check_promises", lambda: None)  # the judges know no such reset
    lose_backed_up_writes(owner, 1)
    status = after(owner)
    assert status["problems"][0]["code"] == "BAK-016"
    owner.follow(status["nextStep"].splitlines()[-1])
    assert after(owner)["phase"] == "Degraded"
    owner.follow(owner.status["nextStep"])
    assert after(owner)["phase"] == "Healthy"

    lose_backed_up_writes(owner, 2)
    assert after(owner, "repair --accept-data-loss")["phase"] == "Degraded"
    assert after(owner)["approval"]["state"] == "Waiting"


def after_lost_namespace(owner, monkeypatch):
    world = world_with_resource(Variant())
    world.databases, world.seconds = owner.world.databases, owner.world.seconds
    owner.site.stage.enter(world, 2)
    successor = Owner(owner.site)
    monkeypatch.setattr(successor.judge, "after_round", successor.judge.check_metrics)
    successor.edit(owner.intended)
    status = after(successor, "restart")
    assert status["phase"] == "NotStarted" and status["backups"]
    return successor


@only_long
def test_a_request_restores_a_lost_namespace(owner, monkeypatch):
    owner = after_lost_namespace(owner, monkeypatch)
    after(owner, "request")
    after(owner, "approve")
    settle(owner)
    assert owner.world.leader.data.source


def test_a_recovery_without_a_recovery_key_warns_of_its_new_cas(owner, monkeypatch):
    owner = after_lost_namespace(owner, monkeypatch)
    follow_next_steps(owner)
    assert owner.world.leader.data.source and "new CAs" in warnings_of(owner)["spec.start"]


def cas_of(owner):
    state = owner.world.kubernetes.objects.get("Secret", "prod-state")["data"]
    return {name: content for name, content in state.items() if name.endswith("ca.crt")}


@pytest.mark.parametrize("has_signer", [False, pytest.param(True, marks=only_long)])
def test_the_next_steps_bring_a_lost_namespace_back_with_its_cas(owner, monkeypatch, has_signer):
    private, public = new_key()
    owner.edit({"backup": {"encrypt-to": [public], "recovery-key": public}})
    after(owner, "backup")
    if has_signer:
        owner.follow(warnings_of(owner)["BAK-009"])
        assert "warnings" not in after(owner)
    cas = cas_of(owner)

    owner = after_lost_namespace(owner, monkeypatch)
    secret = {"kind": "Secret", "metadata": {"name": "recovery", "namespace": NAMESPACE}}
    key = base64.b64encode(private.encode()).decode()
    owner.world.kubernetes.objects.create(secret | {"data": {"key": key}})
    owner.follow(owner.status["nextStep"])
    if not has_signer:
        assert after(owner)["problems"][0]["code"] == "BAK-015"
    follow_next_steps(owner)
    assert cas and cas_of(owner) == cas

    for name in ("spec.start", "BAK-020"):
        owner.follow(warnings_of(owner)[name])
    after(owner)
    assert "warnings" not in after(owner, "approve", "backup")
