"""Keeps two machines from working on the volumes of one chart. Its pods share no host to lock."""

from collections.abc import Iterator
from contextlib import contextmanager

from etcdpilot.kube.api_types import LEASE
from etcdpilot.kube.objects import name_of
from etcdpilot.observing.clock import SystemClock
from etcdpilot.state.directory import LockedState
from etcdpilot.state.lease import ClusterLease
from etcdpilot.state.lock import owner_line
from etcdpilot.state.named_object import NamedObject
from etcdpilot.workflows.change.cluster_lock import LeaseLock, tell_on_stderr
from etcdpilot.workflows.context.over_pods import FoundPods


@contextmanager
def chart_locked(found: FoundPods, state: LockedState) -> Iterator[LeaseLock]:
    """Hold a Lease beside the StatefulSet. Raise Busy if a command on another machine has it.

    `state` is the locked directory that stands for these volumes on this machine.
    """
    assert found.group.stateful_set is not None
    name, kubectl = f"{name_of(found.group.stateful_set)}-repair", found.kubectl
    place = NamedObject(found.api, LEASE, kubectl.namespace, name, kubectl.command)
    lease = ClusterLease(place, tell_on_stderr)
    with lease.held(owner_line(state.command, SystemClock().now()), state.root):
        yield LeaseLock(lease)
