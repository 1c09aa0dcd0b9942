"""Tries the guards of a replacement of data on our own members, on hosts and in pods.

Each function is named after its row in `test_guards_by_platform.py`, which has the whole table.
Besides, the simulated world checks after each command that no acknowledged write was dropped.
"""

import re

from etcdpilot.libs.snapshot.writer import write_snapshot
from lab.generators.simulate.actions import bring_back, fault
from lab.generators.simulate.sequence import settle
from lab.generators.simulate.site import AUTH
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.user import LOCKED
from tests.simulation.story_steps import apply_quota, must

KEY = b"/after-the-backup"
RECOVER = "recover quorum --lost etcd-0 --lost etcd-1"


def is_refused(user, command, words):
    """Require the refusal, and that the same processes still run."""
    before = list(user.world.processes)
    result = user.type(command)
    assert result.code == 3 and words in result.text, result.text
    assert user.world.processes == before


def lose_majority(user):
    """Return the machines that are off now, and the ID of the cluster."""
    fault(user, "lose", 0)
    fault(user, "lose", 1)
    off = [each for each in user.world.machines.values() if not each.is_reachable]
    return off, user.world.promises.cluster_id


def come_back(user, machines):
    """Return the bit of a write that was acknowledged since, or 0 if there is none."""
    before = user.world.promises.writes
    bring_back(user, machines)
    for _ in range(3):  # pods take a moment, but all this must take less than a lock lasts
        user.world.pass_time(4)
        user.world.settle()
    writes = user.world.promises.writes
    return 1 << writes if writes > before else 0


def after_step(user, number, happen):
    user.meanwhile = [*[None] * (number - 1), happen]


def has_key(user):
    return KEY in user.world.leader.store.keys


def consent(user):
    is_refused(user, "restore latest --yes --yes-i-mean another", "confirmed with its name")


def dry_run(user):
    before = list(user.world.processes)
    assert "to be used" in must(user, "restore latest --dry-run")
    assert user.world.processes == before


def newer_release(user):
    empty = b"alarm auth authRoles authUsers key lease members members_removed meta".split()
    file = user.site.home / "newer.db"
    write_snapshot(file, dict.fromkeys(empty, ()) | {b"cluster": [(b"clusterVersion", b"3.7.0")]})
    is_refused(user, f"restore {file} --of-another-cluster", "written by etcd 3.7")


def clients_are_named(user):
    for name in ("initialize", "config", "leader", "members/a"):
        must(user, f"kv put /service/pg/{name} x")
    must(user, "backup save")
    assert "patronictl pause" in must(user, "restore latest --dry-run")


def authentication(user):
    for auth in (AUTH, None):
        with user.site.editing() as document:
            document.update({"auth": auth}) if auth else document.pop("auth")
        must(user, "apply")
    is_refused(user, "restore latest", "--without-auth")


def served_revisions(user):
    must(user, f"kv put {KEY.decode()} 1")
    served = user.world.leader.store.revision
    assert "would be lost" in must(user, "restore latest")
    assert user.world.leader.store.revision > served


def former_ids(user):
    user.world.guards_reach_peers = True
    off, old = lose_majority(user)
    must(user, RECOVER)
    come_back(user, off)
    assert [each.data.cluster_id != old for each in user.world.leaders] == [True]


def take_locks_over(user):
    """Give the locks on the hosts, or the Lease, to another command."""
    for machine in user.world.machines.values():
        machine.locks = dict.fromkeys(machine.locks, ("another", user.world.seconds, ""))
    if user.world.kubernetes:
        objects = user.world.kubernetes.objects
        for lease in list(objects.all("Lease")):
            objects.replace(lease | {"spec": lease["spec"] | {"holderIdentity": "another"}})


def lock_of_another(user):
    assert user.type("restore latest", killed_at="unpack").code == KILLED
    take_locks_over(user)
    result = user.site.run(("restore", "latest", *user.site.selection))
    has_waited = "until its lock expires" in result.text  # for a Lease that nobody renews
    assert has_waited or result.error.get("code") == LOCKED, result.text


def lost_lock(user):
    before = list(user.world.processes)
    after_step(user, 1, lambda: take_locks_over(user))
    assert user.type("restore latest").code == 4, user.transcript[-1]
    assert user.world.processes == before


def running_lost_member(user):
    """Its host, or its node, answers."""
    old = user.world.promises.cluster_id
    user.type("restore latest --lost etcd-2")
    ids = {each.data.cluster_id for each in user.world.processes}
    assert ids == {old} or old not in ids


def returning_quorum(user):
    off, old = lose_majority(user)
    after_step(user, 1, lambda: come_back(user, off))
    assert "nothing to recover" in must(user, RECOVER, 3)
    assert user.world.leader.data.cluster_id == old


def returning_lost_member(user):
    """They return after the survivor has stopped, and accept a write."""
    (off, _), writes = lose_majority(user), []
    after_step(user, 2, lambda: writes.append(come_back(user, off)))
    user.type(RECOVER)
    settle(user)
    assert user.world.leader.store.writes & writes[0]


def write_before_stop(user):
    (off, _), writes = lose_majority(user), []

    def return_and_fail_again():
        writes.append(come_back(user, off))
        lose_majority(user)

    after_step(user, 1, return_and_fail_again)
    must(user, RECOVER)
    assert user.world.leader.store.writes & writes[0]


def start_after_stop(user):
    """A reboot between the stop and the swap starts no member with its old data."""
    running = []

    def reboot():
        for member in range(3):
            fault(user, "reboot", member)
        running.extend(user.world.processes)

    after_step(user, 2, reboot)
    user.type("restore latest")
    assert user.meanwhile == [] and running == []


def interruption_and_old_cluster(user):
    off, _ = lose_majority(user)
    assert user.type(RECOVER, killed_at="stop etcd-2").code == KILLED
    write = come_back(user, off)
    settle(user)
    assert user.world.leader.store.writes & write


def interruption_and_other_copy(user):
    must(user, f"kv put {KEY.decode()} 1")
    must(user, f"backup save {user.site.home}/later.db")
    assert user.type("restore latest", killed_at="stop").code == KILLED
    must(user, f"restore {user.site.home}/later.db")
    assert has_key(user)


def quota(user):
    """The restore shows a higher one, and writes it into the cluster file."""
    apply_quota(user, 2000)
    assert "+ etcd.options.quota-backend-bytes" in must(user, "restore latest").partition("✓")[0]


def way_back(user):
    must(user, f"kv put {KEY.decode()} 1")
    event = re.search(
        r"etcdpilot undo (\w+)", must(user, "restore latest").rpartition("undo this")[2]
    )
    assert not has_key(user)
    must(user, f"undo {event[1]} --yes")
    assert has_key(user)


GUARDS = (
    *(consent, dry_run, newer_release, clients_are_named, authentication, served_revisions),
    *(former_ids, lock_of_another, lost_lock, running_lost_member, returning_quorum),
    *(returning_lost_member, write_before_stop, start_after_stop),
    *(interruption_and_old_cluster, interruption_and_other_copy, quota, way_back),
)
