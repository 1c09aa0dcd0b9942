"""No change gives a running cluster a quota that its database already fills."""

import re

import pytest

from lab.generators.simulate.actions import fault
from lab.generators.simulate.editing import edit_as_advised
from lab.generators.simulate.variants import HOSTS
from lab.generators.simulate.world.machine import File
from tests.simulation.story_steps import apply_quota, must

QUOTA = "quota-backend-bytes"
OWN_FILE, LARGE_QUOTA = "/etc/default/etcd", str(8 << 30)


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


def write_own_file(user, host, line):
    user.world.machines[host].files[OWN_FILE] = File(f"{line}\n".encode())


def use_own_files(user):
    with user.site.editing() as document:
        document["etcd"].pop("options", None)
        document["hosts"] = {"service": {"style": "flags", "env-file": OWN_FILE}}


def grow_past_the_default(user):
    for process in user.world.processes:
        process.data.size = 3 << 30


def with_quota_in_own_files(begin):
    user = begin()
    for host in HOSTS[:3]:
        write_own_file(user, host, f"ETCD_QUOTA_BACKEND_BYTES={LARGE_QUOTA}")
    use_own_files(user)
    must(user, "apply")
    grow_past_the_default(user)
    return user


def write_as_advised(user, text):
    ((host, line),) = re.findall(rf"On (\S+), set (\S+) in {OWN_FILE}", " ".join(text.split()))
    write_own_file(user, host, line)


def test_a_quota_in_the_users_own_files_counts(begin):
    user = with_quota_in_own_files(begin)
    must(user, "restart")
    assert quotas(user) == {LARGE_QUOTA}


def test_no_restart_brings_in_a_lower_quota_from_such_a_file(begin):
    user = with_quota_in_own_files(begin)
    write_own_file(user, HOSTS[1], "ETCD_LOG_LEVEL=debug")
    refusal = must(user, "restart", code=3)
    assert "new quota of etcd-1." in refusal and quotas(user) == {LARGE_QUOTA}
    write_as_advised(user, refusal)
    must(user, "restart")
    assert quotas(user) == {LARGE_QUOTA, str(4608 << 20)}


def test_a_new_host_without_that_file_does_not_join(begin):
    user = with_quota_in_own_files(begin)
    with user.site.editing() as document:
        document["members"].append({"name": "etcd-3", "host": HOSTS[3]})
    write_as_advised(user, must(user, "apply", code=3))
    must(user, "apply")
    assert quotas(user) == {LARGE_QUOTA, str(4608 << 20)}


def test_the_quota_is_not_lost_in_a_move_to_the_users_own_files(begin):
    user = begin()
    apply_quota(user, "8GiB")
    grow_past_the_default(user)
    use_own_files(user)
    assert "the quota would be 2.0 GiB" in must(user, "apply", code=3)
