"""The columns of our own hosts and pods in the table of guards by platform."""

import asyncio
from unittest.mock import Mock

import pytest

from etcdpilot.console.selecting.cluster_selection import select_cluster
from etcdpilot.model.reports.disk_room import Filling, RoomDemand
from etcdpilot.workflows.change.room import managed_room_refusals
from lab.generators.simulate.terminal import Command
from tests.simulation.own_guards import GUARDS


@pytest.mark.parametrize("in_pods", [False, True], ids=["hosts", "pods"])
@pytest.mark.parametrize("guard", GUARDS, ids=lambda guard: guard.__name__)
def test_the_guard_holds(begin, guard, in_pods):
    guard(begin(in_pods=in_pods))


def test_data_that_does_not_fit_on_a_new_volume_is_refused(begin):
    """No simulated snapshot is that large, so this asks the check of the plan itself."""
    site = begin(in_pods=True).site
    site.world.controller = Command(site.stage, site.home, 0, lambda: None)  # for its event loop
    context = Mock(wanted=select_cluster(str(site.file), None).wanted)
    small, large = (RoomDemand("etcd-0", Filling.UNPACK, size) for size in (1 << 20, 1 << 40))
    assert asyncio.run(managed_room_refusals([small], context)) == ()
    (refusal,) = asyncio.run(managed_room_refusals([large], context))
    assert "does not fit on a new volume" in refusal.what
