"""etcd's v2 API over HTTP, from which old programs read keys. etcd serves it by default up to 3.3,
and with `--enable-v2` in 3.4 and 3.5."""

import asyncio
import json
from collections.abc import Callable
from functools import partial
from urllib.parse import quote, urlencode

from etcdpilot.etcd.call_errors import Failure, Rejected, Unavailable
from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.http_session import HttpResponse, HttpSession, context_for
from etcdpilot.model.etcd.v2_api import V2Store

SECONDS = 5.0
ASK_SECONDS = 3.0
FORM = "application/x-www-form-urlencoded"
BEGINNING = 1024  # bytes of a listing, which show whether it has a key


async def put_v2(connection: ClusterConnection, key: str, value: str) -> bool:
    """Write a key with the v2 API, and read it back. False if the cluster does not serve this API.

    Raises Unavailable if no member answers, and Rejected if etcd refuses the key.
    """
    failures = []
    for endpoint in connection.endpoints.values():
        try:
            with session_with(endpoint, connection) as session:
                async with asyncio.timeout(2 * SECONDS):
                    return await _put(session, key, value)
        except (OSError, ValueError) as error:
            failures.append(
                Failure(str(endpoint), "UNAVAILABLE", str(error) or type(error).__name__)
            )
    raise Unavailable("v2 PUT", "No member accepted the key for the v2 API.", *failures)


async def v2_store_of(connection: ClusterConnection) -> V2Store | None:
    """What the members show of the v2 API. It is served if one of them serves it. None if no member
    answers over HTTP."""
    answers = await asyncio.gather(
        *(
            v2_answer(partial(session_with, each, connection))
            for each in connection.endpoints.values()
        )
    )
    return next((each for each in V2Store if each in answers), None)


async def v2_answer(open_session: Callable[[], HttpSession]) -> V2Store | str:
    """What a member shows of the v2 API, or why it does not tell."""
    try:
        with open_session() as session:
            async with asyncio.timeout(ASK_SECONDS):
                return await v2_store_at(session)
    except (OSError, ValueError) as error:
        return str(error) or "no answer in time"


async def v2_store_at(session: HttpSession) -> V2Store:
    """OSError or ValueError if this member does not tell."""
    answer = await session.request("GET", "/v2/keys/", first=BEGINNING)
    if not _is_of_v2(answer):
        if answer.status != 404:
            raise ValueError(f"/v2/keys answered {answer.status}")
        return V2Store.OFF
    if answer.status != 200:
        return V2Store.NOT_LISTED
    return V2Store.HAS_KEYS if '"nodes"' in answer.body else V2Store.EMPTY


def session_with(endpoint: Endpoint, connection: ClusterConnection) -> HttpSession:
    return HttpSession(endpoint, context_for(connection.credentials) if endpoint.secure else None)


async def _put(session: HttpSession, key: str, value: str) -> bool:
    path = f"/v2/keys{quote(key if key.startswith('/') else '/' + key)}"
    answer = await session.request("PUT", path, urlencode({"value": value}), FORM)
    if not _is_of_v2(answer):
        return False
    if answer.status not in (200, 201):
        raise Rejected(
            "v2 PUT",
            f"etcd refused {path}.",
            Failure(str(session.endpoint), str(answer.status), answer.body),
        )
    answer = await session.request("GET", f"{path}?quorum=true")
    if json.loads(answer.body).get("node", {}).get("value") != value:
        raise Rejected(
            "v2 GET",
            f"{path} contains another value than was written.",
            Failure(str(session.endpoint), "", ""),
        )
    return True


def _is_of_v2(answer: HttpResponse) -> bool:
    """Without the v2 API, etcd answers `404 page not found`, which is not JSON."""
    return answer.body.startswith("{")
