"""The JSON of a problem is enough to make the edit that its text asks for."""

from etcdpilot.clusterfile.edit import with_edit
from etcdpilot.clusterfile.load import load
from etcdpilot.model.reports.database_room import quota_edits
from lab.generators.simulate.actions import fault
from lab.generators.simulate.editing import edit_as_advised
from lab.generators.simulate.sequence import followable
from lab.generators.simulate.variants import HOSTS
from tests.simulation.story_steps import must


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


def test_members_with_quotas_of_their_own_get_the_higher_one_that_is_advised(begin):
    user = begin(tls="off")
    with user.site.editing() as document:
        document["members"][0]["options"] = {"quota-backend-bytes": "64MiB", "max-txn-ops": 200}
    text = user.site.file.read_text()
    for edit in quota_edits(3 << 30, load(text).spec):
        text = with_edit(text, edit)
    user.site.file.write_text(text)
    must(user, "apply")
    quotas = {process.options["quota-backend-bytes"] for process in user.world.processes}
    assert len(quotas) == 1 and int(quotas.pop()) > 3 << 30
    assert user.site.read()["members"][0]["options"]["max-txn-ops"] == 200
