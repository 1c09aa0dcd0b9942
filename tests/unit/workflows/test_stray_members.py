"""The lock and the snapshot of a correction go to the cluster, not to a member that has left it."""

from etcdpilot.workflows.members.edits_in_place import strays


def test_the_cluster_of_most_members_counts_whichever_answers_first():
    assert strays({"a": 1, "b": 2, "c": 2}, {"a", "b", "c"}) == {"a"}


def test_of_two_members_the_one_that_needs_a_correction_is_the_stray():
    assert strays({"a": 1, "b": 2}, {"a"}) == {"a"}
    assert strays({"a": 1, "b": 2}, {"b"}) == {"b"}
