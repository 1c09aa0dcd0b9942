"""etcd's v2 API over HTTP, from which old programs read keys. etcd serves it by default up to 3.3,
and with `--enable-v2` in 3.4 and 3.5."""

from __future__ import annotations

import asyncio
import base64
import json
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from urllib.parse import quote, urlencode

from etcdpilot.etcd.cluster_connection import ClusterConnection
from etcdpilot.etcd.endpoints import Endpoint
from etcdpilot.etcd.errors import Denied, Failure, Rejected, Unavailable
from etcdpilot.etcd.http_session import HttpResponse, HttpSession, context_for
from etcdpilot.model.etcd.v2_api import V2Logins, V2Node, V2Store

SECONDS = 5.0
ASK_SECONDS = 3.0
FORM = "application/x-www-form-urlencoded"
BEGINNING = 1024  # bytes of a listing, which show whether it has a key

CALL = "v2"
STORE_SECONDS, LISTING_SECONDS = 15.0, 120.0
LARGEST = 2**31  # of a listing: etcd has no pages for it
ROOT_ROLE = "root"  # is not stored
# etcd's `errorCode`
NO_SUCH_KEY, COMPARE_FAILED, NOT_A_FILE, NOT_A_DIRECTORY, EXISTS, NOT_EMPTY = (
    100, 101, 102, 104, 105, 108,
)  # fmt: skip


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


# Reads and changes the whole store of etcd's v2 API, at one member.
#
# Keys are never read with `quorum=true`: that writes a log entry, which etcd 3.6 cannot apply.


class V2Client:
    """All calls raise Unavailable without an answer, Denied without the permission, and Rejected
    for other refusals. `login`: `NAME:PASSWORD` of a v2 user."""

    def __init__(self, session: HttpSession, login: str = "") -> None:
        self._session = session
        if login:
            session.headers["Authorization"] = f"Basic {base64.b64encode(login.encode()).decode()}"

    async def tree(self, key: str) -> tuple[V2Node, ...]:
        """The node and all below it, except hidden ones. Empty if it does not exist."""
        path = f"{key_path(key)}?recursive=true"
        absent = (NO_SUCH_KEY, NOT_A_DIRECTORY)
        answer = await self._ask("GET", path, expected=absent, seconds=LISTING_SECONDS)
        return tuple(nodes_in(answer.get("node", {})))

    async def logins(self) -> V2Logins:
        """Needs a quorum, and the user root if authentication is enabled."""
        enabled = (await self._ask("GET", "/v2/auth/enable")).get("enabled") is True
        users = (await self._ask("GET", "/v2/auth/users")).get("users") or ()
        roles = (await self._ask("GET", "/v2/auth/roles")).get("roles") or ()
        return V2Logins(
            enabled,
            tuple(
                (user["user"], tuple(role["role"] for role in user.get("roles") or ()))
                for user in users
            ),
            tuple(
                (role["role"], permitted(role, "read"), permitted(role, "write"))
                for role in roles
                if role["role"] != ROOT_ROLE
            ),
        )

    async def write(self, node: V2Node, *, only_missing: bool) -> bool:
        """False if it exists, and was kept. A directory is always kept."""
        fields = {"dir": "true"} if node.value is None else {"value": node.value}
        fields |= {"ttl": str(node.ttl)} if node.ttl else {}
        fields |= {"prevExist": "false"} if only_missing or node.value is None else {}
        answer = await self._ask("PUT", key_path(node.key), urlencode(fields), expected=(EXISTS,))
        return "errorCode" not in answer

    async def delete(self, node: V2Node) -> bool:
        """False if it was kept: a key that has changed, or a directory that is not empty."""
        condition = "dir=true" if node.value is None else f"prevIndex={node.index}"
        expected = (NO_SUCH_KEY, COMPARE_FAILED, NOT_A_FILE, NOT_EMPTY)
        answer = await self._ask("DELETE", f"{key_path(node.key)}?{condition}", expected=expected)
        return answer.get("errorCode") in (None, NO_SUCH_KEY)

    async def delete_logins(self, logins: V2Logins) -> None:
        """The user root can be deleted only while authentication is disabled."""
        paths = ["enable"] if logins.enabled else []
        paths += [f"users/{quote(name, safe='')}" for name, _ in logins.users]
        paths += [f"roles/{quote(name, safe='')}" for name, *_ in logins.roles]
        for path in paths:
            await self._ask("DELETE", f"/v2/auth/{path}")

    async def _ask(
        self,
        method: str,
        path: str,
        form: str = "",
        *,
        expected: tuple[int, ...] = (),
        seconds: float = STORE_SECONDS,
    ) -> dict[str, Any]:
        """`expected`: codes of errors that are returned like an answer."""
        where, request = str(self._session.endpoint), f"{method} {path.partition('?')[0]}"
        try:
            async with asyncio.timeout(seconds):
                answer = await self._session.request(method, path, form, FORM, first=LARGEST)
            fields = json.loads(answer.body) if answer.body.startswith("{") else {}
        except (OSError, ValueError) as error:
            failure = Failure(where, "UNAVAILABLE", str(error) or "no answer in time")
            raise Unavailable(CALL, f"The v2 API did not answer {request}.", failure) from None
        if answer.status in (200, 201) or fields.get("errorCode") in expected:
            return fields
        failure = Failure(where, str(answer.status), fields.get("message") or answer.body.strip())
        kind = Denied if answer.status == 401 else Rejected
        raise kind(CALL, f"The v2 API refused {request}.", failure)


def key_path(key: str) -> str:
    return f"/v2/keys/{quote(key.lstrip('/'))}"


def nodes_in(top: dict[str, Any]) -> Iterator[V2Node]:
    """The root has no key, and is left out."""
    waiting = [top]
    while waiting:
        node = waiting.pop()
        waiting += node.get("nodes", ())
        if node.get("key", "/") != "/":
            value = None if node.get("dir") else node.get("value", "")
            ttl = max(1, node.get("ttl", 0)) if "expiration" in node else 0
            yield V2Node(node["key"], value, ttl, node.get("modifiedIndex", 0))


def permitted(role: dict[str, Any], access: str) -> tuple[str, ...]:
    return tuple(role.get("permissions", {}).get("kv", {}).get(access) or ())
