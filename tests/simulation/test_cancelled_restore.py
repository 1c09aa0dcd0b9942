"""An interrupted restore is cancelled, and the old cluster goes on."""

import pytest

from lab.generators.simulate.health import why_unhealthy
from lab.generators.simulate.terminal import KILLED


def cluster_id(user):
    return user.world.promises.cluster_id


@pytest.mark.parametrize("moment", ["unpack", "stop etcd-0", "configure"])
@pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])
def test_the_old_cluster_goes_on_with_nothing_left_to_apply(begin, moment, in_pods):
    user = begin(in_pods=in_pods)
    before = cluster_id(user)
    assert user.type("restore latest", killed_at=moment).code == KILLED
    assert user.type("restore --cancel").code == 0, user.transcript[-1]
    assert (why_unhealthy(user), cluster_id(user)) == ("", before)
    assert user.type("plan --exit-code").code == 0, user.transcript[-1]
    assert user.type("restore --cancel").code == 3
    assert user.type("backup save").code == 0
    assert user.type("restore latest").code == 0, user.transcript[-1]


@pytest.mark.parametrize("moment", ["configure", "keep the old data", "start etcd-0"])
def test_an_interrupted_cancellation_is_finished_by_the_same_command(begin, moment):
    user = begin()
    before = cluster_id(user)
    assert user.type("restore latest", killed_at="configure").code == KILLED
    assert user.type("restore --cancel", killed_at=moment).code == KILLED
    assert user.type("restore --cancel").code == 0, user.transcript[-1]
    assert (why_unhealthy(user), cluster_id(user)) == ("", before)


@pytest.mark.parametrize("moment", ["rename", "start etcd-0"])
def test_it_is_refused_once_the_old_data_has_moved(begin, moment):
    user = begin()
    assert user.type("restore latest", killed_at=moment).code == KILLED
    assert user.type("restore --cancel").code == 3
    assert user.type("restore").code == 0
    assert why_unhealthy(user) == ""
