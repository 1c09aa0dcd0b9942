"""Imitates a storage driver: creates local volumes on demand, lets them grow, and deletes them.

A volume is a directory of its node, so its size is only a number. This runs as a process on the
controller: `python -m lab.hosts.kubernetes.volumes LAB`.
"""

from __future__ import annotations

import asyncio
import shutil
import sys
import traceback
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from pathlib import Path
from typing import Any

from etcdpilot.kube.api_factory import open_api
from etcdpilot.kube.api_types import CLAIM, VOLUME, KubeConflict, KubeKind
from lab.hosts import ledger

PROVISIONER = "lab.invalid/volumes"
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {
        "name": "lab",
        "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
    },
    "provisioner": PROVISIONER,
    "volumeBindingMode": "WaitForFirstConsumer",
    "allowVolumeExpansion": True,
}

_ON_NODE = "var/lib/volumes"
_NODE = "lab.invalid/node"


def folder_of(lab_folder: Path, volume: dict[str, Any]) -> Path:
    """Where this machine has the files of a PersistentVolume, even if its node is off."""
    about = volume["metadata"]
    return lab_folder / about["labels"][_NODE] / "root" / _ON_NODE / about["name"]


class Volumes:
    def __init__(self, lab_folder: Path) -> None:
        self._lab_folder, self._api = lab_folder, open_api()

    async def follow(self, kind: KubeKind, react: Callable[[Any], Awaitable[None]]) -> None:
        """React to each object of this kind, and to its changes, until the lab is gone."""
        while self._lab_folder.exists():
            try:
                async with aclosing(self._api.watch(kind, "")) as changes:
                    async for change in changes:
                        if change.type != "DELETED":
                            await react(change.object)
            except Exception:  # such as a reboot of the API server
                traceback.print_exc()
                await asyncio.sleep(1)

    async def serve_claim(self, claim: dict[str, Any]) -> None:
        if claim["spec"].get("storageClassName") != "lab":
            return
        node = claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
        if claim["status"].get("phase") == "Bound":
            await self._grow(claim)
        elif node and not claim["spec"].get("volumeName"):
            await self._create(claim, node)

    async def delete_if_released(self, volume: dict[str, Any]) -> None:
        is_ours = _NODE in volume["metadata"].get("labels", {})
        is_unwanted = volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
        if is_ours and is_unwanted and volume["status"].get("phase") == "Released":
            shutil.rmtree(folder_of(self._lab_folder, volume), ignore_errors=True)
            await self._api.delete(VOLUME, "", volume["metadata"]["name"])

    async def _create(self, claim: dict[str, Any], node: str) -> None:
        name = f"pvc-{claim['metadata']['uid']}"
        on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        volume = {
            "apiVersion": "v1",
            "kind": "PersistentVolume",
            "metadata": {
                "name": name,
                "labels": {_NODE: node},
                "annotations": {"pv.kubernetes.io/provisioned-by": PROVISIONER},
            },
            "spec": {
                "storageClassName": "lab",
                "accessModes": claim["spec"]["accessModes"],
                "capacity": claim["spec"]["resources"]["requests"],
                "claimRef": {key: claim["metadata"][key] for key in ("name", "namespace", "uid")},
                "persistentVolumeReclaimPolicy": "Delete",
                "local": {"path": f"/{_ON_NODE}/{name}"},
                "nodeAffinity": {
                    "required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}
                },
            },
        }
        # Like a new ext4 file system, it is not empty.
        (folder_of(self._lab_folder, volume) / "lost+found").mkdir(
            0o700, parents=True, exist_ok=True
        )
        with suppress(KubeConflict):
            await self._api.create(volume)

    async def _grow(self, claim: dict[str, Any]) -> None:
        wanted, about = claim["spec"]["resources"]["requests"], claim["metadata"]
        if claim["status"].get("capacity") == wanted:
            return
        size = {"capacity": wanted}
        await self._api.patch(VOLUME, "", claim["spec"]["volumeName"], {"spec": size})
        await self._api.patch(
            CLAIM, about["namespace"], about["name"], {"status": size}, part="status"
        )

    async def serve(self) -> None:
        await asyncio.gather(
            self.follow(VOLUME, self.delete_if_released), self.follow(CLAIM, self.serve_claim)
        )


if __name__ == "__main__":
    asyncio.run(Volumes(ledger.state_folder() / sys.argv[1]).serve())
