"""The one place where a `KubeApi` is made."""

import os
from functools import lru_cache
from importlib.util import find_spec

from etcdpilot.kube.api_client import KubeApi
from etcdpilot.model.errors import MissingExtra


def open_api(kubeconfig: str = "", context: str = "") -> KubeApi:
    """It is shared, and needs no closing. Nothing is sent yet. SpecError for a wrong kubeconfig."""
    return api_for(kubeconfig, context, os.environ.get("KUBECONFIG"), os.environ.get("HOME"))


@lru_cache(maxsize=32)
def api_for(kubeconfig: str, context: str, *_environment: str | None) -> KubeApi:
    if not find_spec("wsproto"):
        raise MissingExtra("The packages for Kubernetes are not installed.", "kubernetes")
    from etcdpilot.kube.kubeconfig import find_access

    return KubeApi(find_access(kubeconfig, context, os.environ))
