"""Says where the kept copies of somebody else's cluster may be, which may run in pods."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

from etcdpilot.hosts.scripts.failed_start_scripts import RunScript
from etcdpilot.model.errors import EtcdpilotError
from etcdpilot.workflows.context.copy_sites import ON_VOLUME, CopySite, installed_sites, place_of

if TYPE_CHECKING:
    from etcdpilot.workflows.context.cluster import Cluster
    from etcdpilot.workflows.context.over_pods import FoundPods


def foreign_sites(cluster: Cluster, tools_image: str) -> list[CopySite]:
    """List the volumes of the pods that were found, or else the data directories on hosts."""
    found = cluster.pods
    if found is None:
        return installed_sites(cluster.installed)
    sites = []
    for at, member in enumerate(found.config.installed):
        shell = partial(chart_shell, found, at, tools_image)
        sites.append(CopySite(place_of(member), shell, (), ON_VOLUME, found.kubectl.namespace))
    return sites


@asynccontextmanager
async def chart_shell(
    found: FoundPods, at: int, tools_image: str, *, changes: bool = False
) -> AsyncIterator[RunScript]:
    """Use the member's container if it runs and has a shell. Otherwise start a temporary pod."""
    from etcdpilot.drivers.chart_pods import ChartPods
    from etcdpilot.observing.pods.pod_volumes import claim_of, helper_spec

    pod = found.pods[at]
    chart = ChartPods(found.api, found.kubectl, found.group.stateful_set or pod.pod, 0)
    run: RunScript = partial(chart.run_in, pod.name, pod.container["name"], pod.name)
    try:
        await run("looking for a shell", "command -v stat && command -v dd")
    except EtcdpilotError:
        if not claim_of(pod):
            raise
        run = partial(chart.run_script, pod.name, helper_spec(pod, tools_image))
    try:
        yield run
    finally:
        for helper in chart.helpers.values():
            await chart.delete(helper)
