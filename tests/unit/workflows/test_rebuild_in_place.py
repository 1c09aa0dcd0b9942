"""The identity and the restarts of members whose data is rebuilt in place."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from etcdpilot.console.repair.rebuild import RebuildDialog
from etcdpilot.hosts.member_data import MemberData
from etcdpilot.libs.snapshot.table_values import StoredMember
from etcdpilot.model.errors import Busy, HostFailed
from etcdpilot.model.reports.starts import StartQuestion
from etcdpilot.model.state.installed import LogSource
from etcdpilot.workflows.repair.rebuild import NewCluster, Rebuild
from etcdpilot.workflows.repair.remains import Remains


def test_unknown_options_do_not_match_the_member_with_the_default_peer_url(tmp_path):
    data = MemberData(AsyncMock(), StartQuestion("b", {}, "/data", LogSource()))
    other = StoredMember(1, "a", ("http://localhost:2380",), (), False)
    own = StoredMember(2, "b", ("http://localhost:3380",), (), False)
    assert Remains({"b": data}, tmp_path).entry_of(data, (other, own), is_alone=True) == own


def test_pods_of_the_same_name_share_a_lock_only_in_one_namespace(tmp_path):
    data = MemberData(AsyncMock(), StartQuestion("a", {}, "/data", LogSource(), host="etcd-0"))
    call, rebuild = SimpleNamespace(state=tmp_path), Rebuild({"a": data}, AsyncMock())
    dialog = RebuildDialog(call, [], None, False, None, rebuild)
    with dialog.lock("one"), dialog.lock("two"), pytest.raises(Busy), dialog.lock("one"):
        pass


async def test_stopped_members_start_again_if_another_cannot_be_stopped(tmp_path):
    supervisor = AsyncMock()
    supervisor.stop.side_effect = [True, HostFailed("a", "The engine hangs.")]
    choose = AsyncMock(return_value=NewCluster(tmp_path, 1, {"a": (), "b": ()}))
    with pytest.raises(HostFailed):
        await Rebuild({}, supervisor).prepare(choose, tmp_path)
    supervisor.start.assert_awaited_once_with("b")
