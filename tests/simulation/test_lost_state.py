"""Sequences in which the user goes on without the state directory."""

import pytest

from lab.generators.simulate import advice
from lab.generators.simulate.actions import edit, fault, lose_state
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.sequence import settle
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS
from tests.simulation.story_steps import must


def take_over(user):
    result = user.type(f"state take-over --decrypt-with {user.site.home}/recovery.key")
    assert result.code == 0, result.text


def forget_a_pause(user):
    assert user.type("restart", killed_at="restart etcd").code == KILLED
    assert user.world.is_paused
    lose_state(user)
    take_over(user)


@pytest.mark.parametrize("command", ["apply", "restart"])
def test_a_pause_that_only_the_lost_state_directory_has_recorded_is_resumed(begin, command):
    user = begin(consumers=True)
    forget_a_pause(user)
    assert user.type(command).code == 0
    assert why_unhealthy(user) == ""


def test_a_pause_of_the_user_stays_although_etcdpilot_has_paused_before(begin):
    user = begin(consumers=True)
    forget_a_pause(user)
    user.type("apply")
    user.world.is_paused = True
    lose_state(user)
    take_over(user)
    assert user.type("apply").code == user.type("restart").code == 0
    assert user.world.is_paused


def test_a_take_over_reads_the_second_store_if_the_first_is_lost(begin):
    user = begin()
    with user.site.editing() as document:
        document["backup"]["copy"] = {"store": f"{user.site.home}/second"}
    user.site.must("backup", "save")
    (user.site.home / "backups").rename(user.site.home / "lost")
    lose_state(user)
    take_over(user)
    assert why_unhealthy(user) == ""


CHANGES = {
    "moved": lambda user: user.type("migrate " + " ".join(f"--to {each}" for each in HOSTS[3:6])),
    "rotated": lambda user: user.type("pki rotate-ca"),
    "restored": lambda user: user.type("restore latest"),
}


@pytest.mark.parametrize(
    ("change", "has_recovery_key"), [("moved", True), *((each, False) for each in CHANGES)]
)
def test_an_adopted_cluster_is_recognized_as_managed(begin, change, has_recovery_key):
    user = begin(origin="adopted")
    user.type("restart")
    CHANGES[change](user)
    assert user.results[-1].code == 0, user.results[-1].text
    user.type("backup save")
    lose_state(user)
    refused = user.type("apply")
    assert "another state directory" in refused.text and "state take-over" in refused.text
    if has_recovery_key:
        take_over(user)
    settle(user)


@pytest.mark.parametrize("tls", ["own", "given"])
def test_an_adopted_cluster_is_started_without_its_state(begin, tls):
    user = begin(origin="adopted", tls=tls)
    user.type("restart")
    for number in range(3):
        fault(user, "stop", number)
    lose_state(user)
    assert user.type("apply").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


def test_an_adopted_cluster_is_found_although_its_file_has_a_new_data_directory(begin):
    user = begin(origin="adopted")
    user.type("restart")
    edit(user, "data", 0)
    lose_state(user)
    assert user.type("apply").code == 0, user.transcript[-1]
    assert why_unhealthy(user) == ""


@pytest.mark.parametrize(
    ("variant", "history", "last_resort"),
    [
        ({}, "member replace etcd-1 --allow-reduced-redundancy", "pki rescue"),
        ({}, "restore latest", "pki rescue"),
        ({"members": 1}, "status", "pki rescue"),
        ({"tls": "off"}, "restore latest", "state take-over"),
    ],
)
def test_pods_survive_the_loss_of_their_secret_without_a_copy(begin, variant, history, last_resort):
    user = begin(in_pods=True, **variant)
    must(user, history)
    lose_state(user)
    diagnosis = user.type("doctor")
    assert diagnosis.code == 1 and "TLS-010" not in diagnosis.text, diagnosis.text
    assert "No member answers" not in diagnosis.text
    commands = advice.suggestions(diagnosis.text.partition("Next step:")[2], complete=True)
    assert commands[0][:3] == ("backup", "save", "FILE")
    assert user.type_literally(commands[0]).code == 0, user.transcript[-1]
    assert " ".join(commands[-1][:2]) == last_resort
    assert user.type_literally(commands[-1]).code == 0, user.transcript[-1]
    must(user, "apply")
    assert why_unhealthy(user) == ""


def test_pods_with_auth_get_a_new_password_in_place_of_the_lost_one(begin):
    user = begin(in_pods=True, auth=True)
    lose_state(user)
    assert "backup save FILE" not in must(user, "apply", code=3)  # its login was in the state
    assert "password of web" in must(user, "pki rescue --new-ca", code=2)
    assert "apply --new-password web" in must(user, "plan", code=3)
    must(user, "apply --new-password web")
    assert why_unhealthy(user) == ""


def test_pods_get_their_state_from_the_backup_before_the_snapshot_of_the_loss(begin):
    user = begin(in_pods=True)
    processes = list(user.world.processes)
    lose_state(user)
    must(user, "backup save FILE")
    must(user, "backup save")
    take_over(user)
    assert "Nothing to do" in must(user, "apply")
    assert list(user.world.processes) == processes
