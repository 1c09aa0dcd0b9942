"""What the operator does about mistakes. The judge also sees each of these rounds."""

import asyncio
from functools import partial

import pytest

from etcdpilot.features.operator import backup_stream
from etcdpilot.features.operator.agenda import RoundOrder
from etcdpilot.libs.envelope.age_keys import new_identity, public_key_of
from etcdpilot.model.plans.events import Done, Started
from lab.generators.simulate import in_pods
from lab.generators.simulate.operated.installation import KEY, Owner, world_with_resource
from lab.generators.simulate.operated.sequences import happen, settle
from lab.generators.simulate.variants import Variant
from lab.support.extent import QUICK

pytestmark = pytest.mark.skipif(QUICK, reason="the quick set has a sample of the sequences")


def after(owner, *names, **how):
    for name in names:
        happen(owner, name)
    owner.round(**how)
    return owner.status


def test_care_goes_on_with_an_invalid_spec_also_in_a_new_pod(owner):
    key = public_key_of(new_identity())
    owner.edit(mistake={"members": 5, "backup": {"encrypt_to": [key]}}, is_invalid=True)
    status = after(owner, "restart", "stop", "hours pass")
    assert (status["phase"], status["workingVoters"]) == ("Invalid", 3)
    assert "still not encrypted" in status["problems"][0]["what"]
    assert "recipients" not in after(owner, "typo", "hours pass")["problems"][0]["what"]
    saved = owner.site.run(("backup", "save", "-f", f"etcdcluster/{KEY}"))
    assert saved.code == 0 and "last valid spec" in saved.text
    assert owner.site.run(("plan", "-f", f"etcdcluster/{KEY}")).code == 2
    assert len(owner.judge.backups()) == 4

    for _ in range(2):  # the first certificates expire meanwhile
        owner.round(after=280 * 86400)
    old = owner.status["members"][0]["id"]
    happen(owner, "wipe")
    for _ in range(4):
        owner.round()
    assert owner.status["workingVoters"] == 3 and owner.status["members"][0]["id"] != old
    after(owner, "correct", "hours pass")
    assert len(owner.judge.backups()) < 4


def test_a_new_recorder_starts_with_an_invalid_spec_and_prunes_nothing(owner, monkeypatch):
    settings = []

    def record(api, name, revision, cluster):
        return asyncio.sleep(0, settings.append(cluster.wanted.backup.stream))

    monkeypatch.setattr(backup_stream, "confine", lambda *_, **__: None)
    monkeypatch.setattr(backup_stream, "record_while_wanted", record)
    owner.edit({"backup": {"stream": True}})
    after(owner, "pause")
    owner.world.controller.supervise = lambda work: work
    for name in ("correct", "typo"):
        happen(owner, name)
        backup_stream.run_recorder(RoundOrder(KEY, str(owner.site.home / "operator"), ""))
    assert [each is None for each in settings] == [False, True]


def test_the_first_recorder_waits_for_the_first_backup(owner):
    owner.edit({"backup": {"stream": True}})
    owner.round()
    status = dict(owner.status)
    assert backup_stream.wants_recorder({"metadata": {}, "status": status})
    del status["backupListing"]
    assert not backup_stream.wants_recorder({"metadata": {}, "status": status})


def test_an_invalid_spec_holds_a_change_that_has_begun(owner):
    after(owner, "option", meanwhile={(Done, 2): partial(happen, owner, "typo")})
    owner.round()
    assert {x.options.get("max-txn-ops") for x in owner.world.processes} == {None, "256"}


def test_a_new_spec_ends_the_wait_for_a_pod(owner):
    status = after(
        owner, "no pods", "stop", meanwhile={(Started, 1): partial(happen, owner, "option")}
    )
    assert owner.conditions["Progressing"] == "True" and "setback" not in status
    settle(owner)


@pytest.mark.parametrize(
    "refused", [("refused release",), ("five members", "delete claim")], ids=" ".join
)
def test_a_stopped_member_is_started_although_the_spec_is_refused(owner, refused):
    happen(owner, "stop", 1)
    after(owner, *refused)
    assert "etcd-1" in {each.options["name"] for each in owner.world.processes}
    settle(owner)


def test_a_restore_is_proposed_if_no_member_has_data(owner):
    for member in range(3):
        happen(owner, "wipe", member)
    status = after(owner)
    assert status["approval"]["request"].startswith("restore")
    assert status["approval"]["digest"] in status["nextStep"]
    settle(owner)


def advice_in(status):
    return "\n".join((status["nextStep"], *(x.get("remedy", "") for x in status["problems"])))


@pytest.mark.parametrize("loss", ["wipe", "delete claim"])
def test_the_recording_is_proposed_when_the_last_survivor_loses_its_data(owner, loss):
    owner.world.pass_time(60)
    recording = owner.site.run(("backup", "stream", "-f", f"etcdcluster/{KEY}"))
    assert list((owner.site.home / "bucket").glob("*.stream")), recording.text
    for member in (1, 2):
        happen(owner, loss, member)
    assert after(owner)["approval"]["request"] == "recover quorum"
    status = after(owner, loss)
    assert status["approval"]["request"].startswith("restore --revision"), status
    assert "recover quorum" not in advice_in(status)

    for request in ("recover quorum", "restore latest"):
        owner.annotate("request", request)
        status = after(owner)
        assert "request=restore --at latest" in status["problems"][0]["remedy"], status
        assert "recover quorum" not in advice_in(status)
    happen(owner, "withdraw request")
    settle(owner)


def test_a_change_waits_while_a_deleted_claim_is_reported(owner):
    kubernetes, processes = owner.world.kubernetes, list(owner.world.processes)
    claim = ("PersistentVolumeClaim", in_pods.claim_of(kubernetes, "etcd-1"))
    kubernetes.delete(kubernetes.objects.get(*claim))
    for happening in ("hours pass", "option"):
        status = after(owner, happening)
        assert (status["phase"], status["problems"][0]["code"]) == ("Degraded", "POD-009")
        assert "patch pv" in status["nextStep"]
    assert list(owner.world.processes) == processes
    del kubernetes.objects.get(*claim)["metadata"]["deletionTimestamp"]  # as the advice leaves it
    assert after(owner)["phase"] == "Healthy"


def test_a_deleted_claim_is_not_reported_after_its_end_although_the_quorum_is_lost(owner):
    kubernetes = owner.world.kubernetes
    claim = ("PersistentVolumeClaim", in_pods.claim_of(kubernetes, "etcd-1"))
    kubernetes.delete(kubernetes.objects.get(*claim))
    assert "POD-009" in str(after(owner, "hours pass"))
    for member in (1, 2):
        happen(owner, "delete claim", member)
    status = after(owner, "hours pass")
    assert status["approval"]["request"] == "recover quorum"
    assert "POD-009" not in str(status)


def test_an_outage_is_known_although_the_survivor_calls_its_peers_connected(owner):
    ids = tuple(each.id for each in owner.world.processes)
    for member in (1, 2):
        happen(owner, "delete claim", member)
    (survivor,) = owner.world.processes
    survivor.stale_peers = tuple(each for each in ids if each != survivor.id)
    after(owner)
    assert owner.conditions["Available"] == "False"


def test_a_repair_that_did_not_last_is_proposed(owner):
    after(owner, "fill")
    assert after(owner, "fill")["approval"]["request"] == "nospace"
    settle(owner)


def test_a_failed_restore_needs_a_new_approval(owner):
    after(owner, "request")
    after(owner, "approve")
    after(owner, "withdraw request")
    first = after(owner, "request")
    failed = after(owner, "no claims", "approve")
    assert failed["approval"]["state"] == "Expired"
    assert "prod-etcd-0-data-1" in failed["problems"][0]["why"]
    second = after(owner, "quota raised", "hours pass")
    assert second["clusterID"] == first["clusterID"]
    assert any("failed quota" in each for each in second["approval"]["warnings"])
    assert after(owner, "approve")["clusterID"] != first["clusterID"]


@pytest.mark.parametrize(("step", "state"), [(1, "Waiting"), (2, "Done")])
def test_an_approval_can_be_withdrawn_until_the_switch(owner, step, state):
    first = after(owner, "request")
    after(owner, "approve", meanwhile={(Done, step): partial(happen, owner, "withdraw approval")})
    status = after(owner)
    assert (status["approval"]["state"], status["phase"]) == (state, "Healthy")
    assert (status["clusterID"] == first["clusterID"]) == (state == "Waiting")


def kill(owner):
    owner.world.controller.has_passed_last_step = True


def test_an_approval_does_not_outlast_a_long_absence_of_the_operator(owner):
    first = after(owner, "request")
    after(owner, "approve", meanwhile={(Started, 1): partial(kill, owner)})
    assert "etcdpilot_operator_tolerance" not in {
        x.name for x in owner.metrics.collect() if x.samples
    }
    status = after(owner, "restart", "hours pass")
    assert (status["approval"]["state"], status["clusterID"]) == ("Waiting", first["clusterID"])


def test_the_rest_of_a_restore_is_proposed_although_its_request_is_gone(owner):
    after(owner, "request")
    after(owner, "approve", meanwhile={(Done, 3): partial(kill, owner)})
    after(owner, "restart", "option", "withdraw request")
    assert after(owner)["approval"]["state"] == "Waiting"
    settle(owner)


def test_a_new_resource_without_its_state_claims_no_outage(owner, monkeypatch):
    monkeypatch.setattr(owner.judge, "after_round", owner.judge.check_metrics)
    in_pods.lose_state(owner)
    for _ in range(2):
        status = after(owner, "restart")
        assert (status["phase"], owner.conditions["Available"]) == ("StateLost", "True")
        assert status["workingVoters"] == 3 and owner.conditions["BackupReady"] == "Unknown"
        status.clear()


def test_pending_pods_of_a_first_start_get_advice_about_their_nodes(site):
    site.stage.enter(world_with_resource(Variant()), 1)
    owner = Owner(site)
    after(owner, "no node")
    status = after(owner)
    assert "nodes are available" in status["problems"][0]["why"]
    assert "state import" not in str(status) and "DNS" not in str(status)
    settle(owner)
