"""Members in a simulated Kubernetes. The world checks the promises after every change."""

import pytest

from etcdpilot.drivers.helper_pods import HelperPods
from etcdpilot.drivers.pod_objects import MemberObjects
from etcdpilot.model.errors import HostFailed
from etcdpilot.workflows.backup import backups
from etcdpilot.workflows.backup.backups import restore_as_test
from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import OLD_PATCHED
from lab.generators.simulate.world.kubernetes.api import Upload
from lab.generators.simulate.world.kubernetes.objects import labels_of, name_of
from lab.support.extent import kill_points, only_long


def voters(user):
    return {each.name: each.id for each in user.world.leader.store.members.values()}


def claims(user):
    found = user.world.kubernetes.objects.all("PersistentVolumeClaim")
    return {name_of(each): labels_of(each)["etcdpilot.invalid/data"] for each in found}


def require_settled(user):
    """Healthy, guarded, and counted by the Service and the budget."""
    objects, members = user.world.kubernetes.objects, len(voters(user))
    assert why_unhealthy(user) == "", "\n".join(user.transcript)
    labels = [labels_of(each)["etcdpilot.invalid/voter"] for each in objects.all("Pod")]
    assert labels == ["true"] * members
    settings = [each["data"]["initial-cluster"] for each in objects.all("ConfigMap")]
    assert [each.startswith("guard=") for each in settings] == [True] * members
    assert objects.get("PodDisruptionBudget", "prod")["spec"]["minAvailable"] == members // 2 + 1
    assert list(claims(user).values()).count("current") == members
    assert "Nothing to do" in user.type("plan").text, "\n".join(user.transcript)


@pytest.mark.parametrize(
    "command",
    [
        "member replace etcd-1 --allow-reduced-redundancy",
        pytest.param("member add etcd-3", marks=only_long),
        pytest.param("member remove etcd-1", marks=only_long),
        pytest.param(f"upgrade {OLD_PATCHED}", marks=only_long),
        pytest.param("pki rotate-ca", marks=only_long),
    ],
)
def test_the_same_command_finishes_after_a_kill_at_any_request(begin, command):
    moments = kill_points(range(1, 2000), every=47)
    for moment in moments:
        user = begin(in_pods=True)
        if user.type(command, killed_at=moment).code != KILLED:
            break
        again = user.type(command)
        is_done = "remove" in command and "has no member" in again.text
        assert again.code == 0 or is_done, "\n".join(user.transcript)
        require_settled(user)
    assert moment > moments[0]


def test_a_start_replaces_an_outdated_pod_that_runs_but_is_not_ready(begin):
    user = begin(in_pods=True)
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 300}
    assert user.type("apply", killed_at="configure etcd-0").code == KILLED
    fault(user, "stop", 1)
    fault(user, "stop", 2)
    user.world.pass_time(60)
    (outdated,) = user.world.processes
    user.type("up")
    assert outdated not in user.world.processes
    assert why_unhealthy(user) == "", "\n".join(user.transcript)


def test_scaling_goes_on_if_the_first_new_member_was_added_but_not_started(begin):
    user = begin(in_pods=True)
    user.site.write(user.site.read() | {"members": 5})
    assert user.type("apply", killed_at="add etcd-3").code == KILLED
    assert user.type("apply").code == 0, user.transcript[-1]
    require_settled(user)
    user.site.write(user.site.read() | {"members": 3})
    assert user.type("apply --allow-removal etcd-3 --allow-removal etcd-4").code == 0, (
        user.transcript[-1]
    )
    require_settled(user)


@pytest.mark.parametrize("loss", ["wipe", "delete claim", "lose"])
def test_a_lost_member_is_replaced_without_an_edit_of_the_file(begin, loss):
    user = begin(in_pods=True)
    before, file = voters(user), user.site.read()
    fault(user, loss, 1)
    user.world.pass_time(60)
    assert user.type("member replace etcd-1").code == 0, user.transcript[-1]
    require_settled(user)
    assert {name for name, now in voters(user).items() if now != before[name]} == {"etcd-1"}
    assert claims(user)["prod-etcd-1-data-2"] == "current"
    assert user.site.read() == file


def test_the_advice_for_a_lost_node_names_no_host(begin):
    user = begin(in_pods=True)
    fault(user, "lose", 1)
    user.world.pass_time(60)
    by_hand, _, next_step = user.type("apply").text.partition("\n  Next step:")
    assert by_hand.endswith("etcdpilot member replace etcd-1")
    assert next_step.endswith("etcdpilot repair\n")


@pytest.mark.parametrize(
    "command",
    [
        "check hosts",
        "dns check",
        "backup collect",
        "backup schedule --on-members",
        "member update etcd-0 10.0.0.9",
        "member add etcd-3 10.0.0.9",
        "member replace etcd-0 10.0.0.9",
        "migrate --to 10.0.0.9",
        "destroy --only-host 10.0.0.9",
    ],
)
def test_commands_for_hosts_refuse_and_say_why(begin, command):
    user = begin(in_pods=True)
    file, result = user.site.read(), user.type(command)
    assert result.code in (2, 3)
    assert "pods" in result.text.splitlines()[0]
    assert user.site.read() == file


@pytest.mark.parametrize("command", ["apply", "doctor"])
def test_the_only_member_on_a_lost_node_comes_back_from_a_backup(begin, command):
    user = begin(in_pods=True, members=1)
    assert user.type("backup save").code == 0
    fault(user, "lose", 0)
    user.world.pass_time(60)
    advice = user.type(command).text
    assert "add a second member" in str(advice) and "member replace" not in str(advice), advice
    with user.site.editing() as document:
        document["members"] = 2
    for each in ("restore latest --lost etcd-0", "member remove etcd-0"):
        assert f"etcdpilot {each}" in str(advice)
        result = user.type(each)
        assert result.code == 0, result.text
    require_settled(user)
    assert set(voters(user)) == {"etcd-1"}


@pytest.mark.parametrize(("in_pods", "host"), [(True, ""), (False, " 192.0.2.13")])
def test_a_removal_says_how_to_add_only_the_names_that_the_user_gave(begin, in_pods, host):
    user = begin(in_pods=in_pods)
    adding = f"member add etcd-3{host} --extra-name db.example.com"
    assert user.type(adding).code == 0
    assert user.type("member remove etcd-3").text.endswith(f"etcdpilot {adding}\n")
    assert user.type(adding).code == 0
    removed = user.type("member remove etcd-1")
    assert removed.code == 0 and "extra names" not in removed.text, removed.text


@pytest.mark.quick
def test_a_drill_runs_only_programs_that_the_image_of_etcd_has(begin, monkeypatch):
    programs = []

    async def run(helpers, pod, command, doing):
        programs.append(command[0])
        if "snapshot" not in command:
            raise helpers.failed(doing, "The restored etcd is not simulated.")

    user = begin(in_pods=True, members=1)
    user.type("backup save")
    monkeypatch.setattr(HelperPods, "run", run)
    monkeypatch.setattr(backups, "restore_as_test", restore_as_test)  # the real one
    result = user.type("backup drill")
    assert programs == ["/usr/local/bin/etcdutl", "/usr/local/bin/etcd"], result.text


@pytest.mark.parametrize(("pauses", "succeeds"), [(2, True), (99, False)])
def test_an_upload_that_etcd_ends_after_a_pause_is_repeated(begin, monkeypatch, pauses, succeeds):
    answer, left = Upload.read, list(range(pauses))

    async def read(upload):
        if not left:
            return await answer(upload)
        left.pop()
        upload.sandbox.received = b""
        raise BrokenPipeError("Broken pipe")

    user = begin(in_pods=True)
    user.type("backup save")
    monkeypatch.setattr(Upload, "read", read)
    assert (user.type("restore latest").code == 0) is succeeds, user.transcript[-1]


def test_a_look_at_an_unbound_claim_does_not_bind_it_to_the_node_of_another_member(
    begin, monkeypatch
):
    user = begin(in_pods=True)

    def fail(_):
        raise HostFailed("etcd-3", "The API server fails between the claim and the StatefulSet.")

    with monkeypatch.context() as patch:
        patch.setattr(MemberObjects, "next_stateful_set", fail)
        assert user.type("member add etcd-3").code == 5
    assert user.type("member add etcd-3").code == 0, "\n".join(user.transcript)
    require_settled(user)
