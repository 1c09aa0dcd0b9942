"""Plans, states and answers of the user, for tests of `execute`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from etcdpilot.clusterfile.write import LocalMember, local_file
from etcdpilot.model.plans.events import Event
from etcdpilot.model.plans.plans import Plan
from etcdpilot.model.reports.status import MemberRow, Status
from etcdpilot.model.state.membership import Membership, MemberState
from etcdpilot.model.steps.member_steps import ProbePeer
from etcdpilot.planning.checks.proof import planned_steps
from etcdpilot.state.records import ADDRESSES
from etcdpilot.workflows.context.cluster_context import ClusterContext

NAMES = ("etcd-0", "etcd-1", "etcd-2")
WELL = Membership.from_states(dict.fromkeys(NAMES, MemberState.VOTING))
ONE_DOWN = WELL.with_state("etcd-2", MemberState.DOWN)
STEP = ProbePeer("etcd-0", ("https://127.0.0.1:2380",), ())


class Agreeing:
    """A user who agrees to everything. `meanwhile` is called while the user is asked."""

    def __init__(self, meanwhile: Callable[[ClusterContext], None] = lambda site: None) -> None:
        self.meanwhile = meanwhile

    def show_plan(self, plan: Plan) -> None: ...

    async def ask(self, site: ClusterContext, plan: Plan) -> None:
        self.meanwhile(site)

    def show_event(self, event: Event) -> None: ...

    def conclude(self, unhealthy) -> None: ...


@pytest.fixture
def file(tmp_path: Path) -> Path:
    members = [
        LocalMember(name, 23790 + 2 * place, 23791 + 2 * place, "127.0.0.1")
        for place, name in enumerate(NAMES)
    ]
    path = tmp_path / "cluster.yaml"
    path.write_text(
        local_file(
            "dev",
            members,
            version="3.5.37",
            etcd_dir="/opt/etcd",
            timers="loopback",
            tls=True,
            options=None,
        )
    )
    return path


def plan_of(members: Membership, *steps: ProbePeer) -> Plan:
    return Plan("dev", members, tuple(planned_steps(steps, members)))


def status_with(members: Membership) -> Status:
    rows = tuple(MemberRow(name, "1", state.value, (), ()) for name, state in members.states)
    return Status("dev", "1", 1, "etcd-0", members.quorum, "3.5.37", rows, ())


async def planned(site: ClusterContext) -> Plan:
    # Planning also records the addresses that it has found.
    site.state.assume(ADDRESSES, {"etcd-0": ("eth0", "10.0.0.1")})
    return plan_of(WELL, STEP)
