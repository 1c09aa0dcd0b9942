"""etcd's v2 API over HTTP, from which old programs read keys. etcd serves it by default up to 3.3,
and with `--enable-v2` in 3.4 and 3.5."""

from __future__ import annotations

import asyncio
import http.client
import json
from urllib.parse import quote, urlencode

from etcdpilot.etcd.cluster_connection import ClusterConnection, TlsCredentials
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Failure, Rejected, Unavailable
from etcdpilot.etcd.tls_context import client_context

SECONDS = 5.0
ASK_SECONDS = 3.0
NO_KEY = "/v2/keys/etcdpilot-no-such-key"  # so that the answer is short
LARGEST = 4 * 1024 * 1024


async def put_v2(connection: ClusterConnection, key: str, value: str) -> bool:
    """Write a key with the v2 API, and read it back. False if the cluster does not serve this API.

    Raises Unavailable if no member answers, and Rejected if etcd refuses the key.
    """
    failures = []
    for endpoint in connection.endpoints.values():
        try:
            return await asyncio.to_thread(_put, endpoint, connection.credentials, key, value)
        except (OSError, http.client.HTTPException) as error:
            failures.append(
                Failure(str(endpoint), "UNAVAILABLE", str(error) or type(error).__name__)
            )
    raise Unavailable("v2 PUT", "No member accepted the key for the v2 API.", *failures)


async def is_served(connection: ClusterConnection) -> bool:
    """Whether a member answers requests of the v2 API, even if only to deny them. Members that
    cannot be reached do not count."""

    def serves(endpoint: Endpoint) -> bool:
        try:
            return _serves(
                _ask(endpoint, connection.credentials, "GET", NO_KEY, None, ASK_SECONDS)[1]
            )
        except (OSError, http.client.HTTPException):
            return False

    asking = (asyncio.to_thread(serves, each) for each in connection.endpoints.values())
    return any(await asyncio.gather(*asking))


def _put(endpoint: Endpoint, tls: TlsCredentials | None, key: str, value: str) -> bool:
    path = f"/v2/keys{quote(key if key.startswith('/') else '/' + key)}"
    body = urlencode({"value": value}).encode()
    status, answer = _ask(endpoint, tls, "PUT", path, body)
    if not _serves(answer):
        return False
    if status not in (200, 201):
        raise Rejected(
            "v2 PUT",
            f"etcd refused {path}.",
            Failure(str(endpoint), str(status), answer.decode("utf-8", "replace")),
        )
    _, answer = _ask(endpoint, tls, "GET", f"{path}?quorum=true", None)
    if json.loads(answer).get("node", {}).get("value") != value:
        raise Rejected(
            "v2 GET",
            f"{path} contains another value than was written.",
            Failure(str(endpoint), "", ""),
        )
    return True


def _serves(answer: bytes) -> bool:
    """Whether this answer comes from the v2 API. Without it, etcd answers `404 page not found`,
    which is not JSON."""
    try:
        return isinstance(json.loads(answer), dict)
    except ValueError:
        return False


def _ask(
    endpoint: Endpoint,
    tls: TlsCredentials | None,
    method: str,
    path: str,
    body: bytes | None,
    seconds: float = SECONDS,
) -> tuple[int, bytes]:
    if endpoint.secure:
        context = (
            client_context(tls.ca, tls.certificate, tls.key)
            if tls
            else client_context(None, None, None)
        )
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            endpoint.host, endpoint.port, timeout=seconds, context=context
        )
    else:
        connection = http.client.HTTPConnection(endpoint.host, endpoint.port, timeout=seconds)
    try:
        headers = {"Content-Type": "application/x-www-form-urlencoded"} if body is not None else {}
        connection.request(method, path, body=body, headers=headers)
        answer = connection.getresponse()
        return answer.status, answer.read(LARGEST)
    finally:
        connection.close()
