"""Reads PersistentVolumes, for which most users and the operator have no right."""

from etcdpilot.kube.client import KubeApi
from etcdpilot.kube.errors import KubeFailed
from etcdpilot.kube.interface import VOLUME
from etcdpilot.kube.objects import part


async def is_seen_terminating(api: KubeApi, volume: str) -> bool:
    """Tell whether this volume is known to be deleted. False does not prove that it lasts."""
    try:
        return "deletionTimestamp" in part(await api.get(VOLUME, "", volume), "metadata")
    except KubeFailed:
        return False
