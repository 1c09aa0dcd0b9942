"""The JSON of a problem is enough to make the edit that its text asks for."""

from tests.simulation.actions import fault
from tests.simulation.editing import edit_as_advised
from tests.simulation.variants import HOSTS


def test_a_member_gets_its_old_host_back(begin):
    user = begin(tls="off")
    before = user.site.read()
    with user.site.editing() as document:
        document["members"][0]["host"] = HOSTS[4]
    assert edit_as_advised(user, [user.type("apply")]), user.transcript[-1]
    assert user.site.read() == before


def test_a_change_that_keeps_a_lost_member_from_being_replaced_is_taken_back(begin):
    user = begin(tls="off")
    fault(user, "lose", 0)
    with user.site.editing() as document:
        document["tls"]["mode"] = "mutual"
    assert edit_as_advised(user, [user.type("apply")]), user.transcript[-1]
    assert user.site.read()["tls"]["mode"] == "off"
