"""Reads objects from the API server of a test Kubernetes.

Tests poll objects all the time, and each start of kubectl takes 0.2 s of a processor.
"""

from __future__ import annotations

import base64
import json
import ssl
import tempfile
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import yaml

from etcdpilot.model.spec.pod_spec import GROUP
from etcdpilot.model.spec.resources import VERSION
from lab.hosts.kubernetes.cluster import PATIENCE
from lab.hosts.laboratory import Lab
from lab.support.programs import LabError

# By the singular or the short name that kubectl takes.
_PATHS = {
    "configmap": "/api/v1/namespaces/{}/configmaps",
    "deployment": "/apis/apps/v1/namespaces/{}/deployments",
    "etcdcluster": f"/apis/{GROUP}/{VERSION}/namespaces/{{}}/etcdclusters",
    "lease": "/apis/coordination.k8s.io/v1/namespaces/{}/leases",
    "pdb": "/apis/policy/v1/namespaces/{}/poddisruptionbudgets",
    "pod": "/api/v1/namespaces/{}/pods",
    "pv": "/api/v1/persistentvolumes",
    "pvc": "/api/v1/namespaces/{}/persistentvolumeclaims",
    "quota": "/api/v1/namespaces/{}/resourcequotas",
    "secret": "/api/v1/namespaces/{}/secrets",
    "service": "/api/v1/namespaces/{}/services",
    "serviceaccount": "/api/v1/namespaces/{}/serviceaccounts",
    "statefulset": "/apis/apps/v1/namespaces/{}/statefulsets",
}


class ApiReader:
    """Connects from the controller of a lab, with the login in a kubeconfig of kubeadm."""

    def __init__(self, lab: Lab, kubeconfig: Path) -> None:
        config = yaml.safe_load(kubeconfig.read_text())
        cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
        self._lab = lab
        self._server = urlsplit(cluster["server"])
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        authority = base64.b64decode(cluster["certificate-authority-data"])
        self._tls.load_verify_locations(cadata=authority.decode())
        with tempfile.NamedTemporaryFile() as login:
            login.write(base64.b64decode(user["client-certificate-data"]))
            login.write(base64.b64decode(user["client-key-data"]))
            login.flush()
            self._tls.load_cert_chain(login.name)

    def get(self, namespace: str, kind: str, name: str) -> Any:
        """Return the object, or None if there is none."""
        return self._read(f"{_path_of(kind, namespace)}/{name}")

    def list(self, namespace: str, kind: str, selector: str) -> Any:
        query = urlencode({"labelSelector": selector})
        listing = self._read(f"{_path_of(kind, namespace)}?{query}")
        if listing is None:
            raise LabError(f"the API server does not know the kind {kind}")
        return listing["items"]

    def _read(self, path: str) -> Any:
        try:
            status, body = self._request(path)
        except (OSError, HTTPException) as error:
            raise LabError(f"GET {path} failed: {error!r}") from error
        if status == HTTPStatus.NOT_FOUND:
            return None
        if status != HTTPStatus.OK:
            raise LabError(f"GET {path} failed with status {status}: {body.decode()}")
        return json.loads(body)

    def _request(self, path: str) -> tuple[int, bytes]:
        address, port = self._server.hostname, self._server.port
        assert address and port
        connection = HTTPConnection(address, port)
        with (
            self._lab.connect(address, port, timeout=PATIENCE) as plain,
            self._tls.wrap_socket(plain, server_hostname=address) as connection.sock,
        ):
            connection.request("GET", path)
            with connection.getresponse() as response:
                return response.status, response.read()


def _path_of(kind: str, namespace: str) -> str:
    return _PATHS[kind.removesuffix("s")].format(namespace)
