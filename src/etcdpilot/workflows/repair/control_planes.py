"""Stops and starts kubeadm's control planes, which must not run while their etcd gets new data."""

from collections.abc import Iterable

from etcdpilot.applying.nodes import wait_for_api_servers
from etcdpilot.hosts.concurrency import gather_all
from etcdpilot.hosts.foreign.foreign_member import ForeignMember
from etcdpilot.hosts.foreign.static_pods import CAN_STOP, START_CONTROL_PLANE, STOP_CONTROL_PLANE
from etcdpilot.model.spec.managers import Kubeadm
from etcdpilot.model.state.installed import InstalledMember
from etcdpilot.observing.clock import SystemClock


class ControlPlanes:
    """Holds the control planes on the nodes of some members. Most clusters have none."""

    def __init__(self, members: Iterable[tuple[str, InstalledMember]] = ()) -> None:
        """Keep those of these named members that run beside a control plane."""
        self._nodes = {
            name: member
            for name, member in members
            if isinstance(member.manager, Kubeadm) and member.manager.is_stacked
        }

    @property
    def names(self) -> tuple[str, ...]:
        """Name the members on these nodes."""
        return tuple(self._nodes)

    async def stop(self) -> None:
        """Stop all control planes, after checking that all can be stopped."""
        await self._run("reading its manifests", CAN_STOP)
        await self._run("stopping the control plane", STOP_CONTROL_PLANE)

    async def start(self) -> None:
        """Start all control planes again."""
        await self._run("starting the control plane", START_CONTROL_PLANE)

    async def wait(self) -> None:
        """Wait until the API server on each node is ready."""
        shells = {name: member.machine.run for name, member in self._nodes.items()}
        await wait_for_api_servers(shells, SystemClock(), lambda _: None)

    async def _run(self, doing: str, script: str) -> None:
        """Run a shell script on all nodes at once. `doing` words its errors."""
        nodes = map(ForeignMember, self._nodes.values())
        await gather_all(*(each.run(doing, script) for each in nodes))
