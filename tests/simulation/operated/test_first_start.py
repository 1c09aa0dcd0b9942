"""A resource that is created again never starts empty beside the data of its name."""

import base64
import copy

import pytest

from etcdpilot.state.sealed_copy import new_key
from lab.generators.simulate.operated.installation import KEY, Owner
from lab.generators.simulate.operated.sequences import follow_next_steps, happen, settle
from lab.generators.simulate.world.kubernetes.objects import NAMESPACE, merged
from lab.support.extent import long_case, only_long

CLAIM = "PersistentVolumeClaim"
KEPT = (CLAIM, "PersistentVolume", "Node", "Namespace", "StorageClass")


def put(owner, key):
    assert owner.site.run(("kv", "put", key, "1", "-f", f"etcdcluster/{KEY}")).code == 0


def created_again(owner, monkeypatch, **spec):
    """Delete the resource and all of its objects but the claims, and create it without a store."""
    kubernetes = owner.world.kubernetes
    objects = kubernetes.objects
    with owner.world.ledger.disaster():
        for document in list(objects.stored.values()):
            if document["kind"] not in (*KEPT, "Pod") and document in objects.stored.values():
                objects.remove(document)
        for pod in objects.all("Pod"):
            kubernetes.delete(pod)
        owner.world.pass_time(60)
    spec |= {key: owner.intended[key] for key in ("members", "etcd", "tls")}
    objects.create(
        {"kind": "EtcdCluster", "metadata": {"name": "prod", "namespace": NAMESPACE}, "spec": spec}
    )
    successor = Owner(owner.site)
    monkeypatch.setattr(successor.judge, "after_round", successor.judge.check_metrics)
    successor.restart_operator()
    return successor


def set_aside(owner):
    objects = owner.world.kubernetes.objects
    for claim in objects.all(CLAIM):
        objects.replace(
            merged(claim, {"metadata": {"labels": {"etcdpilot.invalid/data": "aside"}}})
        )


def phase_after_round(owner):
    owner.round()
    return owner.status["phase"]


@pytest.mark.parametrize("is_set_aside", [False, True])
def test_the_next_step_starts_from_the_volume_with_the_last_write(owner, monkeypatch, is_set_aside):
    happen(owner, "stop", 0)
    put(owner, "/late")
    owner = created_again(owner, monkeypatch)
    if is_set_aside:
        set_aside(owner)

    assert phase_after_round(owner) == "NotStarted" and not owner.world.processes
    follow_next_steps(owner)

    assert b"/late" in owner.world.leader.store.keys


@pytest.mark.parametrize("start", [{}, long_case({"start": {"from": "empty"}})])
def test_no_empty_cluster_is_built_while_a_requested_restore_waits(owner, monkeypatch, start):
    put(owner, "/late")
    claim = owner.world.kubernetes.objects.all(CLAIM)[0]["metadata"]
    owner = created_again(owner, monkeypatch, **start)
    set_aside(owner)
    member = claim["labels"]["etcdpilot.invalid/member"]
    owner.annotate("request", f"restore {member}:pvc/{claim['name']}")

    assert phase_after_round(owner) == "NotStarted" and not owner.world.processes
    assert owner.conditions["Ready"] == "False"
    follow_next_steps(owner)

    assert b"/late" in owner.world.leader.store.keys


@only_long
def test_a_first_start_can_name_a_claim_that_is_not_set_aside(owner, monkeypatch):
    put(owner, "/late")
    owner = created_again(owner, monkeypatch, start={"from": "etcd-1:pvc/prod-etcd-1-data-1"})
    settle(owner)
    assert b"/late" in owner.world.leader.store.keys


@only_long
def test_a_first_start_from_volumes_is_finished_after_a_kill(owner, monkeypatch):
    put(owner, "/late")
    owner = created_again(owner, monkeypatch, start={"from": "volumes"})
    for moment in range(10, 200, 15):
        owner.round(killed_at=moment, after=40)
        owner.restart_operator()
    settle(owner)
    assert b"/late" in owner.world.leader.store.keys


@only_long
def test_volumes_that_are_older_than_a_backup_are_not_taken(owner, monkeypatch):
    monkeypatch.setattr(owner, "check_promises", lambda: None)  # the judges know no such reset
    stores = [(each.data, copy.copy(each.data.store)) for each in owner.world.processes]
    for number in range(20):
        put(owner, f"/late/{number}")
    happen(owner, "backup")
    owner.round()
    login = owner.world.kubernetes.objects.get("Secret", "login")
    owner = created_again(owner, monkeypatch, backup=owner.intended["backup"])
    owner.world.kubernetes.objects.create(login)
    with owner.world.ledger.disaster():
        for data, store in stores:
            data.store = store
    owner.edit({"start": {"from": "volumes"}})

    assert phase_after_round(owner) == "NotStarted"
    assert '"from":"latest"' in owner.status["nextStep"]


def test_the_next_step_starts_from_the_second_store_if_the_first_is_empty(owner, monkeypatch):
    key, public = new_key()
    owner.edit({"backup": {"encrypt-to": [public], "local-key": False, "recovery-key": public}})
    settle(owner)
    put(owner, "/late")
    happen(owner, "backup")
    owner.round()
    objects = owner.world.kubernetes.objects
    login, signer = objects.get("Secret", "login"), owner.status["signer"]
    second = {"store": "s3://bucket", "secret": "login"}
    backup = owner.intended["backup"] | {"store": "s3://new", "copy": second, "signed-by": [signer]}
    start = {"from": "latest", "secret": "recovery"}
    owner = created_again(owner, monkeypatch, backup=backup, start=start)
    set_aside(owner)
    objects.create(login)
    data = {"key": base64.b64encode(key.encode()).decode()}
    objects.create(login | {"metadata": {"name": "recovery", "namespace": NAMESPACE}, "data": data})

    assert phase_after_round(owner) == "NotStarted"
    assert "may have newer data and CAs, but shows no backups" in owner.status["nextStep"]
    follow_next_steps(owner)

    assert b"/late" in owner.world.leader.store.keys
    assert not owner.status["startedWithNewCAs"]


def test_a_start_that_was_left_in_the_spec_gives_up_no_volume(owner, monkeypatch):
    owner = created_again(owner, monkeypatch, start={"from": "empty"})
    assert phase_after_round(owner) == "NotStarted" and not owner.world.processes

    assert "etcdpilot.invalid/data=aside" in owner.status["nextStep"]
    set_aside(owner)
    monkeypatch.setattr(owner, "check_promises", lambda: None)  # the owner gives the writes up
    assert phase_after_round(owner) == "Healthy"


def test_a_destroyed_cluster_is_built_again_without_a_question(owner, monkeypatch):
    monkeypatch.setattr(owner, "check_promises", lambda: None)
    monkeypatch.setattr(owner.judge, "after_round", owner.judge.check_metrics)
    owner.annotate("request", "destroy")
    owner.round()
    owner.approve()
    assert phase_after_round(owner) == "Destroyed"

    owner = created_again(owner, monkeypatch)
    monkeypatch.setattr(owner, "check_promises", lambda: None)
    assert phase_after_round(owner) == "Healthy"
