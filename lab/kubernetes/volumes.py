"""Imitates a storage driver: creates local volumes on demand, lets them grow, and deletes them.

A volume is a directory of its node, so its size is only a number. This runs as a process on the
controller: `python -m lab.kubernetes.volumes LAB`.
"""

from __future__ import annotations

import shutil
import sys
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path
from typing import Any

from lightkube import ApiError, Client
from lightkube.resources.core_v1 import PersistentVolume, PersistentVolumeClaim
from lightkube.types import PatchType

from lab import ledger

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
        self._lab_folder, self._client = lab_folder, Client()

    def follow(self, kind: Any, react: Callable[[dict[str, Any]], None], **where: str) -> None:
        """React to each object of this kind, and to its changes, until the lab is gone."""
        while self._lab_folder.exists():
            try:
                for event, changed in self._client.watch(kind, **where):
                    if event != "DELETED":
                        react(changed.to_dict())
            except Exception:  # such as a reboot of the API server
                traceback.print_exc()
                time.sleep(1)

    def serve_claim(self, claim: dict[str, Any]) -> None:
        if claim["spec"].get("storageClassName") != "lab":
            return
        node = claim["metadata"].get("annotations", {}).get("volume.kubernetes.io/selected-node")
        if claim["status"].get("phase") == "Bound":
            self._grow(claim)
        elif node and not claim["spec"].get("volumeName"):
            self._create(claim, node)

    def delete_if_released(self, volume: dict[str, Any]) -> None:
        is_ours = _NODE in volume["metadata"].get("labels", {})
        is_unwanted = volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
        if is_ours and is_unwanted and volume["status"].get("phase") == "Released":
            shutil.rmtree(folder_of(self._lab_folder, volume), ignore_errors=True)
            _unless(404, lambda: self._client.delete(PersistentVolume, volume["metadata"]["name"]))

    def _create(self, claim: dict[str, Any], node: str) -> None:
        name = f"pvc-{claim['metadata']['uid']}"
        on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}
        volume = {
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
        _unless(409, lambda: self._client.create(PersistentVolume.from_dict(volume)))

    def _grow(self, claim: dict[str, Any]) -> None:
        wanted, about = claim["spec"]["resources"]["requests"], claim["metadata"]
        if claim["status"].get("capacity") == wanted:
            return
        size = {"capacity": wanted}
        patch, merge = self._client.patch, PatchType.MERGE
        patch(PersistentVolume, claim["spec"]["volumeName"], {"spec": size}, patch_type=merge)
        status = PersistentVolumeClaim.Status
        patch(
            status, about["name"], {"status": size}, namespace=about["namespace"], patch_type=merge
        )


def _unless(code: int, request: Callable[[], object]) -> None:
    try:
        request()
    except ApiError as error:
        if error.status.code != code:
            raise


if __name__ == "__main__":
    volumes = Volumes(ledger.state_folder() / sys.argv[1])
    released = (PersistentVolume, volumes.delete_if_released)
    threading.Thread(target=volumes.follow, args=released, daemon=True).start()
    volumes.follow(PersistentVolumeClaim, volumes.serve_claim, namespace="*")
