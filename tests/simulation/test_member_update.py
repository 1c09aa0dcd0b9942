"""`member update` gives a member another address."""

from tests.simulation.story_steps import must


def test_an_address_that_cannot_be_reached_changes_nothing(begin):
    user = begin()
    before = user.members
    assert "I18" in must(user, "member update etcd-1 192.0.2.250", 3)
    assert user.members == before
    must(user, "plan --exit-code")
    must(user, "status")
