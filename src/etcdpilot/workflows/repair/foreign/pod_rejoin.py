"""Lets the pod of somebody else's StatefulSet rejoin, between the scripts of its chart."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from etcdpilot.drivers.chart_pods import ChartPods, ready_names
from etcdpilot.model.reports.pods import PodCondition
from etcdpilot.model.spec.pod_manager import REJOINING
from etcdpilot.model.steps.volume_steps import ChangeVolumes
from etcdpilot.observing.pods.pod_groups import with_etcd
from etcdpilot.observing.pods.pod_reports import report_of
from etcdpilot.workflows.repair.foreign.rejoin import (
    ATTEMPTS,
    TRANSIENT,
    VolumeRejoin,
    with_retries,
)

MOST_FAILED_PULLS = 30  # looks, one each second: a registry may fail only once


@dataclass
class ChartRejoin(VolumeRejoin):
    """Lets a chart's pod rejoin with an empty volume, in an order that its scripts cannot spoil.

    A stop hook removes the member, so the pod ends before that is added. The next pod crashes until
    it has its WAL. Since chart 11 it would hang, but has no hook, so it ends last.
    """

    supervisor: ChartPods
    is_since_11: bool = False
    failed_pulls: int = 0

    async def vacate(self) -> None:
        """Note the rejoin on the StatefulSet, and set the data aside.

        Before chart 11, replace the pod too.
        """
        await self.supervisor.mark(REJOINING)
        await self.set_aside()
        if not self.is_since_11:
            await self.supervisor.renew(self.member.place.host)

    async def start(self) -> None:
        """Free the volume of its temporary pod, so that the member starts.

        Since chart 11, replace its pod.
        """
        await self.supervisor.release(self.member.place.host)
        if self.is_since_11:
            await self.supervisor.renew(self.member.place.host)

    async def obstacle(self) -> str:
        """Say that the pod's image cannot be pulled, once that has failed too often.

        Each call looks at the pod once. Until more than `MOST_FAILED_PULLS` looks have shown that,
        return "".
        """
        pods = (report_of(each, "", ()) for each in with_etcd(await self.supervisor.pods()))
        own = (pod for pod in pods if pod.name == self.member.place.host)
        self.failed_pulls += any(each.condition is PodCondition.NO_IMAGE for each in own)
        return "its image cannot be pulled" if self.failed_pulls > MOST_FAILED_PULLS else ""

    async def is_ready(self) -> bool:
        """Tell whether Kubernetes reports the member's pod as ready."""
        return self.member.place.host in ready_names(await self.supervisor.pods())


class EmptyDirRejoin(ChartRejoin):
    """Lets a pod rejoin whose data is in an emptyDir, by removing its member and replacing the pod.

    A new pod has no data, so Bitnami's script adds it, if its old member is gone. Plain etcd with
    `initial-cluster-state: existing` crashes until we have added it.
    """

    keeps_volume = False

    async def take(self, step: ChangeVolumes) -> None:
        """Make the whole rejoin in one step, whatever its action.

        Remove the member, replace the pod, add the member unless Bitnami's script does, and wait
        until it votes. Raise HostFailed if it does not join.
        """
        self.is_given_up = False  # the new pod has other data, so a later plan leaves it alone
        await with_retries(self.remove)
        await self.supervisor.mark(REJOINING)
        await self.supervisor.renew(self.member.place.host)
        if not self.member.bitnami_volume:
            await with_retries(partial(self.add, step))
        for _ in range(ATTEMPTS):
            with suppress(*TRANSIENT):
                entry = await self.entry()
                if entry and entry.name and await self.wait_until_voter(entry):
                    return
            await asyncio.sleep(1)
        raise self.failure("joined")
