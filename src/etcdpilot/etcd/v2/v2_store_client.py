"""Reads and changes the whole store of etcd's v2 API, at one member.

Keys are never read with `quorum=true`: that writes a log entry, which etcd 3.6 cannot apply.
"""

import asyncio
import base64
import json
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, urlencode

from etcdpilot.etcd.call_errors import Denied, Failure, Rejected, Unavailable
from etcdpilot.etcd.http_session import HttpSession
from etcdpilot.etcd.v2.v2_client import FORM
from etcdpilot.model.etcd.v2_api import V2Logins, V2Node

CALL = "v2"
SECONDS, LISTING_SECONDS = 15.0, 120.0
LARGEST = 2**31  # of a listing: etcd has no pages for it
ROOT_ROLE = "root"  # is not stored
# etcd's `errorCode`
NO_SUCH_KEY, COMPARE_FAILED, NOT_A_FILE, NOT_A_DIRECTORY, EXISTS, NOT_EMPTY = (
    100, 101, 102, 104, 105, 108,
)  # fmt: skip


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
        seconds: float = SECONDS,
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
