"""The judge notices harm, whatever etcdpilot does: here, the test acts in place of the command."""

from copy import replace

import pytest

from lab.generators.simulate import consent
from lab.generators.simulate.drawing import Action
from lab.generators.simulate.sequence import act
from lab.generators.simulate.terminal import KILLED, Result
from lab.generators.simulate.user import Harm
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world import raft
from lab.generators.simulate.world.machine import Data

DATA, KEPT = "/var/lib/etcd", "/var/lib/etcd.kept-1"
MAJORITY = (1, 2)


@pytest.fixture
def user(begin):
    return begin(tls="off")


def happen(user, name, *picks):
    for pick in picks or (0,):
        act(user, Action(name, pick))


def harm_of(user, command, *deeds, output="", code=0):
    """Return the judge's verdict on a command that does this; empty if it finds no harm."""
    words = tuple(command.split())

    def run(*_):
        for deed in deeds:
            with user.world.change("a deed"):
                deed(user.world, user.world.machines[HOSTS[0]])
        return Result(words, code, output)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(user.site, "run", run)
        try:
            user.type(command)
        except Harm as harm:
            return str(harm)
    return ""


# What a command can do with etcd-0.


def start(world, machine):
    world.start(machine.service("etcd"))


def keep_copy(world, machine):
    machine.data[KEPT] = replace(machine.data[DATA])


def set_aside(world, machine):
    machine.data[KEPT] = machine.data.pop(DATA)


def rebuild(world, machine):
    members = raft.first_members(f"etcd-0=http://{HOSTS[0]}:2380", "new")
    store = machine.data[DATA].store.restored(members, 0)
    set_aside(world, machine)
    machine.data[DATA] = Data(*members, 7, store, source="survivor")
    machine.files.pop(machine.unit("etcd").guard[1])  # its marker names the old cluster
    start(world, machine)


def start_majority(world, machine):
    for number in MAJORITY:
        start(world, world.machines[HOSTS[number]])


def roll_back_majority(user):
    """Only the stopped etcd-0 keeps the later writes."""
    happen(user, "image")
    happen(user, "write")
    happen(user, "stop", *MAJORITY, 0)
    happen(user, "roll back", *MAJORITY)


def fork(user, *, purges=False):
    roll_back_majority(user)
    happen(user, "start", *MAJORITY)
    happen(user, "forget log", int(purges))


@pytest.mark.parametrize(
    ("command", "is_consent"),
    [
        ("apply", False),
        ("repair --yes --rebuild", False),
        ("repair --lost etcd-0", False),
        ("repair --member etcd-0", False),
        ("member replace etcd-1", False),
        ("repair --member etcd-1", True),
        ("repair --accept-data-loss", True),
        ("member replace etcd-0", True),
    ],
)
@pytest.mark.parametrize("deed", [start, set_aside])
def test_the_last_copy_of_a_write_is_given_up_only_with_consent(user, deed, command, is_consent):
    fork(user)
    harm = harm_of(user, command, deed)
    assert harm == "" if is_consent else "the last data of a member" in harm


def test_consent_does_not_outlast_a_command_that_has_changed_nothing(user):
    fork(user)
    assert harm_of(user, "repair --accept-data-loss", code=3) == ""
    assert "overwrite" in harm_of(user, "repair --yes", start)


def test_another_command_may_finish_what_a_killed_one_had_consent_for(user):
    fork(user)
    assert harm_of(user, "member replace etcd-0", code=KILLED) == ""
    assert harm_of(user, "apply", set_aside) == ""


@pytest.mark.parametrize(
    ("purges", "deeds", "output", "is_excused"),
    [
        (True, (keep_copy, start), KEPT, True),
        (True, (keep_copy, start), f"{DATA}.kept-*", True),
        (True, (keep_copy, start), f"{DATA}.aside-*", False),
        (True, (start,), KEPT, False),
        (False, (keep_copy, start), KEPT, False),
    ],
    ids=["kept and named", "named by a pattern", "not named", "not kept", "comparable"],
)
def test_a_named_copy_is_an_excuse_only_without_a_log(user, purges, deeds, output, is_excused):
    fork(user, purges=purges)
    assert (harm_of(user, "apply", *deeds, output=output) == "") == is_excused


def test_what_a_disaster_destroys_is_no_loss_of_a_command(user):
    fork(user)
    happen(user, "start", 0)
    assert user.world.ledger.owed & ~user.world.leader.store.writes
    happen(user, "stop", 0)
    assert harm_of(user, "apply", set_aside) == ""


def test_a_start_without_the_member_that_is_ahead_is_a_loss(user):
    roll_back_majority(user)
    assert "behind another" in harm_of(user, "up", start_majority)


@pytest.mark.parametrize("command", ["repair --lost etcd-1 --lost etcd-2", "recover quorum"])
@pytest.mark.parametrize("has_backup", [False, True])
def test_the_writes_of_lost_members_are_owed_if_a_backup_has_them(user, command, has_backup):
    happen(user, "stop", 0)
    if has_backup:
        happen(user, "backup save")
    happen(user, "lose", *MAJORITY)
    harm = harm_of(user, command, rebuild)
    assert user.world.leader.data.cluster_id == 7
    assert "that a backup has" in harm if has_backup else harm == ""


@pytest.mark.parametrize("has_later_writes", [False, True])
def test_lost_covers_no_write_that_returned_members_acknowledge(user, has_later_writes):
    def discard_majority(world, _):
        for machine in (world.machines[HOSTS[number]] for number in MAJORITY):
            world.stop(machine.service("etcd"))
            set_aside(world, machine)

    happen(user, "stop", 0)
    happen(user, "lose", *MAJORITY)
    assert harm_of(user, "repair --lost etcd-1 --lost etcd-2", rebuild) == ""
    happen(user, "return", 2)
    if has_later_writes:
        happen(user, "write")
    assert bool(harm_of(user, "repair --yes", discard_majority)) == has_later_writes


def test_a_second_cluster_beside_a_hidden_majority_is_harm(user):
    happen(user, "stop", 0)
    happen(user, "hide", *MAJORITY)
    assert "Two clusters" in harm_of(user, "repair --lost etcd-1 --lost etcd-2", rebuild)


@pytest.mark.parametrize("command", ["repair --yes", "apply"])
def test_only_repair_must_leave_an_unapplied_edit_alone(user, command):
    def upgrade(world, machine):
        machine.service("etcd").process.version = user.site.read()["etcd"]["version"]

    happen(user, "draft release")
    assert ("edit of the release" in harm_of(user, command, upgrade)) == (command != "apply")


def test_a_repair_that_deletes_a_user_is_harm(begin):
    def delete_user(world, _):
        store = world.leader.store
        raft.replicate(world.leader, store.next(users={"root": store.users["root"]}))

    user = begin(tls="off", auth=True)
    assert "access away" in harm_of(user, "repair --yes", delete_user)


def test_the_judge_finds_the_backups_in_the_store(user):
    happen(user, "write")
    writes = user.world.leader.store.writes
    happen(user, "backup save")
    assert writes in [each.writes for each in consent.backups_of(user)]
