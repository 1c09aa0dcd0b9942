"""Clusters in a simulated Kubernetes, with faults that take too long on a real one."""

import json

import pytest
import yaml

from etcdpilot.model.advice import THEN_AGAIN
from etcdpilot.workflows.timers import systemd_timer
from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.in_pods import NODES
from lab.generators.simulate.sequence import followable, settle
from lab.generators.simulate.terminal import KILLED

EVICTED_SECONDS = 400


def test_advice_names_no_host(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 0)
    user.world.pass_time(EVICTED_SECONDS)
    assert ("member", "replace", "etcd-0") in followable(user, user.type("apply"))


def test_a_member_whose_node_is_gone_must_be_named_as_lost_even_while_it_is_replaced(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 1)
    user.world.pass_time(EVICTED_SECONDS)
    user.type("member replace etcd-1", killed_at="remove the old etcd-1")
    refused = user.type("restore latest")
    assert followable(user, refused) == [("restore", "latest", "--lost", "etcd-1")]
    assert user.type("restore latest --lost etcd-1").code in (0, 1)
    settle(user, hosts_return=False)
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize("loss", ["wipe", "delete claim"])
def test_a_member_that_has_lost_its_volume_stays_down_until_it_is_replaced(begin, loss):
    user = begin(in_pods=True)
    before = set(user.world.leader.store.members)
    fault(user, loss, 2)
    user.world.pass_time(EVICTED_SECONDS)
    assert len(user.world.processes) == 2
    settle(user)
    assert len(before & set(user.world.leader.store.members)) == 2


def test_another_laptop_finishes_a_killed_command(begin):
    user = begin(in_pods=True)
    assert user.type("pki rotate-ca", killed_at=60).code == KILLED
    fault(user, "other laptop", 0)
    assert user.type("pki rotate-ca").code == 0
    assert why_unhealthy(user) == ""


def test_empty_volumes_are_no_reason_to_accept_a_loss(begin):
    user = begin(in_pods=True)
    fault(user, "wipe", 0)
    fault(user, "wipe", 1)
    recovered = user.type("recover quorum")
    assert recovered.code == 0, recovered.text
    assert why_unhealthy(user) == ""


def configure(user, members, **keys):
    document = user.site.read()
    kubernetes = {"namespace": document["hosts"]["kubernetes"]["namespace"], **keys}
    hosts = {"kind": "kubernetes", "kubernetes": kubernetes}
    user.site.write(document | {"members": members, "hosts": hosts})


@pytest.mark.parametrize("is_new", [True, False])
def test_a_wrong_storage_class_can_be_corrected(begin, is_new):
    user = begin(in_pods=True)
    if is_new:
        assert user.type("destroy").code == 0
    configure(user, 5, storage={"class": "missing"})
    assert "`storage.class`" in user.type("apply").text
    configure(user, 5, storage={"size": "9Gi"})
    assert user.type("apply").code == 0, "\n".join(user.transcript)
    assert "Nothing to do" in user.type("plan").text


def test_members_that_find_no_node_start_once_they_may_share_one(begin):
    user = begin(in_pods=True)
    assert user.type("destroy").code == 0
    one_node = {"node-selector": {"kubernetes.io/hostname": NODES[0]}}
    configure(user, 3, **one_node)
    assert "`one-per-node: false`" in user.type("apply").text
    configure(user, 3, **one_node, **{"one-per-node": False})
    assert user.type("apply").code == 0, "\n".join(user.transcript)


def test_root_gets_a_new_password_without_tls(begin):
    user = begin(in_pods=True, tls="off", auth=True)
    fault(user, "forget", 0)
    assert user.type("recover password").code == 0, "\n".join(user.transcript)
    assert user.type("status").code == 0


def test_doctor_names_the_member_that_must_be_replaced(begin):
    user = begin(in_pods=True)
    fault(user, "wipe", 1)
    for _ in range(12):
        user.world.pass_time(30)
    said = user.site.run(("doctor", "-o", "json")).out
    assert "member replace etcd-1" in said and "NAME" not in said


def test_a_timer_is_refused_until_the_file_names_its_kubernetes(begin, monkeypatch):
    user = begin(in_pods=True)
    file = user.site.home / "kubeconfig"
    monkeypatch.setattr(systemd_timer, "own_command", lambda: "/usr/bin/etcdpilot")
    entries = {
        "context": {"cluster": "x", "user": "x"},
        "cluster": {"server": "https://api.invalid"},
        "user": {"exec": {"command": "log-in-to-the-cloud"}},
    }
    config = {f"{kind}s": [{"name": "x", kind: each}] for kind, each in entries.items()}
    file.write_text(json.dumps(config | {"current-context": "x"}))
    monkeypatch.setenv("KUBECONFIG", str(file))
    refused = user.type("upkeep install --cron")
    keys = refused.text.partition("cluster file:")[2].partition(THEN_AGAIN)[0]
    configure(user, 3, **yaml.safe_load(keys))
    assert "cron would not find log-in-to-the-cloud" in user.type("upkeep install --cron").text
    file.write_text(file.read_text().replace("log-in-to-the-cloud", "/bin/true"))
    assert "upkeep run --scheduled" in user.type("upkeep install --cron").text
