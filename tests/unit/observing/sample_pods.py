"""Pods that somebody else manages, without a Kubernetes."""

from __future__ import annotations

import asyncio
import base64

from etcdpilot.kube.api_types import KubeForbidden
from etcdpilot.observing.pods.pod_settings import NamespaceValues, PodSettings
from tests.unit.pod_evidence import pod


class Stored:
    """The Secrets and ConfigMaps of a namespace. Others are forbidden."""

    inside = False

    def __init__(self, **objects: dict[str, str]) -> None:
        self.objects, self.asked = objects, []

    def blocking(self, work):
        return asyncio.run(work)

    async def get(self, kind, namespace, name):
        self.asked.append(name)
        if name not in self.objects:
            raise KubeForbidden("", f"Cannot get {name}.")
        encode = (lambda x: base64.b64encode(x.encode())) if kind.name == "Secret" else str
        return {"kind": kind.name, "data": {k: encode(x) for k, x in self.objects[name].items()}}


def settings(api: Stored | None = None, volumes=(), **container) -> PodSettings:
    document = pod(1, **container)
    document["spec"]["volumes"] = list(volumes)
    return PodSettings(document, NamespaceValues(api or Stored(), "apps"))
