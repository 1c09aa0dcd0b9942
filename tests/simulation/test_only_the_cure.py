"""`repair` applies no edit of the cluster file that is not the cure, and takes no access away."""

import pytest

from etcdpilot.planning.repair.goal import distrusted
from etcdpilot.state.generation_records import HAD_HERE
from lab.generators.simulate.actions import edit, fault
from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED
from lab.generators.simulate.variants import HOSTS, NEW
from lab.support.extent import only_long


def has_option(user):
    return ["max-txn-ops" in each.options for each in user.world.processes]


def upgrade_in_file(user):
    with user.site.editing() as document:
        document["etcd"] |= {"version": NEW, "source": {"directory": str(user.site.binaries(NEW))}}


@pytest.mark.parametrize(
    "variant", [{}, {"origin": "adopted"}, pytest.param({"in_pods": True}, marks=only_long)]
)
def test_a_stopped_member_starts_as_it_last_ran(begin, variant):
    user = begin(**variant)
    edit(user, "option", 0)
    fault(user, "stop", 0)
    assert user.type("repair --yes").code == 0, user.transcript[-1]
    assert has_option(user) == [False] * 3


def test_a_start_does_not_make_an_edit_count_as_applied(begin):
    user = begin()
    edit(user, "option", 0)
    fault(user, "stop", 0)
    assert user.type("up").code == 0
    fault(user, "wipe", 1)
    assert user.type("repair --yes").code == 0
    assert has_option(user) == [False] * 3


@pytest.mark.parametrize(
    ("change", "named"),
    [
        (upgrade_in_file, f"+ etcd.version: {NEW}"),
        (lambda user: edit(user, "option", 0), "+ etcd.options.max-txn-ops: 200"),
        (lambda user: edit(user, "members", 0), "+ members[etcd-3]"),
    ],
)
def test_a_member_rejoins_without_an_edit_which_is_named_and_stays(begin, change, named):
    user = begin()
    applied = user.site.read()
    change(user)
    edited = user.site.file.read_text()
    fault(user, "wipe", 2)
    result = user.type("repair --yes")
    assert result.code == 0 and named in result.text, user.transcript[-1]
    assert user.site.file.read_text() == edited
    user.site.write(applied)
    assert why_unhealthy(user) == ""
    assert user.type("plan --exit-code").code == 0


def test_a_new_host_is_written_beside_the_edits_that_wait(begin):
    user = begin()
    edit(user, "option", 0)
    fault(user, "lose", 1)
    assert user.type(f"repair --yes --lost etcd-1 --new-host {HOSTS[3]}").code == 0
    assert has_option(user) == [False] * 3
    assert user.members[1] == {"name": "etcd-1", "host": HOSTS[3]}
    assert user.type("apply").code == 0
    assert has_option(user) == [True] * 3


@pytest.mark.parametrize(
    ("wiped", "answer"), [(1, ""), (2, "--rebuild"), (3, "--accept-data-loss")]
)
def test_an_edit_outlasts_a_repair_and_is_applied_afterwards(begin, wiped, answer):
    user = begin()
    edit(user, "option", 0)
    for member in range(wiped):
        fault(user, "wipe", member)
    result = user.type(f"repair --yes {answer}".strip())
    assert result.code == 0, user.transcript[-1]
    assert not any(has_option(user))
    assert user.type("apply").code == 0, user.transcript[-1]
    assert has_option(user) == [True] * 3
    fault(user, "wipe", 0)
    assert user.type("repair --yes").code == 0, user.transcript[-1]


def test_an_interrupted_change_is_named_and_not_finished(begin):
    user = begin()
    edit(user, "option", 0)
    for killed_at in range(10, 200, 5):
        if not any(has_option(user)):
            user.type("apply", killed_at)
    assert set(has_option(user)) == {False, True}
    fault(user, "wipe", 0)
    result = user.type("repair --yes")
    assert result.code == 0 and "not finished" in result.text, user.transcript[-1]
    assert sorted(has_option(user)) == [False, True, True]


def test_a_member_is_replaced_although_users_differ_and_they_stay(begin):
    user = begin(auth=True)
    with user.site.editing() as document:
        document["auth"] = {"enabled": True}
    fault(user, "wipe", 0)
    result = user.type("repair --yes")
    assert result.code == 0 and "- auth.users[web]" in result.text, user.transcript[-1]
    assert len(user.world.processes) == 3
    assert "remove the user web" in user.type("plan").text


@pytest.mark.parametrize(
    "planted",
    [
        {"hosts.kind": "local"},
        {"tls.signer.command": "planted"},
        {"etcd.version": "3.5.34", "etcd.source.url": "https://planted.example"},
        {'consumers[{"kind": "file", "template": "/planted"}]': ""},
    ],
)
def test_the_record_of_the_hosts_names_nothing_that_runs_or_is_read_here(planted):
    file = {"hosts.kind": "ssh", "etcd.version": "3.5.34"}
    recorded = file | planted | {"members[a]": "", "members[a].host": "b", "tls.mode": "off"}
    assert distrusted(recorded, file).keys() == planted.keys() - {"etcd.version"}


@pytest.mark.parametrize("members", [1, 3])
def test_a_drafted_host_is_no_consent_to_give_up_the_present_one(begin, members):
    user = begin(members=members)
    fault(user, "lose", 0)
    with user.site.editing() as document:
        document["members"][0]["host"] = HOSTS[3]
    result = user.type("repair --yes --rebuild --accept-data-loss")
    assert result.error["facts"]["topic"] == "lost-host" and not result.events("done")
    if members > 1:
        assert user.type("repair --yes --lost etcd-0").code == 0, user.transcript[-1]
        assert why_unhealthy(user) == "" and len(user.members) == 3


def test_damage_does_not_make_a_draft_the_correction_of_the_last_change(begin):
    user = begin()
    edit(user, "option", 0)
    user.type("apply")
    edit(user, "option", 1)
    fault(user, "damage", 0)
    assert user.type("repair --yes").code == 0, user.transcript[-1]
    assert [each.options["max-txn-ops"] for each in user.world.processes] == ["200"] * 3


def test_the_goal_of_a_repair_is_not_taken_for_an_outdated_cluster_file(begin):
    user = begin()
    with user.site.editing() as document:
        document["etcd"]["options"] = {"max-txn-ops": 200}
    assert user.type("apply", killed_at="configure").code == KILLED
    (user.site.state / HAD_HERE).unlink()  # as in a colleague's clone
    fault(user, "wipe", 0)
    repaired = user.type("repair --yes")
    assert repaired.code == 0 and "+ etcd.options.max-txn-ops: 200" in repaired.text, repaired.text


def test_a_member_that_is_only_planned_lacks_no_certificates(begin):
    user = begin()
    with user.site.editing() as document:
        document["members"].append({"name": "etcd-3", "host": HOSTS[3]})
    assert user.type("pki status").code == 0
    user.world.machines[HOSTS[0]].files.clear()
    assert "TLS-009 etcd-0" in user.type("pki status").text
