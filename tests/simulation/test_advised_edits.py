"""The JSON of a problem is enough to make the edit that its text asks for."""

from lab.generators.simulate.actions import fault
from lab.generators.simulate.editing import edit_as_advised
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.variants import HOSTS


def test_a_member_gets_its_old_host_back(begin):
    user = begin(tls="off")
    before = user.site.read()
    with user.site.editing() as document:
        document["members"][0]["host"] = HOSTS[4]
    assert edit_as_advised(user, [user.type("apply")]), user.transcript[-1]
    assert user.site.read() == before


def test_a_change_that_waits_for_a_lost_member_need_not_be_taken_back(begin):
    user = begin(tls="off")
    fault(user, "lose", 0)
    with user.site.editing() as document:
        document["tls"]["mode"] = "mutual"
    assert user.type_literally(followable(user, user.type("apply"))[0]).code == 0
    assert user.site.read()["tls"]["mode"] == "mutual"
    assert user.type("apply").code == 0
