"""A restore is on record from just before its first stop, and each record precedes its deed."""

import json

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.user import LOCK_SECONDS

KEY = b"/after-the-backup"
on_hosts_and_in_pods = pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])


def must(user, command):
    result = user.type(command)
    assert result.code == 0, user.transcript[-1]
    return result


def unpacked(user):
    """Name the places that have an unpacked snapshot."""
    if user.site.variant.in_pods:
        claims = user.world.kubernetes.objects.all("PersistentVolumeClaim")
        names = (each["metadata"]["name"] for each in claims)
        return [name for name in names if not name.endswith("-1")]
    return [path for each in user.world.machines.values() for path in each.prepared]


def kill_as_soon_as(user, command, has_happened):
    """Kill the command at its first moment after something has happened, and let its lock end."""
    assert user.type(command, killed_at=has_happened).code == KILLED, user.transcript[-1]
    user.world.pass_time(LOCK_SECONDS)


def has_started_anew(user):
    old = user.world.promises.cluster_id
    return lambda: sum(each.data.cluster_id != old for each in user.world.processes) == 3


def has_renamed_data(user):
    if user.site.variant.in_pods:
        objects = user.world.kubernetes.objects
        return lambda: "aside" in str(list(objects.all("PersistentVolumeClaim")))
    machines = user.world.machines.values()
    return lambda: any("aside" in path for each in machines for path in each.data)


@on_hosts_and_in_pods
@pytest.mark.parametrize("command", ["apply", "repair --yes", "restore"])
def test_a_restore_that_has_stopped_nothing_is_forgotten_with_its_files(begin, in_pods, command):
    user = begin(in_pods=in_pods)
    kill_as_soon_as(user, "restore latest", "unpack")
    must(user, f"kv put {KEY.decode()} 1")
    assert unpacked(user)

    assert user.type(command).code == (2 if command == "restore" else 0), user.transcript[-1]

    assert not unpacked(user)
    assert user.type("restore").code == 2 and KEY in user.world.leader.store.keys


def test_a_restore_that_fails_before_its_stop_removes_its_files(begin):
    user = begin()
    user.meanwhile = [lambda: fault(user, "lose", 2)]
    assert user.type("restore latest").code > 0
    assert len(unpacked(user)) == 1
    fault(user, "return", 0)
    must(user, "apply")
    assert not unpacked(user)


def test_a_restore_is_open_from_its_first_stop(begin):
    user = begin()
    kill_as_soon_as(user, "restore latest", lambda: len(user.world.processes) < 3)
    assert "not finished" in user.type("status").text
    refused = user.type("apply")
    assert refused.code == 3 and "restore --cancel" in refused.text
    must(user, "restore")
    assert why_unhealthy(user) == ""


@on_hosts_and_in_pods
@pytest.mark.parametrize("command", ["restore latest", "recover quorum"])
def test_members_that_may_have_served_never_get_the_snapshot_again(begin, in_pods, command):
    user = begin(in_pods=in_pods)
    for member in (1, 2) if command == "recover quorum" else ():
        fault(user, "wipe", member)
    kill_as_soon_as(user, command, has_started_anew(user))
    user.world.settle()
    must(user, f"kv put {KEY.decode()} 1")
    assert "not finished" in user.type("doctor").text
    for member in (1, 2):
        fault(user, "wipe", member)

    asked = user.type("repair --yes")

    assert asked.code == 3 and "unpack the snapshot" not in asked.text, asked.text
    must(user, "repair --yes --rebuild")
    assert KEY in user.world.leader.store.keys


def test_neither_do_they_if_an_earlier_release_has_not_recorded_their_start(begin):
    user = begin()
    kill_as_soon_as(user, "restore latest", has_started_anew(user))
    record = user.site.state / "operations.json"
    (operation,) = json.loads(record.read_text())
    operation["restore"]["started"] = False
    record.write_text(json.dumps([operation]))
    user.world.settle()
    must(user, f"kv put {KEY.decode()} 1")
    for member in (1, 2):
        fault(user, "wipe", member)

    assert "unpack the snapshot" not in user.type("repair --yes").text
    must(user, "repair --yes --rebuild")
    assert KEY in user.world.leader.store.keys


@on_hosts_and_in_pods
@pytest.mark.parametrize("way_back", ["restore --cancel", "undo"])
def test_a_repair_asks_before_it_finishes_a_restore(begin, in_pods, way_back):
    user = begin(in_pods=in_pods)
    must(user, f"kv put {KEY.decode()} 1")
    moment = has_renamed_data(user) if way_back == "undo" else "configure"
    kill_as_soon_as(user, "restore latest", moment)

    asked = user.type("repair --yes")

    assert asked.code == 3 and "outdated" not in asked.text, asked.text
    assert f"etcdpilot {way_back}" in asked.text and "--accept-data-loss" in asked.text
    must(user, way_back)
    assert KEY in user.world.leader.store.keys


def test_the_last_check_of_an_interrupted_restore_warns_of_no_loss(begin):
    user = begin()
    kill_as_soon_as(user, "restore latest", has_started_anew(user))
    user.world.settle()
    must(user, f"kv put {KEY.decode()} 1")
    assert "writes are lost" not in " ".join(must(user, "restore").text.split())
    assert KEY in user.world.leader.store.keys


@on_hosts_and_in_pods
def test_undo_goes_straight_back_after_a_kill_at_the_first_rename(begin, in_pods):
    user = begin(in_pods=in_pods)
    must(user, f"kv put {KEY.decode()} 1")
    kill_as_soon_as(user, "restore latest", has_renamed_data(user))
    assert "restore --cancel" not in user.type("apply").text
    must(user, "undo")
    assert KEY in user.world.leader.store.keys and why_unhealthy(user) == ""
