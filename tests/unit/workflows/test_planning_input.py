"""What a look at the cluster gives to a planner."""

from unittest.mock import Mock

from etcdpilot.model.spec.cluster_spec import ClientAccess, RosterEntry
from etcdpilot.model.spec.external_cluster import external_cluster
from etcdpilot.workflows.change.planning_input import expecting_http


async def test_a_member_that_has_never_started_has_no_client_url_to_judge():
    never_started = RosterEntry("m2", ("http://10.0.0.2:2380",), ())
    wanted = external_cluster("etcd", ClientAccess(("http://10.0.0.1:2379",)), (never_started,))
    assert await expecting_http(Mock(wanted=wanted), Mock(reachable={})) is None
