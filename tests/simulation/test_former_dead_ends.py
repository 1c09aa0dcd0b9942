"""Sequences in which a fault meets an unfinished change, and a search among commands gets stuck."""

import pytest

from lab.generators.simulate import advice
from lab.generators.simulate.actions import edit
from lab.generators.simulate.drawing import Action, Sequence
from lab.generators.simulate.sequence import FAILED, HEALTHY, live
from lab.generators.simulate.variants import Variant
from tests.simulation.story_steps import wait

SEQUENCES = {
    "a host is lost during a change of TLS": Sequence(
        Variant(
            origin="built",
            tls="off",
            auth=True,
            consumers=True,
            members=3,
            release="3.5.37",
            selection="--state",
        ),
        (
            Action("restart", pick=27),
            Action("lose", pick=58),
            Action("member replace", pick=40),
            Action("state take-over", pick=32, killed_at=12),
            Action("stop", pick=39),
            Action("return", pick=27),
            Action("edit tls", pick=11, killed_at=18, then="advice", meanwhile=("reboot", 4)),
            Action("lose", pick=15),
            Action("repair", pick=37, then="repeat"),
        ),
        hosts_return=False,
    ),
    "the only member is leaving when its CA is replaced": Sequence(
        Variant(
            origin="adopted",
            tls="own",
            consumers=True,
            members=1,
            release="3.5.37",
            selection="directory",
        ),
        (
            Action("grow", pick=17),
            Action("lose", pick=52),
            Action("recover quorum", pick=31, killed_at=8),
            Action("return", pick=57),
            Action("member replace", pick=59, killed_at=15, then="advice"),
            Action("wait", pick=3),
            Action("pki rescue", pick=26),
            Action("member replace", pick=56, killed_at=20, then="advice", outdated="both"),
        ),
        hosts_return=True,
    ),
    "the quorum needs a leaving member with an expired certificate": Sequence(
        Variant(
            origin="adopted", tls="own", consumers=True, members=3, release="3.5.37", selection="-f"
        ),
        (
            Action("return", pick=8),
            Action("edit tls", pick=48),
            Action("member remove", pick=31, killed_at=9),
            Action("copy", pick=0),
            Action("edit option", pick=7, killed_at=5, then="advice", outdated="file"),
            Action("wipe", pick=23),
            Action("wait", pick=35),
            Action("repair", pick=7),
        ),
        hosts_return=True,
    ),
    "a second machine lacks the snapshot of a recovery": Sequence(
        Variant(origin="built", tls="off", members=5, release="3.5.37", selection="directory"),
        (
            Action("damage", pick=2),
            Action("lose", pick=3),
            Action("damage", pick=4),
            Action("recover data", pick=9, then="advice", meanwhile=("lose", 5)),
            Action("apply", pick=41, then="advice", outdated="state"),
            Action("apply", pick=52, killed_at=28, then="advice"),
            Action("apply", pick=22, outdated="both"),
            Action("wait", pick=40),
            Action("repair", pick=24, killed_at=7),
        ),
        hosts_return=True,
    ),
    "the database fills while data moves": Sequence(
        Variant(origin="built", tls="own", members=5, release="3.5.37", selection="directory"),
        (
            Action("edit data", pick=36, killed_at=25),
            Action("fill", pick=36),
            Action("repair", pick=0, then="advice"),
        ),
        hosts_return=False,
    ),
    "a member is damaged during a recovery": Sequence(
        Variant(origin="built", tls="off", members=3, release="3.6.18", selection="--state"),
        (
            Action("lose", pick=31),
            Action("wipe", pick=32),
            Action("recover quorum", pick=49, killed_at=51),
            Action("damage", pick=20),
            Action("repair", pick=0, then="advice"),
        ),
        hosts_return=False,
    ),
}


@pytest.mark.parametrize("name", SEQUENCES)
def test_it_ends_healthy_or_at_a_question(site, name):
    run = live(site, SEQUENCES[name])
    assert run.ending != FAILED, f"{run.transcript}\n{run.problem}"


def test_successors_with_their_names_do_not_hide_the_writes_of_returned_members(site):
    run = live(
        site,
        Sequence(
            Variant(
                origin="adopted", tls="off", members=3, release="3.5.37", selection="directory"
            ),
            (
                Action("stop", pick=2),
                Action("write", pick=0),
                Action("lose", pick=1),
                Action("lose", pick=0),
                Action("repair", pick=0, then="advice"),
                Action("return", pick=2),
                Action("write", pick=0),
                Action("member start", pick=2, then="advice"),
            ),
            hosts_return=False,
        ),
    )
    assert run.ending == HEALTHY and "--member" in run.transcript, run.transcript


def test_a_serving_cluster_whose_ca_key_is_lost_gets_a_new_ca(site):
    variant = Variant(origin="adopted", tls="own", members=3, release="3.6.18", selection="-f")
    actions = (
        Action("lose", pick=5),
        Action("adopt", pick=48, then="advice"),
        Action("state share", pick=44, killed_at=31, then="advice"),
        Action("lose", pick=36),
        Action("store damaged", pick=22),
        Action("repair", pick=49, then="advice"),
    )
    run = live(site, Sequence(variant, actions, hosts_return=True))
    assert run.ending == HEALTHY and "$ etcdpilot pki rescue" in run.transcript, run.transcript


def test_the_advice_to_renew_before_a_revocation_works_for_adopted_members(begin):
    user = begin(origin="adopted")
    refused = user.type("pki revoke etcd-2")
    way = advice.advised(refused)[:3]
    assert way[-1] == ("pki", "revoke", "etcd-2", "--replaced"), refused.text
    for words in way:
        assert user.type_literally(words).code == 0, user.transcript[-1]


def test_an_old_backup_does_not_take_the_place_of_the_advice_of_a_refusal(begin):
    user = begin()
    wait(user, 3)
    edit(user, "tls", 0)
    edit(user, "members", 0)
    refused = user.type("apply")
    assert advice.first_suggestion(refused) == ("member", "remove", "etcd-3"), refused.text
