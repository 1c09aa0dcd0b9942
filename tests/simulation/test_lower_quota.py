"""No change gives a running cluster a quota that its database already fills."""

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.editing import edit_as_advised
from lab.generators.simulate.variants import HOSTS
from tests.simulation.story_steps import apply_quota, must

QUOTA = "quota-backend-bytes"


def quotas(user):
    return {process.options.get(QUOTA) for process in user.world.processes}


@pytest.mark.parametrize("in_pods", [False, True])
def test_a_lower_quota_is_refused_and_the_advised_one_is_applied(begin, in_pods):
    user = begin(in_pods=in_pods)
    before = quotas(user)
    with user.site.editing() as document:
        document["etcd"]["options"] = {QUOTA: 2000}
    refused = user.type("apply")
    assert refused.code == 3 and "does not fit" in refused.text and quotas(user) == before
    must(user, "kv ls --sizes")
    must(user, "restart")
    assert edit_as_advised(user, [refused]), refused.text
    must(user, "apply")
    assert quotas(user) == {str(1 << 20)}


def test_the_option_cannot_be_deleted_if_the_data_exceeds_the_default(begin):
    user = begin()
    apply_quota(user, "8GiB")
    for process in user.world.processes:
        process.data.size = 3 << 30
    with user.site.editing() as document:
        del document["etcd"]["options"]
    refused = user.type("apply")
    assert refused.code == 3 and "the quota would be 2.0 GiB" in refused.text


def test_a_stopped_member_does_not_start_with_it(begin):
    user = begin(members=1)
    fault(user, "stop", 0)
    with user.site.editing() as document:
        document["etcd"]["options"] = {QUOTA: 2000}
    assert "does not fit" in must(user, "apply", code=3)
    assert quotas(user) == {None}


def test_a_new_member_gets_no_such_quota_of_its_own(begin):
    user = begin()
    with user.site.editing() as document:
        document["members"].append({"name": "etcd-3", "host": HOSTS[3], "options": {QUOTA: 2000}})
    refused = user.type("apply")
    assert refused.code == 3 and "new quota of etcd-3" in refused.text


@pytest.mark.parametrize("in_pods", [False, True])
def test_members_whose_quota_is_full_already_can_be_restarted(begin, in_pods):
    user = begin(in_pods=in_pods)
    apply_quota(user, 2000)
    must(user, "restart")
    assert quotas(user) == {"2000"}
