"""An operation that cannot be finished can begin again, or be given up."""

import pytest

from etcdpilot.model.state.unfinished_operations import OperationKind
from etcdpilot.planning.commands.open_operations import second_exit
from etcdpilot.state.directory import StateFolder
from etcdpilot.state.records import IMPORTING
from etcdpilot.state.store import LAST_COPY_FILE
from lab.generators.simulate.actions import fault, lose_state
from lab.generators.simulate.drawing import draw
from lab.generators.simulate.sequence import HEALTHY, followable, live, settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, PATRONI_HOST
from lab.support.extent import QUICK, only_long
from tests.simulation.story_steps import must

pytestmark = pytest.mark.skipif(QUICK, reason="not in the quick set")


def open_operations(user):
    state = StateFolder(user.site.state)
    return {each.kind: each for each in (*state.operations(), state.read(IMPORTING)) if each}


def interrupt(user, command, moment):
    assert user.type(command, killed_at=moment).code == KILLED, user.transcript[-1]


def interrupt_once_open(user, command, kind):
    for moment in range(2, 90, 2):
        interrupt(user, command, moment)
        if kind in open_operations(user):
            return


def take_exit(user, kind, **placeholders):
    for command in second_exit(open_operations(user)[kind]).commands:
        words = (placeholders.get(word, word) for word in str(command).split()[1:])
        result = user.type(" ".join(words))
        assert result.code in (0, 1), result.text


def damage_restored(user, command, *members):
    user.world.settle()  # a write that the backup lacks
    if command == "recover data":
        for number in range(3):
            fault(user, "damage", number)
    interrupt(user, command, "start etcd")
    for number in members:
        fault(user, "damage", number)


@pytest.mark.parametrize("command", ["restore latest", "recover data"])
def test_a_restore_with_damaged_data_begins_again(begin, command):
    user = begin()
    damage_restored(user, command, 0, 1)
    take_exit(user, *open_operations(user), FILE="latest")
    assert not open_operations(user)
    settle(user)


@pytest.mark.parametrize("command", ["restore latest", "recover data"])
@pytest.mark.parametrize(
    ("damaged", "repair"), [((1,), "member replace etcd-1"), ((0, 1), "recover data")]
)
def test_a_restore_that_does_not_start_allows_other_repairs(begin, command, damaged, repair):
    user = begin()
    damage_restored(user, command, *damaged)
    if command == "restore latest":  # a recovery would begin again, with the data that is left
        must(user, "restore", 6)
    must(user, repair)
    settle(user)


def test_a_recovery_whose_start_has_failed_is_finished_by_the_same_command(begin):
    user = begin()
    damage_restored(user, "recover data", 0, 1)
    cluster_id = StateFolder(user.site.state).identity().cluster_id
    for number in range(2):
        fault(user, "stop", number)
        user.world.machines[HOSTS[number]].data["/var/lib/etcd"].is_damaged = False
    must(user, "recover data")
    assert f"{user.world.leader.data.cluster_id:x}" == cluster_id
    assert not open_operations(user)


def test_a_restored_cluster_that_works_keeps_its_writes_when_a_host_is_lost(begin):
    user = begin()
    interrupt(user, "restore latest", "enable etcd")
    cluster_id = user.world.leader.data.cluster_id
    fault(user, "lose", 2)
    user.type("restore --lost etcd-2")
    assert user.world.leader.data.cluster_id == cluster_id
    assert not open_operations(user)


def test_a_first_start_is_given_up(begin):
    user = begin()
    must(user, "destroy")
    interrupt(user, "apply", "start etcd")
    take_exit(user, OperationKind.FIRST_START)
    assert not user.world.processes and not open_operations(user)


def test_a_replacement_begins_again_if_its_new_host_is_lost(begin):
    user = begin()
    interrupt(user, f"member replace etcd-0 {HOSTS[3]}", "start etcd")
    fault(user, "lose", 0)
    take_exit(user, OperationKind.REPLACEMENT, NAME="etcd-0", HOST=HOSTS[4])
    assert not open_operations(user)
    settle(user, hosts_return=False)


def test_the_replacement_of_a_working_pod_gives_way_to_that_of_a_broken_one(begin):
    user = begin(in_pods=True)
    command = "member replace etcd-0 --allow-reduced-redundancy"
    members = set(user.world.leader.store.members)
    interrupt_once_open(user, command, OperationKind.REPLACEMENT)
    fault(user, "wipe", 1)
    must(user, "member replace etcd-1")
    assert len(members & set(user.world.leader.store.members)) == 2


def test_a_rotation_ends_with_an_outage(begin):
    user = begin()
    interrupt(user, "pki rotate-ca", "restart etcd")
    fault(user, "wipe", 2)
    take_exit(user, OperationKind.ROTATION)
    assert not open_operations(user)
    settle(user)


def test_a_rescue_goes_on_after_most_members_have_lost_their_data(begin):
    user = begin()
    must(user, "down")
    interrupt_once_open(user, "pki rescue --new-ca", OperationKind.RESCUE)
    fault(user, "wipe", 0)
    fault(user, "wipe", 1)
    take_exit(user, OperationKind.RESCUE)
    must(user, "pki rescue --new-ca")
    assert user.world.leader and not open_operations(user)


def test_destroy_gives_up_a_host(begin):
    user = begin()
    interrupt_once_open(user, "destroy", OperationKind.DESTROY)
    fault(user, "lose", 2)
    take_exit(user, OperationKind.DESTROY, NAME="etcd-2")
    assert not open_operations(user)


def test_the_pause_of_a_patroni_that_is_gone_blocks_nothing(begin):
    user = begin(consumers=True)
    interrupt(user, "restart", "restart etcd")
    user.world.power_off(user.world.machines[PATRONI_HOST])
    with user.site.editing() as document:
        del document["consumers"]
    take_exit(user, OperationKind.PAUSE)
    must(user, "restart")


@pytest.mark.parametrize("kind", [OperationKind.IMPORT, OperationKind.TAKE_OVER], ids=str)
@pytest.mark.parametrize("way", ["finish", "begin again"])
def test_half_a_state_changes_nothing(begin, kind, way):
    user = begin()
    export = str(user.site.home / "prod.state")
    must(user, f"state export {export}")
    lose_state(user)
    interrupt_once_open(user, f"state take-over --decrypt-with {user.site.home}/recovery.key", kind)
    assert "state take-over" in must(user, "doctor", 1)
    refused = user.type("pki rescue --new-ca")
    assert refused.error["code"] == "REF-007"
    if way == "finish":
        assert user.type_literally(followable(user, refused)[0]).code == 0
    else:
        take_exit(user, kind, FILE=export)
    assert not open_operations(user)
    must(user, "plan --exit-code")


@pytest.mark.parametrize(
    "cause", ["identity.json", "operations.json", "ca.crt", LAST_COPY_FILE, "CA key"]
)
def test_doctor_sees_the_members_although_the_cluster_cannot_be_opened(begin, cause):
    user = begin(origin="adopted" if cause == "CA key" else "built")
    if cause == "CA key":
        lose_state(user)
    else:
        (user.site.state / cause).write_text("damaged")
    fault(user, "lose", 0)
    text = must(user, "doctor", 1)
    assert "TOOL-007" in text and "2 of 3 voters" in text and "etcd-0  CLU-004" in text, text
    step = user.results[-1].documents.steps[0]
    assert step["cause"]["rule"] == "TOOL-007"


@pytest.mark.parametrize("seed", [30035, 40068, 50200, 50392, 50505, 50830, 50889, 50926])
@only_long
def test_sequences_that_lacked_a_move_end_healthy(site, seed):
    run = live(site, draw(seed))
    assert run.ending == HEALTHY, run.transcript


@pytest.mark.parametrize("is_stopped", [False, True])
def test_a_restore_that_has_started_is_not_repeated_in_another_directory(begin, is_stopped):
    user = begin()
    interrupt(user, "restore latest", "enable etcd")
    with user.site.editing() as document:
        document.setdefault("hosts", {}).setdefault("paths", {})["data"] = "/srv/etcd0"
    if is_stopped:
        for number in range(3):
            fault(user, "stop", number)
    assert "unpack" not in must(user, "restore")
    settle(user)
