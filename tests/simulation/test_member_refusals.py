"""Changes of the member list that are refused, or get a warning."""

from lab.generators.simulate.actions import fault
from lab.generators.simulate.variants import HOSTS


def refusal(user, command):
    before = user.site.file.read_text(), set(user.world.processes)
    result = user.type(command)
    assert result.code == 3, result.text
    assert (user.site.file.read_text(), set(user.world.processes)) == before
    return result.text


def test_yes_does_not_remove_a_voter_that_is_only_missing_in_the_cluster_file(begin):
    user = begin()
    with user.site.editing() as document:
        del document["members"][2]
    text = refusal(user, "apply --yes")
    assert "etcd-2 would leave the cluster" in text and "--allow-removal etcd-2" in text


def test_replacing_a_member_without_quorum_is_refused(begin):
    user = begin(members=2)
    fault(user, "wipe", 1)
    text = refusal(user, "member replace etcd-1 --yes")
    assert "the cluster has no quorum" in text and "1 of 2 voters answer, 2 are needed" in text


def test_a_removal_that_would_lose_quorum_is_refused(begin):
    user = begin()
    fault(user, "wipe", 1)
    assert "etcd-1" in refusal(user, "member remove etcd-2 --yes")


def test_an_even_number_of_members_is_warned_of(begin):
    result = begin(members=1).type(f"member add etcd-1 {HOSTS[1]} --yes")
    assert result.code == 0 and "two members tolerate no failure" in result.text
