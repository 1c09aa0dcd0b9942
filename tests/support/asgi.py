"""Sends requests to an ASGI application without a server."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Answer:
    status: int
    headers: dict[str, str]
    text: str


async def ask(
    app: Any, method: str, path: str, headers: Mapping[str, str], body: str = ""
) -> Answer:
    """Send one request, and return the complete answer. Endless answers are not supported."""
    path, _, query = path.partition("?")
    given = {"host": "127.0.0.1:8390", "content-length": str(len(body.encode())), **headers}
    scope = {
        "type": "http",
        "asgi": {"version": "3.0"},
        "http_version": "1.1",
        "method": method,
        "scheme": "http",
        "path": path,
        "raw_path": path.encode(),
        "query_string": query.encode(),
        "root_path": "",
        "headers": [(name.lower().encode(), value.encode()) for name, value in given.items()],
        "client": ("127.0.0.1", 1),
        "server": ("127.0.0.1", 8390),
    }
    sent: list[dict[str, Any]] = []

    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": body.encode(), "more_body": False}

    async def send(message: dict[str, Any]) -> None:
        sent.append(message)

    await app(scope, receive, send)
    start = next(each for each in sent if each["type"] == "http.response.start")
    found = {name.decode(): value.decode() for name, value in start["headers"]}
    content = b"".join(each.get("body", b"") for each in sent)
    return Answer(start["status"], found, content.decode())
