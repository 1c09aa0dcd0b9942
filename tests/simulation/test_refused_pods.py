"""No member stops for a pod that Kubernetes would refuse."""

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.world.kubernetes.admission import forbidden, set_quota
from lab.generators.simulate.world.kubernetes.api import MemoryKube
from lab.support.extent import only_long


def ask_for(user, **resources):
    with user.site.editing() as document:
        document["hosts"]["kubernetes"]["resources"] = resources


@pytest.mark.parametrize("hard", [{"limits.cpu": "4"}, {"requests.cpu": "399m", "pods": "3"}])
def test_a_refused_change_leaves_nothing_to_take_back(begin, hard):
    user = begin(in_pods=True)
    running, file = list(user.world.processes), user.site.read()
    set_quota(user.world.kubernetes.objects, hard)
    ask_for(user, requests={"cpu": "200m"})
    assert "would refuse the next pod" in user.type("apply").text
    user.site.write(file)
    assert user.type("apply").code == 0, user.transcript[-1]
    assert list(user.world.processes) == running


@pytest.mark.parametrize(
    "command", ["restart", "restore latest", pytest.param("pki rotate-ca", marks=only_long)]
)
def test_an_unchanged_pod_is_tried_too(begin, command):
    user = begin(in_pods=True)
    running = list(user.world.processes)
    user.type("backup save")
    set_quota(user.world.kubernetes.objects, {"limits.cpu": "4"})
    assert "would refuse the next pod" in user.type(command).text
    assert list(user.world.processes) == running
    set_quota(user.world.kubernetes.objects, {})
    assert user.type(command).code == 0, user.transcript[-1]


def test_a_quota_needs_no_room_for_the_old_pod_beside_the_new_one(begin):
    user = begin(in_pods=True)
    hard = {"pods": "3", "requests.cpu": "600m", "requests.memory": "768Mi"}
    set_quota(user.world.kubernetes.objects, hard)
    ask_for(user, requests={"cpu": "200m", "memory": "256Mi"})
    assert user.type("apply").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


def test_a_login_that_may_not_create_pods_restarts_without_the_trial(begin, monkeypatch):
    def deny(self, pod):
        why = 'pods is forbidden: User "ci" cannot create resource "pods" in API group ""'
        raise forbidden(why)

    user = begin(in_pods=True)
    monkeypatch.setattr(MemoryKube, "admit", deny)
    assert user.type("restart").code == 0, user.transcript[-1]


REPLACE = "member replace etcd-1 --allow-reduced-redundancy"


@pytest.mark.parametrize("refused", ["pod", "volume"])
def test_a_working_member_is_not_removed_for_a_successor_that_is_refused(begin, refused):
    user = begin(in_pods=True)
    ask_for(user, requests={"cpu": "200m"})
    assert user.type("apply").code == 0, user.transcript[-1]
    running = list(user.world.processes)
    hard = {"requests.cpu": "599m"} if refused == "pod" else {"persistentvolumeclaims": "3"}
    set_quota(user.world.kubernetes.objects, hard)
    assert f"would refuse the next {refused} of etcd-1" in user.type(REPLACE).text
    set_quota(user.world.kubernetes.objects, {"pods": "3", "persistentvolumeclaims": "4"})
    assert user.type("apply").code == 0, user.transcript[-1]
    assert list(user.world.processes) == running
    assert user.type(REPLACE).code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""
