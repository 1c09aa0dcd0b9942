"""Somebody edits the objects of a cluster in pods that has no operator."""

import pytest

from etcdpilot.model.state.edited_objects import WRITTEN_ANNOTATION
from lab.generators.simulate import drift
from lab.generators.simulate.actions import fault
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.world.kubernetes.kubelet import Sandbox
from lab.generators.simulate.world.kubernetes.objects import copied, name_of
from lab.support.extent import kill_points


def specs(user):
    return copied({name_of(each): each["spec"] for each in drift.written_objects(user)})


def pods(user):
    return {name_of(x): x["metadata"]["uid"] for x in user.world.kubernetes.objects.all("Pod")}


def own_pod(user):
    return user.world.kubernetes.objects.get("Pod", "prod-etcd-0-0")


def let_the_edit_reach_its_pod(user):
    drift.edit(user, "edit template")
    user.world.kubernetes.delete(own_pod(user))
    user.world.pass_time(5)
    user.world.pass_time(5)
    assert own_pod(user)["spec"]["enableServiceLinks"]


def test_plan_and_doctor_name_each_edit_and_apply_reverts_them_without_a_restart(begin):
    user = begin(in_pods=True)
    before = specs(user), pods(user)
    for name in drift.DRIFT:
        drift.edit(user, name)
    plan, doctor = (" ".join(user.type(each).text.split()) for each in ("plan", "doctor"))
    for said in (
        "service/prod-client was edited: spec.selector",
        "service/prod-peers was edited: spec.publishNotReadyAddresses is missing.",
        "poddisruptionbudget/prod was edited: spec.minAvailable is 0, not 2.",
        "statefulset/prod-etcd-0 was edited: spec.template.spec.enableServiceLinks is true",
    ):
        assert plan.count(said) == 1, plan
        assert all(each in doctor for each in said.split(" ", 1)), doctor
    assert (user.type("doctor").code, user.type("status").code) == (1, 1)
    assert user.type("apply").code == 0
    assert (specs(user), pods(user)) == before
    assert "Nothing to do" in user.type("plan").text and "POD-012" not in user.type("doctor").text


def test_a_pod_that_has_the_edit_restarts_alone_also_after_a_kill(begin):
    moments = kill_points(range(1, 500), every=13)
    for moment in moments:
        user = begin(in_pods=True)
        let_the_edit_reach_its_pod(user)
        before = pods(user)
        was_killed = user.type("apply", killed_at=moment).code == KILLED
        assert user.type("apply").code == 0, "\n".join(user.transcript)
        assert not own_pod(user)["spec"]["enableServiceLinks"], "\n".join(user.transcript)
        assert [x for x, uid in pods(user).items() if uid != before[x]] == ["prod-etcd-0-0"]
        if not was_killed:
            break
    assert moment > moments[0]


def test_a_pod_that_has_the_edit_is_replaced_although_it_is_only_starting(begin, monkeypatch):
    user = begin(in_pods=True)
    start, ready_at = Sandbox.start, user.world.seconds + 30

    def start_slowly(sandbox, pod):
        if user.world.seconds > ready_at:
            start(sandbox, pod)

    monkeypatch.setattr(Sandbox, "start", start_slowly)
    let_the_edit_reach_its_pod(user)
    assert user.type("apply").code == 0, "\n".join(user.transcript)
    assert not own_pod(user)["spec"]["enableServiceLinks"], "\n".join(user.transcript)


def test_no_pod_restarts_for_an_edit_while_the_quorum_needs_it(begin):
    user = begin(in_pods=True)
    let_the_edit_reach_its_pod(user)
    fault(user, "lose", 1)
    user.world.pass_time(60)
    before = own_pod(user)["metadata"]["uid"]
    assert user.type("apply").code != 0
    assert own_pod(user)["metadata"]["uid"] == before


def test_an_edit_of_an_earlier_releases_object_stays_until_the_printed_command_is_run(begin):
    user = begin(in_pods=True)
    original = specs(user)
    drift.as_of_earlier_release(user)
    let_the_edit_reach_its_pod(user)
    for name in ("edit budget", "edit selector"):
        drift.edit(user, name)
    edited = specs(user), pods(user)
    assert "Nothing to do" in user.type("apply").text and (specs(user), pods(user)) == edited
    release = f"annotate --overwrite service/prod-client {WRITTEN_ANNOTATION}=revert"
    assert release in user.type("doctor").text and release in user.type("plan").text

    note = {"metadata": {"annotations": {WRITTEN_ANNOTATION: "revert"}}}
    drift.patch(user, "Service", "prod-client", note)
    assert user.type("apply").code == 0
    assert specs(user) == edited[0] | {"prod-client": original["prod-client"]}


def test_what_a_webhook_changes_in_each_write_is_no_drift(begin, monkeypatch):
    user = begin(in_pods=True)
    objects = user.world.kubernetes.objects
    put = type(objects).put

    def admit(self, document):
        document = copied(document)
        if document["kind"] == "StatefulSet":
            document["spec"]["template"]["spec"]["containers"][0]["imagePullPolicy"] = "Always"
        return put(self, document)

    monkeypatch.setattr(type(objects), "put", admit)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 300}
    assert user.type("apply").code == 0
    assert own_pod(user)["spec"]["containers"][0]["imagePullPolicy"] == "Always"
    assert "Nothing to do" in user.type("plan").text
    drift.edit(user, "edit template")
    before = pods(user)
    assert user.type("apply").code == 0 and pods(user) == before


@pytest.mark.parametrize("name", ["edit template", "edit budget"])
def test_a_plan_leaves_drift_alone_during_an_open_operation(begin, name):
    user = begin(in_pods=True)
    assert user.type("pki rotate-ca --until trusted").code == 0, user.transcript[-1]
    drift.edit(user, name)
    edited = specs(user)
    assert "after the open operation" in " ".join(user.type("apply").text.split())
    assert specs(user) == edited
