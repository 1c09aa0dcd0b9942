"""A command that replaces data prints the way back to it, and `undo` takes that way."""

import json
import shlex
import shutil
from pathlib import Path

import pytest

from lab.generators.simulate.terminal import KILLED
from tests.support.way_back import HEADING

KEY = b"/after-the-backup"


def ways_back(result):
    lines = [each for each in result.out.splitlines() if '"way_back": [{' in each]
    return [way for each in lines for way in json.loads(each)["way_back"]]


def must(user, command):
    result = user.type(f"{command} -o json")
    assert result.code == 0, user.transcript[-1]
    return result


def follow(user, command):
    return must(user, shlex.join(command["argv"][1:]))


@pytest.mark.parametrize("killed_at", ["", "rename", "start etcd-0"])
def test_a_restore_can_be_undone_also_if_a_second_run_has_finished_it(begin, killed_at):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    if killed_at:
        assert user.type("restore latest", killed_at=killed_at).code == KILLED
    (way,) = ways_back(must(user, "restore" if killed_at else "restore latest"))
    assert KEY not in user.world.leader.store.keys
    revision = user.world.leader.store.revision
    assert ways_back(must(user, "restart")) == []

    (again,) = ways_back(must(user, f"undo {way['name']} --yes"))

    assert KEY in user.world.leader.store.keys and user.world.leader.store.revision > revision
    assert again["copy"] != way["copy"]


def test_a_restore_that_loses_nothing_can_be_undone_too(begin):
    user = begin()
    user.world.write = lambda _: None
    must(user, "backup save")
    (way,) = ways_back(must(user, "restore latest"))
    (event,) = json.loads(must(user, "undo --list").out)["events"]
    assert (event["name"], event["copy"]) == (way["name"], way["copy"])


def test_yes_needs_the_name_of_the_event(begin):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    (way,) = ways_back(must(user, "restore latest"))
    refused = user.type("undo --yes")
    assert refused.code == 3 and f"undo {way['name']}" in refused.text
    assert KEY not in user.world.leader.store.keys


def test_only_the_missing_keys_come_back(begin):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    (way,) = ways_back(must(user, "restore latest"))
    must(user, "kv put /since 1")
    must(user, f"undo {way['name']} --only-missing --yes")
    assert {KEY, b"/since"} <= user.world.leader.store.keys.keys()


@pytest.mark.parametrize("killed_at", ["rename", "start etcd-0"])
def test_the_same_command_finishes_an_interrupted_undo(begin, killed_at):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    (way,) = ways_back(must(user, "restore latest"))
    assert user.type(f"undo {way['name']} --yes", killed_at=killed_at).code == KILLED
    assert f"undo {way['name']}" in user.type("undo --yes").text
    must(user, f"undo {way['name']} --yes")
    assert KEY in user.world.leader.store.keys


def test_after_an_interruption_undo_means_the_event_that_it_was_undoing(begin):
    user = begin()
    (first,) = ways_back(must(user, "restore latest"))
    must(user, "restore latest")
    assert user.type(f"undo {first['name']} --yes", killed_at="start etcd-0").code == KILLED
    assert f"undo {first['name']} --yes" in user.type("undo --yes").text


def test_a_restore_that_has_replaced_nothing_is_cancelled_and_not_undone(begin):
    user = begin()
    assert user.type("restore latest", killed_at="stop etcd").code == KILLED
    refused = user.type("undo")
    assert refused.code == 3 and "restore --cancel" in refused.text


def test_a_machine_with_an_older_state_does_not_take_a_restore_for_a_rejoin(begin, tmp_path):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    older = shutil.copytree(user.site.state, tmp_path / "older")
    must(user, "restore latest")
    shutil.rmtree(user.site.state)
    shutil.copytree(older, user.site.state)
    (event,) = json.loads(must(user, "undo --list").out)["events"]
    assert event["kind"] == "replaced"


def test_a_repeated_undo_says_that_it_was_done_before(begin):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    (way,) = ways_back(must(user, "restore latest"))
    for is_repeated in (False, True):
        said = user.type(f"undo {way['name']} --yes").text
        assert ("gone back to this data before" in said) == is_repeated


def test_a_rejoin_is_not_undone_but_its_old_data_is_named(begin):
    user = begin()
    must(user, "member replace etcd-1 --allow-reduced-redundancy")
    (event,) = json.loads(must(user, "undo --list").out)["events"]
    refused = user.type("undo")
    assert refused.code == 3 and event["kept"][0]["path"] in refused.text


def test_objects_of_kubernetes_are_compared_and_not_written(begin):
    user = begin()
    must(user, "kv put /registry/pods/default/web 1")
    (way,) = ways_back(must(user, "restore latest"))
    assert way["missing_keys"] is None
    (user.site.state / "replaced-data.json").unlink()  # as on another machine
    assert user.type(f"undo {way['name']} --only-missing --yes").code == 3
    assert "/registry/pods/default/web" in follow(user, way["compare"]).out


def test_a_removal_and_a_cancelled_restore_give_up_nothing(begin):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    assert user.type("restore latest", killed_at="configure").code == KILLED
    for command in ("restore --cancel", "member remove etcd-1"):
        result = user.type(command)
        assert result.code == 0 and HEADING not in result.text, result.text


def test_a_command_that_fails_after_the_loss_prints_a_way_back_that_works(begin):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    assert user.type("restore latest", killed_at="activate").code == KILLED
    (way,) = ways_back(user.type("restore --cancel -o json"))
    follow(user, way["restore"])
    assert KEY in user.world.leader.store.keys


@pytest.mark.parametrize("has_successor", [False, True])
def test_the_data_of_a_destroyed_cluster_comes_back(begin, has_successor):
    user = begin()
    must(user, f"kv put {KEY.decode()} 1")
    (way,) = ways_back(must(user, "destroy"))
    if has_successor:
        must(user, "apply")
        must(user, shlex.join([*way["missing_keys"]["argv"][1:], "--yes"]))
    else:
        *_, archived, place = shlex.split(way["commands"][0]["line"])
        Path(archived).rename(place)
        assert ways_back(follow(user, way["restore"])) == []
    assert KEY in user.world.leader.store.keys
